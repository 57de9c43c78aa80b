"""Transactional librdkafka producers that write to every partition, and the check of what they wrote."""

import itertools
import threading
import time
from collections import Counter
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic  # type: ignore[attr-defined, unused-ignore]

TOPIC = "orders"
PARTITIONS = 8
PRODUCERS = 3
# A host that is switched off closes no connection, so the manual advises a timeout close to the lease.
CONFIG: dict[str, Any] = {"log_level": 0, "socket.timeout.ms": 6000, "socket.connection.setup.timeout.ms": 2000}


def retry(call: Callable[[], object]) -> None:
    while True:
        try:
            call()
            return
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


class Writer(threading.Thread):
    def __init__(self, bootstrap: str, name: str) -> None:
        super().__init__(name=name, daemon=True)
        self.config = {
            **CONFIG,
            "bootstrap.servers": bootstrap,
            "transactional.id": name,
            "request.timeout.ms": 6000,
            "reconnect.backoff.max.ms": 500,
        }
        self.commit_times: list[float] = []
        self.committed: list[str] = []
        self.is_running = True

    def run(self) -> None:
        producer = Producer(self.config)
        retry(producer.init_transactions)
        for number in itertools.takewhile(lambda _: self.is_running, itertools.count()):
            value = f"{self.name}-{number}"
            producer.begin_transaction()
            try:
                for partition in range(PARTITIONS):
                    producer.produce(TOPIC, value, partition=partition)
                retry(producer.commit_transaction)
                self.committed.append(value)
                self.commit_times.append(time.monotonic())
            except KafkaException:
                retry(producer.abort_transaction)
            time.sleep(0.2)


class Workload:
    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        admin = AdminClient({**CONFIG, "bootstrap.servers": bootstrap})
        admin.create_topics([NewTopic(TOPIC, PARTITIONS)])[TOPIC].result(60)
        self.writers = [Writer(bootstrap, f"writer-{number}") for number in range(PRODUCERS)]
        for writer in self.writers:
            writer.start()

    def has_committed_since(self, start: float) -> bool:
        assert all(writer.is_alive() for writer in self.writers), "a producer got a fatal error"
        return all(writer.commit_times and writer.commit_times[-1] > start for writer in self.writers)

    def longest_pause(self, start: float) -> float:
        """Returns the longest time since `start` in which a producer did not commit."""
        times = ([start, *(at for at in it.commit_times if at > start), time.monotonic()] for it in self.writers)
        return max(later - earlier for each in times for earlier, later in itertools.pairwise(each))

    def verify(self) -> int:
        """Stops the producers, and checks that each partition has exactly their committed transactions."""
        for writer in self.writers:
            writer.is_running = False
        for writer in self.writers:
            writer.join(120)
        # The markers of the last transactions follow their responses.
        time.sleep(3)
        config = {"bootstrap.servers": self.bootstrap, "group.id": "reader", "enable.partition.eof": True}
        consumer = Consumer({**CONFIG, **config, "isolation.level": "read_committed"})
        consumer.assign([TopicPartition(TOPIC, partition, 0) for partition in range(PARTITIONS)])
        read: Counter[tuple[object, object]] = Counter()
        ended: set[object] = set()
        while len(ended) < PARTITIONS:
            message = consumer.poll(60)
            assert message is not None, "the consumer did not reach the end of every partition"
            error = message.error()
            if error is None:
                read[message.partition(), message.value()] += 1
            elif error.code() == KafkaError._PARTITION_EOF:
                ended.add(message.partition())
        consumer.close()
        values = [value.encode() for writer in self.writers for value in writer.committed]
        expected: Counter[tuple[object, object]] = Counter(itertools.product(range(PARTITIONS), values))
        assert read == expected, f"lost: {list(expected - read)[:9]}; unexpected: {list(read - expected)[:9]}"
        return len(values)
