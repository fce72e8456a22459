"""What a real consumer with `isolation.level=read_committed` gets."""

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

from lib.router import SECONDS, Partition


def read_committed(client: dict, partition: Partition) -> list[bytes | None]:
    """The values up to the last stable offset. Fetches are small, so that transactions span several."""
    settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "max.partition.fetch.bytes": 300}
    consumer = Consumer({**client, **settings, "isolation.level": "read_committed", "fetch.wait.max.ms": 10, "log_level": 0})
    try:
        consumer.assign([TopicPartition(partition.topic, partition.number, OFFSET_BEGINNING)])
        values = []
        while True:
            message = consumer.poll(SECONDS)
            assert message is not None, f"no end of {partition} after {values}"
            if message.error() is None:
                values.append(message.value())
            elif message.error().code() == KafkaError._PARTITION_EOF:
                return values
    finally:
        consumer.close()
