"""The JSON API answers what its OpenAPI document says."""

import re

from confluent_kafka import Consumer, Producer
from jsonschema import Draft202012Validator

NAMES = {"topic": "api", "group": "api-readers", "principal": "User%3Aalice", "subject": "api-value", "letters": "api", "broker": "1"}


def ask(console, path: str, body: dict | None = None):
    status, answer = console.api().ask("GET" if body is None else "POST", path, body)
    assert status == 200, (path, answer)
    return answer


def test_answers_are_as_the_document_says(console):
    console.degrade()
    ask(console, "/topics", {"name": "api", "execute": True})
    ask(console, "/schemas/api-value/register", {"type": "JSON", "schema": '{"type": "object"}', "execute": True})
    console.deployment.sync()
    settings = console.client()
    producer = Producer(settings)
    producer.produce("api", '{"id": 1}', key=b"\xff", headers={"trace": "t"})
    assert producer.flush(30) == 0
    consumer = Consumer({**settings, "group.id": "api-readers", "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe(["api"])
    consumer.commit(message=consumer.poll(30), asynchronous=False)

    document = ask(console, "")
    assert document["openapi"].startswith("3.1")
    asked = 0
    for path, operations in document["paths"].items():
        if "get" not in operations:
            continue
        schema = operations["get"]["responses"]["200"]["content"]["application/json"]["schema"]
        answer = ask(console, path.format(**NAMES))
        problems = list(Draft202012Validator({**schema, "components": document["components"]}).iter_errors(answer))
        assert problems == [], (path, problems[0].message, list(problems[0].absolute_path))
        # A field that the document does not know is one that nobody finds.
        known = document["components"]["schemas"].get(schema.get("$ref", "").rpartition("/")[2], {}).get("properties")
        assert known is None or set(answer) <= set(known), (path, set(answer) - set(known))
        asked += 1
    assert asked >= 12
    consumer.close()


def test_every_operation_has_a_name_of_its_own(console):
    paths = ask(console, "")["paths"]
    names = [operation["operationId"] for operations in paths.values() for operation in operations.values()]

    assert len(set(names)) == len(names)
    assert [name for name in names if not re.fullmatch("[a-z][A-Za-z]{3,30}", name)] == []
    assert paths["/groups/{group}/offsets"]["post"]["operationId"] == "resetOffsets"
