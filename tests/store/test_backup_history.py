"""Older backups undo a mistake, and a restore uses all that the store has (docs/backup.md)."""

import json
import os
import re
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from lib import archive
from lib.backups import SETTINGS, lose_volume, manifests, objects_of, run, wait_for_backup
from lib.broker import WithVariables, release_binary, wait_for
from lib.health import split_roles, status, wait_for_problems
from lib.produce import delete_records
from lib.production import Deployment, OneNode, deployed
from lib.quorum import digests
from lib.rehearsal import TIERED, beside, copy_store, fill, read
from lib.router import Partition, Router
from lib.tiered import wait_until_tiered
from lib.transactional import TransactionalProducer

pytestmark = pytest.mark.timeout(300)
MANUAL = "".join((Path(__file__).parents[2] / f"docs/{page}.md").read_text() for page in ("backup", "reference/backup"))
COMPACTED = {"cleanup.policy": "compact"}


def back_up(deployment: Deployment) -> str:
    return json.loads(deployment.command("backup", "now", "--output", "json"))["time"]


def follow_manual(heading: str, node: OneNode, clone: OneNode, moment: str = "") -> str:
    """Runs the commands of a section, and returns what they print."""
    broker, section = clone.brokers[1], MANUAL.partition(f"# {heading}\n")[2].partition("\n#")[0].replace("\\\n", "")
    settings = broker.listener_settings() | broker.settings | {"log.dirs": broker.data}
    (clone.directory / "clone.properties").write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    environment, output = {"PATH": f"{release_binary().parent}:{os.environ['PATH']}", "HOME": str(clone.directory)}, ""
    for line in re.findall(r"^ {4,}\$ (.*)", section, re.MULTILINE):
        if line == "hanzo-stream server --config clone.properties":
            clone.start()
            continue
        command = re.sub(r"20\d\d-\S+Z", moment, line).replace("clone:9092", clone.bootstrap).replace("production:9092", node.bootstrap)
        shell = ["bash", "-o", "pipefail", "-c", command]
        done = subprocess.run(shell, check=False, cwd=clone.directory, env=environment, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, (command, done.stdout, done.stderr)
        output += done.stdout
    return output


def test_the_manual_rehearses_with_a_clone_that_changes_nothing(node_on, directory, tmp_path):
    node = node_on(directory, **{"hanzo.backup.retention.ms": "0"})
    values = fill(node, node.create_topic("orders", config=TIERED | {"hanzo.archive": "jsonl"}), "order")
    wait_until_tiered(node, "orders", 1)
    wait_for_backup(node)
    with beside(node, tmp_path / "clone") as clone, node.frozen(1):
        before = digests(directory.path)
        output = follow_manual("Rehearse", node, clone)
        assert "this cluster is a clone" in output and values[0].decode() in output
        assert "off: a clone takes no backups" in output
        clone.brokers[1].restart()
        assert values + fill(clone, "orders", "rehearsal") == read(clone, "orders")
        clone.command("topics", "delete", "orders", "--yes")
        assert all("is a clone" in clone.refusal("backup", command) for command in ("now", "takeover"))
        wait_for_problems(clone, [])
        clone.stop()
        assert digests(directory.path) == before and clone.unexpected_complaints() == []
    wait_for_backup(node)


def test_the_manual_gets_back_a_deleted_topic_until_the_retention_ends(node_on, directory, tmp_path):
    node = node_on(directory)
    values = {topic: fill(node, node.create_topic(topic, config=TIERED), topic) for topic in ("orders", "purged")}
    for topic in values:
        wait_until_tiered(node, topic, 1)
    with Router(node.connect, [1]) as router:
        router.create_internal_topics()
        producer = TransactionalProducer(router, "open")
        producer.must(producer.init)
        producer.must(producer.produce, Partition("orders", 0), b"never committed")
    back_up(node)
    moment = json.loads(node.command("backup", "list", "--output", "json"))[-1]["time"]
    segments, first = set(directory.keys("tier/")), manifests(directory)[-1]
    node.command("topics", "delete", "orders", "--yes")
    with node.connect() as connection:
        assert delete_records(connection, "purged", 3) == (0, 3)
    node.brokers[1].restart()
    for number in range(5):
        node.create_topic(f"later-{number}")
        wait_for_backup(node)
    with beside(node, tmp_path / "clone") as clone:
        assert "has no backup up to 2001-01-01" in run(clone.brokers[1], "restore", "--at", "2001-01-01", status=2)
        assert "is not a time" in run(clone.brokers[1], "restore", "--at", "yesterday", status=2)
        assert moment in follow_manual("Copy records from a clone", node, clone, moment)
        assert read(clone, "purged") == values["purged"]
    assert read(node, "orders") == values["orders"]

    node.brokers[1].settings["hanzo.backup.retention.ms"] = "1000"
    node.brokers[1].restart()
    wait_for(lambda: not {first, *segments} & set(directory.keys()), 60, "the deleted records leave the store")
    assert moment not in run(node.brokers[1], "backup list")


def test_a_clean_stop_takes_a_backup_and_a_restore_to_an_earlier_time_can_be_undone(node_on, directory):
    node = node_on(directory, **{"hanzo.backup.interval.ms": "1000000000000"})
    broker = node.brokers[1]
    early = fill(node, node.create_topic("orders", config=TIERED), "early", 1)
    first = back_up(node)
    late = fill(node, "orders", "late")
    wait_until_tiered(node, "orders", 2)
    node.stop()
    last = json.loads(run(broker, "backup list", "--output", "json"))[-1]["time"]
    # The second restore continues the first, and must not take the segments that the first has left behind.
    for flags, expected in ((("--at", first), early), ((), early), (("--at", last), early + late)):
        lose_volume(broker)
        run(broker, "restore", "--force", *flags)
        node.start()
        assert read(node, "orders") == expected
        back_up(node)


def test_segments_that_were_tiered_after_the_last_backup_are_restored_or_named(node_on, directory):
    node = node_on(directory)
    broker = node.brokers[1]
    values = fill(node, node.create_topic("orders", config=TIERED), "backed up", 2)
    wait_for_backup(node)
    broker.settings["hanzo.backup.interval.ms"] = "0"
    broker.restart()
    values += fill(node, "orders", "only tiered", 4)
    wait_until_tiered(node, "orders", 4)
    known = set(directory.keys("tier/"))
    fill(node, node.create_topic("unknown", config=TIERED), "in no backup", 2)
    wait_until_tiered(node, "unknown", 0)
    lose_volume(broker)
    unknown = set(directory.keys("tier/")) - known
    broker.settings |= SETTINGS | {"hanzo.backup.retention.ms": "0"}
    report = run(broker, "restore")
    assert "tiered later       orders-0 offsets 2 to 4" in report and f"partitions in {min(unknown).rsplit('/', 2)[0]}/" in report
    node.start()
    values[5:] = fill(node, "orders", "after")
    wait_until_tiered(node, "orders", 6)
    wait_for_backup(node)
    assert read(node, "orders") == values and unknown <= set(directory.keys("tier/"))


def test_later_segments_with_transactions_need_a_decision(node_on, directory):
    node = node_on(directory)
    broker = node.brokers[1]
    values = fill(node, node.create_topic("orders", config=TIERED), "backed up", 2)
    wait_for_backup(node)
    broker.settings["hanzo.backup.interval.ms"] = "0"
    broker.restart()
    restarted = time.time()

    transactional = b"transactional" + b"." * 600_000
    with Router(node.connect, [1]) as router:
        router.create_internal_topics()
        producer = TransactionalProducer(router, "later")
        producer.must(producer.init)
        producer.must(producer.produce, Partition("orders", 0), transactional)
        producer.must(producer.end, True)
        producer.describe()

    # Tiering is always somewhat ahead of the backup, and a restore leaves out its last second without asking.
    wait_for(lambda: time.time() > restarted + 1.1, 60, "the last backup is old")
    fill(node, "orders", "closes the segment", 1)
    wait_until_tiered(node, "orders", 3)
    lose_volume(broker)
    broker.settings |= SETTINGS

    for flags, exit_status in ((["--dry-run"], 5), ([], 2), (["--if-empty"], 4)):
        assert re.search("orders-0 .* --accept-rollback", run(broker, "restore", *flags, status=exit_status))
        assert not broker.data.exists()

    report = run(broker, "restore", "--clone", "--no-rollback")
    assert "tiered later       orders-0 offsets 2 to 3" in report
    assert "transactions can be partial" in report
    node.start()
    assert read(node, "orders") == [*values, transactional]

    lose_volume(broker)
    report = run(broker, "restore", "--accept-rollback")
    assert "tiered later" not in report
    assert "copied to backup/unused/" in report
    node.start()
    assert read(node, "orders") == values


def test_later_segments_without_a_manifest_are_kept_after_their_offsets_are_reused(node_on, directory):
    node = node_on(directory)
    broker = node.brokers[1]
    fill(node, node.create_topic("orders", config=TIERED), "backed up", 2)
    wait_until_tiered(node, "orders", 0)
    broker.settings["hanzo.backup.interval.ms"] = "0"
    back_up(node)
    broker.restart()
    known = set(directory.keys("tier/"))
    fill(node, "orders", "only tiered", 3)
    wait_until_tiered(node, "orders", 3)
    lose_volume(broker)
    later = set(directory.keys("tier/")) - known
    for key in later:
        if "/manifest-" in key:
            directory.delete(key)
    unused = {key: data for key in later if key.endswith(".log") and b"only tiered" in (data := directory.read(key))}
    broker.settings |= SETTINGS | {"hanzo.backup.retention.ms": "0"}
    report = run(broker, "restore")
    assert len(unused) == 2 and "2 copied to backup/unused/" in report and "orders-0 offsets 2 to 3" in report

    node.start()
    fill(node, "orders", "after", 4)
    wait_until_tiered(node, "orders", 4)
    wait_for_backup(node)
    assert {key: directory.read(f"backup/unused/{key}") for key in unused} == unused


def test_a_slow_copy_of_a_busy_bucket_is_restored(node_on, directory, tmp_path):
    node = node_on(directory)
    records = [{"key": str(number), "value": b"." * 600_000} for number in range(7)]
    archive.send(node, node.create_topic("settings", config=COMPACTED), records[:2])
    wait_for_backup(node)
    with node.frozen(1):
        copied, verified = copy_store(directory, tmp_path / "copied"), manifests(directory)[-1]
    for record in records[2:]:
        archive.send(node, "settings", [record])
        wait_for_backup(node)
    lose_volume(node.brokers[1])
    # A dry run that began at that time still finds everything.
    image, pieces = objects_of(copied, verified)
    assert {image, *pieces} <= set(directory.keys())
    # The copy reaches the manifests five backups after the data.
    shutil.rmtree(copied.path / "backup/manifests")
    shutil.copytree(directory.path / "backup/manifests", copied.path / "backup/manifests")
    node.brokers[1].settings |= copied.settings()
    report = run(node.brokers[1], "restore")
    assert "the previous backup" in report and re.search(r"^downloaded (\d+) of \1 bytes \(100%\)$", report, re.MULTILINE)
    node.start()
    assert len(read(node, "settings")) == 2


def test_a_topic_that_is_compacted_during_every_upload_is_backed_up(node_on, bucket):
    node = node_on(bucket, **{"log.cleaner.backoff.ms": "20"})
    node.create_topic("busy", 2, config=COMPACTED | {"segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0"})

    def compacted_end() -> int:
        checkpoints = "".join(path.read_text() for path in node.brokers[1].data.glob("cleaner-offset-checkpoint"))
        return sum(map(int, re.findall(r"^busy 1 (\d+)$", checkpoints, re.MULTILINE)))

    def produce() -> None:
        archive.send(node, "busy", [{"key": key, "partition": number} for key in "ab" for number in (0, 1)], value=b"." * 600_000)

    def compact(seconds: float) -> None:
        before = compacted_end()
        produce()
        wait_for(lambda: compacted_end() > before, seconds, "a compaction")

    def compact_meanwhile(request) -> None:
        """The second partition is read after the upload of the first. This goes on until the backup delays its compaction."""
        if request.method == "PUT" and int(request.headers["content-length"]) > 500_000:
            try:
                compact(3)
            except TimeoutError:
                bucket.refuse(lambda _: None)

    node.expect_complaint("did not respond")
    compact(60)
    bucket.refuse(compact_meanwhile)
    compact(60)
    wait_for_backup(node)
    bucket.start()
    compact(60)


def test_a_wiped_broker_gets_its_only_replicas_back_from_its_backup(own_production, directory):
    cluster = own_production(SETTINGS | directory.settings())
    cluster.start()
    cluster.create_topic("orders", replicas=1, config=TIERED, avoid=1)
    cluster.create_topic("settings", replicas=1, config=COMPACTED, avoid=1)
    values = fill(cluster, "orders", "order")
    archive.send(cluster, "settings", [b"kept"], key="key")
    wait_until_tiered(cluster, "orders", 1)
    with Router(cluster.connect, [1, 2, 3]) as router:
        router.create_internal_topics()
        producer = TransactionalProducer(router, "open")
        producer.must(producer.init)
        producer.must(producer.produce, Partition("orders", 0), b"never committed")
        wait_for_backup(cluster)
        lose_volume(cluster.brokers[2])
        cluster.start(2)
        # The transaction is still its producer's to end. Ended during the restore, it would get its marker from the restore.
        wait_for(lambda: "orders-0 from offset 4" in str(status(cluster)), 60, "the restored log leads, without a marker")
        producer.must(producer.end, False)
    values += fill(cluster, "orders", "after")
    wait_until_tiered(cluster, "orders", 6)
    cluster.kill(2)
    cluster.start(2)
    assert (read(cluster, "orders"), read(cluster, "settings")) == (values, [b"kept"])


def test_a_cluster_with_dedicated_controllers_is_restored(directory, tmp_path):
    with deployed(Deployment(tmp_path, 4, SETTINGS | directory.settings(), WithVariables)) as cluster:
        controller, combined = cluster.brokers[1], dict(cluster.brokers[1].settings)
        split_roles(cluster, 3, are_dedicated=True)
        dedicated = controller.settings
        for number in (1, 2, 3):
            cluster.brokers[number].launch()
        cluster.start(4)
        values = fill(cluster, cluster.create_topic("orders", replicas=1, config=TIERED), "order")
        wait_until_tiered(cluster, "orders", 1)
        back_up(cluster)
        lose_volume(*cluster.brokers.values())
        assert "the procedure for dedicated controllers" in run(controller, "restore", status=2)

        controller.settings = combined | {"controller.quorum.voters": dedicated["controller.quorum.voters"]}
        run(controller, "restore")
        cluster.start(1)
        for number in (2, 3):
            cluster.brokers[number].launch()
        cluster.start(4)
        cluster.wait_for_quorum(1, 2, 3)
        cluster.command("cluster", "reassign", "--remove-broker", "1", "--replication-factor", "1")
        controller.stop()
        wait_for(lambda: list(cluster.admin().list_topics(timeout=60).brokers) == [4], 60, "broker 1 is fenced")
        cluster.sync()
        cluster.command("cluster", "brokers", "--forget", "1")
        controller.settings = dedicated
        controller.launch()
        wait_for_problems(cluster, [])
        back_up(cluster)
        assert read(cluster, "orders") == values
