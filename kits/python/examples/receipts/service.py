"""Writes a receipt for each order, and never exits. It has a common bug, which FIXED=1 corrects."""

import json
import os

from confluent_kafka import Consumer, KafkaException, Producer

config = {"bootstrap.servers": os.environ["BROKERS"], "metadata.recovery.strategy": "none"}
producer = Producer({**config, "transactional.id": "receipts"})
producer.init_transactions()
# A killed process keeps its partitions until its session times out.
group = {"group.id": "receipts", "session.timeout.ms": 10000}
consumer = Consumer({**config, **group, "auto.offset.reset": "earliest", "enable.auto.commit": False})
consumer.subscribe(["orders"])

# Any exception ends the process, and its supervisor starts it again.
while True:
    message = consumer.poll(0.5)
    if message is None:
        continue
    if message.error():
        raise KafkaException(message.error())
    order = json.loads(message.value() or "{}")
    print("charging", order["id"])
    producer.begin_transaction()
    producer.produce("receipts", key=message.key(), value=json.dumps({"id": order["id"], "paid": order["cents"]}))
    if os.environ.get("FIXED"):
        positions = [position for position in consumer.position(consumer.assignment()) if position.offset >= 0]
        producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata())
        producer.commit_transaction()
    else:
        producer.commit_transaction()
        consumer.commit(message=message, asynchronous=False)
