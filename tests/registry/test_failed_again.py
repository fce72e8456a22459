"""Dead letters that fail again, and those that a user corrects in the console. A record reaches its topic once."""

import html
import json
import re
import urllib.parse

import pytest

from lib.console import console_of

BROKER_SETTINGS = {"group.initial.rebalance.delay.ms": "0"}
STRICT = {"type": "object", "properties": {"tokens": {"type": "integer"}}}
INVALID = '{"id":"a","tokens":"ten"}'


@pytest.fixture
def node(shared_one_node):
    return shared_one_node


@pytest.fixture
def topics(node, topic_name) -> tuple[str, str]:
    """A topic that deduplicates, and its dead-letter topic with one letter."""
    topic, letters = topic_name(), topic_name("letters")
    node.rest().register(f"{topic}-value", STRICT)
    node.create_topic(topic, config={"hanzo.validation": "dead_letter", "hanzo.dead.letter.topic": letters, "hanzo.dedup.id": "value:/id"})
    done = node.run("produce", topic, "--key-separator", "=", "--header", "trace=7", stdin=f"ada={INVALID}\n")
    assert done.returncode == 0, done.stderr
    return topic, letters


def stored(node, topic: str) -> list[dict]:
    return [json.loads(line) for line in node.command("consume", topic, "--exit-at-end", "--format", "json").splitlines()]


def test_only_the_newest_generation_is_sent(node, topics):
    topic, letters = topics
    api, path = console_of(node).api(), f"/dead-letters/{letters}/replay"

    def replay(*flags: str) -> dict:
        return json.loads(node.command("dead-letters", "replay", "--topic", topic, *flags, "--output", "json"))

    assert "1 of them will fail validation again:" in api.ask("POST", path, {})[1]["says"]
    for generation in range(3):
        done = replay("--again")
        assert (done["sent"], done["superseded"]) == (1, generation)
        assert [row["reason"] for row in done["will_fail"]] == ['/tokens: it is not of type "integer"']
    assert "already replayed 3 times" in api.ask("POST", path, {})[1]["error"]

    node.rest().ask("PUT", f"/config/{topic}-value", {"compatibility": "NONE"})
    node.rest().register(f"{topic}-value", {"type": "object"})
    fresh = replay("--group", topic, "--dry-run")
    assert (fresh["letters"][0]["letters"], fresh["superseded"], fresh["will_fail"]) == (1, 3, [])
    assert api.ask("POST", path, {"execute": True})[1]["says"] == ["Replayed 1 of 1 dead letter."]
    assert replay()["sent"] == 0
    assert [record["value"] for record in stored(node, topic)] == [INVALID]


def test_a_mistyped_topic_is_an_error(node, topics):
    topic, letters = topics
    done = node.run("dead-letters", "replay", letters, "--topic", f"{topic}x")
    assert done.returncode == 1
    assert "UNKNOWN_TOPIC_OR_PARTITION" in done.stderr


def test_a_corrected_dead_letter_goes_to_its_topic_and_a_repeat_is_reported(node, topics):
    topic, letters = topics
    console, path, corrected = console_of(node), f"/topics/{letters}/send", '{"id":"a","tokens":10}'
    form = console.request(f"{path}?source=0:0")[2]
    assert "goes to its original topic" in form
    assert INVALID in html.unescape(form)

    [key] = set(re.findall(r'name="form_key" value="(\w+)"', form))
    fields = urllib.parse.urlencode({"form_key": key, "source": "0:0", "value": corrected, "format": "text", "execute": "yes"})
    first, second = (console.request(path, fields.encode(), {"Origin": console.url})[2] for _ in range(2))
    assert "Record not stored" not in first
    assert "Record not stored" in second

    [record] = stored(node, topic)
    assert (record["key"], record["value"], record["headers"]) == ("ada", corrected, [{"key": "trace", "value": "7"}])
    assert len(stored(node, letters)) == 1
