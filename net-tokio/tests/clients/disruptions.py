"""Runs third-party clients with default settings through drains and restarts, and compares their kinds of failure.

The columns are Verdict with its protections (on), Verdict without them (off), and Apache Kafka. They run at the same
time and wait for each other after each step, so that they have the same load and outages of the same length.
`disrupt` installs the clients and starts this script.
"""

import argparse
import contextlib
import itertools
import random
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import TextIO

from applications import (
    ANOMALIES,
    NEW_PRODUCER,
    SEQUENCE_ERROR,
    STALL,
    Application,
    Consumer,
    Environment,
    Feeder,
    Producer,
    Worker,
    record_anomalies,
)
from broker_process import free_port
from brokers import Launcher
from clusters import Cluster, Kafka, Verdict
from matrix import HERE, java

COLUMNS = ["on", "off", "kafka"]
SMALL_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xms32m"]
HEARTBEAT_SECONDS = 3
STALL_SECONDS = 30
WARM_UP_SECONDS = 180
TRANSACTIONS = "transactions"
# A client is a library and a style of using it. Each style but the first is a member of a consumer group.
STYLES = {
    "java-3.9": [TRANSACTIONS, "commitSync", "commitAsync"],
    "java-4.4": [TRANSACTIONS, "commitSync", "commitAsync", "streams"],
    "librdkafka": [TRANSACTIONS, "consumer"],
    "franz-go": [TRANSACTIONS, "consumer"],
    "sarama": [TRANSACTIONS, "consumer"],
    "kafkajs": [TRANSACTIONS, "consumer"],
    "aiokafka": [TRANSACTIONS, "consumer"],
    "kafka-go": ["Reader", "Client"],
}
CLIENTS = [f"{library}.{style}" for library, styles in STYLES.items() for style in styles]
# These do not retry every request, so a disruption affects them by chance, and they get more instances.
NOT_RETRYING = ["java-3.9.commitAsync", "java-4.4.commitAsync", "sarama.consumer", "kafkajs.transactions"]

# The kinds of failure of each client in each column, in one run.
Failures = dict[tuple[str, str], Counter[str]]


def in_parallel[T](action: Callable[[T], object], items: Iterable[T]) -> None:
    with ThreadPoolExecutor(len(COLUMNS)) as threads:
        list(threads.map(action, items))


def driver_command(tools: Path, library: str) -> list[str]:
    if library.startswith("java"):
        *command, class_path = java(tools)
        older = f"{tools}/jars-3.9/*:" if library == "java-3.9" else ""
        return [*command, older + class_path, *SMALL_JVM, "-Xmx512m", f"-Djava.io.tmpdir={tools}", "Driver"]
    if library in ["librdkafka", "aiokafka"]:
        return [sys.executable, str(HERE / "driver.py"), library]
    return ["node", f"{tools}/driver.mjs"] if library == "kafkajs" else [f"{tools}/go-driver", library]


def slow_workers(workers: Iterable[Worker], steps: int, seconds: float) -> list[Worker]:
    """Returns the workers that do not make this much progress in time."""
    goals = {it: it.progress + steps for it in workers}
    deadline = time.monotonic() + seconds
    while (slow := [it for it, goal in goals.items() if it.progress < goal]) and time.monotonic() < deadline:
        time.sleep(0.1)
    return slow


class Run:
    """New clients on the clusters of all columns, during one disruption."""

    def __init__(self, clusters: dict[str, Cluster], log: TextIO) -> None:
        self.clusters = clusters
        self.log = log
        self.feeders: list[Feeder] = []
        self.applications: dict[tuple[str, str], list[Application]] = defaultdict(list)

    def all_applications(self) -> list[Application]:
        return list(itertools.chain(*self.applications.values()))

    def start(self, number: int, instances: dict[str, int], ports: dict[str, int]) -> None:
        for column, cluster in self.clusters.items():
            environment = Environment(cluster, f"input-{number}", self.log)
            topics = {environment.input_topic: 1}
            for instance, client in enumerate(Counter(instances).elements()):
                library, _, style = client.rpartition(".")
                arguments = (f"{column}-{client}-{number}-{instance}", ports[library], environment)
                application = Producer(*arguments) if style == TRANSACTIONS else Consumer(*arguments, style)
                self.applications[client, column].append(application)
                if style in [TRANSACTIONS, "streams"]:
                    topics[application.name] = 2
            cluster.create_topics(topics)
            self.feeders.append(Feeder(environment))
        for worker in [*self.feeders, *self.all_applications()]:
            worker.start()
        if idle := slow_workers(self.all_applications(), 2, WARM_UP_SECONDS):
            sys.exit(f"these clients did no work: {', '.join(it.name for it in idle)}; see {self.log.name}")
        for it in self.all_applications():
            it.is_measured = True

    def step(self, description: str, action: Callable[[Cluster], None]) -> None:
        print(f"{time.strftime('%X')} {description}\n", end="", file=self.log)
        in_parallel(action, self.clusters.values())

    def wait_for_progress(self, steps: int = 2) -> None:
        """An application stalls if it makes no progress on a healthy cluster. It then takes no further part."""
        for _ in range(steps):
            if slow_workers(self.feeders, 1, WARM_UP_SECONDS):
                sys.exit("the input of the consumers could not be written")
            slow = slow_workers([it for it in self.all_applications() if not it.is_stopping], 1, STALL_SECONDS)
            for application in self.all_applications():
                if not application.is_stopping and not application.is_alive():
                    sys.exit(f"the driver of {application.name} has failed")
                if application in slow:
                    application.record(STALL, f"no progress for {STALL_SECONDS} s")
                    application.is_stopping = True

    def restart(self, node: int) -> None:
        self.step(f"stop broker {node}", lambda it: it.stop(node))
        # Kafka takes the longest to start, so the others wait for it.
        for column in sorted(self.clusters, key=lambda it: it != "kafka"):
            self.clusters[column].start(node)
        self.step(f"broker {node} has started", lambda it: it.wait_until_leading(node))
        self.wait_for_progress()

    def finish(self) -> Failures:
        running = [it for it in [*self.feeders, *self.all_applications()] if not it.is_stopping]
        for worker in running:
            worker.is_stopping = True
        for worker in running:
            worker.join(STALL_SECONDS)

        def check(column: str) -> None:
            cluster = self.clusters[column]
            record_anomalies(cluster, [it for it in self.all_applications() if it.environment.cluster is cluster])

        in_parallel(check, self.clusters)
        return {key: sum((it.failures for it in group), Counter()) for key, group in self.applications.items()}


def no_fault(run: Run) -> None:
    run.wait_for_progress(steps=12)


def drains(run: Run) -> None:
    def drain_and_resume(node: int) -> None:
        run.step(f"drain broker {node}", lambda it: it.drain(node))
        run.wait_for_progress()
        run.step(f"resume broker {node}", lambda it: it.resume(node))
        run.wait_for_progress()

    for node in range(3):
        drain_and_resume(node)


def restarts(*nodes: int) -> Callable[[Run], None]:
    def disrupt(run: Run) -> None:
        for node in nodes:
            run.restart(node)

    return disrupt


def standalone_restart(run: Run) -> None:
    # Whether a member notices a short outage can depend on the time of its next heartbeat. Without this delay, that
    # time would be the same in every run, and differ between the columns.
    time.sleep(random.uniform(0, HEARTBEAT_SECONDS))
    run.restart(0)


@dataclass(frozen=True)
class Disruption:
    action: Callable[[Run], None]
    brokers: int = 3
    clients: tuple[str, ...] = tuple(CLIENTS)
    columns: tuple[str, ...] = tuple(COLUMNS)
    instances: int | None = None
    forbids_stalls: bool = False


DISRUPTIONS = {
    "none": Disruption(no_fault, forbids_stalls=True),
    "drains": Disruption(drains),
    "rolling-restart": Disruption(restarts(0, 1, 2)),
    "standalone-restart": Disruption(standalone_restart, brokers=1),
    "quick-restarts": Disruption(
        restarts(*[0, 1, 2] * 5), clients=("java-4.4.transactions",), columns=("on",), instances=16, forbids_stalls=True
    ),
}


@dataclass(frozen=True, order=True)
class Difference:
    client: str
    kind: str
    column: str
    baseline: str


def differences(runs: list[Failures], allowed_misses: int) -> list[Difference]:
    """Returns the kinds of failure that occurred in the first run and in most others, but never in a later column."""
    found = []
    for (client, column), kinds in runs[0].items():
        for baseline in COLUMNS[COLUMNS.index(column) + 1 :]:
            if (client, baseline) not in runs[0]:
                continue
            accepted = {kind for run in runs for kind in run.get((client, baseline), [])}
            if accepted & ANOMALIES:
                # The protections report a reused sequence, which would otherwise cause an anomaly.
                accepted |= {SEQUENCE_ERROR, NEW_PRODUCER}
            for kind in kinds.keys() - accepted:
                if sum(kind not in run.get((client, column), []) for run in runs) <= allowed_misses:
                    found.append(Difference(client, kind, column, baseline))
    return sorted(found)


class Comparison:
    def __init__(self, options: argparse.Namespace, log: TextIO) -> None:
        self.options = options
        self.log = log
        self.run_numbers = itertools.count(1)

    def launcher(self, cleanup: contextlib.ExitStack) -> Launcher:
        return Launcher(cleanup, Path(cleanup.enter_context(tempfile.TemporaryDirectory())))

    def start_cluster(self, cleanup: contextlib.ExitStack, column: str, size: int) -> Cluster:
        if column == "kafka":
            return Kafka(self.launcher(cleanup), [*java(self.options.tools), *SMALL_JVM], size)
        return Verdict(self.launcher(cleanup), self.options.verdict, size, has_protections=column == "on")

    def run(self, disruption: Disruption, clusters: dict[str, Cluster], instances: dict[str, int]) -> Failures:
        run = Run(clusters, self.log)
        with contextlib.ExitStack() as drivers:
            launcher = self.launcher(drivers)
            ports = {}
            for library in {client.rpartition(".")[0] for client in instances}:
                ports[library] = free_port()
                launcher.start([*driver_command(self.options.tools, library), str(ports[library])], ports[library])
            run.start(next(self.run_numbers), instances, ports)
            disruption.action(run)
            return run.finish()

    def compare(self, name: str) -> list[str]:
        """Prints the rows of a disruption, and returns the reasons why it failed."""
        disruption = DISRUPTIONS[name]
        columns = [it for it in disruption.columns if it in self.options.columns]
        clients = [it for it in disruption.clients if it.startswith(tuple(self.options.clients))]
        runs: list[Failures] = []
        found: list[Difference] = []
        with contextlib.ExitStack() as cleanup:
            clusters = {it: self.start_cluster(cleanup, it, disruption.brokers) for it in columns if clients}
            while clusters and len(runs) < self.options.runs:
                for file in [sys.stderr, self.log]:
                    print(f"{time.strftime('%X')} {name}, run {len(runs) + 1}, with {len(clients)} clients", file=file)
                instances = {it: disruption.instances or (3 if runs or it in NOT_RETRYING else 1) for it in clients}
                runs.append(self.run(disruption, clusters, instances))
                # Only the clients and the columns that differ are run again, which leaves time for more instances.
                found = differences(runs, allowed_misses=self.options.runs // 4)
                clients = sorted({it.client for it in found})
                clusters = {at: it for at, it in clusters.items() if any(at in [d.column, d.baseline] for d in found)}
        for client in dict.fromkeys(client for run in runs for client, _ in run):
            cells = [cell([run[client, it] for run in runs if (client, it) in run]) for it in self.options.columns]
            print(f"| {name} | {client} |", *(f"{it} |" for it in cells), flush=True)
        reasons = [f"{name}: {it.client} has '{it.kind}' in {it.column}, but not in {it.baseline}" for it in found]
        if disruption.forbids_stalls:
            stalled = sorted({key for run in runs for key, kinds in run.items() if kinds[STALL]})
            reasons += [f"{name}: {client} stalled in {column}" for client, column in stalled]
        return reasons


def cell(runs: list[Counter[str]]) -> str:
    if not runs:
        return "not run"
    totals = sorted(sum(runs, Counter()).items())
    kinds = [f"{kind}: {count} ({sum(kind in run for run in runs)}/{len(runs)})" for kind, count in totals]
    return "; ".join(kinds) or "0"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tools", type=Path)
    parser.add_argument("verdict")
    parser.add_argument("--clients", nargs="+", choices=[*STYLES, *CLIENTS], default=CLIENTS)
    parser.add_argument("--columns", nargs="+", choices=COLUMNS, default=COLUMNS)
    parser.add_argument("--disruptions", nargs="+", choices=DISRUPTIONS, default=DISRUPTIONS)
    parser.add_argument("--runs", type=int, default=5, help="runs that must confirm a difference (default: 5)")
    options = parser.parse_args()
    print("Each cell has the kinds of failure, how often each occurred, and in how many of the runs.\n")
    print("| disruption | client |", *(f"{column} |" for column in options.columns))
    print("|---|---|" + "---|" * len(options.columns), flush=True)
    with (options.tools / "disruptions.log").open("w", buffering=1) as log:
        comparison = Comparison(options, log)
        reasons = [reason for name in options.disruptions for reason in comparison.compare(name)]
    if next(comparison.run_numbers) == 1:
        sys.exit("the options select nothing to run")
    if reasons:
        print("", *(f"* {reason}" for reason in reasons), sep="\n")
        sys.exit(f"the comparison failed; the errors are in {log.name}")


if __name__ == "__main__":
    main()
