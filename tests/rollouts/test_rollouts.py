"""The image and the chart under Kubernetes' control plane, scheduler and CoreDNS, with kubelet.py and runc in the place of the nodes."""

import itertools
import json
import sys
from contextlib import contextmanager
from datetime import datetime

import pytest
import yaml

from lib.broker import wait_for
from lib.control_plane import INSTALL, UPGRADE, ControlPlane
from lib.manifests import KUBERNETES, documented

pytestmark = pytest.mark.timeout(1200)
_namespaces = itertools.count()


@pytest.fixture
def kube(cluster):
    cluster.use_namespace(f"test-{next(_namespaces)}")
    yield cluster
    print((cluster.directory / "kubelet.log").read_text())
    cluster.output("kubectl delete statefulsets,deployments --all --cascade=foreground")


def in_pod(kube: ControlPlane, command: str) -> str:
    return kube.output(f"runc --root=/run/runc --rootless=true exec orders-0 {command}")


def roll(kube: ControlPlane, command: str) -> None:
    kube.output(f"{command}; kubectl rollout status statefulset orders --timeout=360s")


def wait_for_log(kube: ControlPlane, pod: str, text: str) -> None:
    log = kube.directory / f"{kube.namespace}-{pod}.log"
    wait_for(lambda: log.exists() and text in log.read_text(), 180, log.read_text, every=0.5)


def resolves_only_to_pods(kube: ControlPlane, name: str) -> bool:
    addresses = {line.split()[0] for line in kube.run(f"getent ahostsv4 {name}").stdout.splitlines()}
    return addresses == {pod["status"].get("podIP") for pod in kube.get("pods")["items"]}


@contextmanager
def load(kube: ControlPlane):
    """Every record that is sent meanwhile is acknowledged, and stored once."""
    bootstrap, stop = f"orders.{kube.namespace}.svc.cluster.local", kube.directory / f"{kube.namespace}-stop"
    in_pod(kube, "kafka-topics.sh --bootstrap-server localhost:9092 --create --topic orders --partitions 6")
    producer = kube.start(f"{kube.namespace}-producer", sys.executable, "tests/rollouts/producer.py", bootstrap, stop)
    try:
        yield
    finally:
        stop.touch()
    assert producer.child.wait(180) == 0, producer.tail()
    summary = json.loads(producer.output().splitlines()[-1])
    print(summary)
    assert summary["acknowledged"] == summary["sent"] > 0

    # CoreDNS can still have a replaced pod's address, and kcat gives up if its first connection times out.
    wait_for(lambda: resolves_only_to_pods(kube, bootstrap), 60, "DNS has the pods' current addresses", every=0.5)
    stored = kube.output(f"kcat -b {bootstrap} -C -t orders -e -m 60")
    assert sorted(map(int, stored.split())) == list(range(summary["sent"]))


def test_a_rollback_ends_a_crash_loop(kube):
    roll(kube, f"{INSTALL} --set podSecurityContext.runAsUser=1000680000,podSecurityContext.fsGroup=1000680000")
    with load(kube):
        kube.output(rf"{UPGRADE} --set 'config.num\.partitions=many'")
        wait_for_log(kube, "orders-0", "num.partitions")
        roll(kube, "helm rollback orders")


def test_growth_survives_a_typo(kube):
    roll(kube, INSTALL)
    grow, reassign, _ = documented("Add brokers")
    with load(kube):
        uid = kube.get("pod orders-0")["metadata"]["uid"]
        kube.output(grow.replace("CLUSTER_ID", "typo"))
        for pod in ("orders-1", "orders-2"):
            wait_for_log(kube, pod, "compare hanzo.cluster.id")
        assert "timed out" in kube.refusal("kubectl rollout status statefulset orders --timeout=45s")
        assert kube.get("pod orders-0")["metadata"]["uid"] == uid
        roll(kube, grow.replace("CLUSTER_ID", in_pod(kube, "hanzo-stream cluster status").split()[1]))
        in_pod(kube, reassign)


@pytest.mark.parametrize("event", ["rollout restart statefulset orders", "delete pod orders-1 orders-2"])
def test_restarts_under_load(kube, event):
    roll(kube, f"{INSTALL} --set replicaCount=3,clusterId=new")
    kube.output("kubectl wait statefulset orders --for=jsonpath={.status.availableReplicas}=3 --timeout=180s")
    with load(kube):
        roll(kube, f"kubectl {event}")
        in_pod(kube, "hanzo-stream cluster status --check --wait 120s")
    if event.startswith("rollout"):
        created = sorted(datetime.fromisoformat(pod["metadata"]["creationTimestamp"]) for pod in kube.get("pods")["items"])
        pause = kube.get("statefulset orders")["spec"]["minReadySeconds"]
        assert all((later - earlier).total_seconds() >= pause for earlier, later in itertools.pairwise(created))


def test_capture_listens_until_its_endpoint_is_removed(kube):
    kube.output("kubectl create secret generic insights-capture --from-literal=tokens=phc_1:7")
    kube.create(*(yaml.safe_load((KUBERNETES / f"components/capture/{name}.yaml").read_text()) for name in ("deployment", "service")))
    kube.output("kubectl rollout status deployment insights-capture --timeout=180s")
    pod = kube.get("pods")["items"][0]
    kube.output(f"kubectl delete pod {pod['metadata']['name']} --wait=false")
    wait_for(lambda: "'terminating': True" in str(kube.get("endpointslices")), 60, "the endpoint is withdrawn")
    wait_for(lambda: kube.run("grep -qsx sleep /proc/[0-9]*/comm").returncode == 0, 60, "the preStop hook runs")
    kube.output(f"curl -q --fail http://{pod['status']['podIP']}:3000/healthz")
