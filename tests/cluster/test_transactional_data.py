"""Aborted records stay hidden wherever a partition's log goes, and transactional batches meet the broker's other features."""

import shutil
import struct
from pathlib import Path

import crc32c
import pytest
from confluent_kafka import Producer

from adopt import record
from adopt.test_adopt import adopt, kafka_data  # noqa: F401
from lib import released
from lib.batch import Batch
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.committed import read_committed
from lib.router import SECONDS, Partition, Router, error_name
from lib.transactional import CONTROL, TRANSACTIONAL, TransactionalProducer, batches_of, is_commit

BROKER_SETTINGS = {"transaction.state.log.num.partitions": "2", "offsets.topic.num.partitions": "2"}
RELEASE = Path(__file__).resolve().parents[1] / "released" / "2ddb31d"


@pytest.fixture
def router(deployment):
    with Router(deployment.connect, list(deployment.brokers)) as router:
        router.create_internal_topics()
        yield router


def initialized(router: Router, name: str) -> TransactionalProducer:
    producer = TransactionalProducer(router, name)
    producer.must(producer.init)
    return producer


def interleave(router: Router, partition: Partition, name: str, rounds: int = 6) -> list[bytes]:
    """Overlapping transactions of two producers, of which one aborts in each round. Returns the committed values."""
    producers = [initialized(router, f"{partition.topic}-{number}") for number in range(2)]
    committed = []
    for number in range(rounds):
        winner = producers[number % 2]
        for index, producer in enumerate(producers * 2):
            value = f"{name} {number}.{index} {'committed' if producer is winner else 'aborted'}".encode()
            producer.must(producer.produce, partition, value)
            committed += [value] * (producer is winner)
        for producer in producers:
            producer.must(producer.end, producer is winner)
    for producer in producers:
        producer.describe()
    return committed


def reassign(cluster: Cluster, partition: Partition, *replicas: int) -> None:
    """Returns once exactly these replicas are in sync, and the first leads."""
    topics = [{"name": partition.topic, "partitions": [{"partition_index": partition.number, "replicas": list(replicas)}]}]

    def is_accepted() -> bool:
        with cluster.connect(replicas[0]) as connection:
            response = connection.ask("AlterPartitionReassignments", 0, timeout_ms=30_000, topics=topics)
        return response.error_code == 0 and response.responses[0].partitions[0].error_code == 0

    def state():
        return cluster.partitions(partition.topic)[partition.number]

    wait_for(is_accepted, SECONDS, f"{replicas} are accepted")
    wait_for(lambda: sorted(state().isrs) == sorted(replicas), SECONDS, lambda: f"{replicas} are in sync: {state()}")
    elect = ("cluster", "elect-leaders", "--topic", partition.topic)
    wait_for(lambda: state().leader == replicas[0] or not cluster.run(*elect), SECONDS, f"{replicas[0]} leads")
    cluster.sync()


def wait_for_values(cluster: Cluster, partition: Partition, expected: list[bytes], **client) -> None:
    """A replica may not know the high watermark yet. It never serves anything but a prefix."""

    def is_complete() -> bool:
        values = read_committed({"bootstrap.servers": cluster.bootstrap, **client}, partition)
        assert values == expected[: len(values)]
        return len(values) == len(expected)

    wait_for(is_complete, SECONDS, "all committed values")


@pytest.mark.timeout(300)
def test_aborted_records_stay_hidden_after_reassignment_relocation_and_repair(own_cluster, tmp_path):
    selector = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
    cluster = own_cluster(settings={**BROKER_SETTINGS, **selector, "log.flush.offset.checkpoint.interval.ms": "100"})
    disks = [tmp_path / "first", tmp_path / "second"]
    cluster.brokers[2].data = Path(",".join(map(str, disks)))
    for number, broker in cluster.brokers.items():
        broker.settings["broker.rack"] = f"rack-{number}"
    cluster.start()
    ledger = Partition(cluster.create_topic("ledger", 1), 0)
    reassign(cluster, ledger, 1)
    with Router(cluster.connect, [1, 2, 3]) as router:
        router.create_internal_topics()
        expected = interleave(router, ledger, "on 1")

    reassign(cluster, ledger, 2)
    wait_for_values(cluster, ledger, expected)

    (target,) = [disk for disk in disks if not (disk / "ledger-0").exists()]
    with cluster.connect(2) as connection:
        moved = connection.ask("AlterReplicaLogDirs", 2, dirs=[{"path": str(target), "topics": [{"name": "ledger", "partitions": [0]}]}])
    assert moved.results[0].partitions[0].error_code == 0
    wait_for((target / "ledger-0").exists, SECONDS, "the log has moved")
    cluster.brokers[2].stop()
    cluster.start(2)
    wait_for_values(cluster, ledger, expected)

    reassign(cluster, ledger, 2, 3)
    with Router(cluster.connect, [1, 2, 3]) as router:
        expected += interleave(router, ledger, "on 2", rounds=2)
    wait_for_values(cluster, ledger, expected, **{"client.rack": "rack-3"})

    damaged = cluster.brokers[3]
    damaged.stop()
    (segment,) = damaged.data.glob("ledger-0/*.log")
    segment.unlink()
    damaged.expect_complaint("ledger-0")
    cluster.start(3)
    cluster.wait_until_appended("ledger", 3, b"on 2 1.3")
    reassign(cluster, ledger, 3)
    cluster.kill(3)
    cluster.start(3)
    wait_for_values(cluster, ledger, expected)


@pytest.mark.timeout(300)
def test_aborted_records_stay_hidden_after_an_adopted_node_grows(own_cluster, kafka_data):  # noqa: F811
    cluster = own_cluster(settings={**released.SETTINGS, "hanzo.cluster.id": record.CLUSTER_ID})
    adopted = cluster.brokers[record.NODE_ID]
    adopted.data = kafka_data("4.4.0")
    assert adopt(adopted.data).returncode == 0
    voters = adopted.settings["controller.quorum.voters"]
    adopted.settings["controller.quorum.voters"] = voters.split(",")[-1]
    adopted.start()
    adopted.stop()
    adopted.settings["controller.quorum.voters"] = voters
    for broker in cluster.brokers.values():
        broker.seconds_to_start = SECONDS
    cluster.start()
    ledger = Partition("ledger", 0)
    expected = [f"entry {number}.0".encode() for number in range(8) if number % 3 != 2]
    reassign(cluster, ledger, 1)
    wait_for_values(cluster, ledger, expected)
    cluster.brokers[1].stop()
    assert [path.stat().st_size for path in cluster.brokers[1].data.glob("ledger-0/*.txnindex")] == [2 * 34]
    cluster.start(1)
    wait_for_values(cluster, ledger, expected)


@pytest.mark.timeout(180)
def test_what_older_releases_left_is_migrated(own_broker, tmp_path):
    """A log as a follower of 2ddb31d copied it, without an index, and with a transaction that f9cd4f0 accepted."""
    released.unpack(RELEASE, tmp_path / "data")
    broker = own_broker(released.SETTINGS, data=tmp_path / "data")
    broker.start()
    with Router.of_address(broker.bootstrap) as router:
        # An adopted cluster has it from Apache Kafka.
        router.create_topic("__transaction_state", 1)
        (ledger,) = router.create_topic("old-ledger", 1)
    broker.stop()

    def of(producer_id: int, offset: int, value: bytes, **fields) -> bytes:
        fields = {"attributes": TRANSACTIONAL, "base_sequence": 0} | fields
        return Batch([value], base_offset=offset, producer_id=producer_id, producer_epoch=0, **fields).encode()

    abort = of(7, 1, bytes(6), keys=[bytes(4)], attributes=TRANSACTIONAL | CONTROL, base_sequence=-1)
    directory = broker.data / "old-ledger-0"
    (directory / f"{0:020}.log").write_bytes(of(7, 0, b"aborted") + abort + of(8, 2, b"abandoned"))
    (directory / f"{3:020}.log").write_bytes(Batch([b"plain"], base_offset=3).encode())
    # One producer: id, epoch, last sequence, last offset, offset delta, timestamp, coordinator epoch, first offset of its transaction.
    producers = struct.pack(">iqhiqiqiq", 1, 8, 0, 0, 2, 0, 0, -1, 2)
    (directory / f"{3:020}.snapshot").write_bytes(struct.pack(">hI", 1, crc32c.crc32c(producers)) + producers)
    client = {"bootstrap.servers": broker.bootstrap}
    broker.start()
    with Router.of_address(broker.bootstrap) as router:
        assert (router.end_offset(ledger), read_committed(client, ledger)) == (4, [b"plain"])
        stranger = TransactionalProducer(router, "early", producer_id=9, epoch=0)
        assert stranger.produce(ledger, b"refused") == "TRANSACTIONAL_ID_AUTHORIZATION_FAILED"
        assert "hanzo-stream cluster upgrade" in stranger.response.responses[0].partition_responses[0].error_message
        assert stranger.write_marker(ledger, False, 0) == "UNSUPPORTED_VERSION"
        update = {"feature": "transaction.version", "max_version_level": 2, "upgrade_type": 1}
        assert router.ask(1, "UpdateFeatures", 2, timeout_ms=30_000, feature_updates=[update], validate_only=False).error_code == 0
        wait_for(lambda: router.end_offset(ledger) == 5, SECONDS, "the abort marker")
        (marker,) = batches_of(router.fetch(ledger, 4))
        assert (marker.producer_id, is_commit(marker)) == (8, False)
    broker.kill()
    broker.start()
    with Router.of_address(broker.bootstrap) as router:
        wait_for(lambda: router.end_offset(ledger, read_committed=True) == 5, SECONDS, "no transaction is open")
    assert read_committed(client, ledger) == [b"plain"]


def test_a_waiting_fetch_gets_records_when_their_transaction_ends(deployment, router, topic_name):
    partition = Partition(deployment.create_topic(topic_name()), 0)
    producer = initialized(router, topic_name())
    producer.must(producer.produce, partition, b"first", acks=1)
    assert (router.end_offset(partition), router.end_offset(partition, read_committed=True)) == (1, 0), "acks=1 waits for the commit"
    row = {"partition": 0, "current_leader_epoch": -1, "fetch_offset": 0, "partition_max_bytes": 1 << 20}
    fields = {"replica_id": -1, "max_wait_ms": 600_000, "min_bytes": 2, "max_bytes": 1 << 20, "isolation_level": 1}
    fields |= {"session_id": 0, "session_epoch": 0, "topics": [{"topic": partition.topic, "partitions": [row]}]}
    with deployment.connect(router.owner(partition)) as connection:
        waiting = connection.send("Fetch", 11, **fields)
        producer.must(producer.produce, partition, b"second")
        producer.must(producer.end, False)
        fetched = connection.receive("Fetch", 11, waiting).responses[0].partitions[0]
    assert (fetched.last_stable_offset, len(batches_of(fetched))) == (3, 3)
    assert [(row.producer_id, row.first_offset) for row in fetched.aborted_transactions] == [(producer.producer_id, 0)]
    assert router.fetch(partition).aborted_transactions is None


def test_an_invalid_record_of_a_transaction_is_rejected_and_never_a_dead_letter(deployment, router, topic_name):
    letters = topic_name("letters")
    topic = deployment.create_topic(topic_name(), config={"hanzo.validation": "dead_letter", "hanzo.dead.letter.topic": letters})
    deployment.rest().register(f"{topic}-value", {"type": "integer"})
    deployment.sync()
    producer, partition, schemas = initialized(router, topic), Partition(topic, 0), Partition("_schemas", 0)
    assert router.retry(lambda: producer.produce(partition, b"1", b"no number")) == "INVALID_RECORD"
    (letter_topic,) = router.ask(1, "Metadata", 12, topics=[{"name": letters}], allow_auto_topic_creation=False).topics
    assert (error_name(letter_topic.error_code), router.end_offset(partition)) == ("UNKNOWN_TOPIC_OR_PARTITION", 0)

    end = router.end_offset(schemas)
    producer.must(producer.add_partitions, schemas)
    identity = {"producer_id": producer.producer_id, "producer_epoch": producer.epoch, "base_sequence": 0}
    batch = Batch([b"{}"], keys=[b"{}"], attributes=TRANSACTIONAL, **identity)
    data = [{"name": "_schemas", "partition_data": [{"index": 0, "records": batch.encode()}]}]
    response = router.ask(schemas, "Produce", 11, transactional_id=topic, acks=-1, timeout_ms=30_000, topic_data=data)
    (result,) = response.responses[0].partition_responses
    assert (error_name(result.error_code), "does not accept transactional records" in result.error_message) == ("INVALID_RECORD", True)
    producer.must(producer.end, False)
    assert (producer.describe().transaction_state, router.end_offset(schemas)) == ("CompleteAbort", end)


def test_a_transaction_ends_on_a_full_disk(own_broker):
    broker = own_broker(BROKER_SETTINGS)
    broker.start()
    with Router.of_address(broker.bootstrap) as router:
        router.create_internal_topics()
        (partition,) = router.create_topic("ledger", 1)
        producer = initialized(router, "writer")
        producer.must(producer.produce, partition, b"before")
    broker.stop()
    broker.settings["hanzo.disk.reserve.bytes"] = str(shutil.disk_usage(broker.data).total)
    broker.expect_complaint("is full")
    broker.start()
    with Router.of_address(broker.bootstrap) as producer.router:
        assert producer.router.end_offset(partition, read_committed=True) == 0
        producer.describe()
        assert producer.produce(partition, b"refused") == "KAFKA_STORAGE_ERROR"
        producer.must(producer.end, True)
        producer.describe()
    assert read_committed({"bootstrap.servers": broker.bootstrap}, partition) == [b"before"]


@pytest.mark.timeout(180)
def test_a_changelog_of_transactions_is_compacted(own_deployment):
    deployment = own_deployment({**BROKER_SETTINGS, "log.cleaner.backoff.ms": "100"})
    deployment.start()
    config = {"cleanup.policy": "compact", "max.compaction.lag.ms": "100", "segment.ms": "100", "delete.retention.ms": "1"}
    changelog = Partition(deployment.create_topic("changelog", config=config | {"min.cleanable.dirty.ratio": "0"}), 0)
    producer = Producer({**deployment.client(), "transactional.id": "writer", "log_level": 0})
    producer.init_transactions(SECONDS)

    def transact(key: str, value: bytes | None, commit: bool = True) -> None:
        producer.begin_transaction()
        producer.produce("changelog", value, key)
        assert producer.flush(SECONDS) == 0
        (producer.commit_transaction if commit else producer.abort_transaction)(SECONDS)

    for number in range(5):
        transact("kept", b"value %d" % number)
        transact("deleted", b"value")
        transact("kept", b"aborted", commit=False)
    transact("deleted", None)
    with Router(deployment.connect, list(deployment.brokers)) as router:
        end = router.end_offset(changelog) - 1

        def old_records() -> int:
            """Each call gives the cleaner something to do. Markers count as records."""
            transact("other", b"other")
            offset = count = 0
            while offset < end:
                batches = batches_of(router.fetch(changelog, offset))
                count += sum(batch.count for batch in batches if batch.base_offset < end)
                offset = batches[-1].base_offset + batches[-1].last_offset_delta + 1
            return count

        # The last value and its marker. After an election, also the marker of the batch that begins the leader epoch.
        wait_for(lambda: old_records() <= 3, SECONDS, lambda: f"{old_records()} records are left", every=0.2)
        wait_for(lambda: transact("other", b"other") or None not in read_committed(deployment.client(), changelog), SECONDS, "no tombstone")
    assert [value for value in read_committed(deployment.client(), changelog) if value != b"other"] == [b"value 4"]
