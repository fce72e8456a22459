"""Restored records return to their topic with the commands of docs/undo.md."""

import os
import re
import subprocess

from lib import mirror as m
from lib.backups import CONTINUOUS, wait_for_tail
from lib.broker import REPOSITORY, release_binary, wait_for
from lib.production import OneNode, deployed


def test_expired_records_return_to_their_partitions(node_on, directory):
    node = node_on(directory, **CONTINUOUS, **{"log.retention.check.interval.ms": "100"})
    node.create_topic("orders", 3)
    for partition in range(3):
        m.write(node, "orders", [(f"key-{partition}-{number}", "value") for number in range(20)], partition)

    def contents() -> list[tuple]:
        return sorted((partition, *rest) for partition, _, *rest in m.records(node, "orders"))

    before = contents()
    wait_for_tail(node)
    node.command("topics", "alter", "orders", "--config", "retention.ms=1", "--yes")
    wait_for(lambda: not node.run("consume", "orders", "-e").stdout, m.SECONDS, "the records expire")

    section = (REPOSITORY / "docs/undo.md").read_text().partition("## Purged or expired records\n")[2].partition("\n#")[0]
    path = f"{release_binary().parent}:{os.environ['PATH']}"
    environment = {"PATH": path, "HOME": str(node.directory), "HANZO_STREAM_BOOTSTRAP": node.bootstrap}
    for command in re.findall(r"^ {4,}\$ (.*)", section, re.MULTILINE):
        subprocess.run(["bash", "-o", "pipefail", "-c", command], check=True, env=environment, stdin=subprocess.DEVNULL, timeout=m.SECONDS)
    assert contents() == before


def test_a_missing_partition_stops_the_copy(tmp_path):
    with deployed(OneNode(tmp_path / "node")) as node:
        node.start()
        command = ("produce", node.create_topic("orders", 2), "--keep-partition")
        problems = {
            "": 'it has no "partition"',
            ', "partition": null': '"partition" is not',
            ', "partition": 2': "the topic has no partition 2",
            ', "partition": -1': "the topic has no partition -1",
        }
        for field, problem in problems.items():
            done = node.run(*command, "--format=json", stdin=f'{{"value": "a", "partition": 1}}\n{{"value": "b"{field}}}\n')
            assert done.returncode == 2
            assert f"line 2 of standard input: {problem}" in done.stderr
        assert m.values(node, "orders") == ["a"] * len(problems)
        assert "needs --format json" in node.run(*command).stderr
        assert node.run(*command, "--format=json", "--partition=0").returncode == 2
