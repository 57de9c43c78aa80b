"""Injects faults into librdkafka transactions and checks the outcome."""

import pytest
from clients import committed, create, transactional
from confluent_kafka import KafkaException

from verdict_broker import VerdictBroker


def test_commit_applies_once_when_response_is_lost(verdict: VerdictBroker) -> None:
    create(verdict.bootstrap_servers, "receipts")
    producer = transactional(verdict.bootstrap_servers, "payments")
    fault = verdict.lose_response("EndTxn", transactional_id="payments")

    producer.begin_transaction()
    producer.produce("receipts", "order 1")
    producer.commit_transaction()

    fault.wait()
    assert committed(verdict.bootstrap_servers, "receipts", 1) == ["order 1"]


def test_producer_is_fenced_after_transaction_timeout(verdict: VerdictBroker) -> None:
    create(verdict.bootstrap_servers, "receipts")
    producer = transactional(verdict.bootstrap_servers, "payments")
    producer.begin_transaction()
    producer.produce("receipts", "too late")
    producer.flush()

    verdict.advance(minutes=15)

    with pytest.raises(KafkaException):
        producer.commit_transaction()
    assert committed(verdict.bootstrap_servers, "receipts", 0) == []


def test_commit_is_invisible_until_markers_are_written(verdict: VerdictBroker) -> None:
    create(verdict.bootstrap_servers, "receipts")
    producer = transactional(verdict.bootstrap_servers, "payments")
    held = verdict.hold_at("txn.prepare.persisted")

    producer.begin_transaction()
    producer.produce("receipts", "order 1")
    producer.commit_transaction()

    held.wait()
    assert committed(verdict.bootstrap_servers, "receipts", 0) == []
    verdict.resume()
    # Initializing a new producer waits for the previous transaction to complete.
    transactional(verdict.bootstrap_servers, "payments")
    assert committed(verdict.bootstrap_servers, "receipts", 1) == ["order 1"]


def test_prepared_commit_survives_crash(verdict: VerdictBroker) -> None:
    create(verdict.bootstrap_servers, "receipts")
    producer = transactional(verdict.bootstrap_servers, "payments")
    held = verdict.hold_at("txn.prepare.persisted")
    producer.begin_transaction()
    producer.produce("receipts", "order 1")
    producer.commit_transaction()
    held.wait()

    verdict.crash()

    transactional(verdict.bootstrap_servers, "payments")
    assert committed(verdict.bootstrap_servers, "receipts", 1) == ["order 1"]
