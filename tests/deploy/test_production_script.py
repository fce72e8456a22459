"""deploy/production writes what the broker and the chart accept. The suites rollouts and machines run its pages."""

import base64
import os
import re
import subprocess
from pathlib import Path

import pytest
import yaml
from confluent_kafka import Producer
from cryptography import x509

from lib.broker import REPOSITORY, release_binary
from lib.chart import install
from lib.manifests import DEPLOY, environment

ENVIRONMENT = {"PATH": os.environ["PATH"], "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
HOSTS = ["kafka-1:a", "kafka-2:b", "10.0.0.3:c"]


def run(*command) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["unshare", "--net", *command], env=ENVIRONMENT, capture_output=True, text=True, timeout=60)


def names(pem: Path) -> set[str]:
    certificate = x509.load_pem_x509_certificate(pem.read_bytes())
    return {str(name.value) for name in certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value}


def test_the_files_of_machines_pass_the_brokers_check_also_after_a_renewal(tmp_path):
    out = tmp_path / "out"
    assert run(DEPLOY / "production", "machines", out, "s3://backups/a", *HOSTS, "--name", "kafka.example").returncode == 0
    authority, certificate = (out / "ca.key").read_text(), (out / "kafka-1/node.pem").read_text()

    assert "exists" in run(DEPLOY / "production", "machines", out, "s3://backups/a", *HOSTS).stderr
    renewed = run(DEPLOY / "production", "renew", out, "--name=10.0.0.9")
    assert renewed.returncode == 0
    [copy] = re.findall(r"^ +ssh root@kafka-2 (.*) <", renewed.stdout, re.MULTILINE)
    assert f"ssh root@$host {copy} <" in (REPOSITORY / "docs/production-machines.md").read_text()
    assert (out / "ca.key").read_text() == authority
    assert (out / "kafka-1/node.pem").read_text() != certificate

    assert run(DEPLOY / "production", "broker", out, "kafka-4:a").returncode == 0
    assert "exists" in run(DEPLOY / "production", "broker", out, "kafka-4:a").stderr
    assert "node.id=4\nbroker.rack=a\n" in (out / "kafka-4/server.properties").read_text()
    for file in ("kafka-1/server.properties", "kafka-4/server.properties", "clone.properties"):
        assert "\nremote.log.storage.system.enable=true\n" in (out / file).read_text()
    for host in ("kafka-1", "10.0.0.3", "kafka-4"):
        assert names(out / host / "node.pem") == {host, "kafka.example", "10.0.0.9"}

    assert run(DEPLOY / "production", "user", out, "billing").returncode == 0
    registries = "https://kafka-1:8081,https://kafka-2:8081,https://10.0.0.3:8081"
    assert f"\nschema.registry.url={registries}\n" in (out / "billing.properties").read_text()
    lines = (out / "billing.librdkafka.conf").read_text().splitlines()
    # librdkafka checks every key, and loads the CA, before it connects.
    Producer({**dict(line.split("=", 1) for line in lines if line and not line.startswith("#")), "bootstrap.servers": ""})

    for file in out.glob("*/*"):
        file.write_text(file.read_text().replace("/etc/hanzo-stream", str(file.parent)))
    for file in [out / "clone.properties", *out.glob("*/server.properties")]:
        checked = run(release_binary(), "server", "--check", "--config", file, "--data-dir", tmp_path / "data")
        assert checked.returncode == 0, checked.stderr
        assert "certificate" not in checked.stderr


def test_the_values_of_helm_render_without_a_warning(tmp_path):
    assert run(DEPLOY / "production", "helm", tmp_path / "out", "s3://backups/a", "orders", "hanzo").returncode == 0
    objects, notes = install(f"-f {DEPLOY}/helm/hanzo-stream/values-production.yaml -f {tmp_path}/out/values.yaml")
    assert "WARNING" not in notes
    assert environment(objects)["KAFKA_CFG_REMOTE_LOG_STORAGE_SYSTEM_ENABLE"] == "true"


def test_helms_certificate_is_renewed_with_its_names_and_without_the_passwords(tmp_path):
    out = tmp_path / "out"
    assert run(DEPLOY / "production", "helm", out, "s3://backups/a", "orders", "shop", "--name", "*.example").returncode == 0
    old, old_names = (out / "tls-combined.pem").read_bytes(), names(out / "tls-combined.pem")
    assert {"*.example", "orders.shop.svc"} < old_names

    assert f"kubectl replace -f {out}/tls.yaml" in run(DEPLOY / "production", "renew", out).stdout
    [secret] = yaml.safe_load_all((out / "tls.yaml").read_text())
    assert base64.b64decode(secret["data"]["tls-combined.pem"]) == (out / "tls-combined.pem").read_bytes() != old
    assert names(out / "tls-combined.pem") == old_names

    assert run(DEPLOY / "production", "user", out, "billing").returncode == 0
    assert "bootstrap.servers=orders.shop.svc:9092\n" in (out / "billing.properties").read_text()
    for file in ("billing.properties", "billing.librdkafka.conf"):
        assert "schema.registry.url=https://orders-schema-registry.shop.svc:8081\n" in (out / file).read_text()
    for user in ("billing", "admin", "../billing"):
        assert run(DEPLOY / "production", "user", out, user).returncode == 2


@pytest.mark.parametrize("last", ["kafka-3", "kafka-3:9092", "kafka-1:c", "10.0.0.300:c"])
def test_a_wrong_host_leaves_nothing_behind(tmp_path, last):
    assert run(DEPLOY / "production", "machines", tmp_path / "out", "s3://backups/a", *HOSTS[:2], last).returncode == 2
    assert list(tmp_path.iterdir()) == []
