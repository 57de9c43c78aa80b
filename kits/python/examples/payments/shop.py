"""Places the orders."""

from confluent_kafka import KafkaException, Message, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from settings import settings

ORDERS = 5


def place_orders() -> int:
    """Places the orders and returns the offset after the last one."""
    admin = AdminClient(settings("shop"))
    for created in admin.create_topics([NewTopic("orders", 1, 1), NewTopic("receipts", 1, 1)]).values():
        try:
            created.result()
        except KafkaException as error:
            # The topics already exist if the response to an earlier attempt was lost.
            print(f"shop: {error}")

    end_offsets = []

    def on_delivery(error: object, order: Message) -> None:
        if error is not None:
            raise SystemExit(f"failed to place an order: {error}")
        end_offsets.append((order.offset() or 0) + 1)

    producer = Producer({**settings("shop"), "enable.idempotence": True})
    for number in range(ORDERS):
        producer.produce("orders", key=f"order-{number}", value="12.50", on_delivery=on_delivery)
    producer.flush()
    return max(end_offsets)
