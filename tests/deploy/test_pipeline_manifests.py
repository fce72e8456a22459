"""Capture, REST produce, the archive and a restore, from the overlay `pipeline` and from the chart (lib/pods.py)."""

import itertools
import json
import re
import shutil
import subprocess
import threading
import time

import kubernetes_validate
import pytest
import yaml

from lib.archive import values, wait_for_archived
from lib.broker import TOOLS, release_binary, wait_for
from lib.certificates import Authority
from lib.manifests import DEPLOY, KUBERNETES, container, only, render, render_secured
from lib.object_store import ACCESS_KEY, SECRET_KEY
from lib.pods import PodNetwork, admitted_ports, secret, tls_secret
from lib.s3_gateway import Gateway
from lib.workload import spawn

KEYS = {"AWS_ACCESS_KEY_ID": ACCESS_KEY.encode(), "AWS_SECRET_ACCESS_KEY": SECRET_KEY.encode()}
ADMIN = ("--command-config", "/etc/hanzo-stream/admin/client.properties")
EVENT = json.dumps({"api_key": "phc_1", "event": "signed_up", "distinct_id": "ada"})


@pytest.fixture(scope="module")
def endpoint(minio, hosts):
    """MinIO, as the pods reach it."""
    gateway = Gateway(minio.port, host=f"{hosts.net}.100")
    gateway.start()
    yield f"http://{gateway.host}:{gateway.port}"
    gateway.stop()


def validate(objects: list[dict]) -> None:
    for item in objects:
        if not item["apiVersion"].startswith("monitoring.coreos.com"):
            kubernetes_validate.validate(item, str(kubernetes_validate.latest_version()), strict=True)


def run(network: PodNetwork, *command: str, stdin: str = "") -> str:
    done = network.pods[0].exec("hanzo-stream", *command, stdin=stdin)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def lose_volume_and_restore(network: PodNetwork, diagnostic: list[dict]) -> None:
    """The image of the tests has no `sleep`, so `restore` is the pod's first process."""
    assert container(diagnostic)["command"] == ["sleep", "infinity"]
    assert not [key for key in container(diagnostic) if key.endswith("Probe")]
    network.pods[0].kill()
    shutil.rmtree(network.pods[0].root / "bitnami/kafka/data")
    network.apply(diagnostic, arguments=["restore"])
    assert network.pods[0].wait() == 0, network.logs()


def test_the_overlay(network, minio, endpoint, tmp_path):
    bucket, authority = minio.bucket(), Authority(tmp_path / "authority")
    names = re.findall(r"\w+", (KUBERNETES / "overlays/secured/passwords.env.example").read_text())
    objects = render_secured(tmp_path, {name: f"{name.lower()}-7" for name in names}, "pipeline")
    validate(objects)
    container(objects)["env"].append({"name": "KAFKA_CFG_HANZO_BACKUP_INTERVAL_MS", "value": "1000"})
    secrets = [
        tls_secret(authority, "insights-kafka-tls", "*.insights-kafka.hanzo.svc", "*.insights-kafka.hanzo.svc.cluster.local"),
        secret("insights-kafka-store", {"url": bucket.url.encode(), "endpoint": endpoint.encode(), **KEYS}),
        secret("insights-capture", {"tokens": b"phc_1:team_1"}),
    ]

    def of_broker(rendered: list[dict]) -> list[dict]:
        return [item for item in rendered if item["metadata"]["name"] != "insights-capture"] + secrets

    network.apply(of_broker(objects))
    network.wait_until_ready("https")
    run(network, "apply", "/etc/hanzo-stream/catalog/topics.yaml", *ADMIN)
    assert "hanzo.archive" in run(network, "topics", "describe", "audit_log", *ADMIN)

    capture = network.apply_deployment(objects + secrets, 1)
    assert admitted_ports(objects, {}, "insights-capture") == {3000}
    labels = only(objects, "Deployment")["spec"]["template"]["metadata"]["labels"]
    assert only(objects, "Service", "insights-capture")["spec"]["selector"] == labels
    assert [file.name for file in (capture.root / "etc/hanzo-stream/tls").iterdir()] == ["ca.crt"]
    url = f"http://{network.address(1)}"
    wait_for(lambda: network.curl(f"{url}:3000/healthz")[0] == network.curl(f"{url}:8080/healthz")[0] == 200, 60, network.logs)
    assert network.curl(f"{url}:3000/e/", "--json", EVENT, "-H", "X-Forwarded-For: 203.0.113.9")[0] == 200, network.logs()
    assert 'hanzo_capture_events_total{result="stored"} 1' in network.curl(f"{url}:8080/metrics")[1]
    stored = json.loads(run(network, "consume", "events_plugin_ingestion", "--from-beginning", "-n", "1", *ADMIN))
    assert (stored["team_id"], stored["data"]["ip"]) == ("team_1", "203.0.113.9")

    run(network, "backup", "now", *ADMIN)
    overlay = tmp_path / "kubernetes/overlays/pipeline/kustomization.yaml"
    overlay.write_text(overlay.read_text().replace("components:\n", "components:\n  - ../../components/diagnostic-mode\n"))
    diagnostic = render(overlay.parent)
    lose_volume_and_restore(network, of_broker(diagnostic))
    network.apply(of_broker(objects))
    wait_for(lambda: network.curl(f"{url}:3000/e/", "--json", EVENT)[0] == 200, 120, network.logs)
    assert "hanzo.archive" in run(network, "topics", "describe", "audit_log", *ADMIN)
    assert stored["id"] in run(network, "consume", "events_plugin_ingestion", "--from-beginning", "--exit-at-end", *ADMIN)


def test_the_overlay_for_one_broker_turns_the_continuous_backup_on():
    objects = render(KUBERNETES / "overlays/continuous-backup")
    validate(objects)
    variables = {variable["name"]: variable.get("value") for variable in container(objects)["env"]}
    assert variables["KAFKA_CFG_HANZO_BACKUP_CONTINUOUS"] == "true" and "KAFKA_CFG_HANZO_STORE_URL" in variables


def chart(*settings: str) -> list[dict]:
    command = [TOOLS / "kubernetes/bin/helm", "template", "orders", DEPLOY / "helm/hanzo-stream", "--namespace", "hanzo"]
    command += ["--set", ",".join(settings)]
    objects = list(yaml.safe_load_all(subprocess.run(command, check=True, capture_output=True, text=True, timeout=60).stdout))
    validate(objects)
    return [*objects, secret("keys", KEYS)]


def test_the_chart(network, minio, endpoint):
    bucket = minio.bucket()
    settings = [
        "capture.enabled=true,capture.tokens.phc_1=7,capture.topic=events,rest.enabled=true",
        f"objectStore.url={bucket.url},objectStore.endpoint={endpoint},objectStore.existingSecret=keys",
        f"objectStore.archiveUrl={bucket.url}/audit,objectStore.tieredStorage=true,objectStore.backupIntervalMs=1000",
        "objectStore.continuousBackup=true",
    ]
    objects = chart(*settings)
    assert {3000, 8082} <= admitted_ports(objects, {})
    network.apply(objects)
    network.wait_until_ready()
    run(network, "topics", "create", "events", "--config", "hanzo.archive=jsonl", "--config", "hanzo.archive.interval.ms=100")
    assert network.curl("http://orders-capture.hanzo.svc:3000/e/", "--json", EVENT)[0] == 200, network.logs()
    records = ("--data", '{"records":[{"value":{"team_id":"rest"}}]}', "-H", "Content-Type: application/vnd.kafka.json.v2+json")
    assert network.curl("http://orders-rest.hanzo.svc:8082/topics/events", *records)[0] == 200, network.logs()
    assert sorted(json.loads(value)["team_id"] for value in values(wait_for_archived(bucket, "events", 2, "audit/"))) == ["7", "rest"]

    run(network, "backup", "now")
    lose_volume_and_restore(network, chart(*settings, "diagnosticMode.enabled=true"))
    network.apply(objects)
    network.wait_until_ready()
    assert len(run(network, "consume", "events", "--from-beginning", "--exit-at-end").splitlines()) == 2


@pytest.mark.parametrize("source", ["overlay", "chart"])
def test_a_pod_restores_its_lost_volume_under_load(network, minio, endpoint, source):
    bucket = minio.bucket()
    if source == "overlay":
        objects, service = render(KUBERNETES / "overlays/restore-if-empty"), "insights-kafka"
        validate(objects)
        objects.append(secret("insights-kafka-store", {"url": bucket.url.encode(), "endpoint": endpoint.encode(), **KEYS}))
    else:
        store = f"objectStore.url={bucket.url},objectStore.endpoint={endpoint},objectStore.existingSecret=keys"
        objects, service = chart(store, "objectStore.continuousBackup=true,objectStore.restoreIfEmpty=true"), "orders"
    network.apply(objects)
    network.wait_until_ready()
    assert "so this is a new cluster" in network.logs()
    run(network, "topics", "create", "events")
    acknowledged, stop = [], threading.Event()

    def produce() -> None:
        for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
            values = [f"{number}-{index}" for index in range(100)]
            command = (release_binary(), "produce", "events", "-b", f"{service}.hanzo.svc:9092", "--timeout", "2s")
            if network.client(*command, stdin="\n".join(values) + "\n").returncode == 0:
                acknowledged.extend((time.monotonic(), value) for value in values)

    def covered_until() -> float:
        asked, lag = time.monotonic(), re.search(r"(?m)^backup .* older than (\S+) s$", run(network, "cluster", "status"))
        return asked - float(lag[1]) - 0.05 if lag else 0

    producing = spawn(produce)
    try:
        wait_for(lambda: len(acknowledged) > 1000 and covered_until() > acknowledged[1000][0], 90, network.logs)
        promised = covered_until()
        network.pods[0].kill()
        shutil.rmtree(network.pods[0].root / "bitnami/kafka/data")
        network.apply(objects)
        restored_at = time.monotonic()
        network.wait_until_ready()
        wait_for(lambda: acknowledged[-1][0] > restored_at, 90, network.logs)
    finally:
        stop.set()
    producing.result()
    assert "was restored at" in run(network, "cluster", "status")
    network.apply(objects)
    network.wait_until_ready()
    assert "the node has data" in network.logs()
    stored = set(run(network, "consume", "events", "--from-beginning", "--exit-at-end").splitlines())
    assert [value for when, value in acknowledged if not promised <= when <= restored_at and value not in stored] == []


def test_a_restore_at_each_start_is_refused_where_it_is_unsafe_and_left_out_for_diagnosis(tmp_path):
    settings = "objectStore.continuousBackup=true,objectStore.restoreIfEmpty=true,objectStore.existingSecret=keys,objectStore.url=s3://a/b"
    for more, reason in [("objectStore.url=file:///mnt", "not mounted"), ("replicaCount=3,clusterId=a", "for one broker")]:
        with pytest.raises(subprocess.CalledProcessError) as refused:
            chart(settings, more)
        assert reason in refused.value.stderr
    overlay = shutil.copytree(KUBERNETES, tmp_path / "kubernetes") / "overlays/restore-if-empty/kustomization.yaml"
    overlay.write_text(overlay.read_text() + "  - ../../components/diagnostic-mode\n")
    for objects in (chart(settings, "diagnosticMode.enabled=true"), render(overlay.parent)):
        assert not only(objects, "StatefulSet")["spec"]["template"]["spec"].get("initContainers")
