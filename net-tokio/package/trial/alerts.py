"""Tests the alert rules of the chart and the manual with promtool, and compares them with the metrics of running brokers."""

import json
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from container import exported_metrics, run

# The labels that Prometheus adds to the targets of a ServiceMonitor.
TARGET_LABELS = {"namespace", "job", "pod"}
DAY = 86400
ERRORS = "kafka_network_requestmetrics_errors_total"
CONNECTIONS = "kafka_server_socket_server_metrics_connection_count"

# For each alert: a series, its labels, values that must fire the alert, and values that must not.
# `A+BxN` is promtool's notation for N samples that start at A and grow by B each minute.
CASES = {
    "VerdictBrokerDown": ("up", "", "0x30", "1x28 0 0"),
    "VerdictNoBrokers": ("up", "", "1x10 stale", "1x30"),
    "VerdictBrokerCannotServe": ("verdict_health_problem", 'cause="storage_failed"', "0x29 1", "1x29 0"),
    "VerdictBrokerOverloaded": ("verdict_overload", 'resource="connections"', "1x30", "0x29 1"),
    "VerdictDatabaseHasOneCopy": ("verdict_health_problem", 'cause="single_copy"', "1x30", "0x29 1"),
    "VerdictClusterDegraded": ("verdict_health_problem", 'cause="unreachable"', "1x30", "0x29 1"),
    "VerdictBrokerHasNoClients": (CONNECTIONS, 'listener="CLIENTS"', "0x30", "0x29 1"),
    "VerdictCorruptData": ("verdict_corruption_unresolved", "", "0x29 1", "1x29 0"),
    "VerdictOfflinePartitions": ("kafka_controller_kafkacontroller_offlinepartitionscount", "", "1x30", "0x29 1"),
    "VerdictUnreadRecordsDeleted": ("verdict_unread_deleted_offsets", 'topic="t"', "90x30", "0x29 90"),
    "VerdictDiskFull": ("verdict_disk_full", "", "0x29 1", "0x30"),
    "VerdictStateNearLimit": ("verdict_state_bytes", "", "81x30", "79x30"),
    "VerdictDiskAlmostFull": ("verdict_disk_free_bytes", "", "14x30", "16x30"),
    "VerdictBrokerNotJoined": ("verdict_cluster_joined", "", "0x30", "1x29 0"),
    "VerdictBucketSlow": ("verdict_bucket_lag_ms", "", "3000x30", "100x30"),
    "VerdictTransactionBlocksConsumers": ("verdict_last_stable_offset_held_seconds", 'topic="a"', "0+60x30", "60x30"),
    "VerdictSaturated": ("verdict_node_busy_seconds_total", "", "0+57x30", "0+50x30"),
    "VerdictServerErrors": (ERRORS, 'error="KAFKA_STORAGE_ERROR"', "0+1x30", "5x30"),
    "VerdictFailedAuthentications": ("verdict_failed_authentications_total", "", "0+10x30", "0+1x30"),
    "VerdictCertificateExpiresSoon": (
        "verdict_tls_certificate_expiry_timestamp_seconds",
        "",
        f"{13 * DAY}x30",
        f"{15 * DAY}x30",
    ),
}


class Partition(NamedTuple):
    """The offsets of a group in one partition, as one broker reports them."""

    committed: str
    lag: str
    number: int = 0
    pod: str = "broker"


LAG_ALERT = "VerdictConsumerLagGrowing"
# For each group: its partitions, and whether it must fire the alert.
LAG_CASES = {
    "stopped": ([Partition("500x30", "0+60x30")], True),
    "slower than its producers": ([Partition("0+500x30", "5000+500x30")], True),
    "stuck in one partition": ([Partition("0+90000x30", "900x30"), Partition("7x30", "0+60x30", number=1)], True),
    "stopped, with a new coordinator": (
        [Partition("500x22 stale", "0+60x22 stale"), Partition("_x23 500x7", "_x23 1380+60x7", pod="next")],
        True,
    ),
    "busy": ([Partition("0+600000x30", "20000 90000 50000 " * 11)], False),
    "busy, with rising traffic": ([Partition("0+600000x30", "50000+2000x30")], False),
    "catching up": ([Partition("0+2000x30", "900000-1000x30")], False),
    "behind in an idle topic": ([Partition("500x30", "9000x30")], False),
    "paused for ten minutes": ([Partition("0+600x20 12000x9", "50x20 650+600x9")], False),
    "behind only transaction markers": ([Partition("500x30", "0+1x30")], False),
}

BACKUP_TIME = 'verdict_backup_last_success_timestamp_seconds{instance="host"}'
# The samples of that metric, and the alerts that they must fire. The test's clock starts at 0.
BACKUP_CASES = {
    f"{-DAY}x30": [],
    f"{-DAY - 2 * 3600}x30": ["VerdictBackupTooOld"],
    "_x31": ["VerdictBackupMetricAbsent"],
    "0x10 stale": ["VerdictBackupMetricAbsent"],
    "0x25 stale": [],
}


def rules(spec: Any) -> list[Any]:
    return [rule for group in spec["groups"] for rule in group["rules"]]


def firing_test(name: str, alert: str, series: Mapping[str, str], firing: int) -> dict[str, Any]:
    """Returns a promtool test of how many instances of an alert fire after 30 minutes."""
    query = f'count(ALERTS{{alertname="{alert}",alertstate="firing"}}) or vector(0)'
    return {
        "name": name,
        "interval": "1m",
        "input_series": [{"series": labels, "values": samples.strip()} for labels, samples in series.items()],
        "promql_expr_test": [{"expr": query, "eval_time": "30m", "exp_samples": [{"value": firing}]}],
    }


def run_promtool(spec: Any, tests: list[dict[str, Any]], work: Path) -> None:
    (work / "rules.json").write_text(json.dumps(spec))
    (work / "tests.json").write_text(json.dumps({"rule_files": ["rules.json"], "tests": tests}))
    run("promtool", "check", "rules", "--lint-fatal", work / "rules.json")
    run("promtool", "test", "rules", work / "tests.json")


def lag_series(namespace: str, job: str, partitions: list[Partition]) -> dict[str, str]:
    series = {}
    for partition in partitions:
        labels = f'namespace="{namespace}",job="{job}",pod="{partition.pod}",instance="{partition.pod}:9404"'
        labels += f',consumergroup="g",topic="t",partition="{partition.number}"'
        series[f"kafka_consumergroup_current_offset{{{labels}}}"] = partition.committed
        series[f"kafka_consumergroup_lag{{{labels}}}"] = partition.lag
    return series


def check_alerts_fire(spec: Any, namespace: str, job: str, work: Path) -> None:
    """Checks that each alert fires for an unhealthy broker of this release, and for no other broker."""
    assert {rule["alert"] for rule in rules(spec)} == {*CASES, LAG_ALERT}, "each alert needs a test case"
    target = f'namespace="{namespace}",job="{job}",pod="broker"'
    other_release = f'namespace="{namespace}",job="other",pod="other"'
    tests = []
    for alert, (metric, labels, unhealthy, healthy) in CASES.items():
        for values, firing in [(unhealthy, 1), (healthy, 0)]:
            series = {f"{metric}{{{target},{labels}}}": values, f"{metric}{{{other_release},{labels}}}": unhealthy}
            series[f'{CONNECTIONS}{{namespace="{namespace}",job="{job}",pod="busy",listener="CLIENTS"}}'] = "50x30"
            for broker in [target, other_release]:
                series[f"verdict_disk_total_bytes{{{broker}}}"] = "100x30"
                series[f"verdict_state_limit_bytes{{{broker}}}"] = "100x30"
                series.setdefault(f"{ERRORS}{{{broker},error=\"NONE\"}}", "0+100x30")
            tests.append(firing_test(f"{alert}: {values}", alert, series, firing))
    stopped_elsewhere = lag_series(namespace, "other", LAG_CASES["stopped"][0])
    for name, (partitions, fires) in LAG_CASES.items():
        series = lag_series(namespace, job, partitions) | stopped_elsewhere
        tests.append(firing_test(name, LAG_ALERT, series, int(fires)))
    run_promtool(spec, tests, work)


def check_backup_alerts_fire(spec: Any, work: Path) -> None:
    """Checks that the manual's rules fire for an old or unknown backup, and not for a recent one."""
    alerts = {rule["alert"] for rule in rules(spec)}
    assert alerts == {alert for firing in BACKUP_CASES.values() for alert in firing}, "each alert needs a test case"
    tests = [
        firing_test(f"{alert}: {values}", alert, {BACKUP_TIME: values}, int(alert in firing))
        for values, firing in BACKUP_CASES.items()
        for alert in alerts
    ]
    run_promtool(spec, tests, work)


def missing_metrics(spec: Any, metrics: str) -> set[str]:
    """Returns the metrics and labels that the rules use but that have no sample in `metrics`."""
    exported = {**exported_metrics(metrics), "up": set()}
    missing = set()
    for rule in rules(spec):
        # Every selector has label matchers, because `check_alerts_fire` requires it to exclude other releases.
        names = set(re.findall(r"(\w+)\{", rule["expr"]))
        assert names, rule
        labels = re.findall(r"(\w+)(?:=~?|![=~])\"", rule["expr"])
        labels += re.findall(r"\$labels\.(\w+)", json.dumps(rule["annotations"]))
        for name in names:
            if name in exported:
                missing |= {f"{name}{{{label}}}" for label in set(labels) - TARGET_LABELS - exported[name]}
            else:
                missing.add(name)
    return missing
