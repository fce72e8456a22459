"""`hanzo-stream schemas` as people and scripts use it."""

import json
import os
import shutil
import socket
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from lib.broker import release_binary
from lib.certificates import Certificates
from lib.ports import free_port
from lib.terminal import Terminal

ORDER = {"type": "object", "properties": {"id": {"type": "integer"}}, "required": ["id"], "additionalProperties": False}
ORDER_AVRO = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


class Schemas:
    """The command in a folder of schemas."""

    def __init__(self, registry: str | None, folder):
        self.folder = folder
        self.environment = {name: text for name, text in os.environ.items() if not name.startswith("HANZO_STREAM")} | {"HOME": str(folder)}
        if registry:
            self.environment["HANZO_STREAM_REGISTRY"] = registry

    def write(self, name: str, content) -> None:
        (self.folder / name).write_text(content if isinstance(content, str) else json.dumps(content))

    def run(self, *words: str, stdin: str = "", status: int = 0) -> tuple[str, str]:
        done = subprocess.run(
            [release_binary(), "schemas", *words], cwd=self.folder, env=self.environment, input=stdin, capture_output=True, text=True, timeout=120, check=False
        )  # fmt: skip
        assert done.returncode == status, f"{words}: {done.returncode}\n{done.stdout}\n{done.stderr}"
        return done.stdout, done.stderr

    def says(self, *words: str, stdin: str = "") -> str:
        return self.run(*words, stdin=stdin)[0]

    def json(self, *words: str, stdin: str = "", status: int = 0):
        return json.loads(self.run(*words, "--output", "json", stdin=stdin, status=status)[0])

    def refused(self, *words: str, status: int = 1, stdin: str = "") -> str:
        """The one line on stderr."""
        _, errors = self.run(*words, status=status, stdin=stdin)
        assert errors.startswith("hanzo-stream: ") and errors.count("\n") == 1, errors
        return errors


@pytest.fixture
def schemas(deployment, tmp_path) -> Schemas:
    schemas = Schemas(deployment.registry_url(), tmp_path)
    if deployment.tls:
        profiles = tmp_path / ".config" / "hanzo-stream"
        profiles.mkdir(parents=True)
        shutil.copy(deployment.properties(), profiles / "production.properties")
        schemas.environment |= {"HANZO_STREAM_PROFILE": "production", "XDG_CONFIG_HOME": str(profiles.parent)}
    schemas.write("order.json", ORDER)
    schemas.write("order.avsc", ORDER_AVRO)
    schemas.write("changed.json", {**ORDER, "properties": {"id": {"type": "string"}}})
    return schemas


def test_a_schema_from_its_file_to_its_end(schemas):
    subject = "life-value"
    first = schemas.json("register", subject, "order.json")
    assert (first["subject"], first["version"], first["registered"]) == (subject, 1, True)
    assert schemas.says("register", subject, "order.json") == f"{subject} version 1 registered already: id {first['id']}\n"
    text = schemas.says("get", subject)
    assert json.loads(text) == ORDER
    assert schemas.says("get", "--id", str(first["id"])) == text
    # What it prints can be registered as it is.
    assert schemas.json("register", "copy-value", "-", "--type", "json", stdin=text)["id"] == first["id"]
    assert schemas.json("get", subject, "--version", "1")["schemaType"] == "JSON"

    assert schemas.says("check", subject, "order.json") == f"{subject} would accept it\n"
    reasons, errors = schemas.run("check", subject, "changed.json", status=1)
    assert "id" in reasons and errors.count("\n") == 1 and "would be rejected" in errors
    found = schemas.json("check", subject, "changed.json", status=1)
    assert not found["accepted"] and found["reasons"] == reasons.splitlines()
    assert "(error 409)" in schemas.refused("register", subject, "changed.json")

    listed = [line.split() for line in schemas.says("list").splitlines()]
    assert listed[0] == ["SUBJECT", "VERSIONS", "TYPE", "LEVEL"] and [subject, "1", "JSON", "BACKWARD"] in listed
    assert schemas.says("delete", subject) == f"{subject} version 1 deleted\n"
    assert subject not in schemas.says("list")
    assert [subject, "-", "JSON", "BACKWARD", "1"] in [line.split() for line in schemas.says("list", "--deleted").splitlines()]
    assert "--permanent" in schemas.refused("delete", subject)
    # What was deleted softly before, and what was not.
    assert schemas.json("delete", subject, "--permanent") == {"subject": subject, "versions": [1], "permanent": True}
    assert schemas.says("delete", "copy-value", "--version", "latest", "--permanent") == "copy-value version 1 deleted permanently\n"
    assert "-value" not in schemas.says("list", "--deleted")


def test_a_named_cluster_gives_its_own_registry(deployment, schemas):
    del schemas.environment["HANZO_STREAM_REGISTRY"]
    registries = [f"schema registry: {deployment.registry_url(number)}\n" for number in deployment.brokers]
    assert schemas.run("register", "found", "order.json", "--bootstrap-server", deployment.bootstrap)[1] in registries
    schemas.write("cluster.properties", f"{deployment.properties().read_text()}bootstrap.servers={deployment.bootstrap}\n")
    assert schemas.run("delete", "found", "--command-config", "cluster.properties")[1] in registries
    schemas.environment["HANZO_STREAM_BOOTSTRAP"] = deployment.bootstrap
    assert schemas.json("delete", "found", "--permanent")["versions"] == [1]
    if deployment.tls:
        assert "needs DescribeConfigs" in schemas.refused("list", "--command-config", str(deployment.properties("alice")))


def test_a_cluster_without_a_registry_does_not_get_the_default_one(own_broker, tmp_path):
    broker = own_broker({"hanzo.registry.listener": ""})
    broker.start()
    assert "its brokers have none" in Schemas(None, tmp_path).refused("list", "--bootstrap-server", broker.bootstrap)


def test_the_latest_version_is_never_a_deleted_one(schemas):
    schemas.write("wider.json", {**ORDER, "properties": {"id": {"type": "number"}}})
    for file in ("order.json", "wider.json"):
        schemas.run("register", "shrinking", file)
    for version in (2, 1):
        assert schemas.says("delete", "shrinking", "--version", "latest") == f"shrinking version {version} deleted\n"
    schemas.refused("delete", "shrinking", "--version", "latest", "--permanent")
    assert schemas.json("delete", "shrinking", "--permanent")["versions"] == [1, 2]


def test_languages_and_references(schemas):
    schemas.write("avro.json", ORDER_AVRO)
    schemas.write("common.proto", 'syntax = "proto3"; package shop; message Money { int64 cents = 1; }')
    schemas.write("bill.proto", 'syntax = "proto3"; package shop; import "common.proto"; message Bill { Money sum = 1; }')
    for subject, file in [("avro", "order.avsc"), ("avro", "avro.json"), ("common", "common.proto")]:
        assert schemas.json("register", subject, file)["version"] == 1
    reference = ["--reference", "common.proto=common:1"]
    assert schemas.json("register", "bill", "bill.proto", *reference)["version"] == 1
    assert schemas.json("get", "bill")["references"] == [{"name": "common.proto", "subject": "common", "version": 1}]
    assert "import" in schemas.says("get", "bill")
    assert "delete the schemas that reference it first" in schemas.refused("delete", "common")
    types = {listed["subject"]: listed["type"] for listed in schemas.json("list")}
    assert (types["avro"], types["bill"]) == ("AVRO", "PROTOBUF")


def test_objects_may_get_fields_where_that_is_wanted(schemas):
    fields = {"id": {"type": "integer"}}
    for version in (1, 2, 3):
        schemas.write(f"open{version}.json", {"type": "object", "properties": fields | {f"field{n}": {"type": "string"} for n in range(1, version)}})
    schemas.run("register", "growing", "open1.json")
    assert "LENIENT" in schemas.refused("register", "growing", "open2.json")
    assert schemas.json("register", "growing", "open2.json", "--lenient")["version"] == 2
    assert schemas.json("register", "growing", "open3.json")["version"] == 3, "from then on"
    assert "--lenient is for JSON schemas, and order.avsc is AVRO" in schemas.refused("register", "records", "order.avsc", "--lenient", status=2)


def test_mistakes_are_one_line(schemas):
    schemas.write("schema.txt", "{}")
    schemas.write("broken.json", "{")
    schemas.write("empty.json", "\n")
    for words, status, part in [
        (["get", "nobody"], 1, "Subject 'nobody' not found. (error 40401); 'hanzo-stream schemas list' shows"),
        (["get", "--id", "999999"], 1, "40403"),
        (["delete", "nobody"], 1, "40401"),
        (["register", "a/b c?", "broken.json"], 1, "registering broken.json for 'a/b c?'"),
        (["register", "a", "missing.json"], 2, "missing.json: No such file"),
        (["register", "a", "empty.json"], 2, "it is empty"),
        (["register", "a", "schema.txt"], 2, "add --type json, --type avro or --type protobuf"),
        (["register", "a", "-"], 2, "reading standard input"),
    ]:
        assert part in schemas.refused(*words, status=status, stdin="{}")
    for words in (["get"], ["get", ""], ["get", "a", "--version", "0"], ["get", "a", "--id", "1"], ["register", "a", "x.json", "--reference", "x"]):
        schemas.run(*words, status=2)


def test_wrong_addresses_are_one_line(broker, tmp_path):
    schemas = Schemas(broker.registry, tmp_path)
    for words, status, part in [
        (["list", "--registry", "ftp://localhost"], 2, "--registry: it begins neither with http:// nor"),
        (["list", "--registry", "http://ada:lovelace@localhost"], 2, "--registry: it contains a login, which other users could see; write basic.auth"),
        (["list", "--registry", f"http://{broker.bootstrap}"], 3, "closed the connection"),
        (["list", "--registry", f"http://127.0.0.1:{broker.http_port}"], 1, "does not respond like a schema registry: "),
        (["list", "--registry", f"https://127.0.0.1:{broker.registry_port}"], 3, "it does not respond with TLS; if the listener has no TLS, use http://"),
        (["list", "--registry", f"http://127.0.0.1:{free_port()}"], 3, "connection refused; is a schema registry running there?"),
    ]:
        assert part in schemas.refused(*words, status=status, stdin="{}")


def test_only_an_unreachable_address_is_skipped(broker, tmp_path):
    schemas = Schemas(None, tmp_path)
    schemas.run("list", "--registry", f"http://127.0.0.1:{free_port()},{broker.registry}")

    with socket.create_server(("127.0.0.1", 0)) as listener:
        silent = f"127.0.0.1:{listener.getsockname()[1]}"
        schemas.environment |= {"HTTP_PROXY": f"http://{silent}", "NO_PROXY": "", "no_proxy": ""}
        schemas.run("list", "--registry", broker.registry)
        # A handshake that never ends has sent no request.
        schemas.run("list", "--registry", f"https://{silent},{broker.registry}", "--timeout", "3s")
        assert silent in schemas.refused("list", "--registry", f"http://{silent},{broker.registry}", "--timeout", "1s", status=3)


def test_a_subject_of_dots_is_not_a_step_in_the_path(broker, tmp_path):
    schemas = Schemas(broker.registry, tmp_path)
    schemas.write("order.avsc", ORDER_AVRO)
    for subject in (".", ".."):
        schemas.run("register", subject, "order.avsc")
        assert schemas.json("get", subject)["subject"] == subject
        schemas.run("delete", subject, "--permanent", "--yes")


def test_deleting_asks_at_a_terminal(schemas):
    schemas.run("register", "asked", "order.json")
    assert schemas.json("delete", "asked", "--permanent", "--dry-run")["versions"] == [1]
    for answer, left in (("n", True), ("y", False)):
        terminal = Terminal([release_binary(), "schemas", "delete", "asked"], 120, schemas.environment)
        terminal.wait_for("delete subject 'asked' with every version? [y/N]")
        terminal.type(f"{answer}\n")
        assert terminal.finish() == (1 if left else 0)
        assert ("asked" in schemas.says("list")) == left


def test_a_login_over_tls(own_broker, tmp_path):
    certificates = Certificates(tmp_path / "certificates")
    broker = own_broker(
        {
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS;User:admin",
            "listener.name.clients.plain.sasl.jaas.config": f'{PLAIN} user_admin="admin-password";',
            "sasl.enabled.mechanisms": "PLAIN",
            **certificates.pem_settings(),
        },
        listeners={"CLIENTS": "SASL_PLAINTEXT"},
    )
    url = f"https://{broker.host}:{broker.registry_port}"
    broker.settings["hanzo.registry.listener"] = url
    broker.expect_complaint("passwords and tokens are sent unencrypted|authentication failed|denied")
    broker.start()
    schemas = Schemas(None, tmp_path)
    schemas.write("order.avsc", ORDER_AVRO)
    trust = f"schema.registry.url={url}\nssl.truststore.type=PEM\nssl.truststore.location={certificates.authority.pem_file}\n"
    schemas.write("brokers.properties", f'{trust}sasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN} username="admin" password="admin-password";\n')
    schemas.write("confluent.properties", f"{trust}basic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=admin:admin-password\n")
    schemas.write("wrong.properties", f"{trust}basic.auth.user.info=admin:wrong-password\n")
    schemas.write("nobody.properties", trust)
    assert schemas.json("register", "safe", "order.avsc", "--command-config", "brokers.properties")["version"] == 1
    assert "safe" in schemas.says("list", "--command-config", "confluent.properties")
    assert "--command-config names a file with the credentials" in schemas.refused("list", "--command-config", "wrong.properties")
    assert "safe" in schemas.says("list", "--command-config", "nobody.properties"), "the listener PLAINTEXT takes everybody here"
    assert "signed by an untrusted CA" in schemas.refused("list", "--registry", url, status=3)


def test_redirects_are_not_followed(tmp_path):
    asked = []

    class Redirecting(BaseHTTPRequestHandler):
        def do_GET(self):
            asked.append((self.path, self.headers["Authorization"]))
            self.send_response(302)
            self.send_header("Location", "/elsewhere")
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_):
            pass

    server = HTTPServer(("127.0.0.1", 0), Redirecting)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    schemas = Schemas(None, tmp_path)
    schemas.write("login.properties", "basic.auth.user.info=ada:lovelace\n")
    try:
        url = f"http://127.0.0.1:{server.server_port}/registry"
        assert "redirects are not followed" in schemas.refused("list", "--registry", url, "--command-config", "login.properties")
        assert asked == [("/registry/schemas?deleted=false&offset=0&limit=200", "Basic YWRhOmxvdmVsYWNl")]

        # Both lead to the same server, but only the name is known to be loopback.
        login = ("--command-config", "login.properties")
        assert "302 Found" in schemas.refused("list", "--registry", url.replace("127.0.0.1", "localhost"), *login)
        assert "not encrypted" in schemas.refused("list", "--registry", url.replace("127.0.0.1", "0.0.0.0"), *login, status=2)
        assert len(asked) == 2
    finally:
        server.shutdown()
        server.server_close()


def test_the_registry_sees_what_the_command_did(schemas, deployment):
    schemas.run("register", "seen", "order.json")
    assert json.loads(deployment.rest().get("/subjects/seen/versions/latest")["schema"]) == ORDER
