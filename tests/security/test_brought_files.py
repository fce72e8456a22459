"""Configurations and client files as people bring them from Apache Kafka, with real logins. The small inputs are the server's own fixtures."""

import subprocess
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient

from lib.broker import REPOSITORY, HanzoStream, release_binary

BROUGHT = REPOSITORY / "crates/config/testdata/brought"


class WithFile(HanzoStream):
    """Started with a configuration file, whose port is replaced."""

    file = ""

    def command(self) -> list[str]:
        text = (BROUGHT / self.file).read_text().replace("127.0.0.1:22110", self.bootstrap)
        path = self.directory / "server.properties"
        path.write_text(text)
        path.chmod(0o600)
        return [str(release_binary()), "server", "--config", str(path), "--data-dir", str(self.data), "--set", "hanzo.http.listener=", "--set", "hanzo.registry.listener="]


def logs_in(broker: HanzoStream, user: str, password: str) -> bool:
    errors = []
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": user, "sasl.password": password}
    admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0, "error_cb": errors.append, **login})
    for _ in range(300):
        try:
            return bool(admin.list_topics(timeout=0.2).brokers)
        except KafkaException:
            admin.poll(0)
            # Connections are refused until the broker listens.
            if any(error.code() == KafkaError._AUTHENTICATION for error in errors):
                return False
    raise AssertionError("neither let in nor refused")


@pytest.fixture
def broker(request, tmp_path):
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("starts this repository's binary")
    broker = WithFile(tmp_path / "broker")
    yield broker
    broker.kill()


def start(broker: WithFile, file: str) -> None:
    """Without looking whether it serves: that asks without a password."""
    broker.file = file
    with open(broker.log_file, "ab") as log:
        broker.process = subprocess.Popen(broker.command(), stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT, cwd=broker.directory)


def test_a_password_in_utf_8_is_known_as_written_and_as_java_reads_it(broker, tmp_path):
    start(broker, "06-utf8-password-server.properties")
    assert logs_in(broker, "client", "contraseña")
    assert logs_in(broker, "client", "contraseña".encode().decode("latin-1"))
    assert not logs_in(broker, "client", "contrasena")
    client = tmp_path / "client.properties"
    client.write_text((BROUGHT / "06-utf8-password-client.properties").read_text() + f"bootstrap.servers={broker.bootstrap}\n")
    listed = run("topics", "list", "--command-config", client)
    assert listed.returncode == 0, listed.stderr
    broker.stop()


def run(*words: str | Path) -> subprocess.CompletedProcess:
    return subprocess.run([release_binary(), *words], capture_output=True, text=True, timeout=30)


def test_clients_are_read_as_kafkas_tools_read_them(own_broker, tmp_path):
    broker = own_broker()
    broker.start()
    client = tmp_path / "client.properties"
    client.write_text((BROUGHT / "13-client.properties").read_text().replace("127.0.0.1:22200", broker.bootstrap))
    created = run("topics", "create", "from-the-file", "--command-config", client)
    assert created.returncode == 0, created.stderr
    words = (BROUGHT / "12-twice.sh").read_text().replace("127.0.0.1:22200", broker.bootstrap).split()
    again = run(*words)
    assert again.returncode == 0, again.stderr
    broker.stop()


def test_a_client_file_is_refused_for_what_matters():
    placeholder = run("topics", "list", "--command-config", BROUGHT / "02-literal-client.properties")
    assert placeholder.returncode == 2 and "no config provider resolves its placeholder ${env:ADMIN_PW}" in placeholder.stderr, placeholder.stderr
    broker_key = run("topics", "list", "--command-config", BROUGHT / "09-client.properties")
    assert broker_key.returncode == 2 and "ssl.truststore.location: cannot read trust.jks" in broker_key.stderr, broker_key.stderr
