"""The brokers of one column of disruptions.py, and what an operator does to them."""

import socket
import struct
import subprocess
import time
from collections.abc import Callable
from typing import Any

import confluent_kafka
from broker_process import TIMEOUT_SECONDS
from brokers import Broker, Launcher
from confluent_kafka.admin import AdminClient, NewTopic

# Fewer partitions than the default 50 make Kafka start sooner. Every broker still coordinates some clients.
SETTINGS = ["offsets.topic.num.partitions=6", "transaction.state.log.num.partitions=6"]

Partition = tuple[str, int]


def wait_until(description: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting until {description}")
        time.sleep(0.5)


class Cluster:
    """One or three brokers, whose node ids are their indexes."""

    def __init__(self, launcher: Launcher, brokers: list[Broker]) -> None:
        self.launcher = launcher
        self.brokers = brokers
        self.address = ",".join(broker.address for broker in brokers)
        self.client_settings = {"bootstrap.servers": self.address, "log_level": 0}
        self.wait_until_healthy()

    def metadata(self) -> Any:
        # A new client knows nothing about the cluster before the last disruption.
        return AdminClient(self.client_settings).list_topics(timeout=TIMEOUT_SECONDS)

    def partitions(self) -> dict[Partition, Any]:
        topics = self.metadata().topics
        return {(name, index): it for name, topic in topics.items() for index, it in topic.partitions.items()}

    def wait_until_healthy(self) -> None:
        wait_until("all brokers have joined", lambda: len(self.metadata().brokers) == len(self.brokers))
        wait_until("all partitions have a leader", lambda: all(it.leader >= 0 for it in self.partitions().values()))

    def create_topics(self, partition_counts: dict[str, int]) -> None:
        admin = AdminClient(self.client_settings)
        for result in admin.create_topics([NewTopic(*it) for it in partition_counts.items()]).values():
            result.result()
        wait_until("the topics exist", lambda: partition_counts.keys() <= self.metadata().topics.keys())
        self.wait_until_healthy()

    def stop(self, node: int) -> None:
        self.brokers[node].process.terminate()
        self.brokers[node].process.wait(TIMEOUT_SECONDS)

    def start(self, node: int) -> None:
        """Returns when the broker accepts connections."""
        broker = self.brokers[node]
        self.brokers[node] = self.launcher.start(broker.command, int(broker.address.split(":")[1]))

    def wait_until_leading(self, node: int) -> None:
        self.wait_until_healthy()
        wait_until(f"broker {node} leads", lambda: any(it.leader == node for it in self.partitions().values()))

    def drain(self, node: int) -> None:
        raise NotImplementedError

    def resume(self, node: int) -> None:
        raise NotImplementedError


class Verdict(Cluster):
    def __init__(self, launcher: Launcher, binary: str, size: int, has_protections: bool) -> None:
        self.binary = binary
        settings = [*SETTINGS, f"verdict.protections.enable={str(has_protections).lower()}"]
        flags = [word for setting in settings for word in ["-o", setting]]
        if size > 1:
            flags += ["--bucket", str(launcher.directory / "bucket")]
        super().__init__(launcher, [launcher.verdict(binary, "--node-id", str(it), *flags) for it in range(size)])

    def broker_command(self, *words: str) -> None:
        command = [self.binary, "broker", *words, "-b", self.brokers[0].address]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=TIMEOUT_SECONDS)

    def drain(self, node: int) -> None:
        self.broker_command("drain", str(node))

    def resume(self, node: int) -> None:
        self.broker_command("resume", str(node))
        self.wait_until_leading(node)


class Kafka(Cluster):
    def __init__(self, launcher: Launcher, java: list[str], size: int) -> None:
        self.replicas_before_drain: dict[Partition, list[int]] = {}
        brokers = launcher.kafka_brokers(java, *SETTINGS) if size > 1 else [launcher.kafka(java, *SETTINGS)]
        super().__init__(launcher, brokers)

    def wait_until_leading(self, node: int) -> None:
        def is_restored() -> bool:
            admin = AdminClient(self.client_settings)
            # A failed election is repeated.
            admin.elect_leaders(confluent_kafka.ElectionType.PREFERRED).exception()
            partitions = self.partitions().values()
            return all(it.leader == it.replicas[0] and len(it.isrs) == len(self.brokers) for it in partitions)

        wait_until("all replicas are in sync, and the preferred ones lead", is_restored)

    def reassign(self, targets: dict[Partition, list[int]]) -> None:
        """Sends AlterPartitionReassignments, which librdkafka lacks. Each length fits in one byte of a varint."""
        api_key = 45
        for topic in {topic for topic, _ in targets}:
            partitions = [
                struct.pack(f">iB{len(replicas)}ix", index, len(replicas) + 1, *replicas)
                for (name, index), replicas in targets.items()
                if name == topic
            ]
            request = struct.pack(">hhihxiBB", api_key, 0, 0, -1, 60_000, 2, len(topic) + 1) + topic.encode()
            request += bytes([len(partitions) + 1]) + b"".join(partitions) + b"\0\0"
            host, port = self.brokers[0].address.split(":")
            with socket.create_connection((host, int(port)), TIMEOUT_SECONDS) as connection:
                connection.sendall(struct.pack(">i", len(request)) + request)
                connection.recv(4_096)
        wait_until("the replicas move", lambda: targets == {at: it.replicas for at, it in self.partitions().items()})

    def drain(self, node: int) -> None:
        self.replicas_before_drain = {at: it.replicas for at, it in self.partitions().items()}
        self.reassign({at: [it for it in old if it != node] for at, old in self.replicas_before_drain.items()})

    def resume(self, node: int) -> None:
        self.reassign(self.replicas_before_drain)
        self.wait_until_leading(node)
