"""The applications of disruptions.py. Each controls a client in a driver, and records its kinds of failure."""

import contextlib
import itertools
import re
import socket
import threading
import time
from collections import Counter
from dataclasses import dataclass
from typing import TextIO

import confluent_kafka
from broker_process import TIMEOUT_SECONDS
from clusters import Cluster

STALL = "stall"
NEW_PRODUCER = "new producer"
SEQUENCE_ERROR = "sequence error"
LOST = "LOST RECORD"
DUPLICATE = "DUPLICATE RECORD"
ABORTED = "ABORTED RECORD"
LOST_OFFSET = "LOST OFFSET"
ABORTED_OFFSET = "ABORTED OFFSET"
ANOMALIES = {LOST, DUPLICATE, ABORTED, LOST_OFFSET, ABORTED_OFFSET}

# Each library has its own messages, and timing decides whether a closed connection appears as EOF or as a reset.
# The first match applies. An error without a match is a kind of its own.
ERROR_KINDS = {
    SEQUENCE_ERROR: r"unknown.?producer|producer metadata|sequence",
    "fenced": r"fenced|old epoch|producer.?epoch",
    "invalid transaction state": r"invalid.?txn.?state|operation in an invalid state",
    "concurrent transactions": r"concurrent",
    "rebalance": r"rebalanc|generation|unknown.?member|not aware of this member",
    "coordinator error": r"(not|correct|find group).?coordinat|coordinator.{0,30}(avail|load)|load.in.progress",
    "leader error": r"not.?(the )?leader|no leader|leader.?not.?available|does not host",
    "connection error": r"\bEOF\b|connect|broken pipe|transport|no broker|available brokers",
    "timeout": r"timeout|timed.?out|deadline",
}


def error_kind(message: str) -> str:
    matches = (kind for kind, pattern in ERROR_KINDS.items() if re.search(pattern, message, re.IGNORECASE))
    return next(matches, re.sub(r"\S*\d\S*|\|", "_", message)[:100])


class ClientError(Exception):
    pass


@dataclass(frozen=True)
class Environment:
    """What the applications of one column share during a run."""

    cluster: Cluster
    input_topic: str
    log: TextIO


class Worker(threading.Thread):
    """Repeats a step, and counts those that made progress."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.progress = 0
        self.is_stopping = False

    def step(self) -> None:
        raise NotImplementedError

    def run(self) -> None:
        while not self.is_stopping:
            self.step()


class Feeder(Worker):
    """Writes the input of the consumers. The value of each record is its offset."""

    def __init__(self, environment: Environment) -> None:
        super().__init__()
        self.topic = environment.input_topic
        retries = {"enable.idempotence": True, "message.timeout.ms": 0, "reconnect.backoff.max.ms": 500}
        self.producer = confluent_kafka.Producer({**environment.cluster.client_settings, **retries})

    def step(self) -> None:
        self.producer.produce(self.topic, str(self.progress))
        self.producer.flush()
        self.progress += 1
        time.sleep(1)


class Application(Worker):
    """Its name is also its group, its transactional id and the topic of its output."""

    def __init__(self, name: str, port: int, environment: Environment) -> None:
        super().__init__()
        self.name = name
        self.environment = environment
        self.connection = socket.create_connection(("127.0.0.1", port))
        self.replies = self.connection.makefile()
        self.is_open = False
        self.is_measured = False
        self.failures: Counter[str] = Counter()
        self.committed_offset = -1

    def record(self, kind: str, detail: object) -> None:
        # A new cluster causes errors while it creates its internal topics. That is not a disruption.
        if self.is_measured:
            self.failures[kind] += 1
        print(f"{time.strftime('%X')} {self.name}: {kind}: {detail}\n", end="", file=self.environment.log)

    def call(self, *words: object) -> list[str]:
        self.connection.sendall(" ".join(map(str, words)).encode() + b"\n")
        reply = self.replies.readline()
        if not reply:
            raise ConnectionError("the driver has exited")
        if reply.startswith("error"):
            raise ClientError(words[0], reply.removeprefix("error").strip())
        return reply.split()

    def run(self) -> None:
        # The driver is killed at the end of the run. If it exits sooner, the run fails because this thread has ended.
        with contextlib.suppress(ConnectionError):
            super().run()

    def anomalies(self, output: list[int], offset: int) -> set[str]:
        """Compares what the client reported with the committed output, and with the offset of the group."""
        raise NotImplementedError


class Producer(Application):
    """Writes the number of each transaction to two partitions, and as an offset. Aborts every fifth transaction."""

    def __init__(self, name: str, port: int, environment: Environment) -> None:
        super().__init__(name, port, environment)
        self.numbers = itertools.count(1)
        self.committed: set[int] = set()
        self.possibly_committed: set[int] = set()

    def step(self) -> None:
        try:
            if not self.is_open:
                self.call("open", self.environment.cluster.address, self.name)
                self.is_open = True
            self.transact(next(self.numbers))
        except ClientError as error:
            self.record(error_kind(error.args[1]), error)
            if self.is_open:
                self.recover()
            time.sleep(0.5)

    def transact(self, number: int) -> None:
        self.call("begin")
        for partition in range(2):
            self.call("send", partition, str(number).encode().hex(), TIMEOUT_SECONDS * 1_000)
        has_offset = self.call("offset", number) == ["ok"]
        # Most disruptions should find an open transaction.
        time.sleep(1)
        if number % 5 == 0:
            self.call("abort")
            return
        self.possibly_committed.add(number)
        self.call("commit")
        self.committed.add(number)
        if has_offset:
            self.committed_offset = number
        self.progress += 1

    def recover(self) -> None:
        try:
            self.call("abort")
        except ClientError as error:
            self.record(NEW_PRODUCER, error)
            self.is_open = False

    def anomalies(self, output: list[int], offset: int) -> set[str]:
        counts = Counter(output)
        checks = {
            LOST: any(counts[number] < 2 for number in self.committed | counts.keys()),
            DUPLICATE: any(count > 2 for count in counts.values()),
            ABORTED: not counts.keys() <= self.possibly_committed,
            LOST_OFFSET: offset < self.committed_offset,
            ABORTED_OFFSET: offset >= 0 and offset not in counts,
        }
        return {kind for kind, has_occurred in checks.items() if has_occurred}


class Consumer(Application):
    """Commits its offset after each poll that returned records. With the style `streams`, it also copies them."""

    def __init__(self, name: str, port: int, environment: Environment, style: str) -> None:
        super().__init__(name, port, environment)
        self.style = style
        self.received: set[int] = set()

    def step(self) -> None:
        time.sleep(0.3)
        try:
            if not self.is_open:
                address = self.environment.cluster.address
                self.call("subscribe", address, self.environment.input_topic, self.name, self.style)
                self.is_open = True
            self.received.update(map(int, self.call("poll")[1:]))
            if self.received and (offset := max(self.received) + 1) > self.committed_offset:
                self.call("store", offset)
                self.committed_offset = offset
                self.progress += 1
        except ClientError as error:
            self.record(error_kind(error.args[1]), error)

    def anomalies(self, output: list[int], offset: int) -> set[str]:
        results = set(output) if self.style == "streams" else self.received
        # Kafka Streams and Sarama commit in the background, so a stalled one has promised nothing.
        promised = min(offset, self.committed_offset) if self.failures[STALL] else self.committed_offset
        checks = {
            LOST: not results >= set(range(promised)),
            DUPLICATE: len(output) > len(set(output)),
            LOST_OFFSET: promised > max(offset, 0),
        }
        return {kind for kind, has_occurred in checks.items() if has_occurred}


def read_output(cluster: Cluster, topics: list[str]) -> dict[str, list[int]]:
    settings = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = confluent_kafka.Consumer({**cluster.client_settings, **settings, "isolation.level": "read_committed"})
    unread = {partition for partition in cluster.partitions() if partition[0] in topics}
    consumer.assign([confluent_kafka.TopicPartition(*it, confluent_kafka.OFFSET_BEGINNING) for it in unread])
    output: dict[str, list[int]] = {topic: [] for topic in topics}
    while unread:
        message = consumer.poll(TIMEOUT_SECONDS)
        if message is None:
            raise TimeoutError(f"could not read {unread}")
        if not message.error():
            output[message.topic()].append(int(message.value()))
        elif message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF:
            unread.discard((message.topic(), message.partition()))
    consumer.close()
    return output


def record_anomalies(cluster: Cluster, applications: list[Application]) -> None:
    """Markers and background commits can follow an acknowledgement, so only an anomaly that lasts is recorded."""
    admin = confluent_kafka.admin.AdminClient(cluster.client_settings)
    deadline = time.monotonic() + 15
    while applications:
        is_final = time.monotonic() > deadline
        output = read_output(cluster, [it.name for it in applications])
        anomalies = {}
        for it in applications:
            result = admin.list_consumer_group_offsets([confluent_kafka.ConsumerGroupTopicPartitions(it.name)])
            offset = max((partition.offset for partition in result[it.name].result().topic_partitions), default=-1)
            anomalies[it] = it.anomalies(output[it.name], offset)
            for kind in anomalies[it] if is_final else []:
                it.record(kind, f"offset {offset}, expected {it.committed_offset}, output {sorted(output[it.name])}")
        applications = [it for it in applications if anomalies[it] and not is_final]
