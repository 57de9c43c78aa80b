"""Gives a running broker the share group that `format_compatibility/share_groups.rs` expects.

python3 -m venv .venv && .venv/bin/pip install confluent-kafka
.venv/bin/python make.py 127.0.0.1:9092 produce
.venv/bin/python make.py 127.0.0.1:9092 consume

Each archive was made with one partition in each internal topic. `killed.tgz` and `bucket.tgz` are from Verdict after
SIGKILL. `kafka.tgz` is from Apache Kafka 4.4.0, which was restarted three times between the two steps, so that the
group's state has a higher leader epoch than any batch of its partition.
"""

import sys

from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic, ResourceType

CLIENT = {"bootstrap.servers": sys.argv[1]}
GROUP_CONFIGS = {"share.auto.offset.reset": "earliest", "share.record.lock.duration.ms": "45000"}
ACCEPT, RELEASE, REJECT = AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE, AcknowledgeType.REJECT
ACKNOWLEDGEMENTS = [ACCEPT, RELEASE, ACCEPT, REJECT, RELEASE]


def produce() -> None:
    """Creates the topic and the group's configs, and writes one record for each acknowledgement."""
    admin = AdminClient(CLIENT)
    admin.create_topics([NewTopic("jobs", 1, 1)])["jobs"].result()
    entries = [
        ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in GROUP_CONFIGS.items()
    ]
    group = ConfigResource(ResourceType.GROUP, "workers", incremental_configs=entries)
    admin.incremental_alter_configs([group])[group].result()
    producer = Producer({**CLIENT, "linger.ms": 1000})
    for number in range(len(ACKNOWLEDGEMENTS)):
        producer.produce("jobs", f"job {number}")
    assert producer.flush(20) == 0


def consume() -> None:
    """Acquires and acknowledges each record once."""
    with ShareConsumer({**CLIENT, "group.id": "workers", "share.acknowledgement.mode": "explicit"}) as consumer:
        consumer.subscribe(["jobs"])
        records = consumer.poll(1)
        while not records:
            records = consumer.poll(1)
        for record, kind in zip(records, ACKNOWLEDGEMENTS, strict=True):
            consumer.acknowledge(record, kind)
        consumer.commit_sync()


{"produce": produce, "consume": consume}[sys.argv[2]]()
