"""`cluster bundle` has the cluster's state, names what it lacks, and has no secret and no record."""

import io
import json
import subprocess
import tarfile

import pytest

from lib.broker import release_binary, wait_for
from lib.group_members import BareGroup
from lib.ports import free_port
from lib.router import SECONDS, Router

pytestmark = pytest.mark.timeout(600)

SECRETS = {
    "delegation.token.secret.key": "canary-token-key",
    "hanzo.capture.tokens": "canary-capture:1",
    "plugin.setting": "canary-unknown-key",
    # Never contacted. Brokers do not treat these keys as sensitive.
    "sasl.oauthbearer.expected.issuer": "https://canary-user:canary/pass@localhost/canary-path?key=canary-query",
    "sasl.oauthbearer.expected.audience": "app://audience?signature=canary-signature",
}


def unpacked(archive: bytes) -> dict[str, str]:
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        return {member.name.partition("/")[2]: tar.extractfile(member).read().decode() for member in tar}


def missing(files: dict[str, str]) -> dict[str, str]:
    return {entry["file"]: entry["reason"] for entry in json.loads(files["manifest.json"])["missing"]}


def bundle(cluster, timeout: str = "60s", **options) -> dict[str, str]:
    """The files of a new bundle, after a search for every canary."""
    path = cluster.directory / "bundle.tar.gz"
    path.unlink(missing_ok=True)
    done = cluster.run("cluster", "bundle", path, "--timeout", timeout, broker=1, **options)
    assert done.returncode == 0, done.stderr
    assert path.stat().st_mode & 0o777 == 0o600
    files = unpacked(path.read_bytes())
    assert all(file in done.stderr for file in missing(files))
    # The production cluster's passwords end with "-secret".
    for secret in ("canary", "-secret", "PRIVATE KEY", "LoginModule"):
        assert [(name, line) for name, text in files.items() for line in text.splitlines() if secret in line] == []
    return files


def plant_canaries(cluster) -> None:
    schema = {"type": "object", "description": "canary-schema", "properties": {"n": {"type": "integer"}}}
    cluster.rest().register("orders-value", schema)
    cluster.create_topic("orders")
    produce = ("produce", "orders", "--key-separator", "|", "--header", "h=canary-header", "--timeout", "60s")
    assert cluster.run(*produce, stdin='canary-key|{"text": "canary-value"}\n' * 3).returncode == 0
    cluster.command("topics", "alter", "orders", "--config", "hanzo.validation=reject")
    assert cluster.run(*produce, stdin='canary-key|{"n": "canary-invalid"}').returncode == 1
    assert cluster.run("users", "create", "ada", "--password-file", "-", stdin="canary-scram").returncode == 0
    with Router(cluster.connect, cluster.running()) as router:
        group = BareGroup(router, "billing", "orders")
        row = {"partition_index": 0, "committed_offset": 1, "committed_leader_epoch": -1, "committed_metadata": "canary-metadata"}
        fields = {"group_id": "billing", "generation_id_or_member_epoch": -1, "topics": [{"name": "orders", "partitions": [row]}]}
        assert group.ask("OffsetCommit", 9, lambda it: it.topics[0].partitions[0], **fields).error_code == 0
        assert group.join("member-one").error_code == 0
    assert cluster.run("topics", "list", user="canary-login").returncode == 1
    assert cluster.run("topics", "describe", "canary-denied", user="bob").returncode == 1
    # The commands that a bundle is made of do show some of them.
    assert "canary-query" in cluster.command("configs", "describe", "--broker", "1")
    wait_for(lambda: "canary" in cluster.command("cluster", "status"), SECONDS, "the status quotes a rejected client")


def test_a_cluster_that_is_healthy_and_then_half_down(own_production):
    cluster = own_production(SECRETS | {"group.consumer.session.timeout.ms": "600000", "group.consumer.max.session.timeout.ms": "600000"})
    cluster.start()
    plant_canaries(cluster)

    files, coordinator = bundle(cluster), cluster.coordinator("billing")
    assert missing(files) == {}
    assert [(group["group"], group["lag"]) for group in json.loads(files[f"brokers/{coordinator}/groups.json"])] == [("billing", 2)]
    assert "member-one" in files[f"brokers/{coordinator}/members.json"]
    assert "User:node" in files["acls.json"] and "hanzo.validation" in files["topic-configs.json"]
    for number in cluster.brokers:
        assert "hanzo_build_info" in files[f"brokers/{number}/metrics.txt"]
        assert "https://[redacted]@localhost/[redacted]" in files[f"brokers/{number}/config.json"]

    assert "CLUSTER_AUTHORIZATION_FAILED" in missing(bundle(cluster, user="bob"))["brokers/1/config.json"]

    # Without a quorum nobody fences the dead brokers, so the command waits for them until its timeout.
    cluster.kill(2, 3)
    timeouts = (f"{seconds}s" for seconds in range(6, 100, 6))
    expected = {"status.json", "topics.json", "brokers/1/config.json", "brokers/4/log-dirs.json", "brokers/4/metrics.txt"}

    def with_survivors() -> dict[str, str] | None:
        files = bundle(cluster, next(timeouts))
        return files if expected <= set(files) else None

    files = wait_for(with_survivors, 2 * SECONDS, "the bundle has the files of the running brokers")
    assert not json.loads(files["status.json"])["healthy"]
    for number in (2, 3):
        assert any(file.startswith(f"brokers/{number}") for file in missing(files))


def test_where_the_archive_is_written(broker, tmp_path):
    def run(*words: str, server: str = broker.bootstrap, timeout: str = "60s"):
        command = [release_binary(), "cluster", "bundle", *words, "-b", server, "--timeout", timeout]
        return subprocess.run(command, check=False, cwd=tmp_path, capture_output=True, timeout=180)

    assert "status.json" in unpacked(run("-").stdout)
    assert run(server=f"127.0.0.1:{free_port()}", timeout="200ms").returncode == 3
    assert list(tmp_path.iterdir()) == []
    path = tmp_path / json.loads(run("-o", "json").stdout)["file"]
    content = path.read_bytes()
    assert (run(path.name).returncode, path.read_bytes()) == (2, content)
