"""Ways out of a false start, and warnings around a switch."""

import subprocess

from lib import mirror as m
from lib.broker import release_binary, wait_for
from lib.mirror import SECONDS, mirror
from lib.production import OneNode, deployed
from lib.rest import Rest


def test_schemas_can_be_discarded_to_mirror_them(source, target):
    source.rest().register("events-value", '"long"', "AVRO")
    target.rest().register("trial-value", '"int"', "AVRO")
    delete = ("topics", "delete", "_schemas", "--yes")
    assert "mirror demote _schemas" in target.refusal("mirror", "start", "_schemas")
    assert "cannot be deleted" in target.refusal(*delete)
    mirror(target, "demote", "_schemas")
    for _ in range(2):
        target.command(*delete)
        mirror(target, "start", "_schemas", "events")
        wait_for(lambda: target.rest().ask("GET", "/subjects") == (200, ["events-value"]), SECONDS, "the source's schemas are served")
        assert target.rest().get("/schemas/ids/1")["schema"] == '"long"'
        assert "cannot be deleted" in target.refusal(*delete)
        target.command("topics", "delete", "events", "--yes")


def test_a_switch_leaves_no_second_primary_unnoticed(target, tmp_path):
    with deployed(OneNode(tmp_path / "old", m.mirror_settings(m.write_source_file(tmp_path / "new.properties", target)))) as old:
        old.start()
        m.write_source_file(tmp_path / "source.properties", old)
        m.write(old, old.create_topic("events"), "abc")
        old.rest().register("events-value", '"long"', "AVRO")
        mirror(target, "start", "--all")
        m.catch_up(target)
        assert Rest(target.http_url(1)).get("/api/v1/topics/events")["read_only"] == "mirroring"
        assert "demote the primary" in target.refusal("mirror", "demote", "--all")
        mirror(old, "demote", "--all")
        assert mirror(old, "demote", "events", "--undo")["topics"] == ["events"]
        mirror(old, "demote", "--all")
        assert "will be issued again" in target.run("mirror", "promote", "--all", "--force").stderr
        assert "promoted in the other cluster" in old.refusal("mirror", "demote", "events", "--undo")
        old.create_topic("only-here")
        assert "only-here does not rejoin" in old.run("mirror", "start", "--all", "--rejoin").stderr
        m.wait_for_finding(old, "mirror-writable-topics", "only-here")


def test_a_missing_source_file_is_a_warning(tmp_path):
    command = [release_binary(), "server", "--check", "--set", "hanzo.mirror.source.file=typo"]
    assert "typo is not a file" in subprocess.run(command, check=False, cwd=tmp_path, capture_output=True, text=True, timeout=60).stderr
