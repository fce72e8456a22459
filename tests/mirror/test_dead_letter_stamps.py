"""A mirror's source may store any header, so the stamps of records that may be its copies do not count."""

import json

from lib import backups
from lib import mirror as m
from lib.batch import Batch
from lib.console_cluster import append
from lib.mirror import mirror
from lib.object_store import Directory
from lib.production import OneNode, deployed

WRITER = "User:ANONYMOUS"


def write_letter(node, topic: str, value: bytes, partition: int = 0) -> None:
    append(node, topic, partition, Batch([value], headers=[(b"dead_letter.topic", b"bills")]))


def writers(node, topic: str) -> dict[str, str]:
    shown = json.loads(node.command("dead-letters", "show", topic, "--output", "json"))
    return {letter["value"]: letter["writer"] for letter in shown}


def test_stamps_count_except_where_a_mirror_may_have_copied_them(source, tmp_path):
    settings = m.mirror_settings(tmp_path / "source.properties") | backups.CONTINUOUS | Directory(tmp_path / "store").settings()
    with deployed(OneNode(tmp_path / "target", settings)) as target:
        target.start()
        write_letter(target, target.create_topic("letters"), b"own")
        target.command("topics", "delete", "letters", "--yes")
        target.command("topics", "restore", "letters")
        assert writers(target, "letters") == {"own": WRITER}

        write_letter(source, "events", b"copied")
        mirror(target, "start", "events")
        m.catch_up(target)
        mirror(target, "promote", "events", "--force")
        target.command("topics", "alter", "events", "--partitions", "2")
        write_letter(target, "events", b"promoted")
        write_letter(target, "events", b"added", partition=1)
        assert writers(target, "events") == {"copied": "unknown", "promoted": WRITER, "added": WRITER}

        # The cluster does not know whether a restored topic was a mirror.
        write_letter(target, "letters", b"later")
        assert writers(target, "letters") == {"own": "unknown", "later": WRITER}
