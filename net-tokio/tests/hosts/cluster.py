"""Brokers on hosts of their own. Each host is a network namespace, on a bridge in the namespace of this process."""

import itertools
import os
import re
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Mapping
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "support"))
from broker_process import BrokerProcess

BRIDGE_ADDRESS = "10.88.0.1"
CLIENT_PORT, BROKER_PORT, HTTP_PORT = 9092, 9093, 9404
LEASE_SECONDS = 6


def run(*command: object) -> str:
    return subprocess.run([str(word) for word in command], check=True, stdout=subprocess.PIPE, text=True).stdout


def wait_until(description: str, condition: Callable[[], object], seconds: float = 180) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {description}"
        time.sleep(0.2)


def http_get(url: str) -> tuple[int, str]:
    """Returns the status and the body, or status 0 if there is no response."""
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=5) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError:
        return 0, ""


class Network:
    """The bridge and the names. The process must have its own network and mount namespaces."""

    def __init__(self, work: Path) -> None:
        assert os.getpid() == 1, "start the tests with the script `run`"
        self.numbers = itertools.count(10)
        self.names: dict[str, str] = {"localhost": "127.0.0.1"}
        self.hosts_file = work / "hosts"
        self.hosts_file.touch()
        self.resolve("store.test", BRIDGE_ADDRESS)
        Path("/run/netns").mkdir(exist_ok=True)
        run("mount", "-t", "tmpfs", "netns", "/run/netns")
        run("mount", "--bind", self.hosts_file, "/etc/hosts")
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "bridge0", "up", "type", "bridge")
        run("ip", "address", "add", f"{BRIDGE_ADDRESS}/24", "dev", "bridge0")

    def resolve(self, name: str, address: str) -> None:
        self.names[name] = address
        # A reader must never find the file empty, and the mount refers to its inode.
        with self.hosts_file.open("r+") as file:
            file.write("".join(f"{address} {name}\n" for name, address in self.names.items()).ljust(4096))


class Host:
    def __init__(self, network: Network) -> None:
        number = next(network.numbers)
        self.name = f"host{number}"
        self.address = f"10.88.0.{number}"
        run("ip", "netns", "add", self.name)
        peer = ["peer", "name", "eth0", "netns", self.name]
        run("ip", "link", "add", self.name, "up", "master", "bridge0", "type", "veth", *peer)
        self.run("ip", "address", "add", f"{self.address}/24", "dev", "eth0")
        self.run("ip", "link", "set", "eth0", "up")
        self.run("nft", "add table ip test; add chain ip test input { type filter hook input priority 0; }")

    def run(self, *command: object) -> str:
        return run("ip", "netns", "exec", self.name, *command)

    def drop(self, match: str) -> None:
        """Silently drops the incoming packets that match an nftables expression."""
        self.run("nft", f"add rule ip test input {match} drop")

    def heal(self) -> None:
        self.run("nft", "flush table ip test")


class Broker:
    """A broker process with the listeners of the Helm chart, and a file system of its own for its cache."""

    def __init__(self, cluster: "Cluster", node: int, binary: Path) -> None:
        self.node = node
        self.name = f"broker-{node}.test"
        self.host = Host(cluster.network)
        self.disk = cluster.work / self.host.name
        self.disk.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=400m", "cache", self.disk)
        properties = {
            "listeners": f"CLIENTS://:{CLIENT_PORT},BROKERS://:{BROKER_PORT}",
            "advertised.listeners": f"CLIENTS://{self.name}:{CLIENT_PORT},BROKERS://{self.name}:{BROKER_PORT}",
            "listener.security.protocol.map": "CLIENTS:PLAINTEXT,BROKERS:PLAINTEXT",
            "inter.broker.listener.name": "BROKERS",
            "verdict.http.listen": f"0.0.0.0:{HTTP_PORT}",
            "verdict.journal.bytes": str(8 << 20),
            "verdict.checkpoint.interval.ms": "2000",
            "offsets.topic.num.partitions": "4",
            "transaction.state.log.num.partitions": "8",
        }
        command = ["ip", "netns", "exec", self.host.name, str(binary), "serve", "--bucket", cluster.bucket]
        command += ["--node-id", str(node), "--data", str(self.disk / "data")]
        command += [word for item in properties.items() for word in ("-o", "=".join(item))]
        self.process = BrokerProcess(command, cluster.work / f"{self.name}.log", cluster.environment).process

    def get(self, path: str) -> tuple[int, str]:
        return http_get(f"http://{self.host.address}:{HTTP_PORT}{path}")

    def is_ready(self) -> bool:
        return self.get("/ready")[0] == 200

    def problems(self) -> set[str]:
        return set(re.findall(r'^verdict_health_problem{cause="(\w+)"} 1$', self.get("/metrics")[1], re.MULTILINE))

    def partitions(self) -> int:
        found = re.search(r"^kafka_server_replicamanager_leadercount (\d+)$", self.get("/metrics")[1], re.MULTILINE)
        return int(found[1]) if found else 0

    def stop(self, number: signal.Signals = signal.SIGTERM) -> None:
        self.process.send_signal(number)
        self.process.wait(60)
        run("umount", "--lazy", self.disk)


class Cluster:
    def __init__(self, network: Network, work: Path, bucket: str, environment: Mapping[str, str]) -> None:
        self.network = network
        self.work = work
        self.bucket = bucket
        self.environment = {"PATH": os.environ["PATH"], **environment}
        self.brokers: dict[int, Broker] = {}

    def start(self, node: int, binary: Path, resolves: bool = True) -> Broker:
        """Starts a broker on a new host, as Kubernetes does with a pod."""
        broker = self.brokers[node] = Broker(self, node, binary)
        if resolves:
            self.network.resolve(broker.name, broker.host.address)
        return broker

    def bootstrap(self) -> str:
        return ",".join(f"{broker.name}:{CLIENT_PORT}" for broker in self.brokers.values())

    def cut(self, one: int, other: int) -> None:
        for source, target in [(one, other), (other, one)]:
            self.brokers[target].host.drop(f"ip saddr {self.brokers[source].host.address}")

    def wait_until_healthy(self) -> None:
        def is_healthy(broker: Broker) -> bool:
            return broker.is_ready() and not broker.problems() and broker.partitions() > 0

        wait_until("every broker is healthy and leads", lambda: all(map(is_healthy, self.brokers.values())))
