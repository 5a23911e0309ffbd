"""Appends a record, and reads the topic with a cursor. Each run resumes after the last commit.

The stubs are made from pkg/api/log/v1, see docs/sidecar/clients.md.
"""

import grpc
from log.v1 import consumers_pb2, log_pb2, topics_pb2, topics_pb2_grpc

large_records = [("grpc.max_receive_message_length", 16 << 20)]  # the default is 4 MiB
topics = topics_pb2_grpc.TopicsStub(grpc.insecure_channel("localhost:8410", large_records))
topics.Produce(topics_pb2.TopicProduceRequest(topic="greetings", record=log_pb2.Record(value=b"hello")))
for found in topics.ConsumeStream(topics_pb2.TopicConsumeRequest(topic="greetings", cursor="printer")):
    if found.HasField("record"):
        print(found.record.offset, found.record.value, flush=True)
        topics.Commit(consumers_pb2.CommitRequest(topic="greetings", cursor="printer", done=found.done))
