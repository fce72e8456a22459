"""`tiering` in the catalog, and the topics that a restore would return empty."""

import re

from lib.backups import NOT_CONTINUOUS, SETTINGS, lose_volume, run, wait_for_backup
from lib.catalog import CATALOG
from lib.health import status
from lib.production import Deployment
from lib.router import Partition, Router
from lib.transactional import TransactionalProducer

from .test_restore import TIERED, committed, producer_of, read, send

EMPTY = "untiered"
SKIPPED = "'tiering: optional' is skipped for"


def test_the_shipped_catalog_tiers_all_its_topics_where_it_can(start_node, directory, tmp_path):
    def notes() -> str:
        return "".join(note["message"] for note in status(node)["notes"] if note["kind"] == "restored-empty")

    node, own = start_node(NOT_CONTINUOUS | directory.settings()), tmp_path / "own.yaml"
    own.write_text("topics: {orders: {tiering: required}}")
    assert "remote.storage.enable" not in node.command("apply", CATALOG, "--only", "topics")
    for command in ("plan", "apply"):
        assert re.search(f"note: {SKIPPED} .*billing_events", node.command(command, CATALOG, "--only", "topics"))
    assert "tiered storage is disabled" in node.refusal("apply", own)
    assert notes() == ""

    node.stop()
    node.brokers[1].settings |= SETTINGS
    node.start()
    assert "audit_log, billing_events" in notes()
    assert SKIPPED not in node.command("apply", CATALOG, "--only", "topics")
    assert "nothing to do" in node.command("plan", CATALOG, "--only", "topics", "--prune")
    assert notes() == ""
    node.command("apply", own)
    node.create_topic(EMPTY)
    assert f"empty: {EMPTY};" in notes()
    wait_for_backup(node)
    assert EMPTY in run(node.brokers[1], "backup list")
    lose_volume(node.brokers[1])
    assert f"  {EMPTY} (at their last offsets)" in run(node.brokers[1], "restore")


def copy_in_a_transaction(node: Deployment) -> None:
    """The group `copier` reads `input`, and writes to a tiered and to a plain topic. The group `reader` reads the plain one."""
    source, tiered = (Partition(node.create_topic(name, config=TIERED), 0) for name in ("input", "ledger"))
    plain = Partition(node.create_topic("clicks"), 0)
    node.create_topic("unused")
    send(producer_of(node), "input", b"a")

    with Router.of_address(node.bootstrap) as router:
        router.create_internal_topics()
        copier = TransactionalProducer(router, "copier")
        copier.must(copier.init)
        copier.must(copier.produce, tiered, b"a")
        copier.must(copier.produce, plain, b"a")
        copier.must(copier.commit_offset, "copier", source, 1)
        copier.must(copier.end, True)

    assert read(node, "clicks") == [b"a"]
    assert committed(node, "reader", "clicks", 0) == 0
    wait_for_backup(node)


def test_a_store_backs_up_every_topic_by_default(start_node, directory):
    node = start_node({key: value for key, value in SETTINGS.items() if key != "hanzo.backup.continuous"} | directory.settings())
    copy_in_a_transaction(node)
    lose_volume(node.brokers[1])

    report = run(node.brokers[1], "restore", "--force")
    assert "empty topics       none" in report
    assert "inconsistent" not in report
    node.start()
    assert read(node, "clicks") == [b"a"]


def test_without_a_continuous_backup_the_report_names_what_is_inconsistent(node_on, directory):
    node = node_on(directory)
    copy_in_a_transaction(node)
    lose_volume(node.brokers[1])

    for flag in ("--dry-run", "--force"):
        report = run(node.brokers[1], "restore", flag)
        assert "topics that lost their records: clicks\n" in report
        assert "topics that may keep a part of a transaction with those: input, ledger\n" in report
        assert "groups that lose what they had not read of those: reader\n" in report
        assert "groups that do not repeat any output that they wrote to those: copier\n" in report
