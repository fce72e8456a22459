"""What the registry accepts, which version and id a schema gets, and how lists are paged."""

import base64
import importlib
import json
from pathlib import Path

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from lib.batch import Batch
from lib.broker import wait_for
from lib.produce import produce

INPUTS = Path(__file__).parent / "inputs"
GOOGLE_TYPES = [
    "calendar_period", "color", "date", "datetime", "dayofweek", "decimal", "expr", "fraction", "interval", "latlng", "money", "month",
    "phone_number", "postal_address", "quaternion", "timeofday",
]  # fmt: skip
INT32_MAX = 2**31 - 1
INVALID_PARTITIONS, POLICY_VIOLATION, INVALID_RECORD = 37, 44, 87


@pytest.fixture
def rest(deployment):
    return deployment.rest()


def titled(title: str, **parts) -> dict:
    return {"schemaType": "JSON", "schema": json.dumps({"title": title}), **parts}


def post(rest, path: str, body: dict) -> dict:
    status, response = rest.ask("POST", path, body)
    assert status == 200, response
    return response


def test_every_google_type_is_built_in(rest):
    rest.register("shift", (INPUTS / "known-import.proto").read_text(), "PROTOBUF")
    file = FileDescriptorProto(name="all.proto", syntax="proto3")
    fields = file.message_type.add(name="All").field
    for name in GOOGLE_TYPES:
        known = importlib.import_module(f"google.type.{name}_pb2").DESCRIPTOR
        file.dependency.append(known.name)
        for type_name in (*known.message_types_by_name, *known.enum_types_by_name):
            fields.add(name=type_name.lower(), number=len(fields) + 1, type_name=f".google.type.{type_name}")
    file.dependency.extend(["confluent/type/variant.proto", "confluent/types/decimal.proto"])
    rest.register("google-types", base64.b64encode(file.SerializeToString()).decode(), "PROTOBUF")


def test_a_protobuf_edition_is_refused_with_the_reason(rest):
    _, code, message = rest.refused("POST", "/subjects/edition/versions", (INPUTS / "edition-request.json").read_bytes())
    assert code == 42201 and "editions are not supported" in message


def test_only_validation_refuses_look_ahead(deployment, rest):
    rest.register("look-ahead-value", (INPUTS / "look-ahead.json").read_text())
    topic = deployment.create_topic("look-ahead", config={"hanzo.validation": "reject"})
    with deployment.connect(deployment.leader_of(topic)) as connection:
        wait_for(lambda: produce(connection, topic, Batch([b'" "']).encode()).error_code == INVALID_RECORD, 30, "the record is rejected")


def test_avro_may_have_comments(rest):
    commented = rest.register("comment", (INPUTS / "comment.avsc").read_text(), "AVRO")
    assert rest.register("comment", {"type": "record", "name": "R", "fields": []}, "AVRO") == commented


def test_a_description_is_a_compatible_change_of_a_wide_schema(rest):
    wide = json.loads((INPUTS / "wide.json").read_text())
    assert rest.register("wide", wide) < rest.register("wide", {**wide, "description": "wide"})


def test_version_minus_one_makes_an_old_schema_the_newest(rest):
    bodies = [titled("a", version=-1), titled("b"), titled("a"), titled("a", version=-1), titled("a", version=-1)]
    responses = [post(rest, "/subjects/back/versions", body) for body in bodies]
    assert [response["version"] for response in responses] == [1, 2, 1, 3, 3]
    assert rest.get("/subjects/back/versions/latest")["id"] == responses[0]["id"]
    for permanent in ("false", "true"):
        assert rest.ask("DELETE", f"/subjects/back/versions/1?permanent={permanent}")[0] == 200
    assert post(rest, "/subjects/back", titled("a"))["version"] == 3
    rest.register("widened", {"type": "integer"})
    rest.register("widened", {"type": "number"})
    assert (
        rest.refused("POST", "/subjects/widened/versions", {"schemaType": "JSON", "schema": '{"type": "integer"}', "version": -1})[0] == 409
    )


def test_rules_and_metadata_are_inherited(rest):
    path = "/subjects/ruled/versions"
    rules = {"domainRules": [{"name": "positive", "kind": "CONDITION", "type": "CEL", "mode": "WRITE", "expr": "message.n > 0"}]}
    post(rest, path, titled("a", ruleSet=rules, metadata={"properties": {"owner": "billing", "confluent:version": "1"}}))
    second = post(rest, path, titled("b"))
    assert (second["ruleSet"], second["metadata"]) == (rules, {"properties": {"owner": "billing", "confluent:version": "2"}})
    for route in (path, "/subjects/ruled"):
        assert [post(rest, route, titled(title))["version"] for title in "ab"] == [1, 2]
    third = post(rest, path, {"metadata": {"properties": {"owner": "iam"}}})
    assert (third["version"], third["schema"], third["ruleSet"]) == (3, second["schema"], rules)
    post(rest, path, titled("b", ruleSet={}))
    fifth = post(rest, path, titled("c"))
    assert (fifth["version"], fifth["ruleSet"], fifth["metadata"]) == (5, {}, third["metadata"])


def test_ids_and_versions_do_not_wrap(rest):
    rest.ask("PUT", "/mode/:.full:", {"mode": "IMPORT"})
    post(rest, "/subjects/:.full:a/versions", titled("a", id=INT32_MAX, version=INT32_MAX))
    rest.ask("DELETE", "/mode/:.full:")
    for subject, reason in (("a", "highest possible version"), ("b", "No schema id is left")):
        _, code, message = rest.refused("POST", f"/subjects/:.full:{subject}/versions", titled("b"))
        assert code == 42205 and reason in message
    assert post(rest, "/subjects/:.full:b/versions", titled("a"))["id"] == INT32_MAX


def test_an_import_overwrites_no_version(rest):
    path = "/subjects/:.import:a/versions"
    rest.ask("PUT", "/mode/:.import:", {"mode": "IMPORT"})
    assert [post(rest, path, titled("a", id=7, version=version))["version"] for version in (1, 1, 2)] == [1, 1, 2]
    rest.ask("DELETE", f"{path}/2")
    for body in (titled("b", id=8, version=1), titled("b", version=1), titled("a", id=8, version=1), titled("b", id=8, version=2)):
        assert rest.refused("POST", path, body)[1] == 42205
    post(rest, path, titled("a", id=7, version=2))
    assert [rest.get(f"{path}/{version}")["id"] for version in (1, 2)] == [7, 7]


def test_every_list_is_paged(rest):
    for name in "abc":
        shared = rest.register(f"paged-{name}", {"title": "shared"})
        rest.register("paged-a", {"title": name})
        rest.register(f"referrer-{name}", {"$ref": name}, references=[{"name": name, "subject": "paged-a", "version": 1}])
        rest.register(f":.{name}:paged", {})
    versions, by_id = "/subjects/paged-a/versions", f"/schemas/ids/{shared}"
    for path in ("/subjects", "/schemas", "/contexts", versions, f"{versions}/1/referencedby", f"{by_id}/subjects", f"{by_id}/versions"):
        whole = rest.get(path)
        assert len(whole) >= 3
        for query, expected in (("offset=1&limit=1", whole[1:2]), ("offset=2&limit=-1", whole[2:]), ("offset=9999", [])):
            assert rest.get(f"{path}?{query}") == expected, (path, query)
        assert rest.refused("GET", f"{path}?limit=many")[0] == 400


def test_pages_count_only_visible_subjects(production):
    for subject in ("hidden", "visible-1", "visible-2", "visible-3"):
        production.rest().register(subject, {})
    user = production.new_user()
    production.allow(user, "--operation", "describe", "--topic", "visible-2", "--topic", "visible-3")
    assert [entry["subject"] for entry in production.rest(user).get("/schemas?offset=1&limit=1")] == ["visible-3"]
    assert production.rest(user).get("/subjects?limit=1") == ["visible-2"]


def test_the_topic_can_neither_grow_nor_be_deleted(deployment, rest):
    kept = rest.register("kept", {"title": "kept"})
    with deployment.connect() as connection:
        grown = connection.ask("CreatePartitions", 3, topics=[{"name": "_schemas", "count": 2, "assignments": None}], timeout_ms=30_000)
        deleted = connection.ask("DeleteTopics", 5, topic_names=["_schemas"], timeout_ms=30_000)
    assert (grown.results[0].error_code, deleted.responses[0].error_code) == (INVALID_PARTITIONS, POLICY_VIOLATION)
    assert rest.register("later", {"title": "later"}) > kept
