"""The audit topic outlasts the brokers' default retention, and the production recipes archive it."""

import json
import re
import shlex

import pytest

from lib.broker import REPOSITORY, wait_for
from lib.object_store import Directory
from lib.production import OneNode, deployed

TOPIC = "broker_audit"
SETTINGS = {"hanzo.audit.topic": TOPIC, "auto.create.topics.enable": "true"}
NINETY_DAYS_MS = str(90 * 86_400_000)


def wait_for_topic(node: OneNode) -> None:
    wait_for(lambda: node.run("topics", "describe", TOPIC).returncode == 0, 60, "the audit topic exists")


@pytest.mark.parametrize("cause", ["event", "consumer"])
def test_a_new_audit_topic_keeps_90_days(tmp_path, cause):
    with deployed(OneNode(tmp_path, SETTINGS)) as node:
        node.start()
        if cause == "event":
            node.create_topic("orders")
        else:
            with node.connect() as connection:
                connection.ask("Metadata", 12, topics=[{"name": TOPIC}], allow_auto_topic_creation=True)

        wait_for_topic(node)
        [topic] = json.loads(node.command("topics", "describe", TOPIC, "--output", "json"))
        assert topic["configs"].get("retention.ms") == NINETY_DAYS_MS


def test_the_recipes_archive_it(tmp_path):
    pages = [(REPOSITORY / f"docs/production-{name}.md").read_text() for name in ("helm", "machines")]
    helm, machines = (re.findall(rf"configs alter --topic {TOPIC} --set \S+", page) for page in pages)
    assert helm == machines

    store = Directory(tmp_path / "store")
    with deployed(OneNode(tmp_path, SETTINGS | store.settings())) as node:
        node.start()
        node.create_topic("orders")
        wait_for_topic(node)
        node.command("configs", "alter", "--topic", TOPIC, "--set", "hanzo.archive.interval.ms=100")

        [command] = helm
        node.command(*shlex.split(command))
        wait_for(lambda: store.sizes(f"archive/{TOPIC}/"), 60, "the events are archived")
