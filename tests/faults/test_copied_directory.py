"""A data directory that was copied while its broker ran, and again after the stop, without removing what had gone in between."""

import json
import shutil

from lib import audit
from lib.broker import wait_for
from lib.committed import read_committed
from lib.health import status
from lib.production import OneNode, deployed
from lib.router import Partition

KEYS = Partition("keys", 0)


def test_segments_that_compaction_had_replaced_are_set_aside(tmp_path):
    with deployed(OneNode(tmp_path, {"log.cleaner.backoff.ms": "100"})) as node:
        broker, copy = node.brokers[1], tmp_path / "copy"
        broker.expect_complaint("compaction or tiering had replaced|meta.properties predates it")
        node.start()
        node.create_topic("keys", config={"segment.ms": "1", "retention.ms": "-1"})
        for number in range(8):
            node.run("produce", "keys", "--key-separator", ":", stdin=f"key-{number % 2}:{number}\n").check_returncode()
        with node.frozen(1):
            shutil.copytree(broker.data, copy)
        node.command("configs", "alter", "--topic", "keys", "--set", "cleanup.policy=compact", "--yes")
        wait_for(lambda: len(list(broker.data.glob("keys-0/*.log"))) == 2, 60, "the segments are merged")
        compacted = read_committed(node.client(), KEYS)
        assert compacted == [b"5", b"6", b"7"]
        broker.stop()
        shutil.copytree(broker.data, copy, dirs_exist_ok=True)
        shutil.rmtree(broker.data)
        copy.rename(broker.data)

        broker.start()
        assert read_committed(node.client(), KEYS) == compacted
        node.command("cluster", "status", "--check")
        [entry] = broker.data.glob("hanzo-set-aside/keys-0.*.covered")
        size = sum(path.stat().st_size for path in entry.iterdir())
        wait_for(lambda: f"{entry.name} ({size} bytes)" in str(status(node)["notes"]), 30, "the status names the copy")
        listed = json.loads(node.command("cluster", "set-aside", "--output", "json"))
        assert listed == [{"broker": 1, "name": entry.name, "path": str(entry), "size_bytes": size}]
        for flags, reason in ((("--delete", "../keys-0"), "nothing is set aside as"), (("--broker", "7"), "broker 7 is not running")):
            assert reason in node.run("cluster", "set-aside", *flags).stderr
        assert "deleted 1 set-aside copy" in node.command("cluster", "set-aside", "--delete", entry.name)
        assert not entry.exists()
        assert audit.changes(node, "DeleteSetAside") == [f"User:ANONYMOUS directory {entry} bytes={size}"]
        wait_for(lambda: "records-set-aside" not in str(status(node)["notes"]), 30, "the note ends")
        broker.restart()
        assert read_committed(node.client(), KEYS) == compacted
    assert node.unexpected_complaints() == []
