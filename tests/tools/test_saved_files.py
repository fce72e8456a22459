"""Every kind of text file works as editors, Windows and spreadsheets save it. Malformed bytes get a clear error."""

import codecs
import json
import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from lib.broker import release_binary
from lib.certificates import Certificates
from lib.identity_provider import IdentityProvider

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
PASSWORD = "contraseña-of-ada"

WAYS: dict[str, Callable[[str], bytes]] = {
    "UTF-8": lambda text: text.encode(),
    "no final line feed": lambda text: text.rstrip("\n").encode(),
    "Notepad and Excel": lambda text: codecs.BOM_UTF8 + text.replace("\n", "\r\n").encode(),
    "PowerShell": lambda text: codecs.BOM_UTF16_LE + text.replace("\n", "\r\n").encode("utf-16-le"),
    "UTF-16BE": lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
}

# The file under test, a command that reads it, and a part of that command's output.
READERS = [
    ("server.properties", "server --check --config server.properties --data-dir unused", "rack=Zürich"),
    ("server-catalog.yaml", "server --check --config sasl.properties --data-dir unused", "server-catalog.yaml"),
    ("ada.password", "server --check --config sasl.properties --data-dir unused", "server-catalog.yaml"),
    ("topics.yaml", "apply topics.yaml --yes -b {plain} --registry {registry}", "saved"),
    ("order.avsc", "schemas register order order.avsc --registry {registry}", "order"),
    ("order.avsc", "plan topics.yaml --detailed-exitcode -b {plain} --registry {registry}", ""),
    ("ada.password", "users create eve --password-file ada.password -b {plain}", "eve"),
    ("eve.properties", "topics list --command-config eve.properties -b {login}", "saved"),
    ("ada.properties", "topics list --command-config ada.properties -b {login}", "saved"),
    ("secrets.txt", "topics list --command-config provider.properties -b {login}", "saved"),
    ("jaas.conf", "topics list --command-config jaas.properties -b {login}", "saved"),
    ("token", "topics list --command-config token.properties -b {login}", "saved"),
    ("ca.pem", "topics list --command-config ada.properties -b {login}", "saved"),
    ("ca.pem", "topics list --command-config kcat.conf -b {login}", "saved"),
    ("offsets.csv", "groups reset-offsets café --from-file offsets.csv --export -b {plain}", "saved,0,0"),
    (
        "offsets.csv",
        "kafka-consumer-groups --reset-offsets --group café --from-file offsets.csv --dry-run --export --bootstrap-server {plain}",
        "saved,0,0",
    ),
    ("plan.json", "kafka-reassign-partitions --verify --reassignment-json-file plan.json --bootstrap-server {plain}", "saved-0"),
    ("topic.properties", "kafka-configs --alter --topic saved --add-config-file topic.properties --bootstrap-server {plain}", "saved"),
]


@pytest.fixture(scope="module")
def provider():
    return IdentityProvider()


def texts(folder: Path, provider: IdentityProvider) -> dict[str, str]:
    certificates = Certificates(folder / "certificates")
    tls = "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location=ca.pem\n"

    def login(mechanism: str, user: str, password: str) -> str:
        return f'{tls}sasl.mechanism={mechanism}\nsasl.jaas.config={PLAIN} username="{user}" password="{password}";\n'

    return {
        "server.properties": "broker.rack=Zürich\n",
        "sasl.properties": "hanzo.catalog.file=server-catalog.yaml\nlisteners=SASL_PLAINTEXT://127.0.0.1:9092\nsasl.enabled.mechanisms=PLAIN\n",
        "server-catalog.yaml": "credentials:\n  - {username: ada, password_file: ada.password}\n",
        "server.pem": certificates.server.pem_file.read_text(),
        "keys.json": json.dumps(provider.key_set(), indent=1),
        "ada.password": f"{PASSWORD}\n",
        "topics.yaml": "topics:\n  saved: {partitions: 1, schema: order.avsc}\n",
        "order.avsc": '{"type": "record", "name": "Order",\n "doc": "café", "fields": []}\n',
        "ca.pem": certificates.authority.pem_file.read_text(),
        "ada.properties": login("PLAIN", "ada", PASSWORD),
        "eve.properties": login("SCRAM-SHA-256", "eve", PASSWORD),
        "secrets.txt": f"password={PASSWORD}\n",
        "provider.properties": login("PLAIN", "ada", "${file:secrets.txt:password}")
        + "config.providers=file\nconfig.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n",
        "jaas.conf": f'KafkaClient {{\n  {PLAIN} username="ada" password="{PASSWORD}";\n}};\n',
        "jaas.properties": f"{tls}sasl.mechanism=PLAIN\n",
        "token": f"{provider.token(sub='ada')}\n",
        "token.properties": f"{tls}sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file://{folder}/token\n",
        "kcat.conf": f"sasl.username=ada\nsasl.password={PASSWORD}\nsasl.mechanisms=PLAIN\n"
        "security.protocol=sasl_ssl\nssl.ca.location=ca.pem\n",
        "offsets.csv": 'sep=;\nGroup;Topic;Partition;Offset\n"café";saved;0;0\n',
        "plan.json": '{"version": 1,\n "partitions": [{"topic": "saved", "partition": 0, "replicas": [1]}]}\n',
        "topic.properties": "retention.ms=86400000\n",
    }


def hanzo(folder: Path, command: str) -> tuple[int, str]:
    environment = os.environ | {"KAFKA_OPTS": "-Djava.security.auth.login.config=jaas.conf"}
    if command.startswith("server"):
        del environment["KAFKA_OPTS"]
    words = [release_binary(), *command.split()]
    done = subprocess.run(words, cwd=folder, env=environment, input="", capture_output=True, text=True, timeout=120, check=False)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize("way", WAYS)
def test_every_kind_of_file(way, own_broker, provider, tmp_path):
    for name, text in texts(tmp_path, provider).items():
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_bytes(WAYS[way](text))

    settings = {
        "hanzo.catalog.file": str(tmp_path / "server-catalog.yaml"),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:ada;User:eve",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(tmp_path / "server.pem"),
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": f"file://{tmp_path}/keys.json",
        "sasl.oauthbearer.allow.unverified.audience": "true",
        "sasl.oauthbearer.allow.unverified.issuer": "true",
    }
    broker = own_broker(settings, listeners={"LOGIN": "SASL_SSL"})
    broker.start()

    for name, template, expected in READERS:
        command = template.format(plain=broker.bootstrap, login=broker.address("LOGIN"), registry=broker.registry)
        status, output = hanzo(tmp_path, command)
        assert status == 0, f"{command}: {output}"
        assert expected in output, command

        # A last byte of Latin-1 is malformed in each of these encodings, unless the file may be Latin-1.
        saved = (tmp_path / name).read_bytes()
        may_be_latin1 = name.endswith(".properties") and way in ("UTF-8", "no final line feed")
        if not may_be_latin1:
            (tmp_path / name).write_bytes(saved + b"\xe9")
            status, output = hanzo(tmp_path, command)
            # Kafka's own kafka-consumer-groups exits with 0 after an error.
            assert status != 0 or command.startswith("kafka-consumer-groups"), f"{command}: {output}"
            assert "it is not valid UTF-" in output, command
            (tmp_path / name).write_bytes(saved)


@pytest.mark.parametrize(
    ("encoding", "status", "expected"), [("latin-1", 0, "rack=Zürich"), ("utf-16-le", 2, "line 1: the key has a NUL character")]
)
def test_properties_without_a_byte_order_mark(encoding, status, expected, tmp_path):
    (tmp_path / "server.properties").write_text("broker.rack=Zürich\n", encoding=encoding)
    found, output = hanzo(tmp_path, "server --check --config server.properties --data-dir unused")
    assert found == status, output
    assert expected in output
