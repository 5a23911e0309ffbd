"""The driver of confluent-kafka, which wraps librdkafka."""

from contextlib import closing
from typing import cast

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from contract import COMMAND, OPTIONS, TOPIC, Record, print_record, read_batches, read_steps


def settings() -> dict[str, str]:
    result = {"bootstrap.servers": OPTIONS["broker"]}
    result |= {name: value for name, value in OPTIONS.items() if "." in name}
    if "ca" in OPTIONS:
        result["ssl.ca.location"] = OPTIONS["ca"]
    if "token" in OPTIONS:
        result |= {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": "PLAIN",
            "sasl.username": "anyone",
            "sasl.password": OPTIONS["token"],
        }
    return result


def check_delivery(error: KafkaError | None, _: Message) -> None:
    if error is not None:
        raise KafkaException(error)


def produce() -> None:
    producer = Producer({**settings(), "compression.type": OPTIONS.get("codec", "none")})
    for batch in read_batches():
        for r in batch:
            producer.produce(TOPIC, r.value, r.key, timestamp=r.time, headers=[*r.headers], on_delivery=check_delivery)
        producer.flush()


def consume() -> None:
    with closing(Consumer({**settings(), "group.id": OPTIONS["group"], "auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe([TOPIC])
        for _ in range(int(OPTIONS["count"])):
            m = consumer.poll()
            assert m is not None, "the poll has no timeout"
            check_delivery(m.error(), m)
            headers = cast(list[tuple[str, bytes | None]], m.headers() or [])
            print_record(m.partition(), m.offset(), Record(m.timestamp()[1], m.key(), m.value(), headers))


def search() -> None:
    # The library requires a group id, although a search joins no group.
    with closing(Consumer({**settings(), "group.id": TOPIC})) as consumer:
        for time in OPTIONS["times"].split(","):
            (found,) = consumer.offsets_for_times([TopicPartition(TOPIC, 0, int(time))])
            print(found.offset)


def transact() -> None:
    producer = Producer({**settings(), "transactional.id": TOPIC})
    producer.init_transactions()
    with closing(Consumer({**settings(), "group.id": TOPIC})) as consumer:
        for step, argument in read_steps():
            if step == "begin":
                producer.begin_transaction()
            elif step == "send":
                producer.produce(TOPIC, argument.encode(), on_delivery=check_delivery)
                producer.flush()
            elif step == "offset":
                offsets = [TopicPartition(TOPIC, 0, int(argument))]
                producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
            elif step == "commit":
                producer.commit_transaction()
            else:
                producer.abort_transaction()


if __name__ == "__main__":
    commands = {"produce": produce, "consume": consume, "search": search, "transact": transact}
    commands[COMMAND]()
