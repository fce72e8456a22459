"""Previews and changes through brokers that hold neither the records nor the group, with the caller's permissions."""

import base64
import json
import time
import uuid

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from lib.batch import Batch
from lib.broker import wait_for
from lib.console_cluster import SECONDS, api, append, commit, logged_in, place

# Records stay while a test looks at what would delete them.
BROKER_SETTINGS = {"log.retention.check.interval.ms": "3600000", "log.retention.bytes": "1000"}
DAY_MS = 86_400_000
USAGE = """{"type": "record", "name": "Usage", "fields": [{"name": "team", "type": "long"},
            {"name": "model", "type": ["null", "string"], "default": null},
            {"name": "tags", "type": {"type": "array", "items": "string"}, "default": []}]}"""


def post(cluster, broker: int, path: str, user: str = "admin", **body):
    return api(cluster, broker, user).ask("POST", path, body)


def done(cluster, broker: int, path: str, user: str = "admin", **body) -> dict:
    status, effect = post(cluster, broker, path, user, execute=True, **body)
    assert status == 200 and effect["is_done"], effect
    return effect


def preview(cluster, broker: int, path: str, **body) -> dict:
    """A complete preview: on a busy machine a slow broker is reported as missing."""

    def complete() -> dict | None:
        status, effect = post(cluster, broker, path, **body)
        assert status == 200, effect
        return None if effect["missing"] else effect

    return wait_for(complete, SECONDS, f"{path} has a complete preview")


def read(cluster, topic: str, count: int) -> list:
    """The first records of partition 0."""
    consumer = Consumer({**cluster.client(), "group.id": f"{topic}-check", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, 0)])
    records = consumer.consume(count, SECONDS)
    consumer.close()
    assert [record.error() for record in records] == [None] * count
    return records


def committed(cluster, group: str) -> list[int]:
    [described] = json.loads(cluster.command("groups", "describe", group, "--output", "json"))
    return [partition["committed_offset"] for partition in described["partitions"]]


def audit_lines(cluster, broker: int, text: str) -> list[str]:
    return wait_for(lambda: [line for line in cluster.brokers[broker].log_lines() if "audit" in line and text in line], SECONDS, text)


def spread(cluster, topic: str) -> str:
    """Six partitions of 100 records, none of them on broker 4."""
    place(cluster, topic, [[1, 2], [2, 3], [3, 1]] * 2)
    for partition in range(6):
        append(cluster, topic, partition, [b"x"] * 100)
    return topic


def test_deleting_and_purging_count_every_partition(production):
    topic = spread(production, "counted")
    commit(production, "behind", topic, {0: 40})
    for broker in production.running():
        warning = preview(production, broker, f"/topics/{topic}/delete")["warnings"][0]
        assert "up to 600 records" in warning and "group behind has not read 60 of them" in warning, warning
    assert "up to 100 records" in preview(production, 4, f"/topics/{topic}/purge", partition=1)["warnings"][0]
    status, refusal = post(production, 4, f"/topics/{topic}/purge", execute=True)
    assert status == 400 and f"type the name {topic}" in refusal["error"], refusal

    def starts() -> list[int]:
        return [row["earliest"] for row in json.loads(production.command("topics", "offsets", topic, "--output", "json"))]

    assert starts() == [0] * 6
    done(production, 4, f"/topics/{topic}/purge", partition=1, confirm=topic)
    assert starts() == [0, 100, 0, 0, 0, 0]
    done(production, 4, f"/topics/{topic}/purge", confirm=topic)
    assert starts() == [100] * 6
    for path, body in [(f"/topics/{topic}/purge", {"partition": 6}), ("/topics/__consumer_offsets/purge", {})]:
        assert post(production, 4, path, **body)[0] == 400, path


@pytest.mark.parametrize(
    ("own", "change", "lost"),
    [
        ({"retention.ms": str(90 * DAY_MS), "retention.bytes": "-1"}, {"retention.ms": ""}, "up to 1,000 records"),
        ({"retention.ms": "-1", "retention.bytes": "-1"}, {"retention.bytes": ""}, "up to 9"),
        ({"cleanup.policy": "compact"}, {"cleanup.policy": ""}, "up to 1,000 records"),
        ({"retention.ms": "-1", "retention.bytes": "-1"}, {"cleanup.policy": "compact"}, "Compaction"),
    ],
)
def test_a_configuration_is_previewed_by_its_effective_values(production, topic_name, own, change, lost):
    topic = place(production, topic_name(), [[1, 2]], own)
    append(production, topic, 0, Batch([b"value"] * 1000, [b"key"] * 1000, timestamp_ms=int(time.time() * 1000) - 30 * DAY_MS))
    path = f"/topics/{topic}/configuration"
    assert lost in preview(production, 4, path, configuration=change)["warnings"][0]
    status, refusal = post(production, 4, path, configuration=change, execute=True)
    assert status == 400 and f"type the name {topic}" in refusal["error"], refusal
    assert done(production, 4, path, configuration={"segment.ms": "1h"})["warnings"] == []
    done(production, 4, path, configuration=change, confirm=topic)


def test_a_user_who_cannot_count_the_loss_is_asked_too(production):
    topic, user = place(production, "uncounted", [[1, 2]], {"retention.ms": "-1"}), production.new_user()
    production.allow(user, "--operation", "AlterConfigs", "--topic", topic)
    status, refusal = post(production, 4, f"/topics/{topic}/configuration", user, configuration={"retention.ms": ""}, execute=True)
    assert status == 400 and "may delete records" in refusal["error"], refusal


def test_previews_reveal_nothing(production):
    user = production.new_user()
    place(production, "hidden", [[1, 2]], {"retention.ms": "12345678"})
    commit(production, "hidden", "hidden", {0: 0})
    requests = [
        ("/topics/NAME/configuration", {"configuration": {"retention.ms": "12345678"}}),
        ("/topics/NAME/configuration", {"configuration": {"retention.ms": "1"}}),
        ("/topics/NAME/partitions", {"partitions": 1}),
        ("/topics/NAME/purge", {}),
        ("/topics/NAME/delete", {}),
        ("/topics/NAME/send", {"partition": 7}),
        ("/topics/NAME/send", {"source": "0:0"}),
        ("/groups/NAME/offsets", {"to": "latest"}),
        ("/groups/NAME/delete", {}),
    ]
    for path, body in requests:
        for execute in (False, True):
            paths = [path.replace("NAME", name) for name in ("hidden", "absent")]
            hidden, absent = (post(production, 1, one, user, execute=execute, **body) for one in paths)
            assert hidden[0] == 403 and json.dumps(hidden).replace("hidden", "absent") == json.dumps(absent), (path, hidden, absent)


def test_offsets_are_reset_from_every_broker(production):
    topic, user = spread(production, "rewound"), production.new_user()
    commit(production, "rewinders", topic, dict.fromkeys(range(6), 50))
    path = "/groups/rewinders/offsets"
    for step, broker in enumerate(production.running(), 1):
        assert len(done(production, broker, path, by=-1)["offsets"]) == 6
        assert committed(production, "rewinders") == [50 - step] * 6
    production.allow(user, "--operation", "Read", "--group", "rewinders")
    production.allow(user, "--operation", "Describe", "--topic", topic)
    assert post(production, 4, path, user, to="latest")[0] == 403
    production.allow(user, "--operation", "Read", "--topic", topic)
    done(production, 4, path, user, to="latest", topic=topic, partition=2)
    assert committed(production, "rewinders") == [46, 46, 100, 46, 46, 46]
    [line] = audit_lines(production, 4, f"group rewinders reset {topic}-2=46->100")
    assert f"principal=User:{user}" in line and "action=OffsetCommit" in line, line
    done(production, production.coordinator("rewinders") % 4 + 1, "/groups/rewinders/delete", confirm="rewinders")


def test_a_record_is_produced_from_every_broker_and_audited(production):
    topic, user = place(production, "written", [[1, 2]]), production.new_user()
    production.allow(user, "--operation", "Write", "--topic", topic)
    for offset, broker in enumerate(production.running()):
        done(production, broker, f"/topics/{topic}/send", user, key="private-key", value=f"private-{broker}")
        [line] = audit_lines(production, broker, f"partition {topic}-0 offset={offset}")
        assert f"principal=User:{user}" in line and "action=Produce" in line, line
        assert "private-" not in "".join(production.brokers[broker].log_lines())
    assert [record.value() for record in read(production, topic, 4)] == [b"private-1", b"private-2", b"private-3", b"private-4"]
    assert post(production, 4, f"/topics/{topic}/send", user, source="0:0")[0] == 403
    assert done(production, 4, f"/topics/{topic}/send", user, key="k", value=None)["warnings"] == []
    assert "value is ignored" in done(production, 4, f"/topics/{topic}/send", user, value={"id": 1}, tombstone=True)["warnings"][0]
    assert [record.value() for record in read(production, topic, 6)[4:]] == [None, None]


def test_records_are_serialized_with_the_topics_schema(production):
    rest, registry = production.rest(), SchemaRegistryClient(production.registry_client())
    for topic in ("avro", "proto", "framed", "bare"):
        place(production, topic, [[1, 2]], {"hanzo.validation": "reject"})
    rest.register("avro-key", '"string"', "AVRO")
    rest.register("avro-value", USAGE, "AVRO")
    # The second type has the fields of Protobuf's FileDescriptorProto, whose class is at hand.
    proto = 'syntax = "proto3"; message A {} message File { string name = 1; repeated string dependency = 3; }'
    proto_id = rest.register("proto-value", proto, "PROTOBUF")
    for topic in ("framed", "bare"):
        rest.register(f"{topic}-value", {"type": "object", "required": ["team"]})

    status, refusal = post(production, 4, "/topics/avro/send", value={"team": "seven"}, execute=True)
    assert status == 400 and "at /team: expected long" in refusal["error"], refusal
    done(production, 4, "/topics/avro/send", key="alice", value={"team": 2**60 + 1, "model": "zen"})
    [record] = read(production, "avro", 1)
    assert AvroDeserializer(registry)(record.key(), SerializationContext("avro", MessageField.KEY)) == "alice"
    value = AvroDeserializer(registry)(record.value(), SerializationContext("avro", MessageField.VALUE))
    assert value == {"team": 2**60 + 1, "model": "zen", "tags": []}

    done(production, 4, "/topics/proto/send", value={"name": "a", "dependency": ["b"]}, message="File")
    done(production, 4, "/topics/proto/send", source="0:0", value={"name": "edited"})
    prefix = b"\0" + proto_id.to_bytes(4) + b"\x02\x02"
    expected = [FileDescriptorProto(name="a", dependency=["b"]), FileDescriptorProto(name="edited")]
    assert [record.value() for record in read(production, "proto", 2)] == [prefix + message.SerializeToString() for message in expected]

    done(production, 4, "/topics/framed/send", value={"team": 7})
    [record] = read(production, "framed", 1)
    deserialize = JSONDeserializer(None, schema_registry_client=registry)
    assert deserialize(record.value(), SerializationContext("framed", MessageField.VALUE)) == {"team": 7}
    # Consumers of a topic with plain JSON could not parse a schema id.
    done(production, 4, "/topics/bare/send", value='{"team": 1}', format="text")
    done(production, 4, "/topics/bare/send", value='{"team": 2}')
    assert [record.value() for record in read(production, "bare", 2)] == [b'{"team": 1}', b'{"team": 2}']


def test_edit_and_resend_keeps_what_is_not_edited(production):
    topic = place(production, "resent", [[1, 2]])
    context = SerializationContext(topic, MessageField.VALUE)
    registry = SchemaRegistryClient(production.registry_client())
    avro = AvroSerializer(registry, USAGE)({"team": 1, "model": "old", "tags": []}, context)
    production.rest().register(f"{topic}-value", USAGE.replace('"Usage",', '"Usage", "doc": "A later version",'), "AVRO")
    headers = [(b"trace", b"\xff\0"), (b"a=b", b" padded "), (b"trace", None), (b"plain", b"x=y")]
    values, keys = [b"\xff\r\n\0", b"\n two\nlines ", None, avro], [b"\0\xfe", b"", b"a\nb", None]
    append(production, topic, 0, Batch(values, keys, headers))
    browser = logged_in(production, 4)
    try:
        for offset, edits in [(0, False), (1, False), (2, False), (3, False), (3, True)]:
            assert "Edit and resend" in browser.open(f"/topics/{topic}/send?source=0:{offset}")
            if edits:
                browser.fill("#value", browser.inputValue("#value").replace('"old"', '"new"'))
            browser.click("main button")
            browser.click("button:text('Produce the record')")
            browser.waitForURL(f"**/topics/{topic}/messages")
        assert "no record at offset 99" in browser.open(f"/topics/{topic}/send?source=0:99", 400)
    finally:
        browser.close()
    records = read(production, topic, 9)
    parts = [(record.key(), record.value(), record.headers()) for record in records]
    assert parts[4:8] == parts[:4]
    assert parts[8] == (None, avro.replace(b"old", b"new"), parts[3][2])
    done(production, 3, f"/topics/{topic}/send", source="0:0", value=base64.b64encode(b"\xfe").decode(), format="base64")
    last = read(production, topic, 10)[-1]
    assert (last.key(), last.value(), last.headers()) == (parts[0][0], b"\xfe", parts[0][2])


def test_a_viewer_can_neither_create_nor_delete_a_topic(production):
    topic, user = place(production, "kept", [[1, 2]]), production.new_user()
    production.allow(user, "--operation", "Describe", "--topic", "*")
    assert post(production, 4, "/topics", user, name="mine", execute=True)[0] == 403
    assert post(production, 4, f"/topics/{topic}/delete", user, confirm=topic, execute=True)[0] == 403


def guid_header(cluster, schema_id: int, subject: str) -> bytes:
    """The value of a header that names this schema in place of a prefix."""
    return b"\x01" + uuid.UUID(cluster.rest().get(f"/schemas/ids/{schema_id}?subject={subject}")["guid"]).bytes


def test_a_record_is_not_framed_twice(production):
    topic = place(production, "headed", [[1, 2]])
    header = guid_header(production, production.rest().register("headed-value", USAGE, "AVRO"), "headed-value")
    headers = f"__value_schema_id:: {base64.b64encode(header).decode()}"
    for chosen in ("schema", "auto"):
        status, refusal = post(production, 4, f"/topics/{topic}/send", value={"team": 1}, format=chosen, headers=headers, execute=True)
        assert status == 400 and "__value_schema_id already names a schema" in refusal["error"], refusal


def test_the_list_and_the_form_decode_by_the_configured_subject_and_by_headers(production):
    topic, rest = place(production, "renamed", [[1, 2]], {"hanzo.validation.subject": "usage-of-{topic}"}), production.rest()
    key_header = guid_header(production, rest.register("renamed-key", '"string"', "AVRO"), "renamed-key")
    value_header = guid_header(production, rest.register("usage-of-renamed", USAGE, "AVRO"), "usage-of-renamed")
    headers = [(b"__key_schema_id", key_header), (b"__value_schema_id", value_header)]
    append(production, topic, 0, Batch([b"\x0e\x00\x00"], [b"\x0aalice"], headers))

    def found() -> list[tuple[str, str]]:
        records = api(production, 4).get(f"/topics/{topic}/messages?key=alice&text=team")["records"]
        return [(record["key"]["text"], record["value"]["text"]) for record in records]

    wait_for(lambda: found() == [('"alice"', '{"team":7,"model":null,"tags":[]}')], SECONDS, found)
    printed = production.command("consume", topic, "--from-beginning", "--exit-at-end", "--decode", "--format", "json")
    assert json.loads(printed)["key"] == '"alice"', printed
    done(production, 4, f"/topics/{topic}/send", source="0:0", key='"bob"', value={"team": 8})
    record = read(production, topic, 2)[1]
    assert (record.key(), record.value()) == (b"\x06bob", b"\x10\x00\x00")


def test_resending_as_a_tombstone_ignores_no_given_value(production):
    topic = place(production, "buried", [[1, 2]])
    append(production, topic, 0, Batch([b"value"], [b"key"]))
    assert done(production, 4, f"/topics/{topic}/send", source="0:0", tombstone=True)["warnings"] == []
    record = read(production, topic, 2)[1]
    assert (record.key(), record.value()) == (b"key", None)
