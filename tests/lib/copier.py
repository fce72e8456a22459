"""An exactly-once application on librdkafka: a member of a group that copies one topic to the same partitions of others.

    python -I copier.py SETTINGS SOURCE TARGET[,TARGET...] TRANSACTIONAL_ID

Its group has the name of the first target. It exits after an error that is not retriable, and relies on its supervisor to start it again.
"""

import faulthandler
import json
import os
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

CALL_SECONDS = 2
# A call that takes this long has ignored its timeout.
HUNG_SECONDS = 10


def call(method, *arguments):
    while True:
        faulthandler.dump_traceback_later(HUNG_SECONDS, exit=True)
        try:
            return method(*arguments)
        except KafkaException as failure:
            print(time.strftime("%X"), method.__name__, failure, flush=True)
            if not failure.args[0].retriable():
                os._exit(1)
        finally:
            faulthandler.cancel_dump_traceback_later()


def main(settings: str, source: str, target_list: str, transactional_id: str) -> None:
    targets = target_list.split(",")
    producer = Producer(json.loads(settings) | {"transactional.id": transactional_id, "linger.ms": 1})
    group = {"group.id": targets[0], "group.instance.id": transactional_id, "session.timeout.ms": 10_000, "heartbeat.interval.ms": 500}
    consumer = Consumer(json.loads(settings) | group | {"enable.auto.commit": False, "auto.offset.reset": "earliest"})
    # First: it aborts the predecessor's transaction, whose pending offsets the consumer would wait for.
    call(producer.init_transactions, CALL_SECONDS)
    messages = []
    # librdkafka can rewind after a leader change (lib/truncation.py). That repeat is not the broker's.
    last_read: dict[int, int] = {}

    def forget_assignment(*_) -> None:
        messages.clear()
        last_read.clear()

    consumer.subscribe([source], on_revoke=forget_assignment)
    while True:
        messages.clear()
        deadline = time.monotonic() + 0.2
        while time.monotonic() < deadline:
            message = consumer.poll(0.05)
            if message is not None and message.error() is None and message.offset() > last_read.get(message.partition(), -1):
                last_read[message.partition()] = message.offset()
                messages.append(message)
        if not messages:
            continue
        call(producer.begin_transaction)
        for message in messages:
            for target in targets:
                producer.produce(target, message.value(), partition=message.partition())
        positions = {message.partition(): message.offset() + 1 for message in messages}
        offsets = [TopicPartition(source, *position) for position in positions.items()]
        call(producer.send_offsets_to_transaction, offsets, consumer.consumer_group_metadata(), CALL_SECONDS)
        call(producer.commit_transaction, CALL_SECONDS)


if __name__ == "__main__":
    main(*sys.argv[1:])
