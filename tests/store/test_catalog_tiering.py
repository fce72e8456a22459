"""`tiering` in the catalog, and the topics that a restore would return empty."""

from lib.backups import SETTINGS, lose_volume, run, wait_for_backup
from lib.catalog import CATALOG
from lib.health import status

EMPTY = "untiered"


def test_the_shipped_catalog_tiers_all_its_topics_where_it_can(start_node, directory, tmp_path):
    def notes() -> str:
        return "".join(note["message"] for note in status(node)["notes"] if note["kind"] == "restored-empty")

    node, own = start_node(directory.settings()), tmp_path / "own.yaml"
    own.write_text("topics: {orders: {tiering: required}}")
    assert "remote.storage.enable" not in node.command("apply", CATALOG, "--only", "topics")
    assert "tiered storage is disabled" in node.refusal("apply", own)
    assert notes() == ""

    node.stop()
    node.brokers[1].settings |= SETTINGS
    node.start()
    assert "audit_log, billing_events" in notes()
    node.command("apply", CATALOG, "--only", "topics")
    assert "nothing to do" in node.command("plan", CATALOG, "--only", "topics", "--prune")
    assert notes() == ""
    node.command("apply", own)
    node.create_topic(EMPTY)
    assert f"empty: {EMPTY};" in notes()
    wait_for_backup(node)
    assert EMPTY in run(node.brokers[1], "backup list")
    lose_volume(node.brokers[1])
    assert f"  {EMPTY} (at their last offsets)" in run(node.brokers[1], "restore")
