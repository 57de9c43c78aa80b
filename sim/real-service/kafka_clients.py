"""The client configuration and the timeouts that the service and the harness share."""

import time
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, TopicPartition

SESSION_MS = 3000
# As in the defaults of a design, a session ends before a transaction does, and that before max.poll.interval.ms.
SESSIONS_PER_TRANSACTION = 3
SESSIONS_PER_POLL = 10


def client_config(bootstrap: str) -> dict[str, Any]:
    return {
        "bootstrap.servers": bootstrap,
        # The default can hang librdkafka 2.16.0: see "Known client defects" in docs/manual/rehearse.md.
        "metadata.recovery.strategy": "none",
        "enable.metrics.push": False,
        "retry.backoff.ms": 50,
        "reconnect.backoff.ms": 20,
        "log_level": 3,
    }


def broker_properties(session_ms: int) -> list[str]:
    """Returns the command-line options with which the broker allows the short timeouts."""
    properties = {
        "group.initial.rebalance.delay.ms": 0,
        "group.min.session.timeout.ms": session_ms,
        "group.consumer.min.session.timeout.ms": session_ms,
        "group.consumer.session.timeout.ms": session_ms,
        "group.consumer.min.heartbeat.interval.ms": 400,
        "group.consumer.heartbeat.interval.ms": 400,
        "transaction.abort.timed.out.transaction.cleanup.interval.ms": 500,
        "transaction.state.log.num.partitions": 1,
        "offsets.topic.num.partitions": 1,
    }
    return [word for key, value in properties.items() for word in ("-o", f"{key}={value}")]


def read_committed(bootstrap: str, partitions: list[tuple[str, int]], timeout_s: float) -> list[Message]:
    """Reads the partitions up to their high watermarks, and so waits for open transactions to end."""
    if not partitions:
        return []
    options = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = Consumer(client_config(bootstrap) | options | {"fetch.wait.max.ms": 100})
    deadline = time.monotonic() + timeout_s
    unread, messages = set(partitions), []
    try:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for topic, partition in partitions])
        while unread:
            message = consumer.poll(max(0, deadline - time.monotonic()))
            if message is None:
                raise TimeoutError(f"failed to read {sorted(unread)} to the end within {timeout_s} s")
            error = message.error()
            if error is None:
                messages.append(message)
            elif error.code() != KafkaError._PARTITION_EOF:
                raise KafkaException(error)
            elif message.offset() >= high_watermark(consumer, message):
                unread.discard((message.topic(), message.partition()))
    finally:
        consumer.close()
    return messages


def high_watermark(consumer: Consumer, message: Message) -> int:
    """Returns the high watermark in the latest Fetch response for the message's partition."""
    return int(consumer.get_watermark_offsets(TopicPartition(message.topic(), message.partition()), cached=True)[1])
