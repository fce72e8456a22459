"""The Helm chart, the plain manifests that are made from it, and the job that looks into a volume of Apache Kafka."""

import shutil
import subprocess
from pathlib import Path

import kubernetes_validate
import pytest
import yaml

from lib.broker import TOOLS, release_binary
from lib.manifests import DEPLOY, KUBERNETES, container, environment, only

VERSION = str(kubernetes_validate.latest_version())
HELM = TOOLS / "kubernetes/bin/helm"
SECURED = [
    "listeners.client.protocol=SASL_SSL", "sasl.client.users={billing,etl}", "sasl.existingSecret=logins", "tls.existingSecret=broker-tls",
    "sasl.everyUserIsAdmin=true", "persistence.existingClaim=data-kafka-0",
]  # fmt: skip


def helm(*settings: str, chart: Path = DEPLOY / "helm/hanzo-stream") -> subprocess.CompletedProcess[str]:
    options = [word for setting in settings for word in ("--set", setting)]
    return subprocess.run([HELM, "template", "orders", chart, *options], capture_output=True, text=True, timeout=60)


def objects(*settings: str) -> list[dict]:
    made = helm(*settings)
    assert made.returncode == 0, made.stderr
    return list(yaml.safe_load_all(made.stdout))


def test_helm_has_nothing_to_say():
    checked = subprocess.run([HELM, "lint", "--strict", DEPLOY / "helm/hanzo-stream"], capture_output=True, text=True, timeout=60)
    assert checked.returncode == 0, checked.stdout


@pytest.mark.parametrize("settings", [[], SECURED, ["config.log\\.retention\\.hours=24"]], ids=["default", "secured", "config"])
def test_what_the_chart_makes_fits_and_the_broker_takes_it(settings, tmp_path):
    made = objects(*settings)
    for item in made:
        kubernetes_validate.validate(item, VERSION, strict=True)
    variables = {**environment(made), "KAFKA_CFG_LOG_DIRS": str(tmp_path / "data"), "KAFKA_CLIENT_PASSWORDS": "one,two"}
    if settings is SECURED:
        # The certificate is a secret of the cluster.
        variables.pop("KAFKA_CFG_SSL_KEYSTORE_TYPE")
        variables |= {"KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"}
        variables = {name: text.removeprefix("https://") for name, text in variables.items()}
    else:
        variables.pop("KAFKA_CLIENT_PASSWORDS")
    arguments = container(made).get("args", ["server"])
    checked = subprocess.run([release_binary(), *arguments, "--check"], env=variables, capture_output=True, text=True, timeout=30)
    assert checked.returncode == 0, checked.stderr
    assert ("log.retention.hours=24" in checked.stdout) == ("args" in container(made))


def test_the_source_file_of_a_mirror_comes_from_a_secret():
    made = objects("mirror.existingSecret=old-kafka")
    assert only(made, "StatefulSet")["spec"]["template"]["spec"]["volumes"] == [{"name": "mirror", "secret": {"secretName": "old-kafka"}}]
    [mount] = [mount for mount in container(made)["volumeMounts"] if mount["name"] == "mirror"]
    assert environment(made)["KAFKA_CFG_HANZO_MIRROR_SOURCE_FILE"] == f"{mount['mountPath']}/source.properties"


def test_a_volume_that_is_there_is_used():
    pod = only(objects(*SECURED), "StatefulSet")["spec"]
    assert "volumeClaimTemplates" not in pod
    assert {"name": "data", "persistentVolumeClaim": {"claimName": "data-kafka-0"}} in pod["template"]["spec"]["volumes"]


@pytest.mark.parametrize("protocol, missing", [("SSL", "set tls.existingSecret"), ("SASL_PLAINTEXT", "set sasl.client.users")])
def test_what_is_missing_is_named(protocol, missing):
    made = helm(f"listeners.client.protocol={protocol}")
    assert made.returncode == 1 and missing in made.stderr


@pytest.mark.parametrize("settings, missing", [
    ("replicaCount=3", "need clusterId"),
    ("replicas=3", "called replicaCount"),
    ("replicaCount=3,clusterId=a,persistence.existingClaim=data", "each replica needs its own"),
])  # fmt: skip
def test_replicas_that_could_not_form_one_cluster_are_refused(settings, missing):
    made = helm(settings)
    assert made.returncode == 1 and missing in made.stderr


@pytest.mark.parametrize("settings, missing", [
    ("capture.enabled=true", "needs tokens"),
    ("capture.enabled=true,capture.tokens=a:b", "needs tokens"),
    ("objectStore.tieredStorage=true", "set objectStore.url"),
    ("objectStore.url=s3://bucket", "needs credentials"),
    ("objectStore.url=az://container,objectStore.existingSecret=keys", "objectStore.azureAccount"),
    ("rest.enabled=true,listeners.client.protocol=SASL_PLAINTEXT,sasl.client.users={a},sasl.existingSecret=a", "needs SASL_SSL"),
])  # fmt: skip
def test_incomplete_capture_rest_and_store_values_are_refused(settings, missing):
    made = helm(settings)
    assert made.returncode == 1 and missing in made.stderr, made.stderr


@pytest.mark.parametrize(
    ("store", "key"),
    [("url=az://c,objectStore.azureAccount=logs", "AZURE_STORAGE_ACCOUNT_KEY"), ("url=gs://b", "GOOGLE_SERVICE_ACCOUNT_KEY")],
)
def test_each_cloud_gets_its_own_credentials(store, key):
    values = f"objectStore.{store},objectStore.continuousBackup=true,objectStore.restoreIfEmpty=true"
    pod = only(objects(f"{values},objectStore.existingSecret=keys"), "StatefulSet")["spec"]["template"]
    for container in pod["spec"]["containers"] + pod["spec"]["initContainers"]:
        secrets = [one["valueFrom"]["secretKeyRef"] for one in container["env"] if "secretKeyRef" in one.get("valueFrom", {})]
        assert secrets == [{"name": "keys", "key": key}]
    assert "azure.workload.identity/use" not in pod["metadata"]["labels"]

    made = objects(f"{values},objectStore.serviceAccountName=stream")
    is_azure = store.startswith("url=az")
    assert environment(made).get("AZURE_STORAGE_ACCOUNT_NAME") == ("logs" if is_azure else None)
    assert ("azure.workload.identity/use" in only(made, "StatefulSet")["spec"]["template"]["metadata"]["labels"]) == is_azure


@pytest.mark.parametrize(
    ("values", "expected"),
    [([], "true"), (["objectStore.continuousBackup=false"], "false"), (["objectStore.backupIntervalMs=0"], "false")],
)
def test_a_store_has_a_continuous_backup_unless_it_is_declined(values, expected):
    variable = "KAFKA_CFG_HANZO_BACKUP_CONTINUOUS"
    assert environment(objects("objectStore.url=s3://b,objectStore.existingSecret=keys", *values))[variable] == expected
    assert variable not in environment(objects(*values))


def test_uploads_raise_only_the_default_request_for_memory():
    def requests(*values: str) -> dict:
        return only(objects(*values), "StatefulSet")["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"]

    backup = "objectStore.url=s3://b,objectStore.existingSecret=keys,objectStore.continuousBackup=true"
    assert requests(backup) == {"memory": "640Mi", "cpu": "100m"}
    assert requests()["memory"] == "256Mi"
    assert requests(backup, "resources.limits.memory=400Mi")["memory"] == "256Mi"
    assert requests(backup, "resources.requests.memory=1Gi")["memory"] == "1Gi"


def test_the_cloud_role_is_used_only_without_a_secret():
    made = objects("objectStore.url=s3://bucket,objectStore.serviceAccountName=stream")
    assert only(made, "StatefulSet")["spec"]["template"]["spec"]["serviceAccountName"] == "stream"
    assert environment(made)["KAFKA_CFG_HANZO_STORE_CREDENTIALS"] == "platform"
    assert "KAFKA_CFG_HANZO_STORE_CREDENTIALS" not in environment(objects("objectStore.url=s3://bucket,objectStore.existingSecret=keys"))


@pytest.mark.parametrize("setting, kind", [("clusterId=7", "text"), ("rack.names=a", "a list"), ("config.log.dir=a", "a single value")])
def test_a_value_of_the_wrong_type_is_refused(setting, kind):
    made = helm(setting)
    assert made.returncode == 1 and f"must be {kind}" in made.stderr


@pytest.mark.parametrize("preset, rule", [("hard", "required"), ("soft", "preferred")])
def test_replicas_are_spread_and_disrupted_one_at_a_time(preset, rule):
    made = objects(*SECURED[:-1], "replicaCount=5,clusterId=a,rack.topologyKey=topology.kubernetes.io/zone", f"podAntiAffinityPreset={preset}")
    for item in made:
        kubernetes_validate.validate(item, VERSION, strict=True)
    spec = only(made, "StatefulSet")["spec"]
    assert (spec["replicas"], spec["podManagementPolicy"]) == (5, "Parallel")
    [term] = spec["template"]["spec"]["affinity"]["podAntiAffinity"][f"{rule}DuringSchedulingIgnoredDuringExecution"]
    [spread] = spec["template"]["spec"]["topologySpreadConstraints"]
    assert term.get("podAffinityTerm", term)["labelSelector"] == spread["labelSelector"] == spec["selector"]
    assert only(made, "PodDisruptionBudget")["spec"] == {"maxUnavailable": 1, "selector": spec["selector"]}


def test_the_usual_values_reach_the_pod():
    made = objects(
        "image.registry=registry.example,image.digest=sha256:1,image.pullSecrets={a},imagePullSecrets[0].name=b,nodeSelector.disk=ssd",
        "tolerations[0].key=kafka,priorityClassName=high,podLabels.team=data,podAnnotations.note=x,serviceAccount.name=stream",
        "podSecurityContext.runAsUser=null,podSecurityContext.fsGroup=7,containerSecurityContext.runAsUser=8,rest.enabled=true",
        "extraVolumes[0].name=extra,extraVolumeMounts[0].name=extra,initContainers[0].name=init,sidecars[0].name=side",
        "replicaCount=3,clusterId=a,affinity.nodeAffinity.any=rule,topologySpreadConstraints[0].maxSkew=2",
    )
    template = only(made, "StatefulSet")["spec"]["template"]
    pod, (broker, sidecar) = template["spec"], template["spec"]["containers"]
    expected = {
        "imagePullSecrets": [{"name": "b"}, {"name": "a"}], "nodeSelector": {"disk": "ssd"}, "tolerations": [{"key": "kafka"}],
        "priorityClassName": "high", "serviceAccountName": "stream", "volumes": [{"name": "extra"}], "initContainers": [{"name": "init"}],
        "topologySpreadConstraints": [{"maxSkew": 2}],
    }  # fmt: skip
    assert {key: pod[key] for key in expected} == expected and set(pod["affinity"]) == {"nodeAffinity", "podAntiAffinity"}
    assert (template["metadata"]["labels"]["team"], template["metadata"]["annotations"]) == ("data", {"note": "x"})
    assert (pod["securityContext"].get("runAsUser"), pod["securityContext"]["fsGroup"], broker["securityContext"]["runAsUser"]) == (None, 7, 8)
    assert broker["image"] == "registry.example/hanzoai/stream@sha256:1" and sidecar == {"name": "side"}
    assert {"name": "extra"} in broker["volumeMounts"] and "preStop" in broker["lifecycle"]
    assert only(objects("podSecurityContext.enabled=false"), "StatefulSet")["spec"]["template"]["spec"]["securityContext"] == {}


def test_labels_and_selectors_are_strings_whatever_they_look_like():
    made = objects("nodeSelector.kafka=true,podLabels.v=1,podAnnotations.scrape=true,tolerations[0].value=true")
    template = only(made, "StatefulSet")["spec"]["template"]
    assert (template["metadata"]["labels"]["v"], template["metadata"]["annotations"]) == ("1", {"scrape": "true"})
    assert (template["spec"]["nodeSelector"], template["spec"]["tolerations"]) == ({"kafka": "true"}, [{"value": "true"}])


def test_only_unknown_values_get_a_warning():
    assert "WARNING" not in helm("config.a=1,nodeSelector.a=b,global.other=1").stdout
    assert "no effect: nodeSelectors, rack.name\n" in helm("nodeSelectors.a=b,rack.name=a").stdout


@pytest.mark.parametrize("settings", [[], [*SECURED[:-1], "replicaCount=3,clusterId=a"]], ids=["defaults", "secured cluster"])
def test_the_reused_values_of_the_previous_release_give_the_same_objects(tmp_path, settings):
    """`helm upgrade --reuse-values` puts the installed chart's defaults in the place of values.yaml."""
    chart = shutil.copytree(DEPLOY / "helm/hanzo-stream", tmp_path / "chart")
    shutil.copy(Path(__file__).with_name("values-0.9.0.yaml"), chart / "values.yaml")
    made = helm(*settings, chart=chart)
    assert made.returncode == 0, made.stderr
    assert list(yaml.safe_load_all(made.stdout)) == objects(*settings)


def test_the_plain_manifests_are_those_of_the_chart():
    shown = (KUBERNETES / "plain/hanzo-stream.yaml").read_text().replace("hanzo-stream/", "")
    plain = list(yaml.safe_load_all(shown))
    made = yaml.safe_load_all(helm("podManagementPolicy=OrderedReady").stdout.replace("orders", "hanzo-stream"))
    assert sorted(plain, key=str) == sorted(made, key=str), "run deploy/kubernetes/render-plain"


def test_the_job_that_looks_into_a_volume(tmp_path):
    job = yaml.safe_load((KUBERNETES / "adopt.yaml").read_text())
    kubernetes_validate.validate(job, VERSION, strict=True)
    [broker] = job["spec"]["template"]["spec"]["containers"]
    arguments = [word.replace("/bitnami/kafka/data", str(tmp_path)) for word in broker["args"]]
    looked = subprocess.run([release_binary(), *arguments], capture_output=True, text=True, timeout=30)
    assert looked.returncode == 2 and str(tmp_path) in looked.stderr, looked


def test_rack_names_replace_the_label_that_older_kubernetes_lacks():
    made = objects("replicaCount=3,clusterId=a,rack.topologyKey=zone,rack.names={a,b,c}")
    [rack] = [entry for entry in container(made)["env"] if entry["name"] == "KAFKA_CFG_BROKER_RACK"]
    assert rack["value"] == "${env:RACK_$(KAFKA_CFG_NODE_ID)}"
    [spread] = only(made, "StatefulSet")["spec"]["template"]["spec"]["topologySpreadConstraints"]
    assert spread["topologyKey"] == "zone"
