"""Deduplication and a retention hold together, on the production cluster under kill -9. The history checker judges the result."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Consumer, KafkaError, Producer

from lib import history
from lib.backups import NOT_CONTINUOUS
from lib.batch import Batch
from lib.broker import wait_for
from lib.capture import Tail
from lib.console_cluster import append, commit, place
from lib.history import Acknowledged, Final, Log, Read, Record, Sent
from lib.metrics import samples
from lib.object_store import Directory
from lib.tiered import first_local_offset, wait_until_tiered
from lib.workload import batches

TOPIC, GROUP, SECONDS = "billing_events", "billing", 120
LOG = Log(TOPIC, 0, 0)
SETTINGS = {"log.retention.check.interval.ms": "200", "group.initial.rebalance.delay.ms": "0", "broker.session.timeout.ms": "9000"}
DEDUP = {"hanzo.dedup.id": "key", "hanzo.dedup.window.ms": "3600000"}
# Repeats leave offsets without a record, and a producer without idempotence keeps no order.
RULES = (
    history.nothing_is_there_twice,
    history.acknowledged_records_stay,
    history.records_are_where_they_were_sent,
    history.offsets_keep_their_records,
    history.replicas_are_equal,
)

pytestmark = pytest.mark.timeout(600)


def send(client: dict, events: list, stop: threading.Event) -> None:
    """Without idempotence. A third of the events are sent again, at once or much later."""

    def acknowledge(error, message) -> None:
        if not error:
            events.append(Acknowledged(Record.of(message.value()), None))

    producer = Producer({**client, "acks": "all", "compression.type": "lz4", "reconnect.backoff.max.ms": 200, "log_level": 0})
    for newest in itertools.takewhile(lambda _: not stop.wait(0.005), itertools.count()):
        for number in (newest, newest, newest // 9 * 3) if newest % 3 == 0 else (newest,):
            record = Record(LOG, "application", number)
            events.append(Sent(record))
            producer.produce(TOPIC, record.value(), str(record), on_delivery=acknowledge)
        producer.poll(0)
    assert producer.flush(SECONDS) == 0


def read_as_group(client: dict) -> list[Read]:
    settings = {"group.id": GROUP, "enable.auto.commit": False, "enable.partition.eof": True, "auto.offset.reset": "error"}
    consumer, reads = Consumer({**client, **settings, "log_level": 0}), []
    try:
        consumer.subscribe([TOPIC])
        while not (message := consumer.poll(SECONDS)).error():
            reads.append(Read(GROUP, LOG, message.offset(), Record.of(message.value())))
        assert message.error().code() == KafkaError._PARTITION_EOF
        return reads
    finally:
        consumer.close()


def move(cluster, replicas: list[int]) -> None:
    """The first of the replicas leads afterwards."""
    with cluster.connect() as connection:
        topics = [{"name": TOPIC, "partitions": [{"partition_index": 0, "replicas": replicas}]}]
        assert connection.ask("AlterPartitionReassignments", 0, timeout_ms=60_000, topics=topics).error_code == 0
    wait_for(lambda: sorted(cluster.partitions(TOPIC)[0].isrs) == sorted(replicas), SECONDS, "the partition has moved", every=0.2)
    cluster.lead(TOPIC, replicas[0])


def test_each_event_is_stored_once_and_a_stopped_group_reads_them_all(own_production):
    cluster, events, stop = own_production(SETTINGS), [], threading.Event()
    cluster.start()
    place(cluster, TOPIC, [[1, 2, 3]], DEDUP | {"hanzo.retention.groups": GROUP, "retention.bytes": "0", "segment.ms": "500"})
    commit(cluster, GROUP, TOPIC, {0: 0})

    def wait_for_progress() -> None:
        since = len(events)
        wait_for(lambda: sum(isinstance(event, Acknowledged) for event in events[since:]) > 100, SECONDS, "events are acknowledged")

    with ThreadPoolExecutor() as threads:
        sending = threads.submit(send, cluster.client(), events, stop)
        try:
            for find_victim in (lambda: cluster.leader_of(TOPIC), lambda: cluster.coordinator(GROUP)):
                wait_for_progress()
                cluster.kill(victim := find_victim())
                wait_for_progress()
                cluster.start(victim)
                cluster.wait_until_in_sync(TOPIC)
            move(cluster, [4, 2, 3])
            wait_for_progress()
            cluster.kill()
            cluster.start()
            wait_for_progress()
        finally:
            stop.set()
        sending.result()
    # The log ends with a repeat, which the group never commits.
    first = Record(LOG, "application", 0)
    append(cluster, TOPIC, 0, Batch([first.value()], keys=[str(first).encode()]))
    cluster.wait_until_in_sync(TOPIC)
    wait_for(lambda: sum(samples(cluster.scrape(), "hanzo_retention_held_bytes")) > 0, SECONDS, "only the hold keeps the records")

    reads, brokers = read_as_group(cluster.client()), {number: cluster.brokers[number] for number in (2, 3, 4)}
    replicas = {number: list(batches(broker.data / f"{TOPIC}-0")) for number, broker in brokers.items()}
    assert history.check(events + reads, Final({LOG: {read.offset: read.record for read in reads}}, {LOG: replicas}), RULES) == []
    commit(cluster, GROUP, TOPIC, {0: (end := reads[-1].offset + 1)})
    wait_for(lambda: all(first_local_offset(broker, TOPIC) > end for broker in brokers.values()), SECONDS, "every replica deletes them")
    # The committed offset is below the log start now, and the group must not be reset.
    append(cluster, TOPIC, 0, [(last := Record(LOG, "other", 0)).value()])
    assert [read.record for read in read_as_group(cluster.client())] == [last]


def test_a_new_replica_of_a_tiered_partition_copies_the_window(own_production, tmp_path):
    tiering = NOT_CONTINUOUS | {"remote.log.storage.system.enable": "true", "remote.log.manager.task.interval.ms": "100"}
    cluster = own_production(SETTINGS | tiering | Directory(tmp_path / "store").settings())
    cluster.start()
    config = {"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.ms": "3600000", "segment.ms": "100"}
    place(cluster, TOPIC, [[1, 2, 3]], config)
    append(cluster, TOPIC, 0, Batch([b"old"], timestamp_ms=10**12))
    wait_for(lambda: first_local_offset(cluster.brokers[1], TOPIC) == 1, SECONDS, "the first record is only in the store")
    cluster.command("topics", "alter", TOPIC, *(f"--config={key}={value}" for key, value in DEDUP.items()))
    append(cluster, TOPIC, 0, Batch([b"first"], keys=[b"a"]))
    wait_until_tiered(cluster, TOPIC, 1)
    move(cluster, [4, 2, 3])
    append(cluster, TOPIC, 0, Batch([b"repeat", b"new"], keys=[b"a", b"b"]))
    assert [record.value() for record in Tail(cluster, TOPIC).records()] == [b"old", b"first", b"new"]
