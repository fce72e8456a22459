"""A volume is lost, and `hanzo-stream restore` brings the cluster back from the object store (docs/backup.md)."""

import gzip
import json
import re
import signal
import time
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from lib import isolation
from lib.backups import AGE, SETTINGS, lose_volume, manifests, objects_of, run, wait_for_backup
from lib.broker import wait_for
from lib.committed import read_committed
from lib.health import status
from lib.metrics import metric, samples
from lib.produce import delete_records
from lib.production import Deployment
from lib.quorum import digests, new_producer_id
from lib.router import Partition, Router
from lib.tiered import wait_until_tiered
from lib.transactional import TransactionalProducer
from lib.workload import NO_REBOOTSTRAP

pytestmark = pytest.mark.timeout(300)
TIERED = {"remote.storage.enable": "true", "segment.bytes": "1048576", "local.retention.ms": "1000000"}
LAST_TWO = {"hanzo.backup.retention.ms": "0"}
SCHEMA = {"type": "object", "required": ["id"]}


def producer_of(deployment: Deployment) -> Producer:
    return Producer({**deployment.client(), "enable.idempotence": True, "reconnect.backoff.max.ms": 200, "log_level": 0})


def send(producer: Producer, topic: str, *values: bytes, partition: int = 0) -> list[int]:
    """Returns the offsets. A value is its own key."""
    results = []
    for value in values:
        producer.produce(topic, value, value[:20], partition, on_delivery=lambda error, message: results.append(error or message.offset()))
    assert producer.flush(90) == 0 and all(isinstance(result, int) for result in results), results
    return results


def read(deployment: Deployment, topic: str, partition: int = 0) -> list[bytes | None]:
    return read_committed(deployment.client(), Partition(topic, partition))


def large(count: int) -> list[bytes]:
    """Ten of them fill a segment."""
    return [b"%d" % number + b"." * 100_000 for number in range(count)]


def describe(deployment: Deployment, topic: str):
    with deployment.connect() as connection:
        response = connection.ask("Metadata", 12, topics=[{"name": topic}])
    return response.cluster_id, response.topics[0].topic_id, response.topics[0].partitions[0].leader_epoch


def committed(deployment: Deployment, group: str, topic: str, *commits: int) -> int:
    with closing(Consumer({**deployment.client(), "group.id": group, "log_level": 0})) as consumer:
        consumer.committed([TopicPartition(topic, 0)], timeout=60)
        for offset in commits:
            consumer.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)
        return consumer.committed([TopicPartition(topic, 0)], timeout=60)[0].offset


def consume_until(consumer: Consumer, value: bytes) -> None:
    wait_for(lambda: any(message.value() == value for message in consumer.consume(100, 0.1)), 90, f"the consumer gets {value}", every=0)


def check_a_dry_run_names_bad_segments(broker, store) -> None:
    assert "the backup is intact" in run(broker, "restore", "--dry-run")
    log, index = (max(key for key in store.keys("tier/") if key.endswith(suffix)) for suffix in (".log", ".index"))
    for key, word in ((log, "missing"), (index, "missing"), (log, "damaged")):
        intact = store.read(key)
        if word == "missing":
            store.delete(key)
        else:
            store.write(key, intact[:-1])
        report = run(broker, "restore", "--dry-run", status=5)
        [warning] = re.findall("^warning: .*", report, re.MULTILINE)
        assert key in warning and word in warning and "audit_log-0" in warning and "the backup is damaged" in report
        store.write(key, intact)
    logs = {key: store.read(key) for key in store.keys("tier/") if key.endswith(".log")}
    for key in logs:
        store.delete(key)
    report = run(broker, "restore", "--dry-run", status=5)
    assert len(logs) > 1 and all(key in report for key in logs), report
    for key, intact in logs.items():
        store.write(key, intact)


def test_the_volume_is_lost_while_clients_keep_running(node_on, store):
    node = node_on(store, **{"hanzo.backup.retention.ms": "1000"})
    broker, producer = node.brokers[1], producer_of(node)
    node.create_topic("audit_log", config=TIERED)
    node.create_topic("settings", config={"cleanup.policy": "compact"})
    node.create_topic("clicks", config={"retention.ms": "123456789"})
    records = [*large(25), b"in the open segment"]
    for value in records:
        send(producer, "audit_log", value)
    send(producer, "settings", b"a", b"b")
    send(producer, "clicks", b"a", b"b", b"c")
    schema_id = node.rest().register("audit_log-value", SCHEMA)
    assert (committed(node, "billing", "audit_log", 7), committed(node, "ahead", "audit_log", 500)) == (7, 500)
    wait_until_tiered(node, "audit_log", 19)
    with node.connect() as connection:
        assert delete_records(connection, "audit_log", 3) == (0, 3)
    cluster_id, topic_id, epoch = describe(node, "audit_log")
    issued = new_producer_id(broker)
    settings = {"group.id": "live", "auto.offset.reset": "earliest", "enable.auto.commit": False, "reconnect.backoff.max.ms": 200}
    with closing(Consumer({**node.client(), **settings, **NO_REBOOTSTRAP, "heartbeat.interval.ms": 200, "log_level": 0})) as consumer:
        consumer.subscribe(["audit_log"])
        consume_until(consumer, records[-1])
        wait_for_backup(node)
        node.expect_complaint("object store")
        store.stop()
        send(producer, "audit_log", b"lost 1", b"lost 2")
        consume_until(consumer, b"lost 2")
        lose_volume(broker)
        store.start()

        before = store.sizes()
        assert "run `hanzo-stream restore`" in run(broker, "server", status=2)
        assert "dry run" in run(broker, "restore", "--dry-run")
        check_a_dry_run_names_bad_segments(broker, store)
        assert not broker.data.exists() and store.sizes() == before
        restored_micros = int(time.time() * 1000) * 1000
        report = run(broker, "restore")
        assert re.search(r"^backup +20.* \(\d+ s ago\) by broker 1$", report, re.MULTILINE), report
        assert "empty topics       clicks (" in report and "1 lowered to the log end" in report and "warning" not in report
        assert sum(path.stat().st_size for path in broker.data.glob("audit_log-0/*.log")) < 700_000
        broker.start()

        assert send(producer, "audit_log", b"after") == [26]
        assert send(producer, "clicks", b"d") == [3]
        consume_until(consumer, b"after")
    assert read(node, "audit_log") == [*records[3:], b"after"]
    assert (read(node, "settings"), read(node, "clicks")) == ([b"a", b"b"], [b"d"])
    assert (committed(node, "billing", "audit_log"), committed(node, "ahead", "audit_log")) == (7, 26)
    assert node.rest().get("/subjects/audit_log-value/versions/1")["id"] == schema_id
    assert "123456789" in node.command("topics", "describe", "clicks", "--output", "json")
    assert describe(node, "audit_log")[:2] == (cluster_id, topic_id) and describe(node, "audit_log")[2] >= epoch + 1000
    # Ids come from the clock, so this is beyond every block that the lost node can have had.
    assert new_producer_id(broker) >= restored_micros >= issued + 1000

    # The restored node tiers and backs up in turn.
    for value in large(12):
        send(producer, "audit_log", value)
    wait_until_tiered(node, "audit_log", 27)
    wait_for_backup(node)
    wait_for(lambda: not store.keys("backup/manifests/0/"), 60, "the backups of the old node are deleted")

    def has_only_inherited_objects() -> bool:
        try:
            named = {key for manifest in manifests(store, 1)[-2:] for key in objects_of(store, manifest)[1]}
        except (AssertionError, FileNotFoundError):
            # A manifest has expired since the listing.
            return False
        return set(store.keys("backup/data/0/")) <= named

    wait_for(has_only_inherited_objects, 60, "only the objects that the restored node's backups name stay")
    lose_volume(broker)
    assert "generation 2" in run(broker, "restore")
    broker.start()
    assert read(node, "audit_log") == [*records[3:], b"after", *large(12)]


def test_open_transactions_are_aborted_in_both_tiers(node_on, directory):
    node = node_on(directory)
    broker, ledger = node.brokers[1], Partition(node.create_topic("ledger", config=TIERED), 0)
    with Router.of_address(node.bootstrap) as router:
        router.create_internal_topics()
        producers = committing, aborting, still_open = [TransactionalProducer(router, name) for name in ("commits", "aborts", "open")]
        for producer in producers:
            producer.must(producer.init)
        for value in large(7):
            committing.must(committing.produce, ledger, value)
            aborting.must(aborting.produce, ledger, value + b"aborted")
        committing.must(committing.commit_offset, "books", ledger, 1)
        committing.must(committing.end, True)
        aborting.must(aborting.end, False)
        still_open.must(still_open.produce, ledger, b"open")
        still_open.must(still_open.commit_offset, "books", ledger, 2)
        assert [producer.describe().transaction_state for producer in producers] == ["CompleteCommit", "CompleteAbort", "Ongoing"]
    wait_until_tiered(node, "ledger", 9)
    wait_for_backup(node)
    lose_volume(broker)
    report = run(broker, "restore")
    assert "0 completed, 1 aborted, 3 ids fenced" in report and "warning" not in report
    broker.start()
    with Router.of_address(node.bootstrap) as router:
        still_open.router = router
        assert router.retry(lambda: still_open.end(True)) == "PRODUCER_FENCED"
        assert router.committed_offset("books", ledger) == ("NONE", 1)
        still_open.must(still_open.init)
        still_open.must(still_open.produce, ledger, b"restarted")
        still_open.must(still_open.end, True)
        still_open.describe()
    assert read(node, "ledger") == [*large(7), b"restarted"]


def test_only_changes_are_uploaded_and_the_age_is_reported(node_on, bucket):
    node = node_on(bucket, **LAST_TWO)
    producer = producer_of(node)
    send(producer, node.create_topic("settings", config={"cleanup.policy": "compact"}), *large(20))
    wait_for_backup(node)
    uploaded = metric(node.scrape(), "hanzo_backup_uploaded_bytes_total")
    for number in range(3):
        send(producer, "settings", b"%d" % number)
        wait_for_backup(node)
    assert uploaded > 2_000_000 and metric(node.scrape(), "hanzo_backup_uploaded_bytes_total") - uploaded < 100_000

    wait_for_backup(node)
    seen = len(bucket.requests)
    wait_for_backup(node)
    assert {path.rpartition("/")[2] for method, path in bucket.requests[seen:] if method not in ("GET", "HEAD")} == {"latest.json.gz"}
    kept = [objects_of(bucket, key) for key in manifests(bucket)]
    assert len(kept) == 2 and set(bucket.keys("backup/data/")) == {key for image, pieces in kept for key in (image, *pieces)}
    assert any(re.fullmatch(r"broker 1: the last backup is \d+ s old", note["message"]) for note in status(node)["notes"])

    # A restart does not wait for the store, and continues the last backup.
    node.expect_complaint("object store")
    node.brokers[1].stop()
    bucket.stop()
    node.brokers[1].start()
    wait_for(lambda: sum(samples(node.scrape(), AGE)) > 1, 60, "the age grows")
    bucket.start()
    wait_for_backup(node)
    assert metric(node.scrape(), "hanzo_backup_uploaded_bytes_total") < 100_000


def test_a_damaged_backup_is_replaced_by_the_previous_one_or_named(node_on, store):
    node = node_on(store, **LAST_TWO)
    broker, producer = node.brokers[1], producer_of(node)
    node.create_topic("other", config={"cleanup.policy": "compact"})
    send(producer, node.create_topic("settings", config={"cleanup.policy": "compact"}), *large(1))
    wait_for_backup(node)
    send(producer, "other", b"other")
    wait_for_backup(node)
    send(producer, "settings", b"newest")
    wait_for_backup(node)
    wait_for(lambda: len(manifests(store)) == 2, 60, "two manifests")
    lose_volume(broker)
    previous, newest = manifests(store)
    [own] = set(objects_of(store, newest)[1]) - set(objects_of(store, previous)[1])
    shared = max(objects_of(store, previous)[1], key=store.sizes().get)

    for key in (newest, own):
        intact = store.read(key)
        for harm, word in ((store.damage, "damaged"), (store.delete, "missing")):
            harm(key)
            report = run(broker, "restore", "--dry-run", status=5)
            [warning] = re.findall("^warning: .*", report, re.MULTILINE)
            assert "the backup is damaged" in report and "intact" not in report
            assert key in warning and word in warning and "the previous backup of broker 1 is used" in warning
        store.write(key, intact)

    owner = store.read("cluster")
    store.delete("cluster")
    assert "has the backups of a cluster: run `hanzo-stream restore`" in run(broker, "server", status=2)
    store.write("cluster", owner)

    intact = store.read(shared)
    store.damage(shared)
    before = store.sizes(), store.read("cluster")
    [message] = run(broker, "restore", status=4).splitlines()
    assert shared in message and "damaged" in message and "--skip-damaged" in message
    assert not broker.data.exists() and (store.sizes(), store.read("cluster")) == before
    assert "settings-0 lacks its records from offset 0" in run(broker, "restore", "--skip-damaged")
    lose_volume(broker)

    store.write(shared, intact)
    store.delete(own)
    assert "the previous backup" in run(broker, "restore")
    broker.start()
    assert (read(node, "settings"), read(node, "other")) == (large(1), [b"other"])


def test_an_interrupted_restore_is_repeated_and_the_old_node_stops_uploading(node_on, directory, tmp_path):
    node = node_on(directory)
    broker, producer = node.brokers[1], producer_of(node)
    node.create_topic("settings", 2, config={"cleanup.policy": "compact"})
    for partition in range(2):
        send(producer, "settings", *large(3), partition=partition)
    wait_for_backup(node)
    broker.stop()
    old, before = broker.data, digests(tmp_path)
    assert "is not empty" in run(broker, "restore", status=2)
    assert digests(tmp_path) == before

    broker.data = Path(f"{tmp_path / 'first'},{tmp_path / 'second'}")
    # The kernel kills it in the middle of a segment.
    run(broker, "restore", prefix=("prlimit", "--fsize=150000", "--core=0"), status=-signal.SIGXFSZ)
    assert "run `hanzo-stream restore` again" in run(broker, "server", status=2)
    assert "generation 2" in run(broker, "restore")
    assert [len(list(path.glob("settings-*"))) for path in broker.log_dirs] == [1, 1]
    restored, before = broker.data, digests(directory.path)

    broker.data = old
    node.expect_complaint("was restored from the object store")
    broker.start()
    send(producer, "settings", b"on the old node")
    wait_for(lambda: metric(node.scrape(), "hanzo_store_errors_total", task="backup") >= 3, 60, "the old node has tried to back up")
    assert "store-owner" in [problem["kind"] for problem in status(node)["problems"]]
    broker.stop()
    assert digests(directory.path) == before

    broker.data = restored
    broker.start()
    assert [read(node, "settings", partition) for partition in range(2)] == [large(3)] * 2


def test_a_partition_continues_after_its_last_archived_record(node_on, directory):
    node = node_on(directory)
    broker, producer = node.brokers[1], producer_of(node)
    archived = {"hanzo.archive": "jsonl", "hanzo.archive.interval.ms": "1000"}
    topics = node.create_topic("tiered", config=TIERED | archived), node.create_topic("plain", config=archived)

    def offsets(topic: str) -> list[int]:
        lines = [line for key in directory.keys(f"archive/{topic}/") for line in gzip.decompress(directory.read(key)).splitlines()]
        return sorted(json.loads(line)["offset"] for line in lines)

    def send_and_archive(value: bytes, offset: int) -> None:
        assert [send(producer, topic, value) for topic in topics] == [[offset]] * 2
        wait_for(lambda: all(offsets(topic) == list(range(offset + 1)) for topic in topics), 60, f"offset {offset} is archived")

    send_and_archive(b"in the backup", 0)
    wait_for_backup(node)
    broker.stop()
    broker.settings["hanzo.backup.interval.ms"] = "0"
    broker.start()
    send_and_archive(b"only in the archive", 1)
    assert samples(node.scrape(), AGE) == []
    lose_volume(broker)
    assert "offsets are skipped in" in run(broker, "restore")
    broker.start()
    send_and_archive(b"after", 2)
    assert [read(node, topic) for topic in topics] == [[b"in the backup", b"after"], [b"after"]]

    # The skipped offset is tiered and restored like any other, and the archive gets records that only tiered storage has.
    broker.settings["hanzo.backup.interval.ms"] = SETTINGS["hanzo.backup.interval.ms"]
    broker.restart()
    node.create_topic("behind", config=TIERED | archived | {"hanzo.archive.interval.ms": "3600000"})
    # A leader's first round is due at once; after it, records wait for the interval.
    send(producer, "plain", b"archived")
    wait_for(lambda: offsets("plain") == [0, 1, 2, 3], 60, "the first round has run")
    node.command("topics", "alter", "plain", "--config", "hanzo.archive.interval.ms=3600000")
    node.sync()
    send(producer, "plain", b"lost")
    for topic in ("tiered", "behind"):
        for value in large(11):
            send(producer, topic, value)
        wait_until_tiered(node, topic, 2)
    wait_for_backup(node)
    lose_volume(broker)
    assert "\nlost, not archived plain-0 offsets 4 to 4\n" in run(broker, "restore")
    broker.start()
    assert read(node, "tiered") == [b"in the backup", b"after", *large(11)]
    wait_for(lambda: offsets("behind") == list(range(11)), 60, "the archive catches up")


def test_a_store_that_cannot_be_read_changes_nothing(node_on, minio, bucket):
    node = node_on(bucket)
    broker = node.brokers[1]
    node.create_topic("clicks")
    wait_for_backup(node)
    lose_volume(broker)

    def refusal(command: str, *settings: str, status: int, **variables: str) -> str:
        flags = [flag for setting in settings for flag in ("--set", setting)]
        [line] = run(broker, command, *flags, status=status, **variables).splitlines()
        assert not broker.data.exists()
        return line

    assert "denies access" in refusal("restore", status=4, AWS_SECRET_ACCESS_KEY="not-the-secret")
    assert "denies access" in refusal("server", status=2, AWS_SECRET_ACCESS_KEY="not-the-secret")
    assert "does not exist" in refusal("restore", f"hanzo.store.url={minio.bucket(create=False).url}", status=4)
    assert "has no backup" in refusal("restore", f"hanzo.store.url={bucket.url}-other", status=2)
    assert "but hanzo.cluster.id is other" in refusal("restore", "hanzo.cluster.id=other", status=2)
    assert "did you mean hanzo.store.region?" in run(broker, "restore", "--dry-run", "--set", "hanzo.store.regoin=eu-west-1")
    assert "a similar argument exists: '--dry-run'" in run(broker, "restore", "--dryrun", status=2)
    bucket.hang()
    impatient = "hanzo.store.request.timeout.ms=300", "hanzo.start.wait.ms=0"
    assert "no new cluster is founded" in refusal("server", *impatient, status=2)
    bucket.start()

    # A new cluster with the same id, which gets the store only later, must not replace the backups.
    kept, settings = bucket.sizes("backup/"), broker.settings
    broker.settings = {key: value for key, value in settings.items() if not key.startswith(("hanzo.store.", "remote."))}
    broker.start()
    broker.settings = settings
    node.expect_complaint("backups of an earlier cluster")
    broker.restart()
    wait_for(lambda: any("backups of an earlier cluster" in line for line in broker.log_lines()), 60, "the broker refuses")
    assert bucket.sizes("backup/") == kept


def test_a_cluster_is_restored_as_one_node_that_grows_again(own_production, bucket):
    cluster = own_production({**SETTINGS, **bucket.settings(), "hanzo.backup.interval.ms": "500"})
    brokers, user = cluster.brokers, cluster.new_user()
    cluster.start()
    producer = producer_of(cluster)
    cluster.create_topic("audit_log", 4, config=TIERED)
    cluster.create_topic("ledger", 3, replicas=1, config=TIERED, avoid=1)
    cluster.allow(user, "--topic", "audit_log", "--operation", "Describe")
    secret = cluster.directory / "secret"
    secret.write_text("a long password of carol")
    secret.chmod(0o600)
    cluster.command("users", "create", "carol", "--password-file", str(secret))
    schema_id = cluster.rest().register("audit_log-value", SCHEMA)
    for value in large(12):
        send(producer, "audit_log", value)
    wait_until_tiered(cluster, "audit_log", 9)
    assert committed(cluster, "billing", "audit_log", 5) == 5

    # Broker 4 dies before it gets the marker of a prepared transaction, and its replicated partitions fail over.
    ledgers = [Partition("ledger", number) for number in range(3)]
    with Router(cluster.connect, [1, 2, 3]) as router:
        router.create_internal_topics()
        transaction = TransactionalProducer(router, "transfer")
        transaction.must(transaction.init)
        for ledger in ledgers:
            transaction.must(transaction.produce, ledger, b"prepared")
        wait_for_backup(cluster)
        # Without the clock margin that this waits for, the restore could drop the group's commit too.
        cluster.command("backup", "now")
        cluster.kill(4)
        transaction.must(transaction.end, True)
    for partition in range(4):
        send(producer, "audit_log", b"after the failover", partition=partition)
    wait_for_backup(cluster)
    lose_volume(*brokers.values())

    for number in (2, 3):
        brokers[number].launch()
    assert "run `hanzo-stream restore`" in run(brokers[1], "server", status=2)
    lose_volume(*brokers.values())
    report = run(brokers[1], "restore", "--clone", "--no-rollback")
    assert "1 completed, 0 aborted" in report
    assert "transactions can be partial" in report
    lose_volume(brokers[1])

    # Broker 4's backup is from before the commit, so nothing proves that it has all the transaction's records.
    report = run(brokers[1], "restore", "--accept-rollback")
    assert "0 completed, 1 aborted" in report
    assert " transactional ids: transfer\n" in report
    assert " transactions aborted in: ledger-0 from offset 0, ledger-1 from offset 0, ledger-2 from offset 0\n" in report
    assert "partial" not in report
    assert "1 SCRAM users" in report
    assert "no backup has" not in report
    brokers[1].start()
    send(producer, "audit_log", b"after the restore")
    assert read(cluster, "audit_log") == [*large(12), b"after the failover", b"after the restore"]
    assert [read(cluster, "audit_log", partition) for partition in range(1, 4)] == [[b"after the failover"]] * 3
    assert [read(cluster, *ledger) for ledger in ledgers] == [[]] * 3
    assert isolation.values(cluster.client(broker=1), "ledger", "read_uncommitted") == ["prepared"] * 3
    assert committed(cluster, "billing", "audit_log") == 5
    assert cluster.rest(broker=1).get("/subjects/audit_log-value/versions/1")["id"] == schema_id
    carol = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "carol", "sasl.password": secret.read_text()}
    clients = [{**cluster.client(user, 1), "log_level": 0}, {**cluster.client(broker=1), **carol, "log_level": 0}]
    assert [list(AdminClient(client).list_topics(timeout=60).topics) for client in clients] == [["audit_log"], []]

    cluster.start(2, 3, 4)
    cluster.wait_for_quorum(1, 2, 3)
    wait_for_backup(cluster)
    assert all(manifests(bucket, generation=1, node=number) for number in brokers)
    # The voter that would found a cluster joins the others after it lost its disk, whatever the store says.
    lose_volume(brokers[1])
    bucket.hang()
    brokers[1].start()
    bucket.start()
