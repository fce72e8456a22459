"""The commands log in with the files of other clients: a JAAS file in KAFKA_OPTS, and kcat's configuration."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from lib.broker import TOOLS, release_binary
from lib.certificates import STORE_PASSWORD, Certificates
from lib.commands import run
from lib.production import password

MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SERVER = f'KafkaServer {{\n  {MODULE} username="other" password="other";\n}};\n'
CLIENT = f'KafkaClient {{\n  // For the tools.\n  {MODULE}\n  username="admin"\n  password="{password("admin")}";\n}};\n'


def hanzo(*arguments, options: str = "", status: int = 0) -> str:
    environment = os.environ | {"KAFKA_OPTS": options}
    command = [release_binary(), *arguments]
    done = subprocess.run(command, env=environment, input="", capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == status, done.stdout + done.stderr
    assert password("admin") not in done.stdout + done.stderr
    return done.stdout + done.stderr


def write(path: Path, settings: dict) -> Path:
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return path


@pytest.fixture
def without_login(production, tmp_path) -> list:
    path = tmp_path / "client.properties"
    path.write_text(production.properties().read_text().partition("sasl.jaas.config")[0])
    return ["--bootstrap-server", production.bootstrap, "--command-config", path]


def test_the_tools_log_in_with_the_jaas_file(production, without_login, topic_name, tmp_path):
    topic = production.create_topic(topic_name())
    jaas = tmp_path / "jaas.conf"
    options = f"-Xmx256m -Djava.security.auth.login.config={jaas} -Dlogin=admin"
    jaas.write_text(SERVER + CLIENT.replace('"admin"', '"${login}"'))

    assert topic in run(["env", f"KAFKA_OPTS={options}", TOOLS / "kafka/bin/kafka-topics.sh", "--list", *without_login])
    assert topic in hanzo("kafka-topics", "--list", *without_login, options=options)
    hanzo("kafka-console-producer", "--topic", topic, *without_login, options=options)
    hanzo("schemas", "list", "--registry", production.registry_url(1), *without_login, options=options)

    for encoding, newline in [("utf-8-sig", "\r\n"), ("utf-16", "\r\n"), ("utf-8", "\r")]:
        jaas.write_text(CLIENT + SERVER, encoding=encoding, newline=newline)
        assert topic in hanzo("topics", "list", *without_login, options=options)
    # A login in the properties comes first.
    assert topic not in hanzo("topics", "list", *production.flags("alice"), options=options)


def test_a_bad_jaas_file_matters_only_if_it_is_needed(production, without_login, tmp_path):
    jaas = tmp_path / "jaas.conf"
    options = f"-Djava.security.auth.login.config={jaas}"
    assert f"cannot use {jaas} named by KAFKA_OPTS" in hanzo("topics", "list", *without_login, options=options, status=2)
    hanzo("topics", "list", *production.flags(), options=options)

    for text, error in [
        (SERVER, "no section KafkaClient"),
        (CLIENT.replace("Plain", "Krb5"), "no PlainLoginModule"),
        (CLIENT.replace('";', '"'), "semicolon"),
        (CLIENT.replace(";", ""), "section KafkaClient must end with a semicolon"),
        (CLIENT.replace("};", ""), "a closing brace"),
    ]:
        jaas.write_text(text)
        assert error in hanzo("topics", "list", *without_login, options=options, status=2)


def test_a_login_of_kcat_works(production, topic_name, tmp_path):
    topic = production.create_topic(topic_name())
    secret = 'a"b\\u;c=#\\'
    (tmp_path / "password").write_text(secret)
    production.command("users", "create", "carol", "--password-file", str(tmp_path / "password"))
    production.allow("carol", "--topic", topic, "--operation", "Describe")
    settings = {
        "metadata.broker.list": f"SASL_SSL://{production.bootstrap}",
        "security.protocol": "sasl_ssl",
        "sasl.mechanisms": "SCRAM-SHA-512",
        "sasl.username": "carol",
        "sasl.password": secret,
        "ssl.ca.location": production.ca_file,
    }
    path = write(tmp_path / "kcat.conf", settings)

    # kcat itself gets PLAIN, because brokers refuse the SCRAM nonce of librdkafka before 2.6.1.
    plain = write(tmp_path / "plain.conf", settings | {"sasl.mechanisms": "PLAIN"})
    assert topic in run(["kcat", "-F", plain, "-L", "-m", "60"])
    assert topic in hanzo("topics", "list", "--command-config", plain)
    assert topic in hanzo("topics", "list", "--command-config", path)
    hanzo("schemas", "list", "--registry", production.registry_url(1), "--command-config", path)

    (tmp_path / "empty").touch()
    for change, error in [
        ({"sasl.password": ""}, "needed together"),
        ({"sasl.mechanisms": "GSSAPI"}, "sasl.mechanisms: 'GSSAPI' is not supported"),
        ({"sasl.jaas.config": f"{MODULE};"}, "sasl.password: sasl.jaas.config is given too"),
        ({"ssl.ca.location": tmp_path / "missing"}, "ssl.ca.location: cannot read"),
        ({"ssl.ca.location": tmp_path / "empty"}, "neither a PEM file"),
        ({"ssl.crl.location": "revoked.pem"}, "ssl.crl.location: this security key is not supported"),
    ]:
        assert error in hanzo("topics", "list", "--command-config", write(path, settings | change), status=2)


def test_certificates_of_kcat_work(own_broker, tmp_path):
    certificates = Certificates(tmp_path / "certificates")
    server = {"ssl.keystore.location": str(certificates.server_elsewhere().pem_file), "ssl.client.auth": "required"}
    broker = own_broker(certificates.pem_settings() | server, listeners={"TLS": "SSL"})
    broker.expect_complaint("but its certificate is for")
    broker.start()
    client = certificates.client()
    shutil.copy(certificates.authority.pem_file, tmp_path / "5ed36f99.0")

    def connect(settings: dict, status: int = 0) -> str:
        common = {"security.protocol": "ssl", "ssl.ca.location": tmp_path, "ssl.endpoint.identification.algorithm": "none"}
        path = write(tmp_path / "kcat.conf", common | settings)
        return hanzo("topics", "list", "-b", broker.address("TLS"), "--command-config", path, status=status)

    pair = {"ssl.certificate.location": client.certificate_file, "ssl.key.location": client.key_file}
    assert "host names are not verified" in connect(pair)
    connect(pair | {"ssl.key.location": client.encrypted_pem_file, "ssl.key.password": STORE_PASSWORD})
    connect({"ssl.keystore.location": client.pkcs12_file, "ssl.keystore.password": STORE_PASSWORD})
    assert "is ignored" in connect(pair | {"ssl.ca.location": "probe", "enable.ssl.certificate.verification": "false"}, status=3)
