"""Every command that previews has `--dry-run`, and a yes at the prompt is only for the loss that it showed."""

import json
import re
import subprocess
import time
from collections.abc import Iterator

import pytest
from confluent_kafka import Producer

from lib.batch import Batch
from lib.broker import release_binary
from lib.console_cluster import SECONDS, append, commit
from lib.terminal import Terminal, asked_again

DAY_MS = 86_400_000
# A new command either has --dry-run, or is added to one of these.
READING_VERBS = {"list", "describe", "show", "get", "check", "status", "verify", "offsets", "problems", "stats"}
WITHOUT_PREVIEW = {
    *("server", "capture", "produce", "consume", "dump", "export", "completions", "man"),
    *("groups delete", "schemas register", "users create", "users delete", "backup now"),
    *("cluster brokers", "cluster quorum", "cluster elect-leaders", "cluster bundle"),
    *("mirror demote", "mirror skip", "mirror resume", "perf produce", "perf consume", "perf latency"),
}


@pytest.fixture(scope="module")
def node(shared_one_node):
    return shared_one_node


def commands(*path: str) -> Iterator[tuple[str, str]]:
    """Each command below `path`, with its help."""
    text = subprocess.run([release_binary(), *path, "--help"], capture_output=True, text=True, timeout=SECONDS, check=True).stdout
    if listed := re.findall(r"^(?:Commands|[\w ]+ commands):\n(.*?)\n\n", text, re.DOTALL | re.MULTILINE):
        for name in re.findall(r"^  (?!help\b)(\S+)", "\n".join(listed), re.MULTILINE):
            yield from commands(*path, name)
    else:
        yield " ".join(path), text


def test_every_command_that_previews_accepts_dry_run():
    helps = dict(commands())
    assert helps.keys() >= WITHOUT_PREVIEW
    lacking = []
    for name, text in helps.items():
        is_exempt = name in WITHOUT_PREVIEW or name.split()[-1] in READING_VERBS
        previews = not is_exempt or re.search(r"--yes|--execute|preview|confirm", text)
        if previews and not re.search(r"^ +--dry-run\b", text, re.MULTILINE):
            lacking.append(name)
    assert lacking == []


def backfill(node, topic: str, records: int) -> None:
    append(node, topic, 0, Batch([b"old"] * records, timestamp_ms=int(time.time() * 1000) - 3 * DAY_MS))


def state(node, topic: str) -> str:
    return node.command("topics", "describe", topic) + node.command("topics", "offsets", topic)


def deleting_commands(topic: str, tmp_path) -> dict[str, list]:
    catalog = tmp_path / "topics.yaml"
    catalog.write_text(json.dumps({"topics": {topic: {"partitions": 1, "retention": "1d"}}}))
    return {
        "configs": ["configs", "alter", "--topic", topic, "--set", "retention.ms=1d"],
        "alter": ["topics", "alter", topic, "--config", "retention.ms=1d", "--partitions", "2"],
        "apply": ["apply", catalog],
        "delete": ["topics", "delete", topic],
        "purge": ["topics", "purge", topic],
    }


def test_a_dry_run_shows_the_loss_and_changes_nothing(node, tmp_path):
    topic = node.create_topic("rehearsed")
    backfill(node, topic, 5)
    commit(node, topic, topic, {0: 1})

    def group() -> str:
        """Without the standstill, which grows."""
        return re.sub(r"[\d.]+ (ms|s|min)$", "", node.command("groups", "describe", topic), flags=re.MULTILINE)

    before = state(node, topic), group()
    for command in deleting_commands(topic, tmp_path).values():
        done = node.run(*command, "--dry-run", "--yes")
        assert done.returncode == 0 and "up to 5 records" in done.stdout + done.stderr, done
    reset = ["groups", "reset-offsets", topic, "--all-topics", "--to-latest", "--dry-run"]
    assert "this was a preview" in node.command(*reset) and node.run(*reset, "--execute").returncode == 2
    assert (state(node, topic), group()) == before


def test_a_dry_run_fails_where_the_change_would(node):
    topic = node.create_topic("guarded", 2, config={"hanzo.deletion.protection": "true"})
    for verb in ("delete", "purge"):
        assert "POLICY_VIOLATION" in node.refusal("topics", verb, topic, "--dry-run")
    assert "INVALID_PARTITIONS" in node.refusal("topics", "alter", topic, "--partitions", "1", "--dry-run")
    assert "UNKNOWN_TOPIC_OR_PARTITION" in node.refusal("topics", "delete", "absent", "--dry-run")


@pytest.mark.parametrize("kind", ["configs", "alter", "apply", "delete"])
def test_a_backfill_during_the_prompt_is_previewed_again(node, tmp_path, kind):
    topic = node.create_topic(f"backfilled_{kind}")
    backfill(node, topic, 1)
    before = node.command("topics", "describe", topic)
    terminal = asked_again(node, deleting_commands(topic, tmp_path)[kind], lambda: backfill(node, topic, 500))
    assert "up to 501 records" in terminal.shown and node.command("topics", "describe", topic) == before
    terminal.type("y\n")
    assert terminal.finish() == 0 and node.run("topics", "describe", topic).stdout != before


def test_a_commit_during_the_prompt_is_previewed_again(node):
    topic = node.create_topic("rewound")
    backfill(node, topic, 9)
    for command, shown in [
        (["topics", "purge", topic], "has not read 7 of them"),
        (["groups", "delete-offsets", topic, "--topic", topic], " 2\n"),
    ]:
        commit(node, topic, topic, {0: 9})
        terminal = asked_again(node, command, lambda: commit(node, topic, topic, {0: 2}))
        terminal.type("n\n")
        assert terminal.finish() == 1 and shown in terminal.shown


def test_only_the_previewed_transaction_is_aborted(node):
    topic = node.create_topic("payments")
    producer = Producer({**node.client(), "transactional.id": "checkout", "log_level": 0})
    producer.init_transactions(SECONDS)

    def begin() -> None:
        producer.begin_transaction()
        producer.produce(topic, b"x")
        assert producer.flush(SECONDS) == 0

    begin()
    abort = ["cluster", "transactions", "abort", "checkout"]
    assert "would abort" in node.command(*abort, "--dry-run")
    terminal = Terminal([release_binary(), *abort, *node.flags()], columns=300)
    terminal.wait_for("[y/N]", SECONDS)
    producer.commit_transaction(SECONDS)
    begin()
    terminal.type("y\n")
    assert terminal.finish() == 1 and "has begun another" in terminal.shown
    producer.commit_transaction(SECONDS)
