"""Three brokers, of which one cannot upload: what the status advises, and what a restore rolls back (docs/backup.md)."""

import itertools
import json
import random
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

import pytest
from confluent_kafka import Producer

from lib import archive, isolation, mirror
from lib.backups import LAG, lose_volume, manifests, objects_of, read_manifest, run, wait_for_tail
from lib.broker import REPOSITORY, wait_for
from lib.health import status
from lib.metrics import metric
from lib.object_store import Bucket
from lib.process import Process
from lib.production import Deployment, WithVariables, deployed
from lib.rehearsal import TIERED
from lib.router import SECONDS, Partition, Router
from lib.tiered import first_local_offset, wait_until_tiered
from lib.workload import spawn

pytestmark = pytest.mark.timeout(300)
SETTINGS = {
    "hanzo.backup.continuous": "true",
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "0",
    "broker.session.timeout.ms": "60000",
}
FAST_MAINTENANCE = {
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "100",
    "log.retention.check.interval.ms": "200",
    "log.cleaner.backoff.ms": "100",
    "hanzo.backup.interval.ms": "1000",
}
COMPACTED = {"cleanup.policy": "compact", "max.compaction.lag.ms": "100", "min.cleanable.dirty.ratio": "0"}
# A record and its two copies have three different leaders. With the same one, a backup that is behind would lack them all.
LEADERS = {"usage": (1, 2, 3), "billing": (2, 3, 1), "audit": (3, 1, 2)}
INPUT = [Partition("usage", number) for number in range(3)]
OUTPUTS = ("billing", "audit")
# The copier's group has the name of its first output.
GROUP = OUTPUTS[0]
# With a backup that is further behind, a rollback needs --accept-rollback.
FAR_BEHIND_SECONDS = 15
# Two such values do not fit into one segment.
PADDING = "." * 600_000


@contextmanager
def three_brokers(directory: Path, bucket: Bucket, settings: dict[str, str]) -> Iterator[tuple[Deployment, Bucket]]:
    """A running cluster, and broker 3's own link to the bucket."""
    link = Bucket(bucket.minio, bucket.name, bucket.prefix, None)
    try:
        with deployed(Deployment(directory, 3, settings | bucket.settings(), WithVariables)) as cluster:
            cluster.brokers[3].settings |= link.settings()
            cluster.start()
            yield cluster, link
    finally:
        link.stop()


def create_topic(cluster: Deployment, topic: str, *leaders: int, config: dict[str, str] | None = None) -> None:
    """With one partition for each leader, and a replica on every broker."""
    assignment = ",".join(f"{leader}:{leader % 3 + 1}:{(leader + 1) % 3 + 1}" for leader in leaders)
    flags = [flag for key, value in (config or {}).items() for flag in ("--config", f"{key}={value}")]
    cluster.command("kafka-topics", "--create", "--topic", topic, "--replica-assignment", assignment, *flags)


def restore(cluster: Deployment, *flags: str) -> str:
    """Restores and starts broker 1, in place of an earlier clone. Returns the report."""
    lose_volume(cluster.brokers[1])
    report = run(cluster.brokers[1], "restore", *flags)
    cluster.start(1)
    return report


def read(cluster: Deployment, topic: str, partition: int = 0, level: str = "read_committed") -> list[str]:
    """The values, without their padding."""
    messages = isolation.read(cluster.client(broker=1), topic, level)
    return [message.value().decode().rstrip(".") for message in messages if message.partition() == partition]


def test_stopping_the_broker_is_advised_only_if_the_others_can_take_over(bucket, tmp_path):
    with three_brokers(tmp_path, bucket, SETTINGS) as (cluster, link):
        create_topic(cluster, "usage", 1, 2, 3)
        wait_for_tail(cluster)
        link.stop()
        wait_for(lambda: "are in sync: stop broker 3" in str(status(cluster)["problems"]), 120, lambda: status(cluster), every=0.5)

        cluster.create_topic("strict", replicas=3, config={"min.insync.replicas": "3"})
        problems = str(status(cluster)["problems"])
        assert "store-unavailable" in problems
        assert "stop broker" not in problems


@contextmanager
def steady_input(cluster: Deployment) -> Iterator[None]:
    """Produces twenty distinct values a second to each partition of the input."""
    stop = threading.Event()

    def produce() -> None:
        producer = Producer(cluster.client() | {"enable.idempotence": True, "log_level": 0})
        numbers = itertools.count()
        while not stop.wait(0.05):
            for partition in INPUT:
                producer.produce(partition.topic, f"event {next(numbers)}", partition=partition.number)
            producer.poll(0)
        producer.purge()

    producing = spawn(produce)
    try:
        yield
    finally:
        stop.set()
        producing.result(SECONDS)


def start_copier(cluster: Deployment, transactional_id: str) -> Process:
    arguments = [json.dumps(cluster.client(broker=1)), "usage", ",".join(OUTPUTS), transactional_id]
    return Process([sys.executable, "-I", REPOSITORY / "tests/lib/copier.py", *arguments], cluster.directory / "copier.log")


def committed_offsets(router: Router) -> list[int]:
    return [router.committed_offset(GROUP, partition, require_stable=False)[1] for partition in INPUT]


def wait_until_copied(copier: Process, router: Router, further: int) -> list[int]:
    """Until the copier has committed all input so far, and `further` more records of each partition. Returns those offsets."""
    offsets = [router.end_offset(partition) + further for partition in INPUT]

    def has_committed() -> bool:
        return all(found >= wanted for found, wanted in zip(committed_offsets(router), offsets, strict=True))

    copier.wait_until(has_committed, 120, f"the copier commits {offsets}")
    return offsets


def check_outputs(cluster: Deployment) -> list[int]:
    """Each output has exactly the input below the group's offsets, once and in order. Returns those offsets."""
    with Router(cluster.connect, [1]) as router:
        offsets = committed_offsets(router)

    for partition, offset in zip(INPUT, offsets, strict=True):
        consumed = read(cluster, *partition)[: max(offset, 0)]
        for output in OUTPUTS:
            assert read(cluster, output, partition.number) == consumed, f"{output}-{partition.number}, with the offsets {offsets}"
    return offsets


def copy_across_a_restore(cluster: Deployment, link: Bucket, transactional_id: str, lag_records: int) -> None:
    with steady_input(cluster), Router(cluster.connect, [1, 2, 3]) as router, start_copier(cluster, transactional_id) as copier:
        router.create_internal_topics()
        backed_up = wait_until_copied(copier, router, 1)
        # The next transaction begins only when every partition has the marker of that one.
        wait_until_copied(copier, router, 1)
        complete_at = time.monotonic()
        wait_for_tail(cluster)

        link.stop()
        late_offset = router.end_offset(INPUT[1])
        wait_until_copied(copier, router, lag_records)
        wait_for_tail(cluster, 1, 2)
        last_moment = datetime.now(UTC).isoformat(timespec="milliseconds")
        lose_volume(*cluster.brokers.values())

    # Only a stalled machine needs the confirmation.
    confirmation = ["--accept-rollback"] if time.monotonic() - complete_at > FAR_BEHIND_SECONDS - 1 else []
    for flags in (["--clone", "--at", last_moment], ["--force"]):
        report = restore(cluster, *flags, *confirmation)

        # The backups are uneven: a committed transaction has copied this input twice, and only broker 1 has uploaded its copy.
        late = read(cluster, *INPUT[1])[late_offset]
        assert late in read(cluster, "audit", 1, "read_uncommitted")
        assert late not in read(cluster, "billing", 1, "read_uncommitted")

        offsets = check_outputs(cluster)
        assert all(found >= kept for found, kept in zip(offsets, backed_up, strict=True)), f"{offsets} is below {backed_up}\n{report}"
        assert f" transactional ids: {transactional_id}\n" in report
        assert "audit-1 from offset" in report

    # These take the offsets of the input that was lost.
    archive.send(cluster, "usage", [{"value": f"new {number}", "partition": number % 3} for number in range(9)], broker=1)
    with Router(cluster.connect, [1]) as router, start_copier(cluster, transactional_id) as copier:
        wait_until_copied(copier, router, 0)
    for output in OUTPUTS:
        isolation.wait_until_stable(cluster.client(broker=1), output)
    assert check_outputs(cluster) == [len(read(cluster, *partition)) for partition in INPUT]


@pytest.mark.timeout(900)
def test_an_exactly_once_copier_neither_skips_nor_repeats_input(minio, tmp_path, long_run, seed):
    chance = random.Random(seed)
    for number in range(10 if long_run else 1):
        with three_brokers(tmp_path / f"round-{number}", minio.bucket(), SETTINGS) as (cluster, link):
            for topic, leaders in LEADERS.items():
                create_topic(cluster, topic, *leaders)

            # The id decides whether the transaction coordinator's backup is the one that is behind.
            copy_across_a_restore(cluster, link, f"biller-{chance.randrange(1000)}", lag_records=chance.randint(1, 40))


def transfer(cluster: Deployment, name: str) -> None:
    """Commits one transaction in three topics, and waits for its markers."""
    values = {"balances": f"{name} balance", "journal": name + PADDING, "ledger": name}
    producer = Producer(cluster.client() | {"transactional.id": "transfer", "log_level": 0})
    producer.init_transactions(SECONDS)
    producer.begin_transaction()
    for topic, value in values.items():
        producer.produce(topic, value, key="ada")
    producer.commit_transaction(SECONDS)

    for topic in values:
        isolation.wait_until_stable(cluster.client(), topic)


def checkpoint_batches(bucket: Bucket, node: int) -> bytes:
    """Those of the broker's newest backup checkpoint."""
    manifest = manifests(bucket, node=node)[-1]
    blobs = [piece["blob"] for entry in read_manifest(bucket, manifest)["partitions"] for piece in entry["pieces"]]
    keys = objects_of(bucket, manifest)[1]
    return b"".join(bucket.read(key)[blob["position"] :][: blob["size"]] for key, blob in zip(keys, blobs, strict=True))


def test_a_transaction_is_rolled_back_after_it_was_compacted_and_tiered(bucket, tmp_path):
    with three_brokers(tmp_path, bucket, SETTINGS | FAST_MAINTENANCE) as (cluster, link):
        create_topic(cluster, "balances", 1, config=COMPACTED)
        create_topic(cluster, "journal", 2, config=TIERED)
        create_topic(cluster, "ledger", 3)
        transfer(cluster, "earlier")
        archive.send(cluster, "journal", ["plain 1" + PADDING])
        wait_until_tiered(cluster, "journal", 1)

        # Each of these outlasts the clock margin, and a restore goes back by twice that.
        for _ in range(2):
            cluster.command("backup", "now")
        link.stop()
        transfer(cluster, "later")

        archive.send(cluster, "journal", ["plain 2" + PADDING])
        wait_until_tiered(cluster, "journal", 4)
        wait_for(lambda: read(cluster, "balances") == ["later balance"], 60, "compaction removes the earlier value")

        # A backup checkpoint merges the small pieces with this one, and reads them from the compacted log.
        archive.send(cluster, "balances", ["other balance" + PADDING[:10_000]], key="ben")
        wait_for(lambda: b"other balance" in checkpoint_batches(bucket, 1), 60, "a backup checkpoint", every=0.2)
        assert b"earlier balance" not in checkpoint_batches(bucket, 1)
        wait_for_tail(cluster, 1, 2)
        lose_volume(*cluster.brokers.values())

        report = restore(cluster, "--force", "--accept-rollback")
        assert " transactions aborted in: balances-0 from offset 2, journal-0 from offset 3\n" in report
        assert "no earlier backup has" not in report
        assert "tiered, not used" not in report
        assert read(cluster, "ledger") == ["earlier"]
        assert read(cluster, "balances") == ["earlier balance", "other balance"]
        assert read(cluster, "journal") == ["earlier", "plain 1", "plain 2"]
        assert read(cluster, "journal", level="read_uncommitted") == ["earlier", "plain 1", "later", "plain 2"]

        # The record stays aborted when it is tiered again, and read from the store.
        archive.send(cluster, "journal", ["plain 3" + PADDING], broker=1)
        wait_for(lambda: first_local_offset(cluster.brokers[1], "journal") > 4, 60, "the transaction is only in the store")
        assert read(cluster, "journal") == ["earlier", "plain 1", "plain 2", "plain 3"]


def test_the_operator_decides_about_a_backup_that_is_far_behind(bucket, tmp_path):
    with three_brokers(tmp_path, bucket, SETTINGS) as (cluster, link):
        create_topic(cluster, "usage", 1)
        create_topic(cluster, "billing", 3)
        events = [f"event {number}" for number in range(10)]
        archive.send(cluster, "usage", events[:3])

        # If broker 3 were its coordinator, no backup would have its later commit.
        group = next(name for name in (f"reader-{number}" for number in range(10)) if cluster.coordinator(name) != 3)
        mirror.commit(cluster, group, "usage", 3)
        cluster.command("backup", "now")

        link.stop()
        archive.send(cluster, "usage", events[3:])
        archive.send(cluster, "billing", ["the group's output"])
        wait_for(lambda: metric(cluster.scrape(3), LAG) > FAR_BEHIND_SECONDS + 1, 90, "broker 3 is far behind", every=0.2)
        mirror.commit(cluster, group, "usage", 10)
        wait_for_tail(cluster, 1, 2)
        lose_volume(*cluster.brokers.values())

        broker = cluster.brokers[1]
        rehearsal = run(broker, "restore", "--dry-run", status=5)
        before = bucket.sizes(), bucket.read("cluster")
        refusal = run(broker, "restore", status=2)
        assert not broker.data.exists()
        assert (bucket.sizes(), bucket.read("cluster")) == before
        for report in (rehearsal, refusal):
            assert f" groups that read input again: {group}\n" in report
            [reason] = [line for line in report.splitlines() if "--accept-rollback" in line]
            assert "billing-0" in reason
            assert "usage-0" not in reason

        assert "groups can skip input" in restore(cluster, "--clone", "--no-rollback")
        assert mirror.committed(cluster, group, "usage") == 10

        assert f" groups that read input again: {group}\n" in restore(cluster, "--force", "--accept-rollback")
        assert mirror.committed(cluster, group, "usage") == 3
        assert read(cluster, "usage") == events
        assert read(cluster, "billing") == []
