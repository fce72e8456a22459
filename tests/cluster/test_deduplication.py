"""`hanzo.dedup.id` on one node and on the production cluster."""

import json
import struct

import pytest
from confluent_kafka import Producer

from lib import capture
from lib.backups import NOT_CONTINUOUS
from lib.batch import Batch, sized
from lib.broker import wait_for
from lib.capture import Tail
from lib.console import Console
from lib.console_cluster import append
from lib.health import status
from lib.metrics import samples
from lib.object_store import Directory
from lib.production import OneNode, deployed
from lib.tiered import first_local_offset

BROKER_SETTINGS = {"transaction.state.log.num.partitions": "1"}
ID, WINDOW = "hanzo.dedup.id", "hanzo.dedup.window.ms"
BY_VALUE = {ID: "value:/id"}
SECONDS = 90


def event(name: object, **more: object) -> bytes:
    return json.dumps({"id": name, **more}).encode()


def stored(deployment, topic: str) -> list[int]:
    return [record.offset() for record in Tail(deployment, topic).records()]


def total(deployment, name: str, topic: str) -> float:
    return sum(samples(deployment.scrape(), f"hanzo_dedup_{name}", topic=topic))


def register(deployment, topic: str, kind: str, schema: str) -> bytes:
    """The prefix of values with that schema."""
    code, response = deployment.rest().ask("POST", f"/subjects/{topic}-value/versions", {"schemaType": kind, "schema": schema})
    assert code == 200, response
    return struct.pack(">bi", 0, response["id"])


def test_a_restarted_application_stores_each_event_once(deployment):
    topic, offsets = deployment.create_topic("restarted", config=BY_VALUE), []
    for codec, names in [("none", "aba"), ("lz4", "bca"), ("zstd", "abc"), ("gzip", "dad"), ("snappy", "cce")]:
        producer = Producer({**deployment.client(), "enable.idempotence": True, "compression.type": codec, "log_level": 0})
        producer.list_topics(topic, SECONDS)
        for name in names:
            producer.produce(topic, event(name, text="x" * 500), on_delivery=lambda error, record: offsets.append(error or record.offset()))
        assert producer.flush(SECONDS) == 0
    assert offsets == list(range(15))
    assert stored(deployment, topic) == [0, 1, 4, 9, 14]
    assert total(deployment, "repeats_total", topic) == 10
    wait_for(lambda: total(deployment, "ids", topic) == 5 * deployment.replication_factor, SECONDS, "every replica has the ids", every=0.2)
    console = Console(deployment, deployment.non_owner(topic))
    wait_for(lambda: (console.api().get(f"/topics/{topic}")["dedup"] or {}).get("repeats") == 10, SECONDS, "the console counts them")
    wait_for(lambda: "Repeats dropped" in console.request(f"/topics/{topic}")[2], SECONDS, "its page shows them")

    deployment.command("configs", "alter", "--topic", topic, "--delete", ID)
    append(deployment, topic, 0, [event("a")])
    assert stored(deployment, topic)[-1] == 15


def test_key_id_and_replay_count_identify_a_record(deployment):
    topic = deployment.create_topic("identity", config={ID: "value:id"})
    distinct = [event("1"), event(1), event(2**70), event(2**70 + 1), b'{"x": {"id": "1"}, "y": "\\"id\\":", "id": "2"}']
    no_id = [event(""), event(None), event(True), event(["1"]), b"{}", b"text", b'{"id": 1', None] * 2
    repeats = [b' { "n": [1, {}], "m": 2, "\\u0069d" : "\\u0031" }', b'{"data": {"id": 1}}', b"\0\0\0\0\7" + event("2")]
    append(deployment, topic, 0, distinct + no_id + repeats)
    tail = Tail(deployment, topic)
    assert [record.value() for record in tail.records()] == distinct + no_id
    assert total(deployment, "records_without_id_total", topic) == len(no_id)
    append(deployment, topic, 0, Batch([event("1"), event("bc"), event("c"), event("c")], keys=[b"", b"a", b"ab", b"ab"]))
    append(deployment, topic, 0, Batch([event("1")] * 2, headers=[(b"dead_letter.replays", b"1")]))
    assert [record.key() for record in tail.records()] == [b"", b"a", b"ab", None]

    for name, location, expected in [("by-header", "header:event", [0, 2, 4, 6]), ("by-key", "key", [0, 2, 3, 6, 7])]:
        deployment.create_topic(name, config={ID: location})
        for header in (b"1", b"2"):
            append(deployment, name, 0, Batch([b"a", b"b", b"c", b"d"], keys=[b"k", b"k", None, None], headers=[(b"event", header)]))
        assert stored(deployment, name) == expected


def test_dead_letters_and_transactions_are_not_remembered(deployment):
    topic = deployment.create_topic("validated", config=BY_VALUE | {"hanzo.validation": "dead_letter"})
    register(deployment, topic, "JSON", '{"type": "object", "required": ["team"]}')
    producer = Producer({**deployment.client(), "transactional.id": "writer", "log_level": 0})
    producer.init_transactions(SECONDS)
    producer.list_topics(topic, SECONDS)
    producer.begin_transaction()
    for _ in range(2):
        producer.produce(topic, event("a", team=1))
    producer.commit_transaction(SECONDS)
    wait_for(lambda: stored(deployment, topic) == [0, 1], SECONDS, "the marker is written")
    append(deployment, topic, 0, [event("b"), event("a", team=1), event("a", team=1)])
    append(deployment, topic, 0, [event("b", team=1), event("a", team=1)])
    assert stored(deployment, topic) == [0, 1, 4, 6]
    assert total(deployment, "transactional_records_total", topic) == 2


def test_a_replay_stores_an_event_once_unless_it_is_sent_again_on_purpose(node):
    topic = node.create_topic("resent", config=BY_VALUE | {"hanzo.validation": "dead_letter"})
    register(node, topic, "JSON", '{"type": "object", "required": ["team"]}')
    append(node, topic, 0, [event("a"), event("b")])
    node.command("configs", "alter", "--topic", topic, "--set", "hanzo.validation=off")
    append(node, topic, 0, [event("a")])
    for flags, count in (((), 2), (("--again",), 4), (("--again",), 6)):
        node.command("dead-letters", "replay", "--topic", topic, "--yes", *flags)
        assert len(stored(node, topic)) == count


def test_keyless_records_are_counted_and_trailing_repeats_are_no_lag(node):
    topic = node.create_topic("keyless", 2, config=BY_VALUE)
    append(node, topic, 0, [event("a")] * 3)
    assert total(node, "keyless_records_total", topic) == 3
    assert "give them a key" in node.command("cluster", "status")
    node.command("groups", "reset-offsets", "readers", "--topic", f"{topic}:0", "--to-offset", "1", "--execute")
    wait_for(lambda: samples(node.scrape(), "kafka_consumer_group_lag", group="readers") == [0], SECONDS, "the lag is 0")
    assert json.loads(node.command("groups", "describe", "readers", "--output", "json"))[0]["lag"] == 0


def test_ids_of_tiered_records_survive_a_kill_or_shorten_the_reported_window(tmp_path):
    intervals = {"log.retention.check.interval.ms": "100", "remote.log.manager.task.interval.ms": "100"}
    settings = Directory(tmp_path / "store").settings() | NOT_CONTINUOUS | intervals | {"remote.log.storage.system.enable": "true"}
    with deployed(OneNode(tmp_path, settings)) as node:
        node.start()
        topic = node.create_topic("backfill", config=BY_VALUE | {"remote.storage.enable": "true", "local.retention.bytes": "0"})
        append(node, topic, 0, [event("a"), event("b")])
        wait_for(lambda: first_local_offset(node.brokers[1], topic) == 2, SECONDS, "the records are only in the store")
        node.kill()
        node.start()
        append(node, topic, 0, [event("a"), event("c")])
        assert stored(node, topic) == [0, 1, 3]
        wait_for(lambda: first_local_offset(node.brokers[1], topic) == 4, SECONDS, "these too")
        node.stop()
        (snapshot,) = tmp_path.rglob("hanzo-event-ids")
        snapshot.unlink()
        node.start()
        wait_for(lambda: 0 < total(node, "window_seconds", topic) < 600, SECONDS, "the true window is reported")
        assert "earlier records are only in tiered storage" in node.command("cluster", "status")


def test_an_event_is_stored_again_after_the_window(deployment):
    topic = deployment.create_topic("short", config=BY_VALUE | {WINDOW: "1000"})
    append(deployment, topic, 0, [event("a")] * 2)
    wait_for(lambda: total(deployment, "ids", topic) == 0, SECONDS, "every replica has forgotten the id", every=0.2)
    append(deployment, topic, 0, [event("a")] * 2)
    assert stored(deployment, topic) == [0, 2]


def test_bad_settings_are_refused_with_the_reason(production):
    for settings, reason in [
        ([f"{ID}=id"], "value:PATH"),
        ([f"{ID}=value:"], "path is missing"),
        ([f"{ID}=value:data/id"], "begin with /"),
        ([f"{ID}=value:/data//id"], "empty field name"),
        ([f"{ID}=value:/a~b"], "~0"),
        ([f"{ID}=value:data.id"], "value:/data/id"),
        ([f"{ID}=value:/id,value:/b"], "one location"),
        ([f"{ID}=header:"], "name is missing"),
        ([f"{WINDOW}=999"], "from 1000"),
        ([f"{ID}=key", "cleanup.policy=compact"], "stay deleted"),
        ([f"{ID}=key", "retention.ms=599999"], "must not exceed retention.ms"),
    ]:
        refused = production.run("topics", "create", "bad", *(f"--config={setting}" for setting in settings))
        assert refused.returncode == 1 and "INVALID_CONFIG" in refused.stderr and reason in refused.stderr, refused
    topic = production.create_topic("altered", config=BY_VALUE)
    for setting in ("cleanup.policy=compact", "retention.ms=1000"):
        assert "INVALID_CONFIG" in production.run("topics", "alter", topic, "--config", setting).stderr


def test_a_catalog_says_how_to_turn_it_off(production, tmp_path):
    (tmp_path / "topics.yaml").write_text("topics: {plain: {dedup: false}}")
    assert "write dedup: off" in production.run("plan", tmp_path / "topics.yaml").stderr


def test_the_console_says_that_a_repeat_was_dropped(deployment):
    topic = deployment.create_topic("sent", config={ID: "value:/a.b"})
    api = Console(deployment, deployment.non_owner(topic)).api()
    for executes, text in [(False, "The topic deduplicates"), (True, "Produced to sent-0 at offset 0"), (True, "Dropped as a repeat")]:
        code, effect = api.ask("POST", "/topics/sent/send", {"value": '{"a.b": 1}', "execute": executes})
        assert code == 200 and text in effect["says"][0], effect
    assert stored(deployment, topic) == [0]


def test_setting_the_keys_needs_write(production):
    topic, user = production.create_topic("guarded"), production.new_user()
    production.allow(user, "--topic", topic, "--operation", "AlterConfigs", "--operation", "Describe")
    for setting in (f"{ID}=key", f"{WINDOW}=5000"):
        assert "needs Write" in production.run("configs", "alter", "--topic", topic, "--set", setting, user=user).stderr
    production.allow(user, "--topic", topic, "--operation", "Write")
    assert production.run("configs", "alter", "--topic", topic, "--set", f"{ID}=key", user=user).returncode == 0


@pytest.fixture
def node(tmp_path):
    with deployed(
        OneNode(tmp_path, capture.SETTINGS | {"hanzo.memory.bytes": str(16 << 20), "log.retention.check.interval.ms": "100"})
    ) as one:
        one.start()
        yield one


def test_a_request_that_capture_gets_twice_is_stored_once(node, tmp_path):
    (tmp_path / "topics.yaml").write_text(f"topics: {{{capture.TOPIC}: {{partitions: 4, dedup: {{id: 'value:/id', window: 1h}}}}}}")
    node.command("apply", tmp_path / "topics.yaml", "--yes")
    events = [capture.event() for _ in range(3)]
    for sent in (events[:2], events[:2], events):
        assert capture.send(capture.broker_url(node.brokers[1]), sent).status == 200
    assert Tail(node).ids() == [event["uuid"] for event in events]


def test_ids_in_avro_and_protobuf_survive_a_kill(node):
    avro = register(node, "avro", "AVRO", '{"type": "record", "name": "E", "fields": [{"name": "id", "type": "string"}]}')
    protobuf = register(node, "protobuf", "PROTOBUF", 'syntax = "proto3"; message E { int64 id = 1; }') + b"\0"
    values = {"avro": [avro + sized(name) for name in (b"a", b"a", b"")], "protobuf": [protobuf + b"\x08\x07"] * 2 + [protobuf]}
    for topic, batch in values.items():
        append(node, node.create_topic(topic, config=BY_VALUE), 0, batch)
    node.kill()
    node.start()
    wait_for(lambda: [total(node, "ids", topic) for topic in values] == [1, 1], SECONDS, "schemas and ids are loaded")
    for topic, batch in values.items():
        append(node, topic, 0, batch)
        assert stored(node, topic) == [0, 2, 5]


def test_a_full_index_shortens_the_window_and_refuses_nothing(node):
    topic, count = node.create_topic("many", config={ID: "key"}), 310_000
    producer = Producer({**node.client(), "enable.idempotence": True, "queue.buffering.max.messages": count, "linger.ms": 100})
    for number in range(count):
        producer.produce(topic, key=b"%d" % number)
    assert producer.flush(SECONDS) == 0
    assert total(node, "window_shortened", topic) == 1
    assert total(node, "memory_bytes", topic) <= 8 << 20
    assert ("dedup-window-shortened", topic) in [(problem["kind"], problem["name"]) for problem in status(node)["problems"]]
    # The batch arrives while the ids are loading, and waits for them.
    node.kill()
    node.start()
    append(node, topic, 0, Batch([b""] * 2, keys=[b"0", b"%d" % (count - 1)]))
    assert total(node, "repeats_total", topic) == 1


def test_a_segment_of_only_repeats_ages_like_any_other(node):
    topic, broker = node.create_topic("aging", config={ID: "key", "segment.ms": "1", "retention.ms": "-1"}), node.brokers[1]
    for end in (1, 2):
        append(node, topic, 0, Batch([b""], keys=[b"a"], timestamp_ms=10**12))
        wait_for((broker.data / f"{topic}-0/{end:020}.log").exists, SECONDS, "the segment is closed")
    for retention_ms, start in [(3_600_000, 1), (1_000, 2)]:
        node.command("topics", "alter", topic, f"--config=retention.ms={retention_ms}", f"--config={WINDOW}=1000", "--yes")
        wait_for(lambda start=start: first_local_offset(broker, topic) == start, SECONDS, f"the log starts at {start}")
