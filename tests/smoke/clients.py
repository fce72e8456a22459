"""Produces and consumes with confluent-kafka. `client` is the result of `Deployment.client()`."""

from contextlib import closing

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Message, Producer, TopicPartition

from lib.broker import wait_for
from lib.workload import CLIENT

# Only a test that fails waits this long.
SECONDS = 120
_SETTINGS = {**CLIENT, "socket.timeout.ms": 60_000}


def numbered(start: int, end: int) -> list[bytes]:
    return [b"record %d" % number for number in range(start, end)]


def new_producer(client: dict) -> Producer:
    return Producer({**_SETTINGS, "enable.idempotence": True, **client})


def new_consumer(client: dict, group: str) -> closing[Consumer]:
    return closing(Consumer({**_SETTINGS, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False, **client}))


def send(producer: Producer, topic: str, values: list[bytes], **fields) -> None:
    """Waits until every record is acknowledged, and raises the first delivery error."""
    errors = []
    for value in values:
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error), **fields)
    assert producer.flush(SECONDS) == 0
    for error in filter(None, errors):
        raise KafkaException(error)


def receive(consumer: Consumer, count: int) -> list[Message]:
    messages = []

    def has_all() -> bool:
        for message in consumer.consume(count - len(messages), 0.1):
            if message.error():
                raise KafkaException(message.error())
            messages.append(message)
        return len(messages) == count

    wait_for(has_all, SECONDS, lambda: f"{count} records arrive; {len(messages)} did", every=0)
    return messages


def values_of(messages: list[Message]) -> list[bytes]:
    return [message.value() for message in messages]


def read(client: dict, topic: str, count: int) -> list[Message]:
    """The first records of partition 0. The group has the topic's name."""
    with new_consumer(client, topic) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        return receive(consumer, count)
