"""The standard's billing aggregator as a read-process-write loop: a batch's bills and its offsets are committed in one transaction.

Arguments: client settings as JSON, the transactional id, and a file. While that file exists, the program waits before it commits.
"""

import json
import signal
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

BATCH_MAX = 100


def retried(call, *arguments):
    while True:
        try:
            return call(*arguments)
        except KafkaException as failure:
            if not failure.args[0].retriable():
                raise


class Aggregator:
    def __init__(self, settings: dict, transactional_id: str, hold: Path):
        self.hold = hold
        self.batch: list[Message] = []
        self.producer = Producer({**settings, "transactional.id": transactional_id, "transaction.timeout.ms": 300_000})
        retried(self.producer.init_transactions)
        group = {"group.id": "billing-agg", "group.instance.id": transactional_id, "heartbeat.interval.ms": 500}
        self.consumer = Consumer({**settings, **group, "auto.offset.reset": "earliest", "enable.auto.commit": False})
        # The next owner of a partition starts at its committed offset. The default assignors revoke every partition.
        self.consumer.subscribe(["llm_usage"], on_revoke=lambda *_: self.batch.clear())

    def poll(self) -> None:
        while len(self.batch) < BATCH_MAX and (message := self.consumer.poll(0.1)) is not None:
            if not message.error():
                self.batch.append(message)

    def bill(self) -> None:
        self.producer.begin_transaction()
        try:
            self.write_bills()
            positions = {message.partition(): message.offset() + 1 for message in self.batch}
            offsets = [TopicPartition("llm_usage", *position) for position in positions.items()]
            retried(self.producer.send_offsets_to_transaction, offsets, self.consumer.consumer_group_metadata())
            if self.hold.exists():
                self.producer.flush()
                print("holding", flush=True)
            while self.hold.exists():
                time.sleep(0.05)
            retried(self.producer.commit_transaction)
            print("committed", flush=True)
        except KafkaException as failure:
            if not failure.args[0].txn_requires_abort():
                raise
            print(f"aborting: {failure}", flush=True)
            retried(self.producer.abort_transaction)
            for partition, offset in {message.partition(): message.offset() for message in reversed(self.batch)}.items():
                self.consumer.seek(TopicPartition("llm_usage", partition, offset))
        self.batch.clear()

    def write_bills(self) -> None:
        for message in self.batch:
            event = json.loads(message.value())
            data = {"organization_id": event["org_id"], "billable": True, "total_tokens": event["data"]["total_tokens"]}
            bill = {**event, "type": "billing.usage.added", "source": "billing-aggregator", "data": data}
            self.producer.produce("billing_events", json.dumps(bill), event["org_id"])


def main() -> None:
    stops = []
    signal.signal(signal.SIGTERM, lambda *_: stops.append(True))
    aggregator = Aggregator(json.loads(sys.argv[1]), sys.argv[2], Path(sys.argv[3]))
    while not stops:
        aggregator.poll()
        if aggregator.batch:
            aggregator.bill()
    aggregator.consumer.close()


if __name__ == "__main__":
    main()
