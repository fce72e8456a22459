"""`cluster check` on an open cluster, a secured one and a single broker."""

import json
import re
import subprocess
import tempfile
from pathlib import Path

import pytest

from lib.broker import release_binary, wait_for
from lib.certificates import Authority, Certificates
from lib.cluster import Cluster
from lib.health import http_get
from lib.object_store import Directory
from lib.process import properties


def check(cluster: Cluster, *flags: str, **options) -> dict[str, dict]:
    done = cluster.run("cluster", "check", "--output", "json", *flags, **options)
    report = json.loads(done.stdout)
    assert done.returncode == (0 if report["passed"] else 1), done.stderr
    return {item["name"]: item for item in report["items"]}


def having(state: str, items: dict[str, dict]) -> set[str]:
    """Without the forecast, which depends on what else fills this machine's disk."""
    return {name for name, item in items.items() if item["state"] == state} - {"disk-forecast"}


def test_an_open_cluster_gets_a_remedy_for_each_warning(own_cluster):
    cluster = own_cluster(settings={"default.replication.factor": "1", "min.insync.replicas": "1"})
    cluster.start()
    cluster.create_topic("billing", 1, replicas=1, config={"retention.bytes": str(1 << 60)})

    items = check(cluster)
    warned = having("warning", items)
    assert warned == {"logins", "tls", "acls", "replicas", "min-isr", "racks", "backup", "retention", "metrics"}
    assert all(finding["remedy"] for name in warned for finding in items[name]["findings"])
    assert "CONTROLLER" in str(items["logins"])
    assert "default.replication.factor is 1" in str(items["replicas"])
    assert "topic billing" in str(items["replicas"])
    cluster.command("cluster", "status", "--wait")

    cluster.command(*items["min-isr"]["findings"][0]["remedy"].split()[1:])
    assert check(cluster)["min-isr"]["state"] == "ok"

    for scope, flags in (("in topic billing", ("--topic", "billing")), ("by default", ("--all-brokers",))):
        cluster.command("configs", "alter", *flags, "--set", "unclean.leader.election.enable=true")
        assert f"unclean.leader.election.enable is true {scope}" in str(check(cluster)["min-isr"])

    skip = f"--skip={','.join(warned)},disk-forecast"
    assert "skipped  racks\n" in cluster.command("cluster", "check", skip)
    assert "possible values: logins" in cluster.run("cluster", "check", "--skip", "rack").stderr

    cluster.kill(3)
    done = cluster.run("cluster", "check", skip)
    assert done.returncode == 1
    assert "unknown  certificates   broker 3: " in done.stdout


def test_the_defaults_replicate_enough_and_two_replicas_must_not_both_be_needed(own_cluster):
    cluster = own_cluster()
    cluster.start()
    cluster.command("topics", "create", "orders")
    items = check(cluster)
    assert (items["replicas"]["state"], items["min-isr"]["state"]) == ("ok", "ok")
    assert json.loads(cluster.command("export", "--output", "json"))["topics"]["orders"] == {"partitions": 1, "replication": 3}

    cluster.create_topic("pair", 1, replicas=2, config={"min.insync.replicas": "2"})
    (finding,) = check(cluster)["min-isr"]["findings"]
    assert "every replica must be in sync in topic pair" in finding["message"]

    cluster.command(*finding["remedy"].replace("TOPIC", "pair").split()[1:])
    assert check(cluster)["min-isr"]["state"] == "ok"


def test_a_secured_cluster_passes_and_names_only_what_the_caller_may_describe(own_production, tmp_path):
    cluster = own_production({**Directory(tmp_path / "store").settings(), "hanzo.backup.continuous": "true"})
    for number, broker in cluster.brokers.items():
        broker.settings["broker.rack"] = f"zone-{number}"
    cluster.start()
    cluster.create_topic("orders", 4)
    cluster.scrape()
    cluster.command("cluster", "check", "--wait", "90s", "--skip", "disk-forecast,certificates")

    cluster.create_topic("payroll", replicas=1, config={"min.insync.replicas": "1", "retention.bytes": str(1 << 60)})
    cluster.create_topic("strict", config={"min.insync.replicas": "3"})
    user = cluster.new_user()
    cluster.allow(user, "--cluster", "--operation", "Describe")
    denied = {"state": "unknown", "message": "this needs DescribeConfigs on the cluster", "remedy": None}
    for name, item in check(cluster, user=user).items():
        assert name in ("reachable", "registry", "health") or item["findings"] == [denied]

    cluster.allow(user, "--cluster", "--operation", "DescribeConfigs")
    cluster.allow(user, "--topic", "strict", "--operation", "Describe")
    items = check(cluster, "--skip", "certificates", user=user)
    assert having("warning", items) == {"replicas", "min-isr", "retention"}
    assert "every replica must be in sync in topic strict" in str(items)
    assert "payroll" not in str(items)


def test_a_topic_that_opts_out_of_the_backup_is_named(own_production, tmp_path):
    cluster = own_production({**Directory(tmp_path / "store").settings(), "hanzo.backup.continuous": "true"})
    cluster.start()
    cluster.create_topic("billing_events")

    def backup(**options) -> dict:
        return check(cluster, **options)["backup"]

    def status_line() -> str:
        return json.loads(cluster.command("cluster", "status", "--output", "json"))["backup"]

    wait_for(lambda: backup()["state"] == "ok", 90, backup, every=0.5)
    cluster.command("configs", "alter", "--topic", "billing_events", "--set", "hanzo.backup.enable=false")
    item = backup()
    assert item["state"] == "warning"
    assert "up to date" not in str(item)
    [finding] = [finding for finding in item["findings"] if finding["state"] == "warning"]
    assert finding["message"].startswith("hanzo.backup.enable is false in topic billing_events,")
    exception = "apart from 1 topic with hanzo.backup.enable=false, the object store has every record"
    wait_for(lambda: exception in status_line(), 60, status_line, every=0.5)

    user = cluster.new_user()
    cluster.allow(user, "--cluster", "--operation", "Describe", "--operation", "DescribeConfigs")
    items = check(cluster, user=user)
    assert "hanzo.backup.enable is false in topics that you may not describe" in str(items["backup"])
    assert "billing_events" not in str(items)

    cluster.command(*finding["remedy"].replace("TOPIC", "billing_events").split()[1:])
    wait_for(lambda: backup()["state"] == "ok", 90, backup, every=0.5)


def test_a_single_broker_must_fsync_and_keep_its_backup_on_another_disk(own_cluster, tmp_path):
    settings = {**Directory(tmp_path / "store").settings(), "hanzo.backup.continuous": "true", "hanzo.flush.policy": "never"}
    cluster = own_cluster(count=1, settings=settings)
    cluster.start()

    items = check(cluster)
    assert {"replicas", "backup"} <= having("warning", items)
    assert "hanzo.flush.policy=never" in str(items["replicas"])
    assert "the backup is on the file system of" in str(items["backup"])


def test_the_registry_of_every_broker_is_tested_if_the_client_names_none(own_cluster):
    cluster = own_cluster()
    cluster.start()

    [finding] = check(cluster)["registry"]["findings"]
    assert finding["state"] == "ok"
    assert [broker.registry for broker in cluster.brokers.values() if broker.registry not in finding["message"]] == []


def test_a_ca_that_expires_before_its_certificates_is_named(own_cluster, tmp_path):
    authority = Authority(tmp_path / "ca", "ending", days=10)
    settings = {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(authority.issue("node", days=(-1, 90)).pem_file)}
    settings |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(authority.pem_file)}
    cluster = own_cluster(count=1, settings=settings, listeners={"SSL": "SSL"})
    cluster.start()

    [finding] = check(cluster)["certificates"]["findings"]
    assert finding["state"] == "warning"
    assert re.match(r"the certificate of CA .*CN=ending.* expires at", finding["message"])


@pytest.fixture
def other_disk():
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        yield Path(directory)


def test_a_secured_single_broker_with_a_backup_passes_until_its_certificate_nearly_expires(other_disk, own_broker, tmp_path):
    certificates = Certificates(tmp_path / "certificates")
    key_store = tmp_path / "node.pem"
    key_store.write_bytes(certificates.authority.issue("long", hosts=["127.0.0.1"], days=(-1, 90)).pem_file.read_bytes())
    tls = {"ssl.keystore.type": "PEM", "ssl.keystore.location": key_store, "ssl.truststore.type": "PEM"}
    tls["ssl.truststore.location"] = certificates.authority.pem_file
    settings = {
        **tls,
        **Directory(other_disk / "store").settings(),
        "hanzo.backup.continuous": "true",
        "listener.security.protocol.map": "PLAINTEXT:SSL,CONTROLLER:PLAINTEXT",
        "ssl.client.auth": "required",
        "ssl.principal.mapping.rules": "RULE:^.+$/admin/",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
        "hanzo.http.metrics.auth": "open",
    }
    broker = own_broker(settings)
    broker.expect_complaint("certificate|can be read by")
    broker.launch()
    client = properties(tmp_path / "client.properties", {**tls, "security.protocol": "SSL", "bootstrap.servers": broker.bootstrap})

    def run(*flags: str) -> subprocess.CompletedProcess[str]:
        command = [release_binary(), "cluster", "check", "--command-config", client, *flags]
        return subprocess.run(command, capture_output=True, text=True, timeout=120)

    wait_for(lambda: http_get(broker, "/metrics")[0] == 200, 60, broker.log_tail)
    passed = run("--wait")
    assert passed.returncode == 0, passed.stdout + passed.stderr
    assert "unknown  disk-forecast  there is not enough history yet" in passed.stdout

    broker.stop()
    key_store.write_bytes(certificates.authority.issue("short", hosts=["127.0.0.1"], days=(-1, 20)).pem_file.read_bytes())
    broker.launch()
    wait_for(lambda: "warning  certificates   the certificate of listener" in run().stdout, 60, broker.log_tail)
