"""Every certificate that we generate or advise passes strict X.509 verification, the default since Python 3.13 (issue 120).

The commands are taken from the manual and from the broker's messages.
"""

import os
import re
import ssl
import subprocess
import sys
from pathlib import Path

import pytest
from cryptography import x509

from lib.broker import REPOSITORY, Broker, release_binary
from lib.certificates import Certificates
from lib.ports import free_port
from lib.wire import Connection

# What a system's openssl.cnf may hold. The unusual one encodes names differently, and ties certificates to their CA's serial number.
CONFIGURATIONS = {
    "system": None,
    "empty": "",
    "unusual": """
        [req]
        distinguished_name = req
        string_mask = nombstr
        x509_extensions = extensions
        [extensions]
        basicConstraints = CA:TRUE
        subjectKeyIdentifier = hash
        authorityKeyIdentifier = keyid:always,issuer:always
    """,
}
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
# As deploy/production and security.md of 0.8.0 have them.
OLD_CA = f"openssl req -x509 {NEW_KEY} -days 3650 -subj /CN=my-ca -keyout ca.key -out ca.pem"
OLD_NODE = f"""
    openssl req -x509 -CA ca.pem -CAkey ca.key {NEW_KEY} -days 365 -subj /CN=node -addext subjectAltName=IP:127.0.0.1 \\
      -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth -keyout node.key -out node.crt
    cat node.key node.crt > node-1.pem
"""
SIGNING_REQUEST = f"openssl req -config request.cnf {NEW_KEY} -subj /CN=client -keyout client.key -out client.csr"
PRODUCTION = f"AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret '{REPOSITORY}/deploy/production'"
MACHINES = f"{PRODUCTION} machines out s3://backups/a 127.0.0.1:a localhost:b 127.0.0.3:c"
MISSING_KEY_USAGE = "CA cert does not include key usage extension"
# With an empty configuration, the old commands made no CA that OpenSSL accepts.
old_configurations = pytest.mark.parametrize("shell", ["system", "unusual"], indirect=True)


class Shell:
    """Runs commands in one directory, with one openssl.cnf."""

    def __init__(self, directory: Path, configuration: str | None):
        self.directory = directory
        self.environment = {"PATH": os.environ["PATH"]}
        if configuration is not None:
            (directory / "openssl.cnf").write_text(configuration)
            self.environment["OPENSSL_CONF"] = str(directory / "openssl.cnf")
        (directory / "request.cnf").write_text("[req]\ndistinguished_name=req\n")

    def __call__(self, commands: str) -> subprocess.CompletedProcess[str]:
        bash = ["bash", "-ec", commands]
        done = subprocess.run(bash, cwd=self.directory, env=self.environment, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done.stderr
        return done


@pytest.fixture(params=CONFIGURATIONS)
def shell(request, tmp_path) -> Shell:
    return Shell(tmp_path, CONFIGURATIONS[request.param])


@pytest.fixture(autouse=True)
def this_binary(request):
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("the commands start this repository's binary")


@pytest.fixture
def serve(own_broker):
    """`serve(key_store, ca)` starts a broker whose listener MUTUAL requires client certificates."""

    def start(key_store: Path, ca: Path) -> Broker:
        broker = own_broker(stores(key_store, ca), listeners={"MUTUAL": "SSL"})
        broker.start()
        return broker

    return start


def stores(key_store: Path, ca: Path) -> dict[str, str]:
    return {
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(key_store),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(ca),
        "ssl.client.auth": "required",
    }


def commands_under(page: str, heading: str) -> str:
    """The first code block after the heading, fenced or indented."""
    text = (REPOSITORY / "docs" / page).read_text()
    assert f"# {heading}\n" in text, f"{page} has no section {heading}"
    block = re.search(r"^```sh\n((?s:.*?))^```$|((?:^    .*\n)+)", text.partition(f"# {heading}\n")[2], re.MULTILINE)
    return block[1] or block[2]


def check_output(directory: Path, key_store: Path, ca: Path) -> str:
    """What `server --check` says of a TLS listener with these stores."""
    settings = stores(key_store, ca) | {"listeners": "SSL://127.0.0.1:9093", "inter.broker.listener.name": "SSL"}
    command = [release_binary(), "server", "--check", *(f"--set={key}={value}" for key, value in settings.items())]
    return subprocess.run(command, cwd=directory, env={}, capture_output=True, text=True, timeout=60).stderr


def advice(output: str, introduction: str) -> str:
    found = re.search(f"{introduction}: (.*)", output)
    assert found, output
    return found[1]


def assert_strict(ca: Path, certificate: Path, *purposes: str) -> None:
    for purpose in purposes:
        command = ["openssl", "verify", "-x509_strict", "-check_ss_sig", "-purpose", purpose, "-CAfile", ca, certificate]
        verified = subprocess.run(command, capture_output=True, text=True, timeout=60)
        assert verified.returncode == 0, verified.stdout + verified.stderr

    # OpenSSL overlooks some duplicate extensions that other libraries refuse. This parser raises for each.
    for file in (ca, certificate):
        assert x509.load_pem_x509_certificate(file.read_bytes()).extensions


def assert_serves(broker: Broker, ca: Path, client: Path, name: str = "127.0.0.1") -> None:
    """A request over mutual TLS, with the defaults of Python 3.13. The broker's certificate must have `name`."""
    context = ssl.create_default_context(cafile=ca)
    context.verify_flags |= ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
    context.load_cert_chain(client)

    with Connection(broker.address("MUTUAL")) as connection:
        connection.socket = context.wrap_socket(connection.socket, server_hostname=name)
        assert connection.ask("ApiVersions", 0).error_code == 0


def test_the_certificates_of_the_manual(shell, serve, tmp_path):
    shell(commands_under("security.md", "1. Create the certificates"))
    shell(commands_under("security.md", "Strict verification"))
    shell(SIGNING_REQUEST)
    shell(commands_under("reference/security.md", "Rejected client certificates"))
    shell("cat client.key >> client.pem")

    ca = tmp_path / "ca.pem"
    for node in (1, 2, 3):
        assert_strict(ca, tmp_path / f"node-{node}.pem", "sslserver", "sslclient")
    assert_strict(ca, tmp_path / "client.pem", "sslclient")
    assert_serves(serve(tmp_path / "node-1.pem", ca), ca, tmp_path / "client.pem")


def test_the_certificates_of_machines_and_their_renewal(shell, serve, tmp_path):
    out = tmp_path / "out"
    ca = out / "ca.pem"
    for command in (MACHINES, f"{PRODUCTION} renew out"):
        assert shell(command).stderr == ""
        for host in ("127.0.0.1", "localhost", "127.0.0.3"):
            assert_strict(ca, out / host / "node.pem", "sslserver", "sslclient")

    assert_serves(serve(out / "127.0.0.1/node.pem", ca), ca, out / "localhost/node.pem")


def test_the_certificate_of_helm(shell, serve, tmp_path):
    shell(f"{PRODUCTION} helm out s3://backups/a orders streaming")
    ca, pods = tmp_path / "out/ca.pem", tmp_path / "out/tls-combined.pem"

    assert_strict(ca, pods, "sslserver", "sslclient")
    broker = serve(pods, ca)
    broker.expect_complaint("WARN .*advertises 127.0.0.1, but its certificate is for")
    assert_serves(broker, ca, pods, "orders.streaming.svc")


@old_configurations
def test_a_reissued_ca_cures_clients_and_leaves_the_broker_alone(shell, serve, tmp_path):
    shell(OLD_CA + OLD_NODE + "cp ca.pem brokers-ca.pem")
    ca, old_ca, node = tmp_path / "ca.pem", tmp_path / "brokers-ca.pem", tmp_path / "node-1.pem"
    broker = serve(node, old_ca)
    with pytest.raises(ssl.SSLCertVerificationError, match=f"{MISSING_KEY_USAGE}|Basic Constraints of CA"):
        assert_serves(broker, ca, node)

    # A second run must do no harm.
    for _ in range(2):
        shell(commands_under("security.md", "Reissue a CA"))
        assert_strict(ca, node, "sslserver", "sslclient")
        assert_serves(broker, ca, node)

    # rustls, Go and Java compare more exactly than OpenSSL.
    old, new = (x509.load_pem_x509_certificate(file.read_bytes()) for file in (old_ca, ca))
    assert new.subject.public_bytes() == old.subject.public_bytes()
    assert new.serial_number == old.serial_number

    # Brokers may get the new file too, and brokers with the old one accept what it signs.
    assert_serves(serve(node, ca), ca, node)
    shell(SIGNING_REQUEST)
    shell(commands_under("reference/security.md", "Rejected client certificates"))
    shell("cat client.key >> client.pem")
    assert_serves(broker, ca, tmp_path / "client.pem")


@old_configurations
def test_renew_with_an_old_ca_renews_and_says_how_to_reissue_it(shell, tmp_path):
    shell(f"{MACHINES}; cd out; {OLD_CA}")
    ca, node = tmp_path / "out/ca.pem", tmp_path / "out/localhost/node.pem"
    old_ca = ca.read_text()

    warning = shell(f"{PRODUCTION} renew out").stderr
    assert "Python 3.13" in warning
    assert "docs/security.md#reissue-a-ca" in warning
    assert ca.read_text() == old_ca

    shell("cd out\n" + commands_under("security.md", "Reissue a CA").replace("node-1.pem", "localhost/node.pem"))
    assert_strict(ca, node, "sslserver", "sslclient")
    assert shell(f"{PRODUCTION} renew out").stderr == ""
    assert_strict(ca, node, "sslserver", "sslclient")


def test_the_wrong_key_does_not_replace_the_ca(tmp_path):
    shell = Shell(tmp_path, None)
    shell(OLD_CA + OLD_NODE + "cp node.key ca.key")
    old_ca = (tmp_path / "ca.pem").read_text()

    # As in a terminal, a failed command does not stop the next.
    shell("set +e\n" + commands_under("security.md", "Reissue a CA") + "true")
    assert (tmp_path / "ca.pem").read_text() == old_ca


def test_the_commands_in_the_brokers_warnings(shell, own_broker, tmp_path):
    certificates = Certificates(tmp_path / "certificates")
    server = certificates.server.pem_file
    warnings = check_output(tmp_path, server, REPOSITORY / "crates/security/testdata/stores/trust-of-clients.pem")

    shell(advice(warnings, "create another CA and reissue the certificates"))
    shell(SIGNING_REQUEST)
    shell(advice(warnings, "to issue one"))
    shell("cat client.key >> client.pem")
    assert_strict(tmp_path / "ca.pem", tmp_path / "client.pem", "sslclient")

    broker = own_broker(stores(server, tmp_path / "ca.pem"), listeners={"MUTUAL": "SSL"})
    broker.expect_complaint("WARN .*the trusted certificate CN=ca itself")
    broker.start()
    assert_serves(broker, certificates.authority.pem_file, tmp_path / "client.pem")


def test_the_extensions_advised_for_a_certificate_of_version_1(tmp_path):
    shell = Shell(tmp_path, None)
    shell(commands_under("security.md", "1. Create the certificates"))
    (tmp_path / "client.properties").write_text("security.protocol=SSL\nssl.keystore.type=PEM\nssl.keystore.location=version-1.pem\n")
    (tmp_path / "version-1.pem").write_bytes((REPOSITORY / "crates/security/testdata/stores/plain.pem").read_bytes())
    connection = f"--bootstrap-server 127.0.0.1:{free_port()} --command-config client.properties"
    refusal = shell(f"! '{release_binary()}' topics list {connection}").stderr

    lines = re.findall(r"\w+=\S+", refusal.partition("-extfile")[2].replace("HOST", "localhost"))
    # Not every version of OpenSSL adds this one by itself.
    assert "authorityKeyIdentifier=keyid" in lines, refusal

    (tmp_path / "client.ext").write_text("\n".join(lines))
    shell(SIGNING_REQUEST)
    shell("openssl x509 -req -in client.csr -CA ca.pem -CAkey ca.key -CAcreateserial -extfile client.ext -out client.pem")
    assert_strict(tmp_path / "ca.pem", tmp_path / "client.pem", "sslserver", "sslclient")


def test_the_certificates_of_the_benchmarks(shell, tmp_path):
    program = "import pathlib; from comparison.security import make_certificates; make_certificates(pathlib.Path.cwd())"
    shell(f"PYTHONPATH='{REPOSITORY}/benches' '{sys.executable}' -B -c '{program}'")
    assert_strict(tmp_path / "ca.pem", tmp_path / "server.pem", "sslserver")


def test_the_certificates_of_the_tests(tmp_path):
    certificates = Certificates(tmp_path)
    assert_strict(certificates.authority.pem_file, certificates.server.pem_file, "sslserver")
    assert_strict(certificates.authority.pem_file, certificates.client().pem_file, "sslclient")
