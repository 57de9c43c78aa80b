"""Starts a broker and tests transactions, fencing and consumer groups with kafka-python."""

import sys
import tempfile
from pathlib import Path

from kafka import KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition
from kafka.admin import KafkaAdminClient, NewTopic
from kafka.errors import KafkaError

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "support"))
from broker_process import BrokerProcess

# Limits every wait, so that a hung broker fails the checks.
TIMEOUT_S = 60


def producer(broker, transactional_id):
    client = KafkaProducer(
        bootstrap_servers=broker, transactional_id=transactional_id, transaction_timeout_ms=30_000
    )
    client.init_transactions()
    return client


def send(client, topic, *values):
    for value in values:
        client.send(topic, value.encode(), partition=0).get(TIMEOUT_S)


def transact(client, topic, value, commit):
    client.begin_transaction()
    send(client, topic, value)
    client.commit_transaction() if commit else client.abort_transaction()


def read(broker, topic, isolation, count):
    """Returns the first `count` values of partition 0 and its end offset at the given isolation level."""
    reader = KafkaConsumer(
        bootstrap_servers=broker, isolation_level=isolation, consumer_timeout_ms=TIMEOUT_S * 1000
    )
    partition = TopicPartition(topic, 0)
    reader.assign([partition])
    reader.seek_to_beginning(partition)
    values = [next(reader).value.decode() for _ in range(count)]
    end = reader.end_offsets([partition])[partition]
    reader.close()
    return values, end


def read_committed_skips_aborted_records(broker):
    client = producer(broker, "isolation")
    transact(client, "isolation", "aborted", commit=False)
    transact(client, "isolation", "committed", commit=True)
    client.close()
    assert read(broker, "isolation", "read_committed", 1)[0] == ["committed"]
    assert read(broker, "isolation", "read_uncommitted", 2)[0] == ["aborted", "committed"]


def open_transaction_blocks_last_stable_offset(broker):
    client = producer(broker, "open")
    transact(client, "open", "first", commit=True)
    client.begin_transaction()
    send(client, "open", "second")
    assert read(broker, "open", "read_committed", 1) == (["first"], 2)
    assert read(broker, "open", "read_uncommitted", 2) == (["first", "second"], 3)
    client.commit_transaction()
    client.close()
    assert read(broker, "open", "read_committed", 2) == (["first", "second"], 4)


def second_producer_fences_first(broker):
    old = producer(broker, "fencing")
    old.begin_transaction()
    send(old, "fencing", "from the fenced producer")
    new = producer(broker, "fencing")
    try:
        old.commit_transaction()
        raise AssertionError("the fenced producer was able to commit")
    except KafkaError:
        pass
    transact(new, "fencing", "from the new producer", commit=True)
    new.close()
    assert read(broker, "fencing", "read_committed", 1)[0] == ["from the new producer"]


def offsets_commit_with_transaction(broker):
    source = KafkaProducer(bootstrap_servers=broker)
    send(source, "source", "a", "b")
    client = producer(broker, "chain")
    reader = KafkaConsumer(
        "source",
        bootstrap_servers=broker,
        group_id="chain",
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        consumer_timeout_ms=TIMEOUT_S * 1000,
    )
    partition = TopicPartition("source", 0)
    for commit, expected in [(False, None), (True, 1)]:
        record = next(reader)
        client.begin_transaction()
        send(client, "target", record.value.decode())
        client.send_offsets_to_transaction(
            {partition: OffsetAndMetadata(record.offset + 1, "", -1)}, reader.group_metadata()
        )
        client.commit_transaction() if commit else client.abort_transaction()
        assert reader.committed(partition) == expected, (commit, reader.committed(partition))
        # Rewind to read the uncommitted record again.
        reader.seek(partition, 0)
    for resource in (reader, client, source):
        resource.close()
    assert read(broker, "target", "read_committed", 1)[0] == ["a"]


def main():
    checks = [
        read_committed_skips_aborted_records,
        open_transaction_blocks_last_stable_offset,
        second_producer_fences_first,
        offsets_commit_with_transaction,
    ]
    serve = [sys.argv[1], "serve", "--ephemeral", "--listen", "127.0.0.1:0", "--log", "warn"]
    with tempfile.TemporaryDirectory() as work, BrokerProcess(serve, Path(work) / "log") as server:
        broker = server.wait_until_ready()
        admin = KafkaAdminClient(bootstrap_servers=broker)
        names = ["isolation", "open", "fencing", "source", "target"]
        admin.create_topics([NewTopic(name, 1, 1) for name in names])
        admin.close()
        for check in checks:
            check(broker)
            print("ok", check.__name__.replace("_", " "))
        # Only a clean shutdown removes the ephemeral data.
        server.process.terminate()
        server.process.wait(TIMEOUT_S)
    print(f"kafka-python: {len(checks)} passed")


main()
