"""Appends a record and reads the log from its beginning.

The stub is made from pkg/api/log/v1/log.proto, see docs/sidecar/clients.md.
"""

import grpc
from log.v1 import log_pb2, log_pb2_grpc

large_records = [("grpc.max_receive_message_length", 16 << 20)]  # the default is 4 MiB
log = log_pb2_grpc.LogStub(grpc.insecure_channel("localhost:8410", large_records))
log.Produce(log_pb2.ProduceRequest(record=log_pb2.Record(value=b"hello")))
for found in log.ConsumeStream(log_pb2.ConsumeRequest(offset=0)):
    print(found.record.offset, found.record.value, flush=True)
