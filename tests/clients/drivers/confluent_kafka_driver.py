"""confluent-kafka."""

import sys

from confluent_kafka import AcknowledgeType, Consumer, KafkaException, Producer, ShareConsumer, TopicPartition
from lines import CONSUMER_PROTOCOL, commands, next_command, records, run, say, say_record, security, steps


def secure() -> dict:
    login = security()
    if login is None:
        return {}
    return {
        "security.protocol": login["protocol"], "ssl.ca.location": login["authority"], "sasl.mechanism": login["mechanism"],
        "sasl.username": login["username"], "sasl.password": login["password"],
    }  # fmt: skip


def produce(bootstrap: str, topic: str, codec: str, idempotent: bool) -> int:
    acknowledged = 0

    def on_delivery(error, _message):
        nonlocal acknowledged
        if error is not None:
            raise KafkaException(error)
        acknowledged += 1

    producer = Producer({
        "bootstrap.servers": bootstrap, "acks": "all", "compression.type": codec, "enable.idempotence": idempotent, "linger.ms": 5, **secure(),
    })  # fmt: skip
    for key, value, headers, timestamp in records():
        producer.produce(topic, value, key, headers=headers, timestamp=timestamp, on_delivery=on_delivery)
        producer.poll(0)
    if producer.flush(60):
        sys.exit("not everything was delivered")
    return acknowledged


def send(bootstrap: str, topic: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "retries": 3, **secure()})
    for line in sys.stdin:
        producer.produce(topic, line.strip(), on_delivery=lambda error, _: say(error=str(error or "")))
        producer.flush()


def consumer_of(bootstrap: str, group: str) -> Consumer:
    """librdkafka reads with read_committed by default."""
    protocol = {"group.protocol": "consumer"} if CONSUMER_PROTOCOL else {"session.timeout.ms": 10_000, "heartbeat.interval.ms": 500}
    return Consumer({
        "bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False,
        **protocol, **secure(),
    })  # fmt: skip


def say_message(message) -> None:
    if message.error() is not None:
        raise KafkaException(message.error())
    say_record(message.partition(), message.offset(), message.key(), message.value(), message.headers(), message.timestamp()[1])


def member(bootstrap: str, topic: str, group: str) -> None:
    consumer = consumer_of(bootstrap, group)
    lines = commands()
    owned: set[int] = set()

    def on_assign(_consumer, partitions):
        owned.update(partition.partition for partition in partitions)
        say(owns=sorted(owned))

    def on_revoke(_consumer, partitions):
        commit(consumer)
        owned.difference_update(partition.partition for partition in partitions)
        say(owns=sorted(owned))

    consumer.subscribe([topic], on_assign=on_assign, on_revoke=on_revoke)
    while (command := next_command(lines)) != "stop":
        if command == "commit":
            commit(consumer)
            say(committed=True)
        for message in consumer.consume(500, timeout=0.05):
            say_message(message)
    consumer.close()


def commit(consumer: Consumer) -> None:
    positions = [position for position in consumer.position(consumer.assignment()) if position.offset >= 0]
    if positions:
        consumer.commit(offsets=positions, asynchronous=False)


def seek(bootstrap: str, topic: str, partition: int, time_ms: int, count: int) -> None:
    consumer = consumer_of(bootstrap, "unused")
    (found,) = consumer.offsets_for_times([TopicPartition(topic, partition, time_ms)], timeout=30)
    if found.offset < 0:
        say(offset=-1)
    else:
        consumer.assign([found])
        while count > 0:
            messages = consumer.consume(count, timeout=30)
            if not messages:
                sys.exit(f"{count} records are missing")
            count -= len(messages)
            for message in messages:
                say_message(message)
    consumer.close()


def copy(bootstrap: str, source: str, target: str, group: str, transactional_id: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": transactional_id, **secure()})
    producer.init_transactions(60)
    consumer = consumer_of(bootstrap, group)
    consumer.subscribe([source])
    for command in steps():
        if command == "commit":
            producer.commit_transaction(60)
        elif command == "abort":
            producer.abort_transaction(60)
        else:
            producer.begin_transaction()
            positions = {}
            for message in consumer.consume(int(command), timeout=60):
                say_message(message)
                producer.produce(target, message.value(), message.key(), message.partition())
                positions[message.partition()] = TopicPartition(source, message.partition(), message.offset() + 1)
            if producer.flush(60):
                sys.exit("not everything was delivered")
            producer.send_offsets_to_transaction(list(positions.values()), consumer.consumer_group_metadata(), 60)
    consumer.close()


def share(bootstrap: str, topic: str, group: str, count: int) -> None:
    types = {b"release": AcknowledgeType.RELEASE, b"reject": AcknowledgeType.REJECT}
    settings = {"bootstrap.servers": bootstrap, "group.id": group, "share.acknowledgement.mode": "explicit", "fetch.wait.max.ms": 100}
    with ShareConsumer(settings | secure()) as consumer:
        consumer.subscribe([topic])
        while count > 0:
            for message in consumer.poll(0.1):
                if message.error():
                    raise KafkaException(message.error())
                print([message.partition(), message.offset(), message.delivery_count()])
                consumer.acknowledge(message, types.get(message.value(), AcknowledgeType.ACCEPT))
                count -= 1
            for error in filter(None, consumer.commit_sync().values()):
                raise error


run(produce, member, seek, copy, share, send)
