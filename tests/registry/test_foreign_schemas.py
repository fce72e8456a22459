"""Schemas, input and query parameters as they come from Confluent's registry and its clients (issue 142)."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qs, urlsplit

import pytest

ADDRESS = {"type": "record", "name": "Address", "fields": [{"name": "zip", "type": "int"}]}
EVENT = """syntax = "proto3"; import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
message Event { google.protobuf.Timestamp at = 1; google.protobuf.StringValue note = 2; int32 count = 3; }"""


def order(address) -> dict:
    return {"type": "record", "name": "Order", "fields": [{"name": "to", "type": address}]}


@pytest.fixture
def node(shared_one_node):
    return shared_one_node


@pytest.fixture
def old_registry():
    """The address of a registry that only lists versions, and that list."""
    versions = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            url = urlsplit(self.path)
            if url.path == "/schemas":
                status, response = 200, versions[int(parse_qs(url.query)["offset"][0]) :]
            else:
                status, response = 404, {"error_code": 40408, "message": "no level"}
            body = json.dumps(response).encode()
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.send_header("Connection", "close")
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", versions
        server.shutdown()


def test_an_import_copies_what_it_cannot_parse_and_names_it(node, old_registry):
    url, versions = old_registry

    def add(subject: str, schema_type: str, schema: str) -> None:
        versions.append(
            {"subject": f":.old:{subject}", "version": 1, "id": 11 + len(versions), "schemaType": schema_type, "schema": schema}
        )

    add("first", "AVRO", '"string"')
    add("second", "PROTOBUF", 'edition = "2023";')
    add("third", "JSON", "{}")
    command = ("schemas", "import", url, "--registry", node.registry_url())

    report = node.command(*command)
    assert "versions 3," in report
    assert report.count("cannot validate") == 1
    assert "cannot validate or decode records: :.old:second version 1, id 12" in report
    for version in versions:
        assert node.rest().get(f"/schemas/ids/{version['id']}?subject=:.old:")["schema"] == version["schema"]

    add("plugin", "XML", "<a/>")
    add("last", "AVRO", '"int"')
    done = node.run(*command, "--output=json")
    assert done.returncode == 1, done.stderr
    report = json.loads(done.stdout)
    assert (report["imported"], report["present"]) == (1, 3)
    assert [[problem["id"] for problem in report[kind]] for kind in ("cannot_validate", "refused")] == [[12], [14]]


def test_query_parameters_are_honoured(node):
    rest = node.rest()
    rest.register(":.shop:address", ADDRESS, "AVRO")
    references = [{"name": "Address", "subject": "address", "version": 1}]
    rules = {"domainRules": [{"name": "check", "type": "CEL"}]}
    assert rest.register(":.shop:order", order("Address"), "AVRO", references=references, ruleSet=rules) == 2

    inline = {"schema": json.dumps(order(ADDRESS))}
    for path in ("/subjects/:.shop:order", "/subjects/:.shop:order/versions"):
        status, found = rest.ask("POST", f"{path}?format=resolved", inline)
        assert (status, found["id"], json.loads(found["schema"])) == (200, 2, order(ADDRESS))
    assert rest.get("/subjects/:.shop:order/versions/1/schema?format=resolved&unknown=1") == order(ADDRESS)

    found = rest.get("/schemas/ids/2?subject=:.shop:&fetchMaxId=true&referenceFormat=qualified")
    assert (found["maxId"], found["references"][0]["subject"]) == (2, ":.shop:address")
    assert rest.get("/contexts?contextPrefix=.sh") == [".shop"]
    assert [version["subject"] for version in rest.get("/schemas?ruleType=CEL")] == [":.shop:order"]

    assert rest.ask("POST", "/subjects/:.shop:order/versions?force=true", {"schema": '"int"'})[0] == 200
    assert rest.ask("DELETE", "/subjects/:.shop:order/versions/1")[0] == 200
    assert rest.get("/subjects/:.shop:order/versions?deletedAsNegative=true") == [-1, 2]
    users = "/subjects/:.shop:address/versions/1/referencedby"
    assert (rest.get(users), rest.get(f"{users}?deleted=true")) == ([], [2])


def test_force_needs_the_permission_to_turn_the_check_off(production, topic_name):
    topic, user = topic_name(), production.new_user()
    production.allow(user, "--operation", "Write", "--topic", topic)
    rest = production.rest(user)
    rest.register(f"{topic}-value", '"string"', "AVRO")

    forced = ("POST", f"/subjects/{topic}-value/versions?force=true", {"schema": '"int"'})
    assert rest.refused(*forced)[1] == 40301
    production.allow(user, "--operation", "AlterConfigs", "--topic", topic)
    assert rest.ask(*forced)[0] == 200


def test_standard_protobuf_json_is_produced_and_filtered(node, topic_name):
    topic = node.create_topic(topic_name())
    node.rest().register(f"{topic}-value", EVENT, "PROTOBUF")

    lines = ['{"at":"2026-03-01T12:00:00Z","note":"x","count":1.0}', '{"note":{"value":"y"}}']
    done = node.run("produce", topic, "--schema", stdin="\n".join(lines))
    assert done.returncode == 0, done.stderr

    for where in ("note=x", "note.value=x"):
        found = node.command("consume", topic, "-e", "--decode", "--where", where)
        assert json.loads(found) == {"at": {"seconds": 1772366400, "nanos": 0}, "note": {"value": "x"}, "count": 1}
