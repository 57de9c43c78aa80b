"""Charges each order in its own transaction, which commits the receipt and the `orders` offset atomically."""

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition
from settings import settings

# A short timeout for each call, because customers are waiting.
TIMEOUT_S = 1.0


def run(end: int, broken: bool) -> None:
    """Charges all orders up to the offset `end`."""
    producer = new_producer()
    consumer = Consumer(
        {
            **settings("payments"),
            "group.id": "payments",
            "isolation.level": "read_committed",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )
    consumer.subscribe(["orders"])
    next_offset = 0
    while next_offset < end:
        order = consumer.poll(0.5)
        if order is None or order.error():
            continue
        offset = order.offset() or 0
        try:
            charge(producer, consumer, order, offset)
            next_offset = offset + 1
        except KafkaException as error:
            print(f"payments: failed to charge the order at offset {offset}: {error}")
            # Initializing a new producer commits or aborts the previous producer's transaction.
            producer = new_producer()
            next_offset = offset if broken else committed(consumer)
            seek(consumer, next_offset)
    consumer.close()


# The broken version assumes that a commit without a response failed, and charges the order again. The commit may have
# succeeded, and only the broker knows, so the fixed version fetches the committed offset.
def committed(consumer: Consumer) -> int:
    """Returns the offset of the first order that has not been charged."""
    [orders] = consumer.committed([TopicPartition("orders", 0)])
    return max(orders.offset, 0)


def charge(producer: Producer, consumer: Consumer, order: Message, offset: int) -> None:
    """Writes the receipt."""
    producer.begin_transaction()
    producer.produce("receipts", key=order.key(), value=order.value())
    position = TopicPartition("orders", 0, offset + 1)
    producer.send_offsets_to_transaction([position], consumer.consumer_group_metadata(), TIMEOUT_S)
    producer.commit_transaction(TIMEOUT_S)


def new_producer() -> Producer:
    """Creates the producer that writes receipts, and fences any previous instance."""
    producer = Producer({**settings("payments"), "transactional.id": "payments"})
    producer.init_transactions()
    return producer


def seek(consumer: Consumer, offset: int) -> None:
    """Continues consuming from `offset`."""
    try:
        consumer.seek(TopicPartition("orders", 0, offset))
    except KafkaException:
        # The partition was revoked. After it is reassigned, the consumer resumes from the committed offset.
        pass
