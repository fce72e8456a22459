"""The command line asks before a configuration deletes records, and lets no client control the terminal."""

import json
import re
import time

import pytest
from confluent_kafka import Consumer

from lib.batch import Batch
from lib.broker import release_binary, wait_for
from lib.console_cluster import SECONDS, commit
from lib.produce import produce
from lib.terminal import Terminal

DAY_MS = 86_400_000
HOSTILE = "a\x1b]0;title\x07\x9b2J\u202e\nforged"
CONTROLS = re.compile("[\x1b\x07\x9b\u202e]|\nforged")
ESCAPED = r"a\u{1b}]0;title\u{7}\u009b2J\u202e\nforged"


@pytest.fixture(scope="module")
def node(shared_one_node):
    return shared_one_node


def old_records(node, topic: str, days: int, config: dict[str, str]) -> str:
    node.create_topic(topic, config=config)
    with node.connect() as connection:
        batch = Batch([b"value"] * 1000, [b"key"] * 1000, timestamp_ms=int(time.time() * 1000) - days * DAY_MS)
        assert produce(connection, topic, batch.encode()).error_code == 0
    return topic


def at_terminal(node, *arguments: str, answer: str | None = None) -> tuple[int, str]:
    terminal = Terminal([release_binary(), *arguments, *node.flags()], columns=200)
    if answer is not None:
        terminal.wait_for("[y/N]", SECONDS)
        terminal.type(f"{answer}\n")
    return terminal.finish(SECONDS), terminal.shown


@pytest.mark.parametrize(
    ("key", "value", "command"),
    [
        ("retention.ms", str(90 * DAY_MS), ["configs", "alter", "--topic", "NAME", "--delete", "retention.ms"]),
        ("cleanup.policy", "compact", ["topics", "alter", "NAME", "--delete-config", "cleanup.policy"]),
    ],
)
def test_clearing_a_key_asks_at_a_terminal(node, topic_name, key, value, command):
    topic = old_records(node, topic_name(), 30, {key: value})
    command = [word.replace("NAME", topic) for word in command]
    status, shown = at_terminal(node, *command, answer="n")
    assert status == 1 and "retention will delete up to 1,000 records" in shown, shown
    assert key in node.command("configs", "describe", "--topic", topic)
    assert at_terminal(node, *command, answer="y")[0] == 0
    assert key not in node.command("configs", "describe", "--topic", topic)


def test_only_a_loss_is_asked_about(node):
    topic = old_records(node, "asked", 3, {})
    alter = ["configs", "alter", "--topic", topic, "--set"]
    status, shown = at_terminal(node, "configs", "alter", "--all-brokers", "--set", "log.retention.ms=1d", answer="n")
    assert status == 1 and f"topic '{topic}': retention will delete up to 1,000 records" in shown, shown
    assert "up to 1,000 records" in node.run(*alter, "retention.ms=1d", "--dry-run").stderr
    assert at_terminal(node, *alter, "retention.ms=5d")[0] == 0
    status, shown = at_terminal(node, "topics", "purge", topic, answer="n")
    assert status == 1 and "up to 1,000 records" in shown, shown
    assert at_terminal(node, *alter, "retention.ms=2d", "--yes")[0] == 0
    script = node.run(*alter, "retention.ms=5d")
    assert (script.returncode, script.stderr) == (0, "")


def test_control_characters_are_escaped(node):
    # The group is about to lose records, so that `cluster status` names it.
    topic = old_records(node, "unread", 6, {})
    commit(node, HOSTILE, topic, {0: 0})
    consumer = Consumer({**node.client(), "group.id": "members", "client.id": HOSTILE})
    consumer.subscribe([topic])
    try:
        wait_for(lambda: consumer.poll(0.1) or consumer.assignment(), SECONDS, "the consumer has joined")
        wait_for(lambda: "about to lose" in node.command("cluster", "status"), SECONDS, "the status names the group")
        describe = ["groups", "describe"]
        for command in [["groups", "list"], [*describe, HOSTILE], [*describe, "members", "--members"], ["cluster", "status"]]:
            table, as_json = node.command(*command), node.command(*command, "--output", "json")
            assert ESCAPED in table, table
            assert not CONTROLS.search(table + as_json), command
            assert json.dumps(HOSTILE)[1:-1] in json.dumps(json.loads(as_json)), as_json
    finally:
        consumer.close()
    assert not CONTROLS.search(node.refusal("cluster", "status", "--check"))
    assert ESCAPED in node.refusal("groups", "delete", HOSTILE + "?")
