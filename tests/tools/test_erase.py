"""`topics erase` and `topics purge --before`, on a cluster with TLS and ACLs."""

import json
import time

from confluent_kafka import Producer

from lib import audit
from lib.batch import Batch
from lib.console_cluster import DOWN, SECONDS, api, append, place, take_down

COMPACT = {"cleanup.policy": "compact"}
DAY = 86_400_000


def values(cluster, topic: str) -> list[str]:
    printed = cluster.command("consume", topic, "--from-beginning", "--exit-at-end", "--read-uncommitted", "--format", "json")
    records = [json.loads(line) for line in printed.splitlines()]
    return sorted(record["value"] for record in records if record["value"] is not None)


def erase(cluster, topic: str, key: str, *options: str) -> dict:
    return json.loads(cluster.command("topics", "erase", topic, "--key", key, "--output", "json", *options))


def test_a_key_is_erased_where_librdkafka_has_put_it_and_audited_without_it(production):
    topic = production.create_topic("people", 6, config=COMPACT)
    producer = Producer(production.client())
    for version in (1, 2):
        for person in ("ada-lovelace", "bob"):
            producer.produce(topic, f"{person} {version}", person)
    assert producer.flush(SECONDS) == 0

    [planned] = erase(production, topic, "ada-lovelace", "--dry-run")["partitions"]
    assert (planned["values"], planned["tombstones"]) == (2, 1)
    assert len(values(production, topic)) == 4

    user = production.new_user()
    production.allow(user, "--operation", "read", "--operation", "write", "--operation", "describe-configs", "--topic", topic)
    denied = production.run("topics", "erase", topic, "--key", "ada-lovelace", "--yes", user=user)
    assert denied.returncode == 1
    assert "needs Read, Write and Delete" in denied.stderr
    assert erase(production, topic, "ada-lovelace", "--dry-run")["partitions"] == [planned]

    production.allow(user, "--operation", "delete", "--topic", topic)
    done = production.run("topics", "erase", topic, "--key", "ada-lovelace", "--yes", user=user)
    assert done.returncode == 0, done.stderr
    assert "no replica serves a value of the key (18 searched)" in done.stdout
    assert "the key itself, until a compaction after" in done.stdout
    assert not [value for value in values(production, topic) if value.startswith("ada")]
    assert "bob 2" in values(production, topic)

    assert audit.changes(production, "EraseKey") == [f"User:{user} topic people tombstones=1"]
    assert not [number for number, broker in production.brokers.items() if "lovelace" in broker.log_file.read_text()]


def test_a_key_with_a_schema_is_erased_in_each_of_its_stored_forms(shared_one_node):
    node = shared_one_node
    topic = node.create_topic("members", config=COMPACT)
    framed = b"\0" + node.rest().register("members-key", '"long"', "AVRO").to_bytes(4) + b"\x0e"
    append(node, topic, 0, Batch([b"framed", b"plain", b"other"], keys=[framed, b"7", b"8"]))

    erased = erase(node, topic, "7", "--yes", "--registry", node.registry_url())
    assert (erased["erased"], erased["partitions"]) == (True, [{"partition": 0, "values": 2, "tombstones": 2}])
    assert values(node, topic) == ["other"]


def test_the_key_as_a_json_string_is_reported_and_not_erased_unasked(shared_one_node):
    node = shared_one_node
    topic = node.create_topic("quoted", config=COMPACT)
    append(node, topic, 0, Batch([b"plain", b"json"], keys=[b"42", b'"42"']))

    for option in ("--dry-run", "--yes"):
        done = node.run("topics", "erase", topic, "--key", "42", option)
        assert done.returncode == 0, done.stderr
        assert f"hanzo-stream topics erase {topic} --key '\"42\"'" in done.stderr
    assert "keeps its values in partition 0" in done.stdout
    assert values(node, topic) == ["json"]
    assert erase(node, topic, "42", "--dry-run")["quoted_key_partitions"] == [0]

    assert erase(node, topic, '"42"', "--yes")["erased"]
    assert erase(node, topic, "42", "--dry-run")["quoted_key_partitions"] == []


def test_a_key_that_cannot_be_decoded_keeps_the_erasure_from_being_confirmed(shared_one_node):
    node = shared_one_node
    topic = node.create_topic("strangers", config=COMPACT)
    append(node, topic, 0, Batch([b"framed", b"plain"], keys=[b"\0" + (9999).to_bytes(4) + b"\x0e", b"7"]))

    refusal = node.refusal("topics", "erase", topic, "--key", "7", "--yes", "--registry", node.registry_url())
    assert "partition 0: the key at offset 0 cannot be decoded" in refusal
    assert values(node, topic) == ["framed"]


def test_a_topic_without_compaction_is_told_what_can_be_done(production):
    topic = production.create_topic("clicks")
    assert "topics purge clicks --before TIME" in production.refusal("topics", "erase", topic, "--key", "ada", "--yes")


def test_a_purge_by_time_ends_at_the_first_newer_record(production):
    now = int(time.time() * 1000)
    for topic in ("by-command", "by-console"):
        production.create_topic(topic, 2)
        for value, days in [(b"old", 3), (b"new", 1), (b"late", 4)]:
            append(production, topic, 0, Batch([value], timestamp_ms=now - days * DAY))
        append(production, topic, 1, Batch([b"old"], timestamp_ms=now - 3 * DAY))

    preview = production.run("topics", "purge", "by-command", "--before", "2d", "--dry-run")
    assert "delete up to 2 records" in preview.stdout
    assert "arrived late may remain" in preview.stderr
    assert production.run("topics", "purge", "by-command", "--before", "2999-01-01").returncode == 2
    production.command("topics", "purge", "by-command", "--before", "2d", "--yes")
    assert values(production, "by-command") == ["late", "new"]

    console, path = api(production, 4), "/topics/by-console/purge"
    _, effect = console.ask("POST", path, {"before": "2d"})
    assert "deletes up to 2 records" in effect["warnings"][0]
    assert "arrived late may remain" in effect["says"][0]
    status, effect = console.ask("POST", path, {"before": "2d", "plan": effect["plan"], "confirm": "by-console"})
    assert status == 200, effect
    assert values(production, "by-console") == ["late", "new"]


def test_a_fenced_broker_blocks_an_erasure_and_keeps_its_row_among_the_backups(shared_production):
    """The last test of the cluster, because the other brokers warn of the one that is down."""
    cluster = shared_production
    topic = place(cluster, "stranded-people", [[1, 2, DOWN]], COMPACT)
    append(cluster, topic, 0, Batch([b"secret"], keys=[b"ada"]))
    take_down(cluster, DOWN)

    refusal = cluster.refusal("topics", "erase", topic, "--key", "ada", "--yes", broker=1)
    assert f"partition 0 on broker {DOWN}: the broker is offline" in refusal

    page = api(cluster, 1).get("/cluster/backups")
    assert [row["state"] for row in page["brokers"] if row["broker"] == DOWN] == ["unknown"]
    assert {"broker": DOWN, "what": f"The backup figures of broker {DOWN} are missing: it is fenced."} in page["missing"]
