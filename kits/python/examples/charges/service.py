"""Pays for each order over HTTP, and records it in PostgreSQL. It can pay twice, which FIXED=1 corrects."""

import json
import os
from urllib.request import Request, urlopen

import psycopg
from confluent_kafka import Consumer, KafkaException

database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
database.execute("CREATE TABLE IF NOT EXISTS paid (id text PRIMARY KEY)")
config = {"bootstrap.servers": os.environ["BROKERS"], "metadata.recovery.strategy": "none"}
consumer = Consumer({**config, "group.id": "charges", "auto.offset.reset": "earliest", "enable.auto.commit": False})
consumer.subscribe(["orders"])

# Any exception ends the process, and its supervisor starts it again.
while True:
    message = consumer.poll(0.5)
    if message is None:
        continue
    if message.error():
        raise KafkaException(message.error())
    order = json.loads(message.value() or "{}")
    if not database.execute("SELECT 1 FROM paid WHERE id = %s", [order["id"]]).fetchone():
        headers = {"Idempotency-Key": order["id"]} if os.environ.get("FIXED") else {}
        urlopen(Request(os.environ["BANK_URL"], json.dumps(order).encode(), headers), timeout=10).close()
        database.execute("INSERT INTO paid VALUES (%s) ON CONFLICT DO NOTHING", [order["id"]])
    consumer.commit(message=message, asynchronous=False)
