"""The driver of kafka-python 2 and 3."""

from contextlib import closing
from itertools import islice

from contract import COMMAND, OPTIONS, TOPIC, Record, print_record, read_batches, read_steps
from kafka import KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition  # type: ignore[import-untyped]


def settings() -> dict[str, str]:
    result = {"bootstrap_servers": OPTIONS["broker"]}
    if "token" in OPTIONS:
        result |= {
            "security_protocol": "SASL_SSL",
            "ssl_cafile": OPTIONS["ca"],
            "sasl_mechanism": "PLAIN",
            "sasl_plain_username": "anyone",
            "sasl_plain_password": OPTIONS["token"],
        }
    return result


def produce() -> None:
    codec = OPTIONS.get("codec")
    with closing(KafkaProducer(**settings(), compression_type=None if codec == "none" else codec)) as producer:
        for batch in read_batches():
            results = [producer.send(TOPIC, r.value, r.key, r.headers, timestamp_ms=r.time) for r in batch]
            for result in results:
                result.get()


def consume() -> None:
    consumer = KafkaConsumer(TOPIC, **settings(), group_id=OPTIONS["group"], auto_offset_reset="earliest")
    with closing(consumer):
        for m in islice(consumer, int(OPTIONS["count"])):
            print_record(m.partition, m.offset, Record(m.timestamp, m.key, m.value, m.headers))


def search() -> None:
    partition = TopicPartition(TOPIC, 0)
    with closing(KafkaConsumer(**settings())) as consumer:
        for time in OPTIONS["times"].split(","):
            found = consumer.offsets_for_times({partition: int(time)})[partition]
            print(-1 if found is None else found.offset)


def transact() -> None:
    with closing(KafkaProducer(**settings(), transactional_id=TOPIC)) as producer:
        producer.init_transactions()
        for step, argument in read_steps():
            if step == "begin":
                producer.begin_transaction()
            elif step == "send":
                producer.send(TOPIC, argument.encode()).get()
            elif step == "offset":
                offsets = {TopicPartition(TOPIC, 0): OffsetAndMetadata(int(argument), "", -1)}
                producer.send_offsets_to_transaction(offsets, TOPIC)
            elif step == "commit":
                producer.commit_transaction()
            else:
                producer.abort_transaction()


if __name__ == "__main__":
    commands = {"produce": produce, "consume": consume, "search": search, "transact": transact}
    commands[COMMAND]()
