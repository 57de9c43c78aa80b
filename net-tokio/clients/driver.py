"""Drives librdkafka or aiokafka for `verdict torture --client`: driver.py librdkafka|aiokafka"""

import asyncio
import contextlib
import logging
import sys
from typing import Any

import aiokafka
import confluent_kafka

TIMEOUT_S = 10


class Librdkafka:
    async def open(self, address: str, topic: str) -> None:
        self.topic = topic
        # After bootstrapping again, librdkafka 2.16 sends offsets to a broker handle that it has closed, and hangs.
        settings = {"bootstrap.servers": address, "log_level": 0, "metadata.recovery.strategy": "none"}
        # Only a consumer has group metadata. This one never joins its group.
        self.consumer = confluent_kafka.Consumer({"log_level": 0, "group.id": topic})
        timeouts = {"socket.timeout.ms": 1_500, "reconnect.backoff.ms": 10, "linger.ms": 0}
        self.producer = confluent_kafka.Producer({**settings, **timeouts, "transactional.id": topic})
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


class Aiokafka:
    async def open(self, address: str, topic: str) -> None:
        self.topic = topic
        self.producer = aiokafka.AIOKafkaProducer(
            bootstrap_servers=address, transactional_id=topic, request_timeout_ms=1_500
        )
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


async def main() -> None:
    logging.disable()
    clients: dict[str, Librdkafka | Aiokafka] = {"librdkafka": Librdkafka(), "aiokafka": Aiokafka()}
    client = clients[sys.argv[1]]
    while line := await asyncio.to_thread(sys.stdin.readline):
        command, *arguments = line.split()
        if command == "open":
            with contextlib.suppress(Exception):
                await asyncio.wait_for(client.close(), 1)
        try:
            await asyncio.wait_for(getattr(client, command)(*arguments), TIMEOUT_S)
            print("ok", flush=True)
        except Exception as error:  # noqa: BLE001 - every error of the client is a reply
            print(f"error {error!r}", flush=True)


if __name__ == "__main__":
    asyncio.run(main())
