"""Moves roles and stops brokers of a cluster under librdkafka transactions."""

from pathlib import Path

import pytest
from clients import committed, transactional
from confluent_kafka import Producer

from verdict_broker import VerdictBroker, VerdictError

COORDINATOR = "coordinator(transaction:payments)"
LEADER = "leader(receipts-0)"
COUNTEREXAMPLE = """
cluster = { brokers = 3 }
topic = [{ name = "receipts" }, { name = "audit" }]
service = [{ name = "billing", writes = ["receipts", "audit"] }]

[[fault]]
at = { request = "Produce", client = "billing", partition = "receipts-0" }
do = "move-leader receipts-0"
"""


@pytest.fixture
def verdict_brokers() -> int:
    return 3


@pytest.fixture
def producer(verdict: VerdictBroker) -> Producer:
    verdict.create_topic("receipts")
    return transactional(verdict.bootstrap_servers, "payments")


@pytest.fixture
def counterexample(tmp_path: Path) -> Path:
    path = tmp_path / "move.found.toml"
    path.write_text(COUNTEREXAMPLE)
    return path


def commit(producer: Producer, value: str, topic: str = "receipts") -> None:
    producer.begin_transaction()
    producer.produce(topic, value)
    producer.commit_transaction(30)


@pytest.mark.parametrize(
    ("action", "api", "role"),
    [("move-coordinator payments", "EndTxn", COORDINATOR), ("move-leader receipts-0", "Produce", LEADER)],
)
def test_transaction_survives_move(
    verdict: VerdictBroker, producer: Producer, action: str, api: str, role: str
) -> None:
    before = verdict.roles()[role]
    fault = verdict.inject(action, request=api)

    commit(producer, "order 1")

    assert fault.fired
    assert verdict.roles()[role] != before
    assert committed(verdict.bootstrap_servers, "receipts", 1) == ["order 1"]


def test_new_client_reaches_cluster_while_first_broker_is_down(verdict: VerdictBroker) -> None:
    verdict.create_topic("receipts")
    verdict.inject("crash-broker b0 60000")

    commit(transactional(verdict.bootstrap_servers, "payments"), "order 1")

    assert committed(verdict.bootstrap_servers, "receipts", 1) == ["order 1"]
    assert 0 not in verdict.roles().values()


def test_partition_filter_skips_other_partitions(verdict: VerdictBroker, producer: Producer) -> None:
    verdict.create_topic("audit")
    fault = verdict.lose_response("Produce", partition="receipts-0")
    commit(producer, "started", "audit")
    assert not fault.fired
    commit(producer, "order 1")
    fault.wait()


def test_inapplicable_fault_shows_its_reason(verdict: VerdictBroker, producer: Producer) -> None:
    fault = verdict.inject(f"move-leader receipts-0 {LEADER}", request="EndTxn")
    commit(producer, "order 1")
    with pytest.raises(TimeoutError, match="did not fire: the broker already had the role"):
        fault.wait(0)
    with pytest.raises(AssertionError, match="never fired: the broker already had the role"):
        verdict.check_faults()


def test_recent_events_name_the_broker(verdict: VerdictBroker) -> None:
    verdict.create_topic("receipts")
    verdict.inject("shutdown b2 60000")
    with pytest.raises(TimeoutError, match=r"(?s)b\d role +role=leader\(receipts-0\).*b2 stopping"):
        verdict.lose_response("EndTxn").optional().wait(0)


def test_counterexample_moves_leader(verdict: VerdictBroker, producer: Producer, counterexample: Path) -> None:
    before = verdict.roles()[LEADER]
    [fault] = verdict.inject_counterexample(counterexample)
    assert "partition=receipts-0" in str(fault)
    commit(producer, "order 1")
    assert verdict.roles()[LEADER] != before


@pytest.mark.parametrize("verdict_brokers", [1, 2])
def test_counterexample_needs_the_brokers_of_its_design(verdict: VerdictBroker, counterexample: Path) -> None:
    with pytest.raises(VerdictError, match=r"needs a cluster of 3 brokers.*`verdict_brokers`.*start\(brokers=3\)"):
        verdict.inject_counterexample(counterexample)


def test_default_is_one_broker_without_roles() -> None:
    with VerdictBroker.start() as broker:
        broker.create_topic("receipts")
        assert broker.roles() == {}


@pytest.mark.parametrize("brokers", [0, 10])
def test_invalid_number_of_brokers_is_rejected(brokers: int) -> None:
    with pytest.raises(RuntimeError, match="--brokers"):
        VerdictBroker.start(brokers=brokers)
