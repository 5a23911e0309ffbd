"""The arguments and lines of a driver, which ../../README.md describes."""

import sys
from collections.abc import Iterator
from dataclasses import dataclass

COMMAND = sys.argv[1]
OPTIONS = dict(option.split("=", 1) for option in sys.argv[2:])
TOPIC = OPTIONS["topic"]


@dataclass
class Record:
    time: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]


def decode(field: str) -> bytes | None:
    return None if field == "-" else bytes.fromhex(field)


def encode(data: bytes | None) -> str:
    return "-" if data is None else data.hex()


def read_batches() -> Iterator[list[Record]]:
    batch: list[Record] = []
    for line in sys.stdin:
        if line == "\n":
            yield batch
            batch = []
            continue
        _, _, time, key, value, *rest = line.rstrip("\n").split(",")
        headers = [(name, decode(field)) for name, field in zip(rest[::2], rest[1::2], strict=True)]
        batch.append(Record(int(time), decode(key), decode(value), headers))


def print_record(partition: int | None, offset: int | None, record: Record) -> None:
    headers = [f"{name},{encode(value)}" for name, value in record.headers]
    print(partition, offset, record.time, encode(record.key), encode(record.value), *headers, sep=",", flush=True)


def read_steps() -> Iterator[tuple[str, str]]:
    """Yields each step of a transaction with its argument, and confirms it when the caller asks for the next."""
    for line in sys.stdin:
        step, _, argument = line.strip().partition(" ")
        yield step, argument
        print("ok", flush=True)
