"""Security settings as other people's compose files have them: each starts, or is refused with its true cause."""

import subprocess
from pathlib import Path

import pytest

from lib.broker import release_binary
from lib.certificates import Authority

TWO_NODES = {
    "node.id": "1",
    "process.roles": "broker,controller",
    "controller.quorum.voters": "1@kafka-1:9094,2@kafka-2:9094",
    "controller.listener.names": "CONTROLLER",
    "listeners": "SSL://:9093,CONTROLLER://:9094",
    "advertised.listeners": "SSL://kafka-1:9093",
    "listener.security.protocol.map": "SSL:SSL,CONTROLLER:PLAINTEXT",
    "hanzo.cluster.id": "brought",
    "ssl.keystore.type": "PEM",
    "ssl.truststore.type": "PEM",
}


def run(directory: Path, *words: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run([release_binary(), *words], cwd=directory, env={}, capture_output=True, text=True, timeout=60, check=False)


def check(directory: Path, settings: dict[str, str | Path]) -> subprocess.CompletedProcess[str]:
    return run(directory, "server", "--check", *(f"--set={key}={value}" for key, value in settings.items()))


@pytest.mark.parametrize("hosts", [(), ("kafka-1",)])
def test_a_host_that_is_only_in_the_common_name_gets_a_warning(tmp_path, hosts):
    authority = Authority(tmp_path / "authority")
    stores = {"ssl.keystore.location": authority.issue("kafka-1", hosts=hosts).pem_file, "ssl.truststore.location": authority.pem_file}
    checked = check(tmp_path, TWO_NODES | stores)
    assert checked.returncode == 0 and ("issue one with subjectAltName DNS:kafka-1" in checked.stderr) == (not hosts), checked.stderr
    assert "common name" not in check(tmp_path, TWO_NODES | stores | {"ssl.endpoint.identification.algorithm": ""}).stderr


@pytest.mark.parametrize("prefix", ["", "listener.name.ssl."])
def test_kafkas_other_spellings_are_accepted(tmp_path, prefix):
    authority = Authority(tmp_path / "authority")
    stores = {"ssl.keystore.location": authority.issue("kafka-1").pem_file, "ssl.truststore.location": authority.pem_file}
    for key, given, standard in [
        ("ssl.endpoint.identification.algorithm", "HTTPS ", "https"),
        ("ssl.protocol", "tlsv1.2", "TLSv1.2"),
        ("ssl.protocol", "SSL", "TLS"),
        ("ssl.enabled.protocols", "TLSv1.2, TLSv1.1,TLSv1,TLSv1.2", "TLSv1.2"),
        ("ssl.keymanager.algorithm", "sunx509", "SunX509"),
        ("ssl.trustmanager.algorithm", "pkix", "PKIX"),
        ("sasl.enabled.mechanisms", "PLAIN,PLAIN", "PLAIN"),
    ]:
        checked = check(tmp_path, TWO_NODES | stores | {prefix + key: given})
        assert f"\n{prefix}{key}={standard}\n" in checked.stdout, checked.stderr


def test_a_certificate_of_version_1_is_refused_as_such(tmp_path):
    key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
    script = (
        f"openssl req -x509 {key} -subj /CN=ca -keyout ca.key -out ca.pem"
        f" && openssl req {key} -subj /CN=kafka-1 -keyout own.key -out own.csr"
        " && openssl x509 -req -in own.csr -CA ca.pem -CAkey ca.key -CAcreateserial | cat own.key - >own.pem"
    )
    subprocess.run(script, shell=True, cwd=tmp_path, check=True, capture_output=True)
    refused = check(tmp_path, TWO_NODES | {"ssl.keystore.location": "own.pem", "ssl.truststore.location": "ca.pem"})
    assert refused.returncode == 2 and "X.509 version 1" in refused.stderr and "-extfile" in refused.stderr, refused.stderr
    assert "do not match" not in refused.stderr


def test_inert_keys_warn_and_others_name_their_replacement(tmp_path):
    inert = {"ssl.enabled.mechanisms": "PLAIN,SSL", "sasl.mechanism": "PLAIN", "listener.name.plaintext.sasl.mechanism": "PLAIN"}
    checked = check(tmp_path, inert)
    assert checked.returncode == 0 and all(f"{key} (--set)" in checked.stderr for key in inert), checked.stderr
    for key, said in (("ssl.client.auht", "the nearest key is ssl.client.auth"), ("sasl.kerberos.service.name", "use SCRAM")):
        refused = check(tmp_path, {key: "required"})
        assert refused.returncode == 2 and said in refused.stderr, refused.stderr


def test_a_protocol_in_lower_case_and_a_capitalised_boolean_are_read(own_broker, tmp_path):
    broker = own_broker({})
    broker.start()
    (tmp_path / "client.properties").write_text("security.protocol=plaintext\n")
    (tmp_path / "topics.yaml").write_text("schemas:\n  orders-value: {type: AVRO, text: '\"long\"', protected: False, lenient: True}\n")
    connection = ("--bootstrap-server", broker.bootstrap, "--command-config", "client.properties")
    planned = run(tmp_path, "plan", "topics.yaml", *connection)
    assert planned.returncode == 0 and "+ schema orders-value" in planned.stdout, planned


def test_listener_names_in_lower_case_serve(own_broker, tmp_path):
    broker = own_broker({})
    broker.settings |= {
        "listeners": f"external://{broker.bootstrap},controller://{broker.host}:{broker.controller_port}",
        "advertised.listeners": f"external://{broker.bootstrap}",
        "listener.security.protocol.map": "external:PLAINTEXT,controller:PLAINTEXT",
        "inter.broker.listener.name": "external",
        "controller.listener.names": "controller",
    }
    broker.start()

    created = run(tmp_path, "topics", "create", "orders", "--bootstrap-server", broker.bootstrap)
    assert created.returncode == 0, created
