#!/usr/bin/env python3
"""Compares three Verdict brokers on PostgreSQL with three Kafka brokers, and prints a table of the performance page.

Needs PostgreSQL in addition to what compare.py needs.
"""

import argparse
import contextlib
import os
import re
import sys
import tempfile
from functools import partial
from pathlib import Path

from brokers import Broker, Launcher, delaying_proxy
from compare import JARS, JAVA, Comparison, Figures, build_workloads
from report import Results

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/postgres"))
from servers import Server, pair, tool, url

CLUSTER = "Verdict on PostgreSQL"
JOURNAL = "Verdict on S3, journal in PostgreSQL"
KAFKA = "Kafka, three replicas"
STANDALONE = "Verdict, standalone"


def replicated_insert(primary: Server, _: Broker) -> Figures:
    script = primary.data.parent / "insert.sql"
    script.write_text("INSERT INTO reference VALUES (repeat('x', 1000))")
    report = tool(
        "pgbench", *primary.login, "--no-vacuum", "--time=2", "--protocol=prepared", "--file", script, "verdict"
    )
    return {"µs": 1_000 * float(re.findall(r"latency average = (\S+)", report)[0])}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("verdict", help="a release build of the broker")
    parser.add_argument("--bucket", help="s3://NAME at AWS_ENDPOINT, to add a cluster on it; objects are left there")
    parser.add_argument("--rounds", type=int, default=3, help="measured rounds (default: 3)")
    parser.add_argument("--seconds", type=int, default=3, help="length of a round (default: 3)")
    parser.add_argument("--warm-up", type=int, default=40, help="seconds of each of Kafka's two warm-ups (default: 40)")
    options = parser.parse_args(namespace=argparse.Namespace(only=""))
    build_workloads()
    with tempfile.TemporaryDirectory(dir=JARS) as directory, contextlib.ExitStack() as cleanup:
        primary, standby = cleanup.enter_context(pair())
        primary.sql("CREATE TABLE reference (data text)")
        comparison = Comparison(options, cleanup)
        launcher = Launcher(cleanup, Path(directory))
        brokers = {CLUSTER: launcher.cluster(options.verdict, url(primary, standby, durability="standby"))}
        if options.bucket:
            proxy = delaying_proxy(os.environ["AWS_ENDPOINT"], 0.04, 0)
            os.environ.update(AWS_ENDPOINT=proxy, AWS_ENDPOINT_URL=proxy, AWS_ENDPOINT_URL_S3=proxy)
            journal = f"verdict.bucket.journal={url(primary, standby, path='verdict/journal', durability='standby')}"
            brokers[JOURNAL] = launcher.cluster(options.verdict, options.bucket, "-o", journal)
        brokers[KAFKA] = launcher.kafka_cluster(JAVA)
        brokers[STANDALONE] = launcher.verdict(options.verdict)
        comparison.results = Results(list(brokers))
        for workload in ["commits 32", "pipeline JAVA 50"]:
            comparison.run(brokers[KAFKA], workload, options.warm_up)
        comparison.measure("One replicated insert", {CLUSTER: brokers[CLUSTER]}, partial(replicated_insert, primary))
        comparison.measure("One producer", brokers, lambda it: {"p50 ms": comparison.run(it, "commits 1")[1]})
        comparison.measure("32 producers", brokers, lambda it: {"commits/s": comparison.run(it, "commits 32")[0]})
        comparison.measure("Pipeline, Java, 20 records/s", brokers, partial(comparison.pipeline, "JAVA 20"))
    print(comparison.results.table())


if __name__ == "__main__":
    main()
