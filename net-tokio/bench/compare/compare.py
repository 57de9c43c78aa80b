#!/usr/bin/env python3
"""Compares Verdict with Apache Kafka, using real clients, and prints the table of the performance page.

Needs Linux, a JDK, Maven, the Python package confluent-kafka, 20 GB of disk and an otherwise idle machine.
"""

import argparse
import contextlib
import importlib.util
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from brokers import Broker, Launcher, delaying_proxy
from report import Results

HERE = Path(__file__).resolve().parent
JARS = HERE.parents[2] / "target" / "compare"
JAVA = ["java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", f"{JARS}:{JARS}/*"]
TUNING = ["add.partitions.to.txn.retry.backoff.ms=1", "group.coordinator.append.linger.ms=0"]
STREAM_RECORDS = 400_000
# Kafka need not write a round of STREAM_RECORDS to the disk at all.
SUSTAINED_RECORDS = 2_000_000
WARM_UP_SECONDS = 30
PIPELINES = {
    "Pipeline, Java": "JAVA 500",
    "Pipeline, Java, without transactions": "JAVA_WITHOUT_TRANSACTIONS 500",
    "Pipeline, Java, 50 records/s": "JAVA 50",
    "Pipeline, Java, 50 records/s, without transactions": "JAVA_WITHOUT_TRANSACTIONS 50",
    "Pipeline, librdkafka": "LIBRDKAFKA 500",
    "Pipeline, Kafka Streams": "STREAMS 500",
}
# The median ms that are added to each PUT, their spread (at 0.5, the p99 is 3.2 medians) and the service.
CLUSTERS = {
    "20 ms added to each PUT": (20, 0.0, "JAVA"),
    "40 ms added to each PUT": (40, 0.0, "JAVA"),
    "40 ms in the median, 128 ms at p99": (40, 0.5, "JAVA"),
    "40 ms, and the services poll again": (40, 0.0, "JAVA_POLLING_AGAIN"),
}
CHARTED = ["Pipeline, Java: p50 ms", "Pipeline, Java: p99 ms", "One producer: commits/s", "16 partitions: MB/s"]

Figures = dict[str, float]


def disk_rate(directory: Path, megabytes: float) -> float:
    """Returns the MB/s at which one thread writes a file and syncs it."""
    block = os.urandom(1_000_000)
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
        start = time.monotonic()
        written = sum(file.write(block) for _ in range(round(megabytes)))
        os.fsync(file)
        return written / 1e6 / (time.monotonic() - start)


class Comparison:
    def __init__(self, options: argparse.Namespace, cleanup: contextlib.ExitStack) -> None:
        self.options = options
        self.results = Results(["Verdict", "Kafka", "tuned Kafka", "Kafka with syncs"])
        self.topics: dict[tuple[Broker, int], str] = {}
        command = [*JAVA, f"-Dpython={sys.executable}", "Workloads"]
        pipe = subprocess.PIPE
        self.client = cleanup.enter_context(subprocess.Popen(command, cwd=HERE, stdin=pipe, stdout=pipe, text=True))

    def run(self, broker: Broker, workload: str, seconds: int | None = None) -> Any:
        assert self.client.stdout
        print(broker.address, seconds or self.options.seconds, workload, file=self.client.stdin, flush=True)
        line = self.client.stdout.readline()
        if not line:
            sys.exit(f"the workload '{workload}' failed on {broker.program}")
        return json.loads(line)

    def measure(self, name: str, brokers: dict[str, Broker], workload: Callable[[Broker], Figures]) -> None:
        """Runs a workload on the brokers in turn. The first round is not counted."""
        if not re.search(self.options.only, name):
            return
        for number in range(self.options.rounds + 1):
            # The order alternates, because a broker can gain from the state that the previous one left.
            for broker_name, broker in list(brokers.items())[:: 1 if number % 2 else -1]:
                # Otherwise a broker that syncs would wait for the data of the previous one.
                os.sync()
                figures = workload(broker)
                print(f"round {number}: {name}, {broker_name}: {figures}", file=sys.stderr)
                if number > 0:
                    for unit, value in figures.items():
                        self.results.rounds[f"{name}: {unit}"][broker_name].append(value)

    def pipeline(self, arguments: str, broker: Broker) -> Figures:
        return dict(zip(["p50 ms", "p99 ms"], self.run(broker, f"pipeline {arguments}")))

    def commits(self, broker: Broker) -> Figures:
        return {"commits/s": self.run(broker, "commits 1")[0]}

    def stream(self, partitions: int, broker: Broker) -> Figures:
        if (broker, partitions) not in self.topics:
            self.topics[broker, partitions] = self.run(broker, f"topic {partitions}")[0]
        before = broker.cpu_seconds()
        [rate] = self.run(broker, f"stream {self.topics[broker, partitions]} {STREAM_RECORDS}")
        cpu = (broker.cpu_seconds() - before) / (STREAM_RECORDS / 1e6)
        return {"MB/s": rate, "broker CPU s/GB": cpu, "broker memory MiB": broker.resident_mib()}

    def sustained(self, broker: Broker) -> Figures:
        """Counts the time until the records are on the disk, and then deletes them."""
        [topic] = self.run(broker, "topic 16")
        [rate] = self.run(broker, f"stream {topic} {SUSTAINED_RECORDS}")
        start = time.monotonic()
        os.sync()
        megabytes = SUSTAINED_RECORDS / 1e3
        seconds = megabytes / rate + time.monotonic() - start
        self.run(broker, f"delete {topic}")
        return {"MB/s": megabytes / seconds, "MB/s of the disk alone": disk_rate(broker.data.parent, megabytes)}

    def cold_read(self, broker: Broker) -> Figures:
        """Reads what all rounds with 16 partitions have written."""
        topic = self.topics.get((broker, 16)) or sys.exit("the cold read needs the workload '16 partitions'")
        broker.evict_from_page_cache(topic)
        records = STREAM_RECORDS * (self.options.rounds + 1)
        return dict(zip(["MB/s", "p99 ms of another producer"], self.run(broker, f"read {topic} {records}")))

    def compare_single_brokers(self, launcher: Launcher) -> None:
        defaults = {"Verdict": launcher.verdict(self.options.verdict), "Kafka": launcher.kafka(JAVA)}
        durable = {**defaults, "Kafka with syncs": launcher.kafka(JAVA, "log.flush.interval.messages=1")}
        brokers = {**durable, "tuned Kafka": launcher.kafka(JAVA, *TUNING)}
        # A JVM compiles a code path only after thousands of requests, which one round does not send.
        for broker in brokers.values():
            self.run(broker, "commits 32", WARM_UP_SECONDS)
            self.run(broker, "pipeline JAVA 50", WARM_UP_SECONDS)
        self.measure("One producer", brokers, self.commits)
        for name, arguments in PIPELINES.items():
            self.measure(name, brokers, partial(self.pipeline, arguments))
        self.measure("16 partitions", durable, partial(self.stream, 16))
        self.measure("Cold read", defaults, self.cold_read)
        self.measure("1,000 partitions", durable, partial(self.stream, 1000))
        self.measure("2 GB, until they are on the disk", defaults, self.sustained)

    def measure_clusters(self, directory: Path) -> None:
        endpoint = os.environ["AWS_ENDPOINT"]
        for name, (delay_ms, sigma, service) in CLUSTERS.items():
            proxy = delaying_proxy(endpoint, delay_ms / 1000, sigma)
            os.environ.update(AWS_ENDPOINT=proxy, AWS_ENDPOINT_URL=proxy, AWS_ENDPOINT_URL_S3=proxy)
            with contextlib.ExitStack() as cleanup:
                cluster = Launcher(cleanup, directory).cluster(self.options.verdict, self.options.bucket)
                self.measure(name, {"Verdict": cluster}, partial(self.pipeline, f"{service} 50"))


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("verdict", help="a release build of the broker")
    parser.add_argument("--rounds", type=int, default=3, help="measured rounds (default: 3)")
    parser.add_argument("--seconds", type=int, default=3, help="length of a round with transactions (default: 3)")
    parser.add_argument(
        "--bucket", help="s3://NAME at AWS_ENDPOINT, to measure clusters instead; objects are left there"
    )
    selection = parser.add_mutually_exclusive_group()
    selection.add_argument("--only", default="", help="regular expression that selects workloads")
    selection.add_argument("--chart", type=Path, help="where to write the README's chart")
    options = parser.parse_args()
    if min(options.rounds, options.seconds) < 1:
        parser.error("--rounds and --seconds must be at least 1")
    if options.bucket and options.chart:
        parser.error("--chart shows single brokers, so it cannot be combined with --bucket")
    if options.bucket and not os.environ.get("AWS_ENDPOINT", "").startswith("http://"):
        parser.error("--bucket needs an AWS_ENDPOINT without TLS")
    if not importlib.util.find_spec("confluent_kafka"):
        parser.error("the Python package confluent-kafka is missing")
    for program in [options.verdict, "mvn", "javac"]:
        if not shutil.which(program):
            parser.error(f"cannot find the program {program}")
    return options


def build_workloads() -> None:
    download = ["mvn", "--quiet", "--batch-mode", "dependency:copy-dependencies", f"-DoutputDirectory={JARS}"]
    subprocess.run(download, cwd=HERE, check=True, stdout=sys.stderr)
    subprocess.run(["javac", "-proc:none", "-cp", f"{JARS}/*", "-d", JARS, *HERE.glob("*.java")], check=True)


def main() -> None:
    options = parse_options()
    build_workloads()
    # The default temporary directory may be in memory, where a sync costs nothing.
    with tempfile.TemporaryDirectory(dir=JARS) as directory, contextlib.ExitStack() as cleanup:
        comparison = Comparison(options, cleanup)
        if options.bucket:
            comparison.measure_clusters(Path(directory))
        else:
            comparison.compare_single_brokers(Launcher(cleanup, Path(directory)))
    if not comparison.results.rounds:
        sys.exit(f"no workload matches '{options.only}'")
    print(comparison.results.table())
    if options.chart:
        options.chart.write_text(comparison.results.chart(CHARTED))


if __name__ == "__main__":
    main()
