"""A confluent-kafka service that behaves as a design file says: see docs/manual/services.md.

Usage: service.py DESIGN

BROKERS, STORE and EFFECTS are addresses, and INSTANCE is a number. A replacement has the number of the process that it
replaces plus a multiple of `instances`: it has the same transactional ID, but another disk. With SUPERVISED, the service
reports its progress on stdout, and waits for a line on stdin after each step. It never signals itself.
"""

import json
import os
import sys
import time
import zlib
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, NoReturn

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from counts import Counts
from design import Design, InputRecord, load
from kafka_clients import (
    SESSION_MS,
    SESSIONS_PER_POLL,
    SESSIONS_PER_TRANSACTION,
    client_config,
    high_watermark,
    read_committed,
)
from servers import call

# The design says that the process exits. Any other exit code is a defect of this program.
EXIT_RESTART = 75
STARTED = "start"


class ProcessingError(Exception):
    """The exception of `fails_on`."""


class Instance:
    def __init__(self, design: Design) -> None:
        self.design, self.service = design, design.service
        self.brokers, self.store, self.effects = (os.environ[name] for name in ("BROKERS", "STORE", "EFFECTS"))
        # Concurrent runs share the servers, so all names start with this prefix.
        self.run = os.environ.get("RUN", "")
        self.number = int(os.environ["INSTANCE"])
        self.slot = self.number % self.service.instances
        self.session_ms = int(os.environ.get("SESSION_MS", SESSION_MS))
        self.supervised = "SUPERVISED" in os.environ
        self.source = self.run + design.source.name
        self.group = self.run + self.service.name
        self.inputs = {record.name: record for record in design.inputs()}
        # For each assigned partition, the offset at which the consumer has reached its end, if it has.
        self.ends: dict[int, int | None] = {}
        self.counts: dict[int, Counts] = {}
        self.restored: set[int] = set()
        self.polled: set[int] = set()
        self.producers: dict[str, Producer] = {}
        self.round_robin = 0
        self.step_suffix = ""
        self.step(STARTED)
        self.consumer = Consumer(self.consumer_config())

    def report(self, **event: object) -> None:
        if self.supervised:
            print(json.dumps(event), flush=True)

    def step(self, name: str) -> None:
        """Marks the end of a step. The name must not depend on timing, so that another run reaches it too."""
        self.report(step=name + self.step_suffix)
        if self.supervised and not sys.stdin.readline():
            self.exit("the harness has ended")

    def exit(self, reason: object) -> NoReturn:
        print(f"exiting: {reason}", file=sys.stderr, flush=True)
        # A normal exit would close the consumer, which commits offsets and leaves the group.
        os._exit(EXIT_RESTART)

    def consumer_config(self) -> dict[str, Any]:
        service = self.service
        config = client_config(self.brokers) | {
            "client.id": os.environ.get("CLIENT_ID", f"{service.name}-{self.number}"),
            "group.id": self.group,
            "group.protocol": service.protocol,
            "isolation.level": service.isolation,
            "auto.offset.reset": "earliest",
            "enable.partition.eof": True,
            "enable.auto.commit": service.offsets in ("automatic", "background"),
            "enable.auto.offset.store": False,
            # A timer that fires during a batch would make the steps depend on timing: see `commit_stored_offsets`.
            "auto.commit.interval.ms": 3_600_000 if service.offsets == "background" else 500,
            "max.poll.interval.ms": SESSIONS_PER_POLL * self.session_ms,
            "fetch.wait.max.ms": 300,
        }
        if service.protocol == "classic":
            config |= {"session.timeout.ms": self.session_ms, "heartbeat.interval.ms": 400}
            config["partition.assignment.strategy"] = "range"
        if service.static_members:
            config["group.instance.id"] = f"{service.name}-{self.slot}"
        return config

    def main(self) -> NoReturn:
        if self.service.producer and self.service.transactional_id != "per-partition":
            self.producer(0)
        if self.service.assignment == "manual":
            own = range(self.slot, self.design.source.partitions, self.service.instances)
            self.on_assign(self.consumer, [TopicPartition(self.source, partition) for partition in own])
        else:
            self.consumer.subscribe([self.source], self.on_assign, self.on_revoke, self.on_lost)
        while True:
            self.report(ends=self.ends)
            if batch := self.poll():
                self.handle(batch)

    def on_assign(self, consumer: Consumer, partitions: list[TopicPartition]) -> None:
        for assigned in partitions:
            self.ends[assigned.partition] = None
            self.restored.discard(assigned.partition)
            if self.service.producer:
                self.producer(assigned.partition)
            if self.service.offsets == "with-side-effect":
                assigned.offset = call(self.effects, "offset", self.run, assigned.partition)
                self.step(f"load the offset of partition {assigned.partition}")
        if self.service.assignment == "group" and self.service.protocol == "consumer":
            consumer.incremental_assign(partitions)
        else:
            consumer.assign(partitions)
        self.report(ends=self.ends)

    def on_revoke(self, consumer: Consumer, partitions: list[TopicPartition]) -> None:
        for revoked in partitions:
            self.ends.pop(revoked.partition, None)
            if self.service.transactional_id == "per-partition":
                self.producers.pop(self.producer_name(revoked.partition), None)
        self.report(ends=self.ends)

    def on_lost(self, consumer: Consumer, partitions: list[TopicPartition]) -> None:
        self.report(expired="session")
        self.on_revoke(consumer, partitions)

    def producer_name(self, partition: int) -> str:
        return f"partition {partition}" if self.service.transactional_id == "per-partition" else f"instance {self.slot}"

    def producer(self, partition: int) -> Producer:
        name = self.producer_name(partition)
        if name not in self.producers:
            # With flush = false, the records stay in the buffer until the input ends, however slow the machine is.
            config = client_config(self.brokers) | {"linger.ms": 0 if self.service.flush else 200_000}
            config["enable.idempotence"] = self.service.producer != "plain"
            if self.service.transactional:
                unique = os.urandom(8).hex() if self.service.transactional_id == "new-at-each-start" else ""
                config["transactional.id"] = f"{self.group}-{name.replace(' ', '-')}{unique}"
                config["transaction.timeout.ms"] = SESSIONS_PER_TRANSACTION * self.session_ms
            producer = self.producers[name] = Producer(config)
            # Otherwise the first write can wait for librdkafka's periodic lookup of unknown topics.
            for topic in self.service.writes:
                producer.list_topics(self.run + topic)
            if self.service.transactional:
                retry(producer.init_transactions)
                self.step(f"initialize the producer of {name}")
        return self.producers[name]

    def poll(self) -> list[Message]:
        """Returns up to `batch` records of one partition."""
        batch: list[Message] = []
        while len(batch) < self.service.batch:
            try:
                message = self.consumer.poll(0 if batch else 5)
            except KafkaException as exception:
                self.consumer_failed(exception.args[0])
                break
            if message is None:
                break
            if error := message.error():
                if error.code() == KafkaError._PARTITION_EOF:
                    self.reached_end(message)
                else:
                    self.consumer_failed(error)
                break
            if batch and (message.partition(), message.offset()) != (batch[-1].partition(), batch[-1].offset() + 1):
                self.seek(message.partition(), message.offset())
                break
            batch.append(message)
            self.ends[message.partition()] = None
            if message.offset() + 1 >= high_watermark(self.consumer, message):
                break
        # A rebalance inside one of these polls may have revoked the partition.
        return batch if batch and batch[0].partition() in self.ends else []

    def consumer_failed(self, error: KafkaError) -> None:
        if error.fatal() or error.code() == KafkaError._FATAL:
            # With the consumer protocol, a static member cannot join until the previous session has expired.
            time.sleep(self.session_ms / 2000)
            self.exit(error)
        print(f"consumer error: {error}", file=sys.stderr, flush=True)

    def reached_end(self, message: Message) -> None:
        if not self.service.flush:
            for producer in self.producers.values():
                producer.flush()
        if self.service.offsets == "background":
            self.commit_stored_offsets()
        self.ends[message.partition()] = message.offset()

    def seek(self, partition: int, offset: int) -> None:
        # The seek fails if the partition has been lost, and the next assignment then sets the position.
        with suppress(KafkaException):
            self.consumer.seek(TopicPartition(self.source, partition, offset))
        self.ends[partition] = None

    def rewind(self, first: Message, to_committed: bool) -> None:
        offset = first.offset()
        if to_committed:
            [committed] = self.consumer.committed([TopicPartition(self.source, first.partition())])
            offset = committed.offset if committed.offset >= 0 else OFFSET_BEGINNING
        self.seek(first.partition(), offset)

    def commit_stored_offsets(self) -> None:
        """Does what the auto-commit timer does, during the first batch of a partition and at its end."""
        with suppress(KafkaException):
            self.consumer.commit(asynchronous=False)

    def commit_offsets(self, offsets: list[TopicPartition], batch: str) -> bool:
        try:
            accepted = not any(result.error for result in self.consumer.commit(offsets=offsets, asynchronous=False))
        except KafkaException:
            accepted = False
        self.step(f"commit the offset of {batch}")
        return accepted

    def store_offsets(self, offsets: list[TopicPartition]) -> None:
        with suppress(KafkaException):
            self.consumer.store_offsets(offsets=offsets)

    def handle(self, messages: list[Message]) -> None:
        service, partition = self.service, messages[0].partition()
        names = [message.value().decode() for message in messages]
        batch = "+".join(names)
        offsets = [TopicPartition(self.source, partition, self.offset_to_commit(messages[-1]))]
        attempt = 1 + sum(map(failures, names))
        self.step_suffix = f" (attempt {attempt})" if attempt > 1 else ""
        try:
            self.step(f"poll {batch}")
            self.restore(partition)
            if service.offsets == "before" and not self.commit_offsets(offsets, batch):
                self.rewind(messages[0], to_committed=True)
                return
            if service.offsets == "background":
                self.store_offsets(offsets)
                if partition not in self.polled:
                    self.commit_stored_offsets()
                    self.step(f"commit the offset of {batch} in the background")
            self.polled.add(partition)
            started = time.monotonic()
            try:
                self.process(messages, offsets, batch)
            except (ProcessingError, KafkaException) as error:
                if time.monotonic() - started > SESSIONS_PER_TRANSACTION * self.session_ms / 1000:
                    self.report(expired="transaction")
                self.recover(error, messages[0], batch)
                return
            if service.offsets == "after":
                self.commit_offsets(offsets, batch)
            elif service.offsets == "automatic":
                self.store_offsets(offsets)
        finally:
            self.step_suffix = ""

    def offset_to_commit(self, message: Message) -> int:
        return int(message.offset()) + (self.service.committed_offset == "next")

    def restore(self, partition: int) -> None:
        state = self.service.state
        if not state or partition in self.restored:
            return
        if partition not in self.counts:
            self.counts[partition] = Counts(state, self.store, f"{self.run}{self.number}/{partition}", self.step)
        if state.changelog:
            timeout_s = SESSIONS_PER_POLL * self.session_ms / 1000
            changes = read_committed(self.brokers, [(self.run + state.changelog, partition)], timeout_s)
            self.counts[partition].restore([change.value() for change in changes])
            self.step(f"restore partition {partition}")
        self.restored.add(partition)

    def process(self, messages: list[Message], offsets: list[TopicPartition], batch: str) -> None:
        service, partition = self.service, messages[0].partition()
        counts = self.counts.get(partition)
        if service.transactional:
            self.producer(partition).begin_transaction()
        processed, failed = [], []
        for message in messages:
            record = self.inputs[message.value().decode()]
            if counts and counts.is_duplicate(record):
                continue
            if service.on_failure and self.fails(record):
                failed.append(record)
                self.dead_letter(None, [record])
                continue
            self.perform("before-write", [message])
            change = counts.add(record) if counts else {}
            if service.state and service.state.changelog:
                self.write(self.producer(partition), service.state.changelog, partition, record, change)
            for topic in service.writes:
                self.write(self.producer(partition), topic, self.output_partition(topic, record), record, change)
            if not service.on_failure and self.fails(record):
                raise ProcessingError(record.name)
            processed.append(message)
        self.dead_letter("before-commit", failed)
        self.perform("before-commit", processed)
        if service.transactional:
            producer = self.producer(partition)
            if service.offsets == "in-transaction":
                retry(lambda: producer.send_offsets_to_transaction(offsets, self.group_metadata()))
                self.step(f"send the offset of {batch} to the transaction")
            retry(producer.commit_transaction)
            self.step(f"commit the transaction of {batch}")
        if counts:
            counts.commit(batch)
        self.dead_letter("after-commit", failed)
        self.perform("after-commit", processed)

    def group_metadata(self) -> object:
        if self.service.group_metadata:
            return self.consumer.consumer_group_metadata()
        # A consumer that has not joined has only the group's name.
        outsider = Consumer({"group.id": self.group, "log_level": 3})
        metadata = outsider.consumer_group_metadata()
        outsider.close()
        return metadata

    def fails(self, record: InputRecord) -> bool:
        count = failures(record.name)
        if count >= self.service.fails_on.get(record.name, 0):
            return False
        Path(f"failure-{record.name}-{count}").touch()
        return True

    def output_partition(self, topic: str, record: InputRecord) -> int:
        number = record.partition
        if self.service.partition_by == "round-robin":
            number, self.round_robin = self.round_robin, self.round_robin + 1
        elif self.service.partition_by == "key" and record.key:
            number = zlib.crc32(record.key.encode())
        return number % self.design.topics[topic].partitions

    def write(
        self, producer: Producer, topic: str, partition: int, record: InputRecord, fields: dict[str, Any]
    ) -> None:
        errors: list[KafkaError | None] = []
        value = json.dumps({"record": record.name, **fields})
        producer.produce(self.run + topic, value, record.key, partition, lambda error, _: errors.append(error))
        if self.service.flush:
            try:
                producer.flush()
            except SystemError as error:
                # confluent-kafka wraps a fatal error like this if a delivery callback follows it.
                raise error.__cause__ or error from None
            if errors[0]:
                raise KafkaException(errors[0])
            self.step(f"write {record.name} to {topic}")

    def dead_letter(self, when: str | None, records: list[InputRecord]) -> None:
        target = self.service.on_failure
        if not target or target.when != when:
            return
        for record in records:
            producer = Producer(client_config(self.brokers)) if when else self.producer(record.partition)
            self.write(producer, target.topic, self.output_partition(target.topic, record), record, {})
            if when:
                producer.flush()

    def perform(self, when: str, messages: list[Message]) -> None:
        effect = self.service.side_effect
        if not effect or effect.when != when:
            return
        for message in messages:
            record = self.inputs[message.value().decode()]
            if when == "before-commit" and self.service.producer:
                self.producer(record.partition).flush()
            version = (record.order_key, message.offset()) if effect.versioned else None
            stores_offset = self.service.offsets == "with-side-effect"
            offset = (record.partition, self.offset_to_commit(message)) if stores_offset else None
            call(self.effects, "perform", self.run, record.name, effect.idempotent, version, offset)
            self.step(f"perform {effect.name} for {record.name}")

    def recover(self, error: Exception, first: Message, batch: str) -> None:
        print(f"batch {batch} failed: {error!r}", file=sys.stderr, flush=True)
        service, partition = self.service, first.partition()
        action = service.after_abort
        if service.transactional:
            try:
                retry(self.producer(partition).abort_transaction)
                self.step(f"abort the transaction of {batch}")
            except KafkaException as abort_error:
                # An abort fails only after a fatal error, such as PRODUCER_FENCED.
                print(f"the producer has failed: {abort_error}", file=sys.stderr, flush=True)
                action = service.after_fenced
                if action == "restart":
                    self.exit(abort_error)
                del self.producers[self.producer_name(partition)]
                self.producer(partition)
        if partition in self.counts:
            self.counts[partition].abort(batch)
        if action == "rewind":
            self.rewind(first, to_committed=service.offsets == "in-transaction")
        elif action != "continue":
            if action == "close":
                self.consumer.close()
            self.exit(error)


def failures(record: str) -> int:
    """The failures are files in the working directory, so that `fails_on` counts across restarts."""
    return len(list(Path().glob(f"failure-{record}-*")))


def retry(operation: Callable[[], None]) -> None:
    while True:
        try:
            return operation()
        except KafkaException as exception:
            if not exception.args[0].retriable():
                raise


if __name__ == "__main__":
    Instance(load(Path(sys.argv[1]))).main()
