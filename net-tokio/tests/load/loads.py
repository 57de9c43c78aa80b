"""Ordinary heavy loads of librdkafka clients. Each runs until a deadline, and reports the errors that its clients see."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, OffsetSpec

TIMEOUT_SECONDS = 120
TOPICS = {"wide": 600, "bulk": 6, "compressed": 3, "slow": 3}


@dataclass
class Load:
    """What the clients of one load share."""

    address: str
    slow_address: str
    deadline: float
    errors: set[str] = field(default_factory=set)
    # One entry for each transaction, batch or response that has succeeded.
    steps: list[None] = field(default_factory=list)

    def is_running(self) -> bool:
        return time.monotonic() < self.deadline

    def note(self, error: KafkaError | None, *_: object) -> None:
        if error:
            self.errors.add(error.name())

    def config(self, settings: dict[str, Any]) -> dict[str, Any]:
        return {"bootstrap.servers": self.address, "error_cb": self.note, "log_level": 0, **settings}

    def flush(self, producer: Producer) -> None:
        if producer.flush(TIMEOUT_SECONDS):
            self.errors.add("undelivered records")
        self.steps.append(None)


def write_to_all(load: Load, producer: Producer, value: bytes) -> None:
    producer.begin_transaction()
    for partition in range(TOPICS["wide"]):
        producer.produce("wide", value, partition=partition, on_delivery=load.note)


def wide_transactions(load: Load, number: int) -> None:
    producer = Producer(load.config({"transactional.id": f"wide-{number}"}))
    producer.init_transactions(TIMEOUT_SECONDS)
    while load.is_running():
        write_to_all(load, producer, b"committed")
        producer.commit_transaction(TIMEOUT_SECONDS)
        load.steps.append(None)


def timeouts(load: Load, number: int) -> None:
    """Abandons a wide transaction. Those of all instances time out together."""
    timeout_ms = int((load.deadline - time.monotonic()) * 1000)
    producer = Producer(load.config({"transactional.id": f"abandoned-{number}", "transaction.timeout.ms": timeout_ms}))
    producer.init_transactions(TIMEOUT_SECONDS)
    write_to_all(load, producer, b"abandoned")
    load.flush(producer)


def write(load: Load, topic: str, records: int, value: bytes, settings: dict[str, Any]) -> None:
    producer = Producer(load.config({"enable.idempotence": True, **settings}))
    while load.is_running():
        for _ in range(records):
            producer.produce(topic, value, key=b"" if topic == "compressed" else None, on_delivery=load.note)
        load.flush(producer)
        time.sleep(0.5)


def bulk_writes(load: Load, _: int) -> None:
    write(load, "bulk", 40, bytes(100_000), {})


def compressed_batches(load: Load, _: int) -> None:
    sizes = {"batch.size": 40_000_000, "message.max.bytes": 50_000_000, "linger.ms": 500}
    write(load, "compressed", 300, bytes(100_000), {"compression.type": "zstd", **sizes})


def slow_writes(load: Load, _: int) -> None:
    write(load, "slow", 1, bytes(300_000), {"bootstrap.servers": load.slow_address})


def from_the_beginning(load: Load, topics: list[str], settings: dict[str, Any]) -> Consumer:
    consumer = Consumer(load.config({"group.id": "unused", "enable.auto.commit": False, **settings}))
    consumer.assign([TopicPartition(it, at, OFFSET_BEGINNING) for it in topics for at in range(TOPICS[it])])
    return consumer


def read(load: Load, consumer: Consumer, seconds: float) -> None:
    end = min(load.deadline, time.monotonic() + seconds)
    while time.monotonic() < end:
        if messages := consumer.consume(1_000, 1):
            load.steps.append(None)
        for message in messages:
            load.note(message.error())
    consumer.close()


def replays(load: Load, _: int) -> None:
    while load.is_running():
        read(load, from_the_beginning(load, ["wide", "bulk"], {}), 10)


def slow_reads(load: Load, _: int) -> None:
    read(load, from_the_beginning(load, ["slow"], {"bootstrap.servers": load.slow_address}), float("inf"))


def monitoring(load: Load, _: int) -> None:
    admin = AdminClient(load.config({}))
    partitions = [TopicPartition(topic, at) for topic, count in TOPICS.items() for at in range(count)]
    while load.is_running():
        admin.list_topics(timeout=TIMEOUT_SECONDS)
        offsets = admin.list_offsets({it: OffsetSpec.latest() for it in partitions}, request_timeout=TIMEOUT_SECONDS)
        configs = admin.describe_configs(
            [ConfigResource("topic", it) for it in TOPICS], request_timeout=TIMEOUT_SECONDS
        )
        for future in [*offsets.values(), *configs.values()]:
            error = future.exception()
            # librdkafka does not retry this after the balancer has moved a partition.
            if error and error.args[0].code() != KafkaError.NOT_LEADER_FOR_PARTITION:
                raise error
        load.steps.append(None)
        time.sleep(1)


# The number of clients of each load.
LOADS: dict[Callable[[Load, int], None], int] = {
    wide_transactions: 8,
    timeouts: 60,
    bulk_writes: 2,
    compressed_batches: 3,
    slow_writes: 6,
    replays: 6,
    slow_reads: 6,
    monitoring: 3,
}
