"""Creating, filling, reading and checking topics through the control API."""

import pytest
from confluent_kafka import Consumer, TopicPartition

from verdict_broker import Record, VerdictBroker, VerdictError


def test_records_round_trip(verdict: VerdictBroker) -> None:
    verdict.create_topic("orders", partitions=2, config={"retention.ms": "-1"})
    binary = Record(b"\xff", b"\x00\xfe", [("a", b"\x80"), ("a", None)], partition=1, timestamp=1000, offset=0)
    verdict.produce("orders", [binary, Record("é", "", {"a": "b"}, partition=0), Record(None, None, partition=0)])

    text, tombstone, last = verdict.read("orders")
    assert (text.key, text.key_bytes, text.value, text.headers) == ("é", "é".encode(), "", [("a", "b")])
    assert (tombstone.key, tombstone.value, tombstone.offset) == (None, None, 1)
    assert last == binary
    with pytest.raises(VerdictError, match="topic a/b c does not exist"):
        verdict.read("a/b c")


def test_wait_needs_committed_offsets_and_check_needs_topics(verdict: VerdictBroker) -> None:
    verdict.create_topic("orders")
    verdict.produce("orders", [Record("order-1", "10")])
    with pytest.raises(VerdictError, match="group a/b c has not consumed offset 0"):
        verdict.wait_until_consumed("a/b c", "orders", timeout=0.05)

    consumer = Consumer({"bootstrap.servers": verdict.bootstrap_servers, "group.id": "a/b c"})
    consumer.commit(offsets=[TopicPartition("orders", 0, 1)], asynchronous=False)
    consumer.close()
    verdict.wait_until_consumed("a/b c", "orders")

    result = verdict.check("ordrs", "reciepts")
    assert not result
    assert "nothing to check" in str(result)
    for topics in [("orders", None), (None, "receipts"), ("orders", ""), ("", "")]:
        with pytest.raises(ValueError, match="needs an input and an output topic"):
            verdict.check(*topics)
