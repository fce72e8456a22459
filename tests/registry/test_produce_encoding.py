"""`produce --schema` writes what Confluent's deserializers read, and what `consume --decode` prints again."""

import base64
import json

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

pytestmark = pytest.mark.timeout(400)

EVENT = {"data": {"model": "zen-7b"}, "tokens": 7}
DATA = {"type": "record", "name": "Data", "fields": [{"name": "model", "type": "string"}]}
# The name of a reference, its schema, and a schema that uses it.
SCHEMAS = {
    "AVRO": (
        "Data",
        DATA,
        {"type": "record", "name": "Event", "fields": [{"name": "data", "type": "Data"}, {"name": "tokens", "type": ["null", "int"]}]},
    ),
    "PROTOBUF": (
        "data.proto",
        'syntax = "proto3"; message Data { string model = 1; }',
        'syntax = "proto3"; import "data.proto"; message First {} message Event { Data data = 1; int32 tokens = 2; }',
    ),
    "JSON": (
        "data.json",
        {"type": "object", "properties": {"model": {"type": "string"}}},
        {"type": "object", "properties": {"data": {"$ref": "data.json"}}},
    ),
}


def deserializer(kind: str, registry: SchemaRegistryClient):
    if kind == "AVRO":
        return AvroDeserializer(registry)
    if kind == "JSON":
        return JSONDeserializer(None, schema_registry_client=registry)
    file = descriptor_pb2.FileDescriptorProto(name="event.proto", syntax="proto3")
    file.message_type.add(name="Data").field.add(name="model", number=1, type="TYPE_STRING")
    event = file.message_type.add(name="Event")
    event.field.add(name="data", number=1, type="TYPE_MESSAGE", type_name=".Data")
    event.field.add(name="tokens", number=2, type="TYPE_INT32")
    message = message_factory.GetMessages([file], descriptor_pool.DescriptorPool())["Event"]
    read = ProtobufDeserializer(message, {"use.deprecated.format": False}, registry)
    return lambda data, context: json_format.MessageToDict(read(data, context))


def produce(cluster, topic: str, lines: str, *flags: str, status: int = 0, **options) -> str:
    done = cluster.run("produce", *flags, topic, "--timeout", "60s", stdin=lines, **options)
    assert done.returncode == status, done.stderr
    return done.stderr


def consume(cluster, topic: str, *flags: str) -> str:
    return cluster.command("consume", topic, "-e", "--format", "json", "--timeout", "60s", *flags)


def stored(cluster, topic: str, part: str) -> list[bytes]:
    records = map(json.loads, consume(cluster, topic).splitlines())
    return [record[part].encode() if part in record else base64.b64decode(record[f"{part}_base64"]) for record in records]


@pytest.mark.parametrize("kind", SCHEMAS)
def test_confluents_deserializers_read_keys_and_values(production, topic_name, kind):
    topic, rest = production.create_topic(topic_name()), production.rest()
    name, used, schema = SCHEMAS[kind]
    rest.register(f"{topic}-key", used, kind)
    rest.register(f"{topic}-value", schema, kind, references=[{"name": name, "subject": f"{topic}-key", "version": 1}])
    flags = ["--schema", f"--key-schema={topic}-value:1", "--registry", production.registry_url()]
    flags += ["--message", "Event", "--key-message", "Event"] if kind == "PROTOBUF" else []
    good, bad = json.dumps(EVENT), json.dumps({"data": {"model": 5}})
    error = produce(production, topic, f"{good}|{good}\n\n{good}|{bad}\n{good}|{good}\n", *flags, "--key-separator", "|", status=2)
    assert f"line 3 of standard input: the value does not match {topic}-value version 1 at /data/model" in error

    decoded = consume(production, topic, "--decode", "--registry", production.registry_url())
    assert json.loads(json.loads(decoded)["value"]) == EVENT
    produce(production, topic, decoded, *flags, "--format", "json")
    read = deserializer(kind, SchemaRegistryClient(production.registry_client()))
    for part in ("key", "value"):
        first, copy = stored(production, topic, part)
        assert first == copy and read(first, SerializationContext(topic, MessageField.VALUE)) == EVENT


def test_the_topics_subject_bare_keys_and_tombstones(production, topic_name):
    topic = production.create_topic(topic_name(), config={"hanzo.validation.subject": "{topic}.events"})
    key = production.rest().register(f"{topic}-key", '"string"', "AVRO")
    value = production.rest().register(f"{topic}.events", DATA, "AVRO")
    stale = [{"key": "__value_schema_id", "value": "stale"}]
    lines = [{"key": "7", "value": {"model": "a"}, "headers": stale}, {"key": "ab", "value": None}]
    produce(production, topic, "\n".join(map(json.dumps, lines)), "--format", "json", "--schema", "--key-schema")
    produce(production, topic, '{"model": "a"}')
    assert [(it["key"], it["value"], it["headers"]) for it in map(json.loads, consume(production, topic).splitlines())] == [
        (f"\0\0\0\0{key:c}\x027", f"\0\0\0\0{value:c}\x02a", []),
        (f"\0\0\0\0{key:c}\x04ab", None, []),
        (None, '{"model": "a"}', []),
    ]


def test_bad_input_stores_nothing(production, topic_name):
    topic = production.create_topic(topic_name())
    production.rest().register(f"{topic}-value", DATA, "AVRO")
    for lines, flags, status, message in [
        ("\n{", "--schema", 2, "line 2 of standard input"),
        ('{"model": "a", "modle": 1}', "--schema", 2, "modle"),
        ("{}", "--schema=nope", 1, "reading schema 'nope'"),
        ("{}", f"--schema={topic}-value:9", 1, "-value:9"),
        ("{}", "--schema --message Data", 2, "only Protobuf"),
        ("{}", "--key-schema", 2, "needs keys"),
        ("k|v", f"--key-schema={topic}-value --key-separator |", 2, "the key does not match"),
    ]:
        assert message in produce(production, topic, lines, *flags.split(), status=status)
    assert consume(production, topic) == ""
