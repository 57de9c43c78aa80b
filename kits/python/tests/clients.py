"""Kafka client helpers for the tests."""

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic


def create(bootstrap_servers: str, topic: str) -> None:
    """Creates a topic with one partition."""
    admin = AdminClient({"bootstrap.servers": bootstrap_servers})
    admin.create_topics([NewTopic(topic, 1, 1)])[topic].result()


def transactional(bootstrap_servers: str, transactional_id: str) -> Producer:
    """Returns a producer with transactions initialized."""
    producer = Producer({"bootstrap.servers": bootstrap_servers, "transactional.id": transactional_id})
    producer.init_transactions()
    return producer


def committed(bootstrap_servers: str, topic: str, count: int) -> list[str]:
    """Reads partition 0 to its end with `read_committed`, waiting for at least `count` values."""
    reader = Consumer(
        {
            "bootstrap.servers": bootstrap_servers,
            "group.id": "reader",
            "isolation.level": "read_committed",
            "enable.partition.eof": True,
        }
    )
    reader.assign([TopicPartition(topic, 0, 0)])
    values: list[str] = []
    while True:
        record = reader.poll(10)
        assert record is not None, "expected a record or an end-of-partition event"
        if not record.error():
            values.append((record.value() or b"").decode())
        elif len(values) >= count:
            reader.close()
            return values
