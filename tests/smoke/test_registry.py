"""The schema registry, with Confluent's client and Avro serializer."""

import json

import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from smoke.clients import SECONDS, new_producer, read, send

TOKENS = {"name": "tokens", "type": "long"}


def usage_schema(*fields: dict) -> Schema:
    return Schema(json.dumps({"type": "record", "name": "Usage", "fields": fields}), "AVRO")


def new_registry_client(node) -> SchemaRegistryClient:
    return SchemaRegistryClient({**node.registry_client(), "timeout": SECONDS})


def test_a_consumer_decodes_with_the_schema_that_the_producer_registered(node, topic_name):
    topic = node.create_topic(topic_name())
    context = SerializationContext(topic, MessageField.VALUE)
    serialize = AvroSerializer(new_registry_client(node), usage_schema(TOKENS))
    send(new_producer(node.client()), topic, [serialize({"tokens": 17}, context)])
    [message] = read(node.client(), topic, 1)
    assert AvroDeserializer(new_registry_client(node))(message.value(), context) == {"tokens": 17}


def test_only_a_compatible_schema_becomes_a_new_version(node):
    registry = new_registry_client(node)
    registry.register_schema("usage", usage_schema(TOKENS))
    with pytest.raises(SchemaRegistryError) as raised:
        registry.register_schema("usage", usage_schema(TOKENS, {"name": "model", "type": "string"}))
    assert raised.value.http_status_code == 409
    registry.register_schema("usage", usage_schema(TOKENS, {"name": "model", "type": "string", "default": ""}))
    assert registry.get_versions("usage") == [1, 2]
