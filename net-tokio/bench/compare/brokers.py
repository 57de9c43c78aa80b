"""Starts the brokers of a comparison on loopback, and stops them afterwards."""

import contextlib
import os
import random
import socket
import subprocess
import sys
import threading
import time
import urllib.parse
import uuid
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/support"))
from broker_process import TIMEOUT_SECONDS, BrokerProcess, free_port

NO_REBALANCE_DELAY = "group.initial.rebalance.delay.ms=0"


# A broker is a dictionary key, and its command cannot be hashed.
@dataclass(frozen=True, eq=False)
class Broker:
    address: str
    process: subprocess.Popen[bytes]
    data: Path
    command: list[str]

    @property
    def pid(self) -> int:
        return self.process.pid

    @property
    def program(self) -> str:
        return self.command[0]

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def resident_mib(self) -> float:
        return int(Path(f"/proc/{self.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20

    def evict_from_page_cache(self, topic: str) -> None:
        segments = list(self.data.glob(f"{topic}-*/*.log"))
        if not segments:
            raise RuntimeError(f"{self.data} has no segments of {topic}")
        for path in segments:
            with path.open("rb") as file:
                os.fsync(file)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@dataclass(frozen=True)
class Launcher:
    cleanup: contextlib.ExitStack
    directory: Path
    kafka_format_options: tuple[str, ...] = ()

    def start(self, command: list[str], port: int) -> Broker:
        log = self.directory / f"{port}.log"
        process = self.cleanup.enter_context(BrokerProcess(command, log)).process
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
                return Broker(f"127.0.0.1:{port}", process, self.directory / str(port), command)
            time.sleep(0.05)
        raise RuntimeError(f"{command[0]} did not start")

    def verdict(self, binary: str, *flags: str) -> Broker:
        port = free_port()
        places = ["--listen", f"127.0.0.1:{port}", "--data", str(self.directory / str(port))]
        return self.start([binary, "serve", *places, "-o", NO_REBALANCE_DELAY, *flags], port)

    def cluster(self, binary: str, bucket: str, *flags: str) -> Broker:
        """Starts three brokers under a new prefix of the bucket, and returns the first."""
        name, separator, options = bucket.partition("?")
        prefix = f"{name}/compare-{uuid.uuid4()}{separator}{options}"
        brokers = [self.verdict(binary, "--bucket", prefix, "--node-id", node, *flags) for node in "123"]
        # A new broker receives partitions after one lease.
        time.sleep(7)
        return brokers[0]

    def kafka(self, java: list[str], *settings: str) -> Broker:
        single = ["offsets.topic.replication.factor=1", "transaction.state.log.replication.factor=1"]
        return self.kafka_node(java, [free_port()], 0, *single, "transaction.state.log.min.isr=1", *settings)

    def kafka_cluster(self, java: list[str]) -> Broker:
        """Starts three brokers that replicate every partition, and returns the first."""
        return self.kafka_brokers(java)[0]

    def kafka_brokers(self, java: list[str], *settings: str) -> list[Broker]:
        controllers = [free_port() for _ in range(3)]
        settings += ("default.replication.factor=3", "min.insync.replicas=2")
        with ThreadPoolExecutor() as threads:
            return list(threads.map(lambda node: self.kafka_node(java, controllers, node, *settings), range(3)))

    def kafka_node(self, java: list[str], controllers: list[int], node: int, *settings: str) -> Broker:
        port = free_port()
        properties = self.directory / f"{port}.properties"
        lines = [
            f"node.id={node}",
            "process.roles=broker,controller",
            f"listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controllers[node]}",
            "controller.listener.names=CONTROLLER",
            "controller.quorum.voters=" + ",".join(f"{at}@127.0.0.1:{it}" for at, it in enumerate(controllers)),
            f"log.dirs={self.directory / str(port)}",
            NO_REBALANCE_DELAY,
            "log.segment.delete.delay.ms=1000",
            *settings,
        ]
        properties.write_text("\n".join(lines))
        tool = [*java, "kafka.tools.StorageTool", "format", "--cluster-id", "compare", "--config", str(properties)]
        subprocess.run([*tool, *self.kafka_format_options], check=True, stdout=subprocess.DEVNULL)
        return self.start([*java, "-Xmx1g", "kafka.Kafka", str(properties)], port)


def delaying_proxy(endpoint: str, seconds: float, sigma: float) -> str:
    """Returns the URL of a proxy that delays each request to a plain HTTP endpoint, by a log-normal time."""
    target = urllib.parse.urlsplit(endpoint)
    listener = socket.create_server(("127.0.0.1", 0))

    def forward(source: socket.socket, sink: socket.socket) -> None:
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                if data.startswith((b"PUT /", b"GET /")):
                    time.sleep(seconds * random.lognormvariate(0, sigma))
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)

    def accept() -> None:
        while True:
            client = listener.accept()[0]
            server = socket.create_connection((target.hostname, target.port or 80))
            for pair in [(client, server), (server, client)]:
                threading.Thread(target=forward, args=pair, daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return f"http://127.0.0.1:{listener.getsockname()[1]}"
