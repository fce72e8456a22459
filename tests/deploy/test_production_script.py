"""deploy/production writes what the broker and the chart accept. The suites rollouts and machines run its pages."""

import os
import subprocess

import pytest

from lib.broker import release_binary
from lib.chart import install
from lib.manifests import DEPLOY

ENVIRONMENT = {"PATH": os.environ["PATH"], "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
HOSTS = ["kafka-1:a", "kafka-2:b", "10.0.0.3:c"]


def run(*command) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["unshare", "--net", *command], env=ENVIRONMENT, capture_output=True, text=True, timeout=60)


def test_the_files_of_machines_pass_the_brokers_check_also_after_a_renewal(tmp_path):
    out = tmp_path / "out"
    assert run(DEPLOY / "production", "machines", out, "s3://backups/a", *HOSTS).returncode == 0
    authority, certificate = (out / "ca.key").read_text(), (out / "kafka-1/node.pem").read_text()

    assert "exists" in run(DEPLOY / "production", "machines", out, "s3://backups/a", *HOSTS).stderr
    assert run(DEPLOY / "production", "renew", out).returncode == 0
    assert (out / "ca.key").read_text() == authority
    assert (out / "kafka-1/node.pem").read_text() != certificate

    for file in out.glob("*/*"):
        file.write_text(file.read_text().replace("/etc/hanzo-stream", str(file.parent)))
    for file in [out / "clone.properties", *out.glob("*/server.properties")]:
        checked = run(release_binary(), "server", "--check", "--config", file, "--data-dir", tmp_path / "data")
        assert checked.returncode == 0, checked.stderr
        assert "certificate" not in checked.stderr


def test_the_values_of_helm_render_without_a_warning(tmp_path):
    assert run(DEPLOY / "production", "helm", tmp_path / "out", "s3://backups/a", "orders", "hanzo").returncode == 0
    assert "WARNING" not in install(f"-f {DEPLOY}/helm/hanzo-stream/values-production.yaml -f {tmp_path}/out/values.yaml")[1]


@pytest.mark.parametrize("last", ["kafka-3", "kafka-3:9092", "kafka-1:c", "10.0.0.300:c"])
def test_a_wrong_host_leaves_nothing_behind(tmp_path, last):
    assert run(DEPLOY / "production", "machines", tmp_path / "out", "s3://backups/a", *HOSTS[:2], last).returncode == 2
    assert list(tmp_path.iterdir()) == []
