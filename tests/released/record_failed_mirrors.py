"""Records a failed mirror for each stored reason that decides how it can go on. test_failed_mirrors.py opens them.

    cd tests && ../.tools/python/bin/python -m released.record_failed_mirrors COMMIT
"""

import tempfile
from pathlib import Path

from confluent_kafka import TopicPartition

from lib import backups, mirror, released
from lib.console_cluster import append
from lib.object_store import Directory
from lib.production import OneNode
from lib.router import Router
from lib.transactional import TransactionalProducer
from released.record_features import source_and_target
from released.record_node import TRANSACTION_TIMEOUT_MS
from released.record_recovery import ORDERS


def begin_transaction(router: Router, target: OneNode, name: str = "writer") -> TransactionalProducer:
    """Returns when the target has copied the transaction's first record."""
    router.create_internal_topics()
    producer = TransactionalProducer(router, name, TRANSACTION_TIMEOUT_MS)
    producer.must(producer.init)
    producer.must(producer.produce, ORDERS, b"in a transaction")
    mirror.catch_up(target)
    return producer


def commit_transaction(producer: TransactionalProducer) -> None:
    producer.must(producer.end, True)
    producer.describe()


def restore_source(source: OneNode, _target: OneNode) -> None:
    source.stop()
    backups.run(source.brokers[1], "restore", "--in-place")
    source.start()


def diverge(source: OneNode, target: OneNode) -> None:
    """A restore of the target aborts a transaction that the source commits."""
    target.brokers[1].settings |= Directory(target.directory / "store").settings() | {"hanzo.backup.continuous": "true"}
    target.brokers[1].restart()
    with Router.of_address(source.bootstrap) as router:
        producer = begin_transaction(router, target)
        backups.wait_for_tail(target)
        target.kill()
        producer.must(producer.produce, ORDERS, b"only in the source")
        commit_transaction(producer)

    backups.lose_volume(target.brokers[1])
    backups.run(target.brokers[1], "restore", "--force")
    target.start()


def recreate_topic(source: OneNode, target: OneNode) -> None:
    target.stop()
    source.command("topics", "delete", ORDERS.topic, "--yes")
    append(source, source.create_topic(ORDERS.topic), 0, [b"in the new topic"])
    target.start()


def miss_marker(source: OneNode, target: OneNode) -> None:
    """The deleted offset may have ended either transaction. The partition would start over, but a retention group holds it."""
    target.command("configs", "alter", "--topic", ORDERS.topic, "--set", "hanzo.retention.groups=billing")
    with Router.of_address(source.bootstrap) as router:
        producers = [begin_transaction(router, target, name) for name in ("first", "second")]
        target.stop()
        commit_transaction(producers[0])
        [offset] = mirror.write(source, ORDERS.topic, ["after the marker"])
        commit_transaction(producers[1])

    admin = source.admin()
    for deleted in admin.delete_records([TopicPartition(*ORDERS, offset)]).values():
        deleted.result(mirror.SECONDS)
    target.start()


FAILURES = {
    "restored": (restore_source, "the source was restored from a backup, or has recovered its metadata"),
    "truncated": (diverge, "the source was truncated"),
    "recreated": (recreate_topic, "the topic was deleted in the source, and created again"),
    "outdated": (miss_marker, "it has to be copied again"),
}


def failure_view(target: OneNode) -> dict:
    [topic] = mirror.status(target)["topics"]
    return {"state": topic["state"], "reason": topic["reason"], "values": mirror.values(target, ORDERS.topic, "read_uncommitted")}


def record_failed_mirror(directory: Path, release: Path, cause: str) -> None:
    fail, phrase = FAILURES[cause]
    with source_and_target(directory) as (source, target):
        append(source, source.create_topic(ORDERS.topic), 0, [b"copied"])
        mirror.mirror(target, "start", ORDERS.topic)
        mirror.catch_up(target)

        fail(source, target)
        mirror.wait_for_finding(target, "mirror-failed", phrase)
        facts = failure_view(target)
        assert phrase in facts["reason"]

        target.stop()
        source.stop()
        released.save(release / f"failed-mirror-{cause}", directory, ["source/node-1/data", "target/node-1/data"], facts)


def main() -> None:
    release = released.select_for_recording()
    for cause in FAILURES:
        with tempfile.TemporaryDirectory() as directory:
            record_failed_mirror(Path(directory), release, cause)


if __name__ == "__main__":
    main()
