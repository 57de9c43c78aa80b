"""Drives librdkafka or aiokafka for `verdict torture --client`, or with default settings for disruptions.py.

driver.py librdkafka|aiokafka [PORT]
"""

import asyncio
import contextlib
import logging
import socket
import sys
import threading
from typing import Any, TextIO

import aiokafka
import confluent_kafka

HAS_DEFAULTS = len(sys.argv) > 2
# disruptions.py detects a stall by itself, before this timeout.
TIMEOUT_S = 600 if HAS_DEFAULTS else 10


class Librdkafka:
    async def open(self, address: str, topic: str) -> None:
        self.topic = topic
        settings = {"bootstrap.servers": address, "log_level": 0, "transactional.id": topic}
        if not HAS_DEFAULTS:
            settings |= {"socket.timeout.ms": 1_500, "reconnect.backoff.ms": 10, "linger.ms": 0}
            # After bootstrapping again, librdkafka 2.16 sends offsets to a broker handle that it has closed, and hangs.
            settings["metadata.recovery.strategy"] = "none"
        # Only a consumer has group metadata. This one never joins its group.
        self.consumer = confluent_kafka.Consumer({"log_level": 0, "group.id": topic})
        self.producer = confluent_kafka.Producer(settings)
        self.producer.list_topics(topic, TIMEOUT_S)
        self.producer.init_transactions(TIMEOUT_S)

    async def begin(self) -> None:
        self.producer.begin_transaction()

    async def send(self, partition: str, value: str, wait_ms: str) -> None:
        errors: list[Any] = []
        self.producer.produce(
            self.topic, bytes.fromhex(value), partition=int(partition), on_delivery=lambda it, _: errors.append(it)
        )
        self.producer.flush(int(wait_ms) / 1_000)
        if errors != [None]:
            raise RuntimeError(errors)

    async def offset(self, offset: str) -> None:
        offsets = [confluent_kafka.TopicPartition(self.topic, 0, int(offset))]
        self.producer.send_offsets_to_transaction(offsets, self.consumer.consumer_group_metadata(), TIMEOUT_S)

    async def commit(self) -> None:
        self.producer.commit_transaction(TIMEOUT_S)

    async def abort(self) -> None:
        self.producer.abort_transaction(TIMEOUT_S)

    async def close(self) -> None:
        self.consumer.close()
        del self.producer

    async def subscribe(self, address: str, topic: str, group: str, _style: str) -> None:
        self.topic = topic
        settings = {"bootstrap.servers": address, "log_level": 0, "group.id": group, "auto.offset.reset": "earliest"}
        self.consumer = confluent_kafka.Consumer({**settings, "enable.auto.commit": False})
        self.consumer.subscribe([topic])

    async def poll(self) -> list[int]:
        messages = self.consumer.consume(1_000, 0.1)
        offsets = [it.offset() for it in messages if not it.error()]
        if messages and not offsets:
            raise confluent_kafka.KafkaException(messages[0].error())
        return offsets

    async def store(self, offset: str) -> None:
        offsets = [confluent_kafka.TopicPartition(self.topic, 0, int(offset))]
        if error := self.consumer.commit(offsets=offsets, asynchronous=False)[0].error:
            raise confluent_kafka.KafkaException(error)


class Aiokafka:
    async def open(self, address: str, topic: str) -> None:
        self.topic = topic
        tuning = {} if HAS_DEFAULTS else {"request_timeout_ms": 1_500}
        self.producer = aiokafka.AIOKafkaProducer(bootstrap_servers=address, transactional_id=topic, **tuning)
        await self.producer.start()

    async def begin(self) -> None:
        await self.producer.begin_transaction()

    async def send(self, partition: str, value: str, wait_ms: str) -> None:
        delivery = await self.producer.send(self.topic, bytes.fromhex(value), partition=int(partition))
        await asyncio.wait_for(asyncio.shield(delivery), int(wait_ms) / 1_000)

    async def offset(self, offset: str) -> None:
        offsets = {aiokafka.TopicPartition(self.topic, 0): int(offset)}
        await self.producer.send_offsets_to_transaction(offsets, self.topic)

    async def commit(self) -> None:
        await self.producer.commit_transaction()

    async def abort(self) -> None:
        await self.producer.abort_transaction()

    async def close(self) -> None:
        await self.producer.stop()

    async def subscribe(self, address: str, topic: str, group: str, _style: str) -> None:
        self.topic = topic
        self.consumer = aiokafka.AIOKafkaConsumer(
            topic, bootstrap_servers=address, group_id=group, auto_offset_reset="earliest", enable_auto_commit=False
        )
        await self.consumer.start()

    async def poll(self) -> list[int]:
        batches = await self.consumer.getmany(timeout_ms=100)
        return [record.offset for batch in batches.values() for record in batch]

    async def store(self, offset: str) -> None:
        await self.consumer.commit({aiokafka.TopicPartition(self.topic, 0): int(offset)})


async def serve(commands: TextIO, replies: TextIO) -> None:
    clients: dict[str, Librdkafka | Aiokafka] = {"librdkafka": Librdkafka(), "aiokafka": Aiokafka()}
    client = clients[sys.argv[1]]
    while line := await asyncio.to_thread(commands.readline):
        command, *arguments = line.split()
        if command == "open":
            with contextlib.suppress(Exception):
                await asyncio.wait_for(client.close(), 1)
        try:
            offsets = await asyncio.wait_for(getattr(client, command)(*arguments), TIMEOUT_S)
            print("ok", *offsets or [], file=replies, flush=True)
        except Exception as error:  # noqa: BLE001 - every error of the client is a reply
            print(f"error {error!r}", file=replies, flush=True)


def main() -> None:
    logging.disable()
    if not HAS_DEFAULTS:
        asyncio.run(serve(sys.stdin, sys.stdout))
        return
    listener = socket.create_server(("127.0.0.1", int(sys.argv[2])))
    while True:
        connection = listener.accept()[0]
        # librdkafka blocks the event loop, so each connection has its own.
        session = serve(connection.makefile("r"), connection.makefile("w"))
        threading.Thread(target=asyncio.run, args=[session]).start()


if __name__ == "__main__":
    main()
