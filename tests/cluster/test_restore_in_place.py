"""The backup of a single node is restored as docs/backup.md says, while its clients keep running."""

import os
import shutil
import time
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from lib.batch import Batch
from lib.broker import wait_for
from lib.clock import Clock
from lib.produce import produce
from lib.quorum import digests, new_producer_id, offline, put_back, snapshot
from lib.rest import Rest
from lib.router import Partition, Router
from lib.transactional import TransactionalProducer, batches_of, is_commit
from lib.wire import Connection
from lib.workload import CLIENT, Workload

pytestmark = pytest.mark.timeout(300)
RESTORE = ("restore", "--in-place")
NOBODY = 65534
OUT_OF_ORDER_SEQUENCE_NUMBER = 45


@pytest.fixture
def cluster(own_cluster):
    cluster = own_cluster(count=1, settings={"offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3"})
    cluster.brokers[1].seconds_to_start = 60
    cluster.start()
    return cluster


def producer_of(cluster) -> Producer:
    return Producer({**CLIENT, "bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})


def send(producer: Producer, value: str) -> None:
    errors = []
    producer.produce("orders", value, partition=0, on_delivery=lambda error, _: errors.append(error))
    assert (producer.flush(60), errors) == (0, [None])


def leader_epoch(cluster) -> int:
    with Connection(cluster.bootstrap) as connection:
        return connection.ask("Metadata", 12, topics=[{"name": "orders"}]).topics[0].partitions[0].leader_epoch


def test_running_producers_continue_and_no_id_is_issued_twice(cluster, tmp_path):
    broker = cluster.brokers[1]
    cluster.create_topic("orders", 1, replicas=1)
    producers = [producer_of(cluster)]
    send(producers[0], "in the backup")
    backup = snapshot(cluster, 1, tmp_path / "backup")
    epoch = leader_epoch(cluster)
    # The next block of producer ids is one that the backup does not know.
    broker.restart()
    issued = [new_producer_id(broker)]
    producers.append(producer_of(cluster))
    for producer in producers:
        send(producer, "after the backup")

    for _ in range(2):
        broker.kill()
        put_back(backup, broker)
        offline(broker.data, *RESTORE)
        broker.start()
        # Crash recovery must not bring the old sequences back.
        broker.kill()
        broker.start()
        issued.append(new_producer_id(broker))
        producers.append(producer_of(cluster))
        for number, producer in enumerate(producers):
            send(producer, str(number))
        stored = cluster.command("consume", "orders", "--from-beginning", "--exit-at-end").splitlines()
        assert stored == ["in the backup", *map(str, range(len(producers)))]
        assert leader_epoch(cluster) >= epoch + 1000
    # Each is beyond the whole block of the one before.
    assert issued[1] >= issued[0] + 1000 and issued[2] >= issued[1] + 1000, issued


def test_no_schema_id_is_issued_twice(cluster, tmp_path):
    broker = cluster.brokers[1]
    assert Rest(broker.registry).register("kept", {"type": "string"}) == 1
    backup = snapshot(cluster, 1, tmp_path / "backup")
    issued = [Rest(broker.registry).register("lost", {"type": "number"})]

    for kind in ("integer", "boolean"):
        # Only the clock separates two restores of one snapshot, by one id a second.
        earlier = time.time()
        broker.kill()
        put_back(backup, broker)
        offline(broker.data, *RESTORE)
        broker.start()
        wait_for(lambda earlier=earlier: time.time() > earlier + 2, 10, "the clock has passed the issued ids")

        assert Rest(broker.registry).register("kept", {"type": "string"}) == 1
        skipped = Rest(broker.registry).register("new", {"type": kind})
        assert skipped > 1_000_000
        broker.restart()
        issued += [skipped, Rest(broker.registry).register("next", {"type": "null"})]
        assert issued[-1] == skipped + 1
    assert len(set(issued)) == len(issued), issued


@pytest.mark.parametrize("had_wrong_clock", [False, True], ids=["right-clock", "ids-ahead-of-the-clock"])
def test_a_plain_start_on_a_snapshot_drops_no_acknowledged_record(cluster, tmp_path, had_wrong_clock):
    broker = cluster.brokers[1]
    cluster.create_topic("orders", 1, replicas=1)
    send(producer_of(cluster), "in the snapshot")
    if had_wrong_clock:
        clock = Clock(tmp_path)
        clock.shift(3600)
        broker.prefix = ("env", *(f"{name}={value}" for name, value in clock.variables.items()))
        broker.restart()
        assert new_producer_id(broker) > (time.time() + 1800) * 1e6
        broker.prefix = ()
        broker.restart()
    backup = snapshot(cluster, 1, tmp_path / "backup")
    # Its id is from a block that the snapshot does not know.
    broker.restart()
    running = producer_of(cluster)
    send(running, "lost with the volume")

    broker.kill()
    put_back(backup, broker)
    broker.start()
    producers = {"new": producer_of(cluster), "running": running}
    values = [f"{name} {number}" for number in range(3) for name in producers]
    for value in values:
        send(producers[value.split()[0]], value)

    assert cluster.command("consume", "orders", "--exit-at-end").splitlines() == ["in the snapshot", *values]


def test_a_plain_start_acknowledges_only_what_it_stores_of_producers_that_the_snapshot_knows(cluster, tmp_path):
    broker = cluster.brokers[1]
    cluster.create_topic("orders", 1, replicas=1)
    running = new_producer_id(broker)

    def send_sequence(sequence: int, value: bytes) -> int:
        with Connection(cluster.bootstrap) as connection:
            batch = Batch([value], producer_id=running, producer_epoch=0, base_sequence=sequence)
            return produce(connection, "orders", batch.encode()).error_code

    def restart_and_commit(value: bytes) -> None:
        with Router.of_address(cluster.bootstrap) as router:
            router.create_internal_topics()
            producer = TransactionalProducer(router, "billing")
            producer.must(producer.init)
            producer.must(producer.produce, Partition("orders", 0), value)
            producer.must(producer.end, True)
            producer.describe()

    restart_and_commit(b"committed")
    assert send_sequence(0, b"idempotent") == 0
    backup = snapshot(cluster, 1, tmp_path / "backup")
    restart_and_commit(b"lost with the volume")
    assert send_sequence(1, b"lost with the volume") == 0

    broker.kill()
    put_back(backup, broker)
    broker.start()
    # It gets the epoch and the sequence of the lost transaction.
    restart_and_commit(b"restarted")
    assert send_sequence(2, b"behind a gap") == OUT_OF_ORDER_SEQUENCE_NUMBER
    assert cluster.command("consume", "orders", "--exit-at-end").splitlines() == ["committed", "idempotent", "restarted"]


def test_no_transaction_that_the_backup_holds_in_part_can_commit(cluster, tmp_path):
    broker = cluster.brokers[1]
    with Router.of_address(cluster.bootstrap) as router:
        router.create_internal_topics()
        debits, credits = router.create_topic("ledger", 2)
        producers = open_in_backup, idle_in_backup = [TransactionalProducer(router, name) for name in ("open", "idle")]
        for producer in producers:
            producer.must(producer.init)
        open_in_backup.must(open_in_backup.produce, debits, b"debit")
        backup = snapshot(cluster, 1, tmp_path / "backup")
        for producer in producers:
            producer.must(producer.produce, credits, b"credit")

    broker.kill()
    put_back(backup, broker)
    assert "2 fenced, 1 open transactions aborted" in offline(broker.data, *RESTORE)
    broker.start()
    with Router.of_address(cluster.bootstrap) as router:
        open_in_backup.router = idle_in_backup.router = router
        assert router.retry(lambda: open_in_backup.end(True)) == "PRODUCER_FENCED"
        assert router.retry(lambda: idle_in_backup.produce(debits, b"debit")) == "INVALID_PRODUCER_EPOCH"
        assert open_in_backup.describe().transaction_state == "CompleteAbort"
        _, marker = batches_of(router.fetch(debits, read_committed=True))
        assert not is_commit(marker)
        for producer in producers:
            producer.must(producer.init)
            producer.must(producer.produce, debits, b"restarted")
            producer.must(producer.end, True)


def test_committed_offsets_are_lowered_to_the_log_end(cluster):
    broker = cluster.brokers[1]
    cluster.create_topic("orders", 1, replicas=1)
    producer = producer_of(cluster)
    for value in "abc":
        send(producer, value)

    def committed(group: str, *commits: int) -> int:
        consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": group, "log_level": 0})
        try:
            consumer.committed([TopicPartition("orders", 0)], timeout=60)
            for offset in commits:
                consumer.commit(offsets=[TopicPartition("orders", 0, offset)], asynchronous=False)
            return consumer.committed([TopicPartition("orders", 0)], timeout=60)[0].offset
        finally:
            consumer.close()

    assert (committed("beyond", 1, 50), committed("within", 50, 2)) == (50, 2)
    broker.stop()
    assert "1 lowered to the log end" in offline(broker.data, *RESTORE)
    assert "0 lowered to the log end" in offline(broker.data, *RESTORE)
    broker.start()
    assert (committed("beyond"), committed("within")) == (3, 2)


def test_refusals_and_dry_runs_change_nothing(cluster, tmp_path):
    broker = cluster.brokers[1]
    first = broker.data
    assert "stop the node first" in offline(first, *RESTORE, status=2)
    broker.data = Path(f"{first},{tmp_path / 'second'}")
    broker.restart()
    cluster.create_topic("orders", 2, replicas=1)
    broker.stop()
    before = digests(tmp_path)
    assert "--in-place" in offline(broker.data, "restore", status=2)
    assert "second is missing" in offline(first, *RESTORE, status=2)
    assert "there is no metadata log" in offline(tmp_path / "mistyped", *RESTORE, status=2)
    assert "dry run" in offline(broker.data, *RESTORE, "--dry-run")
    assert digests(tmp_path) == before and not (tmp_path / "mistyped").exists()

    owner = NOBODY if os.geteuid() == 0 else os.geteuid()
    os.chown(first, owner, -1)
    offline(broker.data, *RESTORE)
    assert {path.stat().st_uid for path in first.rglob("*")} == {owner}


def test_an_incomplete_backup_is_named(cluster):
    broker = cluster.brokers[1]
    cluster.create_topic("orders", 2, replicas=1)
    broker.stop()
    assert "warning" not in offline(broker.data, *RESTORE, "--dry-run")
    shutil.rmtree(broker.data / "orders-1")
    assert "the backup has no log of orders-1;" in offline(broker.data, *RESTORE, "--dry-run", status=5)
    assert "the backup has no log of orders-1;" in offline(broker.data, *RESTORE)


def test_backup_and_restore_under_load(cluster, tmp_path, topic_name, seed):
    """Nothing is written between the backup and the restore, so every promise has to hold."""
    broker = cluster.brokers[1]
    with Workload(cluster, topic_name, seed) as workload:
        workload.start()
        broker.stop()
        put_back(shutil.copytree(broker.data, tmp_path / "backup"), broker)
        offline(broker.data, *RESTORE)
        broker.start()
        workload.wait_for_progress(120)
        workload.stop_clients()
        cluster.command("cluster", "status", "--wait", "60s")
        workload.check()
