"""A topic as consumers of each isolation level see it. `settings` are those of a confluent-kafka client."""

from confluent_kafka import OFFSET_BEGINNING, Consumer, IsolationLevel, KafkaError, KafkaException, Message, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from lib.broker import wait_for

SECONDS = 60
_LEADER_CHANGES = (KafkaError.NOT_LEADER_FOR_PARTITION, KafkaError.LEADER_NOT_AVAILABLE, KafkaError.OFFSET_NOT_AVAILABLE)


def read(settings: dict, topic: str, isolation: str = "read_committed") -> list[Message]:
    """Every record that is visible now, in the order of partitions and offsets."""
    own = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 20, "log_level": 0}
    consumer = Consumer({**settings, **own, "isolation.level": isolation})
    try:
        unfinished = set(consumer.list_topics(topic, timeout=SECONDS).topics[topic].partitions)
        assert unfinished, f"{topic} does not exist"
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in unfinished])
        messages = []
        while unfinished:
            message = consumer.poll(SECONDS)
            assert message is not None, f"partitions {unfinished} of {topic} have no end"
            if message.error() is None:
                messages.append(message)
            else:
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                unfinished.discard(message.partition())
        return sorted(messages, key=lambda message: (message.partition(), message.offset()))
    finally:
        consumer.close()


def values(settings: dict, topic: str, isolation: str = "read_committed") -> list[str]:
    return [message.value().decode() for message in read(settings, topic, isolation)]


def has_open_transaction(settings: dict, topic: str) -> bool:
    """Whether the last stable offset of a partition is below its high watermark."""
    admin = AdminClient({**settings, "log_level": 0})
    partitions = admin.list_topics(topic, timeout=SECONDS).topics[topic].partitions

    def ends(level: IsolationLevel) -> dict[int, int]:
        latest = {TopicPartition(topic, index): OffsetSpec.latest() for index in partitions}
        responses = admin.list_offsets(latest, isolation_level=level, request_timeout=SECONDS)
        return {place.partition: response.result().offset for place, response in responses.items()}

    high_watermarks, stable = ends(IsolationLevel.READ_UNCOMMITTED), ends(IsolationLevel.READ_COMMITTED)
    return any(stable[index] < high_watermarks[index] for index in partitions)


def wait_until_stable(settings: dict, topic: str) -> None:
    """Markers are written after the response to EndTxn."""

    def is_stable() -> bool:
        try:
            return not has_open_transaction(settings, topic)
        except KafkaException as failure:
            # The admin client does not retry when a leader changes.
            if failure.args[0].code() not in _LEADER_CHANGES:
                raise
            return False

    wait_for(is_stable, SECONDS, f"no transaction is open in {topic}", every=0.1)
