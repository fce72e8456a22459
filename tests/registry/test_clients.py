"""Clients of the schema registry, unchanged: Confluent's serializers over records that really travel, and those of Go and Node."""

import json
import os
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from lib.broker import TOOLS
from lib.production import ADMIN, password

USAGE = """{"type": "object", "title": "usage", "additionalProperties": false, "required": ["team_id"],
            "properties": {"team_id": {"type": "integer"}, "model": {"type": "string"}}}"""
USAGE_AVRO = """{"type": "record", "name": "Usage", "namespace": "events",
                 "fields": [{"name": "team_id", "type": "long"}, {"name": "model", "type": "string", "default": ""}]}"""


@pytest.fixture
def client(deployment) -> SchemaRegistryClient:
    return SchemaRegistryClient(deployment.registry_client())


def usage_message():
    """The class of `message Usage { int64 team_id = 1; string model = 2; }`, without a compiler."""
    file = descriptor_pb2.FileDescriptorProto(name="usage.proto", package="events", syntax="proto3")
    message = file.message_type.add(name="Usage")
    field = descriptor_pb2.FieldDescriptorProto
    message.field.add(name="team_id", number=1, type=field.TYPE_INT64, label=field.LABEL_OPTIONAL)
    message.field.add(name="model", number=2, type=field.TYPE_STRING, label=field.LABEL_OPTIONAL)
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("events.Usage"))


def through_the_broker(deployment, topic: str, value: bytes) -> bytes:
    producer = Producer(deployment.client())
    producer.produce(topic, value)
    assert producer.flush(30) == 0
    deployment.sync()
    consumer = Consumer({**deployment.client(), "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    try:
        message = consumer.poll(30)
        assert message is not None and message.error() is None
        return message.value()
    finally:
        consumer.close()


@pytest.mark.parametrize("kind", ["json", "avro", "protobuf"])
def test_records_come_back_as_they_were(deployment, client, topic_name, kind):
    topic = topic_name(kind)
    context = SerializationContext(topic, MessageField.VALUE)
    usage = {"team_id": 7, "model": "large"}
    if kind == "json":
        serializer, deserializer = JSONSerializer(USAGE, client), JSONDeserializer(None, schema_registry_client=client)
    elif kind == "avro":
        serializer, deserializer = AvroSerializer(client, USAGE_AVRO), AvroDeserializer(client)
    else:
        message = usage_message()
        usage = message(**usage)
        serializer = ProtobufSerializer(message, client, {"use.deprecated.format": False})
        deserializer = ProtobufDeserializer(message, {"use.deprecated.format": False}, client)
    value = through_the_broker(deployment, topic, serializer(usage, context))
    assert value[0] == 0, "a magic byte and the schema's id come first"
    assert deserializer(value, context) == usage
    registered = client.get_latest_version(f"{topic}-value")
    assert (registered.version, registered.schema_id) == (1, int.from_bytes(value[1:5], "big"))
    assert registered.schema.schema_type == kind.upper()


def test_a_producer_with_an_incompatible_schema_is_refused(client, topic_name):
    subject = f"{topic_name()}-value"
    first = client.register_schema(subject, Schema(USAGE, "JSON"))
    assert client.register_schema(subject, Schema(USAGE, "JSON")) == first
    assert client.lookup_schema(subject, Schema(USAGE, "JSON")).version == 1
    changed = Schema(USAGE.replace("integer", "string"), "JSON")
    assert not client.test_compatibility(subject, changed)
    with pytest.raises(SchemaRegistryError) as refused:
        client.register_schema(subject, changed)
    assert refused.value.http_status_code == 409
    assert "team_id" in str(refused.value), "the message names the property"
    client.set_compatibility(subject, "NONE")
    assert client.get_compatibility(subject) == "NONE"
    assert client.register_schema(subject, changed) > first
    assert client.get_versions(subject) == [1, 2]
    assert client.delete_subject(subject) == [1, 2]
    assert subject not in client.get_subjects()


@pytest.mark.parametrize("command", [[TOOLS / "registry" / "clients"], ["node", Path(__file__).parent / "node" / "client.mjs"]], ids=["go", "node"])
def test_clients_in_other_languages(deployment, command):
    environment = dict(os.environ)
    if deployment.tls:
        environment |= {"REGISTRY_USER": ADMIN, "REGISTRY_PASSWORD": password(ADMIN)}
        environment |= {"SSL_CERT_FILE": deployment.ca_file, "NODE_EXTRA_CA_CERTS": deployment.ca_file}
    done = subprocess.run([*command, deployment.registry_url()], env=environment, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    for report in map(json.loads, done.stdout.splitlines()):
        assert report["id"] > 0 and (report["version"], report["team_id"], report["compatible"]) == (1, 7, False), report
        assert "allow integer too" in report["refused"], report
