"""The manifests and the manual's steps on a real API server. Where brokers must run, they are the pods of lib/pods.py."""

import itertools
import json
import re

import pytest
import yaml

from lib.broker import REPOSITORY, wait_for
from lib.certificates import Authority
from lib.control_plane import INSTALL, UPGRADE, ControlPlane, resource
from lib.manifests import KUBERNETES, container, documented, manual_values, only, render, render_secured, transcript
from lib.pods import PodNetwork, admitted_ports, secret, tls_secret

pytestmark = pytest.mark.timeout(1500)
_namespaces = itertools.count()


@pytest.fixture(scope="module")
def control_plane(tmp_path_factory):
    with ControlPlane(tmp_path_factory.mktemp("kubernetes")) as made:
        made.boot()
        yield made


@pytest.fixture
def kube(control_plane):
    control_plane.use_namespace(f"test-{next(_namespaces)}")
    return control_plane


def wait_for_pod(kube: ControlPlane, name: str, condition=bool) -> dict:
    return wait_for(lambda: (pod := kube.get(f"pod {name}")) and condition(pod) and pod, 120, lambda: kube.get("pods,events"), every=0.3)


def test_every_manifest_is_valid_and_restricted(kube, tmp_path):
    render_secured(tmp_path, {"ADMIN_PASSWORD": "any"})
    overlays = tmp_path / "kubernetes/overlays"
    (overlays / "diagnostic").mkdir()
    (overlays / "diagnostic/kustomization.yaml").write_text("{resources: [../../base], components: [../../components/diagnostic-mode]}")
    objects = [item for directory in [KUBERNETES / "base", *overlays.iterdir()] for item in render(directory)]
    objects += yaml.safe_load_all((KUBERNETES / "plain/hanzo-stream.yaml").read_text())
    for values in (
        "diagnosticMode.enabled=true,persistence.existingClaim=data,podSecurityContext.runAsUser=null",
        "replicaCount=3,clusterId=a,rack.topologyKey=zone,capture.enabled=true,capture.tokens.a=1,rest.enabled=true,"
        "listeners.client.protocol=SASL_SSL,sasl.client.users={a},sasl.existingSecret=a,tls.existingSecret=a,image.pullSecrets={a},"
        "sasl.everyUserIsAdmin=true,"
        "metrics.serviceMonitor.enabled=true,objectStore.url=s3://a,objectStore.existingSecret=a,tolerations[0].operator=Exists",
    ):
        objects += yaml.safe_load_all(kube.output(f"helm template orders deploy/helm/hanzo-stream --set '{values}'"))
    for item in objects:
        item["metadata"].pop("namespace", None)
    kube.create(*{json.dumps(item): item for item in objects}.values(), flags="--dry-run=server")
    assert {item["spec"]["minReadySeconds"] for item in objects if item["kind"] == "StatefulSet"} == {30}
    assert container(render(overlays / "pipeline"), "Deployment")["lifecycle"]["preStop"]["exec"]["command"][0] == "sleep"
    assert "PodSecurity" in kube.refusal("kubectl run unrestricted --image=any --dry-run=server")


def enlarge(kube: ControlPlane, name: str) -> None:
    """The manual's commands, on a claim that is bound as a provisioner would."""
    claim = f"pvc data-{name}-0"
    storage_class = wait_for(lambda: kube.get(claim), 120, claim)["spec"]["storageClassName"]
    kube.create(resource("storage.k8s.io/v1", "StorageClass", storage_class, provisioner="none", allowVolumeExpansion=True))
    kube.output(f"kubectl patch {claim} --subresource=status -p 'status: {{phase: Bound}}'")
    patch, orphan = (step.replace("insights-kafka", name).replace(" -n hanzo", "") for step in documented("Enlarge the volumes"))
    wait_for(lambda: kube.run(f"{patch} --dry-run=server").returncode == 0, 120, "admission knows the storage class")
    kube.output(f"{patch}; {orphan}")


def test_from_the_statefulset_of_kafka_to_three_brokers(control_plane):
    kube, base, labels = control_plane, render(KUBERNETES / "base"), {"app": "kafka", "tier": "data"}
    kube.use_namespace("hanzo")
    old, service = only(base, "StatefulSet"), only(base, "Service", "insights-kafka")
    old["spec"] |= {"podManagementPolicy": "OrderedReady", "selector": {"matchLabels": labels}}
    old["spec"]["template"]["metadata"]["labels"] = service["spec"]["selector"] = labels
    kube.create(old, service)
    wait_for_pod(kube, "insights-kafka-0")

    kube.output("kubectl apply -f deploy/kubernetes/adopt.yaml")
    [adopt] = documented("A `bitnami/kafka:3.7` StatefulSet", "moving-from-kafka")
    kube.output(adopt)
    assert container([kube.get("job hanzo-stream-adopt")], "Job")["args"] == ["adopt", "/bitnami/kafka/data"]

    assert "Forbidden" in kube.refusal("kubectl apply -k deploy/kubernetes/base --dry-run=server")
    kube.output("\n".join(documented("Replace an existing StatefulSet")))
    pod = wait_for_pod(kube, "insights-kafka-0", lambda pod: "tier" not in pod["metadata"]["labels"])
    assert kube.get("service insights-kafka")["spec"]["selector"].items() <= pod["metadata"]["labels"].items()
    kube.output("kubectl apply -k deploy/kubernetes/overlays/grow-to-three; kubectl apply -k deploy/kubernetes/overlays/three-brokers")
    wait_for_pod(kube, "insights-kafka-2")
    enlarge(kube, "insights-kafka")
    kube.output("kubectl kustomize deploy/kubernetes/overlays/three-brokers | sed s/50Gi/100Gi/ | kubectl apply -f -")


def test_a_rollback_replaces_a_pod_that_is_not_ready(kube):
    kube.output(f"{INSTALL}; {UPGRADE} --set image.tag=bad-tag")
    wait_for_pod(kube, "orders-0", lambda pod: "bad-tag" in str(pod["spec"]))
    kube.output("helm rollback orders")
    wait_for_pod(kube, "orders-0", lambda pod: "bad-tag" not in str(pod["spec"]))


def test_immutable_fields_of_an_older_release(kube):
    kube.output(f"{INSTALL} --set podManagementPolicy=OrderedReady,persistence.storageClass=fast,persistence.size=1024Mi")
    uid = wait_for_pod(kube, "orders-0")["metadata"]["uid"]
    assert "no effect: image.tags" in kube.output(f"{UPGRADE} --set podManagementPolicy=,image.tags=1")
    assert kube.get("statefulset orders")["spec"]["podManagementPolicy"] == "OrderedReady"
    for values in ("replicaCount=3,clusterId=a", "persistence.size=100Gi"):
        assert "--cascade=orphan" in kube.refusal(f"{UPGRADE} --set {values}")
    kube.output("\n".join(documented("Roll back")))
    assert kube.get("statefulset orders")["spec"]["podManagementPolicy"] == "Parallel"
    enlarge(kube, "orders")
    kube.output(f"{UPGRADE} --set persistence.size=100Gi")
    assert wait_for_pod(kube, "orders-0", lambda pod: pod["metadata"].get("ownerReferences"))["metadata"]["uid"] == uid


def test_the_global_storage_class_of_a_release_whose_claims_have_none(kube):
    def storage_class() -> str | None:
        return kube.get("statefulset orders")["spec"]["volumeClaimTemplates"][0]["spec"].get("storageClassName")

    kube.output(INSTALL)
    notes = kube.output(f"{UPGRADE} --set global.storageClass=fast")
    assert "global storage class has no effect" in notes and storage_class() is None
    kube.output(re.search(r"`(kubectl delete .*)`", notes).group(1))
    assert "WARNING" not in kube.output(UPGRADE) and storage_class() == "fast"
    assert "set persistence.storageClass=fast" in kube.refusal(f"{UPGRADE} --set global.storageClass=slow")


def test_the_manual_of_external_access(kube, tmp_path):
    """Its client's steps are in test_external_access.py."""
    (tmp_path / "deploy").symlink_to(REPOSITORY / "deploy")
    for name, text in {"external.yaml": manual_values("external-access"), "tls-combined.pem": "any", "ca.crt": "any"}.items():
        (tmp_path / name).write_text(text)
    for command, shown in transcript("external-access"):
        if "kcat" not in command:
            assert kube.output(f"cd {tmp_path}; {command}") == shown
    labels = wait_for_pod(kube, "orders-1")["metadata"]["labels"]
    selects = [kube.get(f"service orders-{pod}-external")["spec"]["selector"].items() <= labels.items() for pod in range(3)]
    assert selects == [False, True, False]
    kube.output(f"{UPGRADE} --set externalAccess.enabled=false")
    assert not kube.get("service orders-1-external")


class Release:
    """Runs the brokers of the installed release, and remembers what they have acknowledged."""

    def __init__(self, kube: ControlPlane, network: PodNetwork, *secrets: dict):
        self.kube, self.network, self.secrets = kube, network, secrets
        self.port, self.settings, self.values = 9092, [], set()

    def helm(self, command: str) -> None:
        manifest = json.loads(self.kube.output(f"{command} --output json"))["manifest"]
        self.objects = [*yaml.safe_load_all(manifest.replace(f".{self.kube.namespace}.svc", ".hanzo.svc")), *self.secrets]

    def start(self, *pods: int) -> None:
        self.network.apply(self.objects, *pods)
        self.network.wait_until_ready(container(self.objects)["readinessProbe"]["httpGet"].get("scheme", "http").lower(), *pods)

    def roll(self, command: str) -> None:
        """While each pod is down, the other two must acknowledge a record."""
        self.helm(command)
        assert self.port in admitted_ports(self.objects, {})
        for pod in (2, 1, 0):
            assert self.network.pods[pod].stop() == 0
            self.produce(through=(pod + 1) % 3)
            self.start(pod)

    def run(self, command: str) -> str:
        done = self.network.pods[0].exec(*command.split())
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}{self.network.logs()}"
        return done.stdout

    def kcat(self, *arguments: str, pod: int = 0, stdin: str = ""):
        address = f"orders-{pod}.orders.hanzo.svc.cluster.local:{self.port}"
        return self.network.client("kcat", "-b", address, *self.settings, *arguments, stdin=stdin)

    def produce(self, through: int = 0) -> None:
        value = str(len(self.values))
        done = self.kcat("-P", "-t", "orders", "-Xacks=all", "-Xmessage.timeout.ms=80000", pod=through, stdin=f"{value}\n")
        assert done.returncode == 0, done.stderr + self.network.logs()
        self.values.add(value)

    def check_records(self) -> None:
        assert set(self.kcat("-C", "-t", "orders", "-e", "-m", "60").stdout.split()) == self.values

    def wait_for_brokers(self, count: int) -> None:
        wait_for(lambda: f" {count} brokers:" in self.kcat("-L").stdout, 120, self.network.logs, every=0.2)

    def wait_for_three_voters(self) -> None:
        urls = [f"http://{self.network.address(pod)}:8080/metrics" for pod in range(3)]
        wait_for(lambda: all("kafka_quorum_voters 3" in self.network.curl(url)[1] for url in urls), 120, self.network.logs, every=0.2)


def test_growth_with_a_typo_in_the_cluster_id_and_shrinking(kube, network):
    release = Release(kube, network)
    release.helm(INSTALL)
    release.start()
    release.run("hanzo-stream topics create orders")
    release.produce()
    grow, reassign, finish = documented("Add brokers")

    release.helm(grow.replace("CLUSTER_ID", "typo"))
    network.apply(release.objects, 1, 2)
    for url in (f"http://{network.address(pod)}:8080/readyz" for pod in (1, 2)):
        wait_for(lambda url=url: re.match(r"\(503, .*hanzo.cluster.id", str(network.curl(url))), 120, network.logs, every=0.2)

    release.helm(grow.replace("CLUSTER_ID", release.run("hanzo-stream cluster status").split()[1]))
    release.start(2)
    release.start(1)
    with network.stale_names():
        network.apply(release.objects, 0)
        wait_for(lambda: "new voters" in network.curl(f"http://{network.address(0)}:8080/readyz")[1], 120, network.logs, every=0.2)
    network.wait_until_ready()
    release.wait_for_brokers(3)
    release.run(reassign)
    release.helm(finish)
    release.wait_for_three_voters()

    assert "scaleDownFrom=3" in kube.refusal(f"{UPGRADE} --set replicaCount=1")
    for command in documented("Shrink a release"):
        if command.startswith("helm"):
            release.helm(command)
            assert 9094 in admitted_ports(release.objects, only(release.objects, "StatefulSet")["spec"]["selector"]["matchLabels"])
            assert [network.pods[pod].stop() for pod in (2, 1)] == [0, 0]
            release.start(0)
            release.wait_for_brokers(1)
        else:
            release.run(command)
    release.produce()
    release.check_records()


def test_the_move_to_sasl_and_a_new_password_of_the_brokers(kube, network, tmp_path):
    authority, keys = Authority(tmp_path / "authority"), ("inter-broker-password", "controller-password", "broker-2-password")
    logins = secret("logins", {key: f"the-{key}".encode() for key in ("client-passwords", *keys)})
    release = Release(kube, network, logins, tls_secret(authority, "tls", "*.orders.hanzo.svc.cluster.local"))

    def log_in(user: str, key: str) -> None:
        release.port, release.settings = 9093, ["-Xsecurity.protocol=SASL_SSL", f"-Xssl.ca.location={authority.pem_file}"]
        release.settings += ["-Xsasl.mechanism=PLAIN", f"-Xsasl.username={user}", f"-Xsasl.password=the-{key}"]

    release.helm(f"{INSTALL} --set replicaCount=3,clusterId=new")
    release.start()
    release.wait_for_three_voters()
    release.wait_for_brokers(3)
    release.run("hanzo-stream topics create orders")
    first, *rest = documented("Move from PLAINTEXT to SASL")
    release.roll(first)
    log_in("billing", "client-passwords")
    for command in (*rest, *documented("Change the brokers' password")):
        release.roll(command)
    release.check_records()
    assert "PLAINTEXT" not in str(container(release.objects))
    log_in("inter_broker_user", "inter-broker-password")
    wait_for(lambda: "SASL authentication error" in release.kcat("-L", "-m", "1").stderr, 120, "the old password is refused")
