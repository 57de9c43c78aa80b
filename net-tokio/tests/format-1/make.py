"""Creates the format fixtures with a released broker: a data directory after a clean shutdown, and one after SIGKILL.

python3 -m venv .venv && .venv/bin/pip install confluent-kafka
.venv/bin/python make.py path/to/verdict .
.venv/bin/python make.py path/to/verdict . bucket       writes the same data to a bucket, then kills the broker
.venv/bin/python make.py path/to/verdict . bucket wide  also causes the objects that bucket formats 3 and 4 have added
.venv/bin/python make.py path/to/verdict . extended     also causes the snapshot that directory format 4 has added
.venv/bin/python make.py path/to/verdict . direct       writes directly with fsync, which only releases up to 0.3.0 do

BROKER=127.0.0.1:9092 .venv/bin/python make.py fill    writes it to a running Apache Kafka, for `../kafka-dirs`
"""

import os
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

BROKER = os.environ.get("BROKER", "127.0.0.1:19622")
SETTINGS = {
    "verdict.journal.bytes": 1048576,
    "verdict.checkpoint.interval.ms": 1000,
    "offsets.topic.num.partitions": 2,
    "transaction.state.log.num.partitions": 2,
    "transaction.max.timeout.ms": 2000000000,
    "log.cleaner.backoff.ms": 300,
}
COMPACTED = {
    "cleanup.policy": "compact",
    "segment.bytes": "1048576",
    "segment.ms": "500",
    "min.cleanable.dirty.ratio": "0.01",
}


def serve(verdict: str, data: Path, *more: str) -> subprocess.Popen[bytes]:
    """Starts the broker and waits until it is ready."""
    settings = [word for key, value in SETTINGS.items() for word in ("-o", f"{key}={value}")]
    command = [verdict, "serve", "--log", "warn", "--listen", BROKER, "--data", str(data), *settings, *more]
    broker = subprocess.Popen(command, stdout=subprocess.PIPE)
    assert broker.stdout is not None
    broker.stdout.readline()
    return broker


def transaction(name: str, partitions: list[int]) -> Producer:
    """Begins a transaction and sends a record to each of these partitions."""
    producer = Producer({"bootstrap.servers": BROKER, "transactional.id": name, "transaction.timeout.ms": 1900000000})
    producer.init_transactions(20)
    producer.begin_transaction()
    for partition in partitions:
        producer.produce("orders", f"{name} {partition}", "t", partition)
    producer.flush(20)
    return producer


def fill_topics(producer: Producer) -> None:
    """Writes a plain topic, a topic whose first records are deleted later, and a compacted topic."""
    for number in range(30):
        producer.produce("orders", f"plain {number}", f"k{number}", number % 2)
        producer.flush()
    for number in range(20):
        producer.produce("old", f"old {number}", None, 0)
        producer.flush()
    for turn in range(4):
        for account in range(10):
            producer.produce("balances", f"round {turn}", f"account {account}", 0)
        producer.flush()
        time.sleep(0.7)
    producer.produce("balances", None, "account 3", 0)
    producer.flush()
    time.sleep(0.7)
    producer.produce("balances", "last", "account 9", 0)
    producer.flush()


def commit_offsets(group: str, protocol: str) -> None:
    """Joins a group, reads, and commits offsets."""
    consumer = Consumer(
        {
            "bootstrap.servers": BROKER,
            "group.id": group,
            "group.protocol": protocol,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )
    consumer.subscribe(["orders"])
    seen = 0
    while seen < 10:
        message = consumer.poll(0.5)
        seen += int(message is not None and message.error() is None)
    offsets = [TopicPartition("orders", 0, 7), TopicPartition("orders", 1, 5)]
    consumer.commit(offsets=offsets, asynchronous=False)
    consumer.close()


def fill() -> Producer:
    """Writes all test data and returns the producer whose transaction stays open."""
    admin = AdminClient({"bootstrap.servers": BROKER})
    topics = [NewTopic("orders", 2, 1), NewTopic("old", 1, 1), NewTopic("balances", 1, 1, config=COMPACTED)]
    for created in admin.create_topics(topics).values():
        created.result()
    producer = Producer({"bootstrap.servers": BROKER, "enable.idempotence": True, "linger.ms": 0})
    fill_topics(producer)
    for deleted in admin.delete_records([TopicPartition("old", 0, 12)]).values():
        deleted.result()
    transaction("committed", [0, 1]).commit_transaction(20)
    transaction("aborted", [0, 1]).abort_transaction(20)
    commit_offsets("classic-group", "classic")
    commit_offsets("consumer-group", "consumer")
    time.sleep(2.5)
    still_open = transaction("open", [0])
    producer.produce("orders", "behind the open one", "k", 0)
    producer.flush()
    return still_open


def fill_wide() -> None:
    """Writes enough for shared objects with indexes, and changes the metadata often enough for a snapshot."""
    admin = AdminClient({"bootstrap.servers": BROKER})
    admin.create_topics([NewTopic("wide", 100, 1)])["wide"].result()
    for number in range(70):
        admin.create_topics([NewTopic(f"brief-{number}", 1, 1)])[f"brief-{number}"].result()
        admin.delete_topics([f"brief-{number}"])[f"brief-{number}"].result()
    producer = Producer({"bootstrap.servers": BROKER, "linger.ms": 0})
    for number in range(8):
        for partition in range(100):
            producer.produce("wide", f"{number:>2000}", None, partition)
        producer.flush()


def make_bucket(verdict: str, out: Path, is_wide: bool) -> None:
    """Writes `bucket.tgz`. A second incarnation moves the first one's journal into remote segments."""
    with tempfile.TemporaryDirectory() as folder:
        bucket, cache = Path(folder, "bucket"), Path(folder, "cache")
        member = ("--bucket", str(bucket), "--node-id", "1")
        broker = serve(verdict, cache, *member)
        still_open = fill()
        if is_wide:
            fill_wide()
        broker.kill()
        broker.wait()
        del still_open
        broker = serve(verdict, cache, *member)
        time.sleep(6)
        broker.kill()
        broker.wait()
        with tarfile.open(out / "bucket.tgz", "w:gz") as archive:
            archive.add(bucket, ".")


def fill_extended_snapshot() -> None:
    """Writes with enough producers that a later checkpoint appends its changes to their snapshot."""
    settings = {"bootstrap.servers": BROKER, "enable.idempotence": True}
    producers = [Producer(settings) for _ in range(30)]
    for writers in (producers, producers[:1]):
        for producer in writers:
            producer.produce("many", "x", partition=0)
            producer.flush(20)
        time.sleep(3)


def main() -> None:
    """Writes `stopped.tgz` and `killed.tgz`, or `bucket.tgz`, or only fills a running broker."""
    if sys.argv[1] == "fill":
        still_open = fill()
        # Closing the producer would end its transaction.
        sys.stdout.flush()
        os._exit(0 if still_open else 1)
    verdict, out = sys.argv[1], Path(sys.argv[2])
    if sys.argv[3:4] == ["bucket"]:
        make_bucket(verdict, out, sys.argv[4:] == ["wide"])
        return
    for name, end in (("stopped", signal.SIGTERM), ("killed", signal.SIGKILL)):
        data = Path(tempfile.mkdtemp())
        direct = ["-o", "verdict.direct.write.bytes=0", "-o", "verdict.checkpoint.interval.ms=3600000"]
        broker = serve(verdict, data, *(direct if sys.argv[3:] == ["direct"] else []))
        still_open = fill()
        if sys.argv[3:] == ["extended"]:
            fill_extended_snapshot()
        broker.send_signal(end)
        broker.wait()
        del still_open
        (data / ".lock").unlink()
        with tarfile.open(out / f"{name}.tgz", "w:gz") as archive:
            archive.add(data, ".")
        shutil.rmtree(data)


if __name__ == "__main__":
    main()
