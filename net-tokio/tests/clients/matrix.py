"""Runs `verdict torture --client` with each client on Verdict and Apache Kafka, and prints a table.

`run` installs the clients and starts this script.
"""

import argparse
import contextlib
import re
import shlex
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from brokers import Launcher

HERE = Path(__file__).parent
SUMMARY = re.compile(r"^(\d+) runs: (\d+) with a violation, (\d+) stuck, (\d+) needed a new producer$", re.MULTILINE)
STUCK_AFTER_LATE_INIT = re.compile(r"\(InitProducerId\) arrives \d+ requests? late: no later transaction committed")


@dataclass(frozen=True)
class Client:
    name: str
    driver: list[str]
    transaction_version: int = 2
    # As on Kafka, a late InitProducerId fences this client. If that happens in the last transaction, none follows.
    is_fenced_by_late_init: bool = False


def java(tools: Path) -> list[str]:
    return ["java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "-cp", f"{tools}/jars/*:{tools}/classes"]


def clients(tools: Path) -> list[Client]:
    java_driver = [*java(tools), "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx128m", "Driver"]
    python = [f"{tools}/python/bin/python", str(HERE / "driver.py")]
    return [
        Client("java", java_driver),
        Client("java-classic", java_driver, transaction_version=1),
        Client("librdkafka", [*python, "librdkafka"]),
        Client("franz-go", [f"{tools}/go-driver", "franz-go"]),
        Client("sarama", [f"{tools}/go-driver", "sarama"]),
        Client("kafkajs", ["node", f"{tools}/driver.mjs"], is_fenced_by_late_init=True),
        Client("aiokafka", [*python, "aiokafka"]),
    ]


def test(options: argparse.Namespace, client: Client, broker: str) -> tuple[str, bool]:
    """Returns the cell of the table, and whether every run was correct."""
    level = f"transaction.version={client.transaction_version}"
    command = [options.verdict, "torture", "--client", shlex.join(client.driver), "--producers", str(options.jobs)]
    with contextlib.ExitStack() as cleanup:
        if broker == "kafka":
            directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
            launcher = Launcher(cleanup, directory, kafka_format_options=("--feature", level))
            command += ["--bootstrap", launcher.kafka(java(options.tools)).address]
        else:
            command += ["-o", f"verdict.feature.{level}"]
        with (options.tools / f"{client.name}-{broker}.log").open("w") as log:
            result = subprocess.run(command, stdout=subprocess.PIPE, stderr=log, text=True, check=False)
            log.write(result.stdout)
    summary = SUMMARY.search(result.stdout)
    if summary is None:
        sys.exit(f"{client.name} on {broker} was not tested; see {log.name}")
    runs, violations, stuck, restarts = summary.groups()
    cell = f"{violations} of {runs} | {restarts}" + ("" if stuck == "0" else f", and {stuck} stuck")
    fenced = len(STUCK_AFTER_LATE_INIT.findall(Path(log.name).read_text())) if client.is_fenced_by_late_init else 0
    return cell, result.returncode == 0 or (violations == "0" and 0 < fenced == int(stuck))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tools", type=Path)
    parser.add_argument("verdict")
    parser.add_argument("--clients", nargs="+", choices=[client.name for client in clients(HERE)])
    parser.add_argument("--brokers", nargs="+", choices=["verdict", "kafka"], default=["verdict", "kafka"])
    parser.add_argument("--jobs", type=int, default=8)
    options = parser.parse_args()
    print("| client |", *(f"anomalies on {broker} | new producers |" for broker in options.brokers))
    print("|---|" + "---|---|" * len(options.brokers))
    failed = []
    for client in clients(options.tools):
        if options.clients is None or client.name in options.clients:
            results = {broker: test(options, client, broker) for broker in options.brokers}
            print(f"| {client.name} |", *(f"{cell} |" for cell, _ in results.values()), flush=True)
            failed += [client.name for broker, (_, passed) in results.items() if broker == "verdict" and not passed]
    if failed:
        sys.exit(f"these clients failed on Verdict: {', '.join(failed)}; the logs are in {options.tools}")


if __name__ == "__main__":
    main()
