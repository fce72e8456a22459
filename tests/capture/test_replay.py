"""`dead-letters` with what capture and consumers write to the dead-letter topic."""

import json

from lib import capture
from lib.capture import DEAD_LETTERS, TOKEN, TOPIC, V1, Tail, event, request, send

BROKER_SETTINGS = capture.SETTINGS | {"group.initial.rebalance.delay.ms": "0"}


def test_only_intact_records_are_replayed_unless_forced(shared_one_node):
    def run(*words: str):
        return json.loads(node.command("dead-letters", *words, "--topic", TOPIC, "--output", "json"))

    node, intact = shared_one_node, event("")
    url, events = capture.broker_url(node.brokers[1]), Tail(node)
    node.create_topic(TOPIC)
    node.create_topic(DEAD_LETTERS)
    lines = [{"key": TOPIC, "value": "a"}, {"key": TOPIC, "value": "b", "headers": [{"key": "error", "value": "timeout"}]}, {"value": "c"}]
    assert node.run("produce", DEAD_LETTERS, "--format", "json", stdin="\n".join(map(json.dumps, lines))).returncode == 0
    assert [(row["reason"], row["letters"]) for row in run("list")] == [("timeout", 1), ("written by a consumer", 1)]
    assert sorted(letter["value"] for letter in run("show")) == ["a", "b"]

    assert send(url, [intact, event(properties={"a": "x" * 1_000_000})]).status == 200
    bodies = [(b"{", "identity"), (b"{\xff", "identity"), (b"?", "identity"), (b"{}", "gzip"), (b"{}", "compress")]
    for body, encoding in bodies:
        assert request(url, V1, body, {"Authorization": f"Bearer {TOKEN}", "Content-Encoding": encoding}).status == 400
    assert "does not validate records" in node.command("dead-letters", "replay", "--topic", TOPIC, "--dry-run")
    replayed = run("replay")
    assert events.ids() == [intact["uuid"]]
    assert (replayed["damaged"], replayed["from_consumers"]) == (1 + len(bodies), 2)
    assert "truncated or undecodable; --force" in node.command("dead-letters", "replay", "--topic", TOPIC)
    assert run("replay", "--force")["sent"] == len(events.records()) == 1 + len(bodies)
