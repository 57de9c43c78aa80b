"""Checks that transactions continue under each lasting fault, and that the brokers report its cause."""

import argparse
import os
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path

import stores
from cluster import BRIDGE_ADDRESS, BROKER_PORT, LEASE_SECONDS, Cluster, Network, run, wait_until
from workload import Workload

NODES = [1, 2, 3, 4]
FAULT_SECONDS = 3 * LEASE_SECONDS
PAUSE_SECONDS_MAX = 15
ROLLING_PAUSE_SECONDS_MAX = 3

# A fault yields while it lasts. The value is the problem that some broker must report, if any.
Fault = Iterator[str | None]
FAULTS: dict[str, Callable[[Cluster, Path], AbstractContextManager[str | None]]] = {}


def fault(function: Callable[[Cluster, Path], Fault]) -> None:
    FAULTS[function.__name__.replace("_", "-")] = contextmanager(function)


@fault
def crash(cluster: Cluster, binary: Path) -> Fault:
    cluster.brokers[1].stop(signal.SIGKILL)
    yield None
    cluster.start(1, binary)


@fault
def replaced_host(cluster: Cluster, binary: Path) -> Fault:
    cluster.brokers[2].host.run("ip", "link", "set", "eth0", "down")
    cluster.brokers[2].stop(signal.SIGKILL)
    cluster.start(2, binary)
    yield None


@fault
def cut_from_store(cluster: Cluster, _: Path) -> Fault:
    cluster.brokers[3].host.drop(f"ip saddr {BRIDGE_ADDRESS} tcp sport 9000")
    yield "bucket_unreachable"


@fault
def cut_between_two(cluster: Cluster, _: Path) -> Fault:
    cluster.cut(1, 4)
    yield "unreachable"


def forget_connections(cluster: Cluster) -> None:
    for broker in cluster.brokers.values():
        sockets = broker.host.run("ss", "-Htn", "state", "established", f"sport = :{BROKER_PORT}")
        for address, port in (line.split()[3].rsplit(":", 1) for line in sockets.splitlines()):
            broker.host.drop(f"ip saddr {address.strip('[]').removeprefix('::ffff:')} tcp sport {port}")


@fault
def forgotten_connections(cluster: Cluster, _: Path) -> Fault:
    forget_connections(cluster)
    yield None


@fault
def full_cache(cluster: Cluster, _: Path) -> Fault:
    broker = cluster.brokers[4]
    filler = broker.disk / "filler"

    def fill() -> bool:
        with filler.open("ab", buffering=0) as file, suppress(OSError):
            while True:
                file.write(bytes(1 << 20))
        return "disk_full" in broker.problems()

    # The journal is allocated in advance, so the broker notices nothing until a checkpoint needs space.
    wait_until("the broker reports its disk", fill)
    yield "disk_full"
    filler.unlink()


@fault
def unwritable_cache(cluster: Cluster, _: Path) -> Fault:
    pid = cluster.brokers[3].process.pid
    limits = resource.prlimit(pid, resource.RLIMIT_FSIZE, (0, resource.RLIM_INFINITY))
    yield "disk_failing"
    resource.prlimit(pid, resource.RLIMIT_FSIZE, limits)


@fault
def unresolved_newcomer(cluster: Cluster, binary: Path) -> Fault:
    newcomer = cluster.start(5, binary, resolves=False)
    yield "unreachable"
    assert not newcomer.is_ready() and newcomer.partitions() == 0
    cluster.brokers.pop(5).stop()


@fault
def split_into_pairs(cluster: Cluster, _: Path) -> Fault:
    for one, other in [(1, 3), (1, 4), (2, 3), (2, 4)]:
        cluster.cut(one, other)
    yield "unreachable"


def check_fault(name: str, cluster: Cluster, workload: Workload, binary: Path) -> bool:
    start = time.monotonic()
    with FAULTS[name](cluster, binary) as expected:
        time.sleep(FAULT_SECONDS)
        pause = workload.longest_pause(start)
        running = [broker for broker in cluster.brokers.values() if broker.process.poll() is None]
        problems = set().union(*(broker.problems() for broker in running))
    for broker in cluster.brokers.values():
        broker.host.heal()
    is_right = pause <= PAUSE_SECONDS_MAX and (expected is None or expected in problems)
    print(f"{'ok' if is_right else 'FAILED'} {name}: longest pause {pause:.1f} s, reported {sorted(problems)}")
    return is_right


def check_store_outage(cluster: Cluster) -> bool:
    """A Service must keep its brokers during a fault that they all share."""
    brokers = cluster.brokers.values()
    for broker in brokers:
        broker.host.drop(f"ip saddr {BRIDGE_ADDRESS} tcp sport 9000")
    time.sleep(LEASE_SECONDS)
    forget_connections(cluster)
    time.sleep(2 * LEASE_SECONDS)
    ready = sum(broker.is_ready() for broker in brokers)
    is_right = ready == len(brokers) and all("bucket_unreachable" in broker.problems() for broker in brokers)
    for broker in brokers:
        broker.host.heal()
    print(f"{'ok' if is_right else 'FAILED'} store-outage: {ready} brokers are ready")
    return is_right


def check_rolling_update(name: str, cluster: Cluster, workload: Workload, binary: Path, stale_seconds: int) -> bool:
    """Replaces each broker as a StatefulSet does. Its name leads to the old address at first."""
    start = time.monotonic()
    for node in reversed(NODES):
        cluster.brokers[node].stop()
        broker = cluster.start(node, binary, resolves=False)
        time.sleep(stale_seconds)
        assert not stale_seconds or not broker.is_ready(), "the broker is ready before its name resolves"
        cluster.network.resolve(broker.name, broker.host.address)
        wait_until(f"broker {node} is ready", broker.is_ready)
        time.sleep(2)
    pause = workload.longest_pause(start)
    is_right = pause <= ROLLING_PAUSE_SECONDS_MAX
    print(f"{'ok' if is_right else 'FAILED'} {name}: longest pause {pause:.1f} s")
    return is_right


def check_cluster(cluster: Cluster, names: list[str], binary: Path, previous: Path | None) -> bool:
    for node in NODES:
        cluster.start(node, previous or binary)
    wait_until("the brokers are ready", lambda: all(it.is_ready() for it in cluster.brokers.values()))
    workload = Workload(cluster.bootstrap())

    def settle() -> None:
        cluster.wait_until_healthy()
        now = time.monotonic()
        wait_until("every producer commits", lambda: workload.has_committed_since(now))

    results = []
    for name in ["rolling-upgrade"] * bool(previous) + names:
        settle()
        if name in FAULTS:
            results.append(check_fault(name, cluster, workload, binary))
        elif name == "store-outage":
            results.append(check_store_outage(cluster))
        else:
            stale_seconds = 0 if name == "rolling-upgrade" else LEASE_SECONDS
            results.append(check_rolling_update(name, cluster, workload, binary, stale_seconds))
    settle()
    print(f"ok each of {workload.verify()} committed transactions was read exactly once, and no other")
    for broker in cluster.brokers.values():
        broker.stop()
    return all(results)


def check_torture(name: str, binary: Path, bucket: str, environment: dict[str, str]) -> bool:
    command = [str(binary), "torture", "--brokers", "3", "--bucket", bucket, "--rounds", "10", "--log", "warn"]
    is_right = subprocess.run(command, env={"PATH": os.environ["PATH"], **environment}, check=False).returncode == 0
    print(f"{'ok' if is_right else 'FAILED'} verdict torture on {name}")
    return is_right


def main() -> int:
    on_hosts = [*FAULTS, "store-outage", "rolling-update"]
    every = [*on_hosts, "minio", "azurite"]
    parser = argparse.ArgumentParser(prog="run", description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--previous", type=Path, help="start with this release, and upgrade it under load")
    parser.add_argument("tests", nargs="*", metavar="TEST", help=f"any of {', '.join(every)} (default: all)")
    arguments = parser.parse_intermixed_args()
    tests = arguments.tests or every
    if unknown := set(tests) - set(every):
        parser.error(f"unknown tests: {', '.join(sorted(unknown))}")
    binary = arguments.binary.resolve()
    work = Path(tempfile.mkdtemp(prefix="verdict-hosts-"))
    print(f"The logs are in {work}, unless all tests pass.")
    network = Network(work)
    # A slow disk would add to every pause.
    (work / "minio").mkdir()
    run("mount", "-t", "tmpfs", "objects", work / "minio")
    minio = stores.start_minio(work)
    results = []
    if (names := [name for name in tests if name in on_hosts]) or arguments.previous:
        cluster = Cluster(network, work, f"s3://{stores.BUCKET}/hosts", minio)
        results.append(check_cluster(cluster, names, binary, arguments.previous and arguments.previous.resolve()))
    if "minio" in tests:
        results.append(check_torture("MinIO", binary, f"s3://{stores.BUCKET}", minio))
    if "azurite" in tests:
        results.append(check_torture("Azurite", binary, f"az://{stores.BUCKET}", stores.start_azurite(work)))
    if all(results):
        shutil.rmtree(work, ignore_errors=True)
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
