"""One service of the pipeline, on librdkafka: librdkafka_service.py ADDRESS FROM TO."""

import sys

from confluent_kafka import Consumer, KafkaException, Producer


def copy(address: str, source: str, target: str) -> None:
    common = {"bootstrap.servers": address, "log_level": 3}
    consumer = Consumer({**common, "group.id": source, "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe([source])
    producer = Producer({**common, "transactional.id": target, "linger.ms": 0})
    producer.list_topics(target)
    producer.init_transactions()
    while True:
        first = consumer.poll(1)
        if first is None:
            continue
        producer.begin_transaction()
        for record in [first, *consumer.consume(500, 0)]:
            if record.error():
                raise KafkaException(record.error())
            producer.produce(target, record.value(), record.key())
        offsets = consumer.position(consumer.assignment())
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
        producer.commit_transaction()


if __name__ == "__main__":
    copy(*sys.argv[1:])
