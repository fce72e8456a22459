"""docs/production-helm.md with MinIO and a real Prometheus. No operator runs: this test configures Prometheus from the rendered objects."""

import base64
import json

import pytest

from lib.broker import wait_for
from lib.control_plane import ControlPlane
from lib.prometheus import PROMETHEUS
from lib.recipe import assert_succeeded, start_bucket, start_page

# There is no kubelet for the API server to forward it to.
EXEC = """
kubectl() {
  [ "$1" = exec ] || { command kubectl "$@"; return; }
  shift; [ "$1" != -i ] || shift
  runc --root=/run/runc --rootless=true exec "$1" "${@:3}"
}
"""
CONSUME_AS_SERVICE = """
    kubectl exec -i orders-0 -- hanzo-stream consume orders --group billing --from-beginning -n 1 --command-config /dev/stdin \\
      <~/orders/billing.properties | grep -x hello
"""
WAIT_FOR_RENEWAL = """
    for pod in 0 1 2; do
      address=orders-$pod.orders.streaming.svc.cluster.local:9092
      until [ "$(openssl s_client -connect $address </dev/null 2>&1 | openssl x509)" = "$(openssl x509 -in ~/orders/tls-combined.pem)" ]; do
        sleep 1
      done
    done
"""
CHECK_GROWTH = """
    [ "$(admin cluster quorum | grep -c ' \\(leader\\|voter\\) ')" = 5 ]
    admin consume orders --from-beginning --exit-at-end | grep -x hello
"""
# The page grows to five brokers: a node for each, with its zone.
NODES = {"a": "a", "b": "b", "c": "c", "d": "a", "e": "b"}


def start_prometheus(kube: ControlPlane, monitor: dict, rules: dict) -> None:
    def secret(reference: dict) -> str:
        return base64.b64decode(kube.get(f"secret {reference['name']}")["data"][reference["key"]]).decode()

    [endpoint] = monitor["endpoints"]
    (kube.directory / "ca.crt").write_text(secret(endpoint["tlsConfig"]["ca"]["secret"]))
    job = {
        "job_name": "serviceMonitor/streaming/orders/0",
        "scheme": endpoint["scheme"],
        "metrics_path": endpoint["path"],
        "tls_config": {"ca_file": "ca.crt", "server_name": endpoint["tlsConfig"]["serverName"]},
        "basic_auth": {name: secret(reference) for name, reference in endpoint["basicAuth"].items()},
        "file_sd_configs": [{"files": ["targets.json"], "refresh_interval": "2s"}],
    }
    for rule in (rule for group in rules["groups"] for rule in group["rules"] if rule.get("for") in ("1m", "2m", "5m")):
        rule["for"] = "10s"

    config = {"global": {"scrape_interval": "2s", "evaluation_interval": "2s"}, "rule_files": ["rules.json"], "scrape_configs": [job]}
    (kube.directory / "rules.json").write_text(json.dumps(rules))
    (kube.directory / "prometheus.json").write_text(json.dumps(config))
    flags = [f"--config.file={kube.directory}/prometheus.json", "--storage.tsdb.path=/run/metrics", "--web.listen-address=localhost:9099"]
    kube.start("prometheus", PROMETHEUS / "prometheus", *flags)


def discover(kube: ControlPlane, monitor: dict) -> None:
    """As the operator labels them: the job is the Service's name."""
    selector = ",".join(f"{name}={value}" for name, value in monitor["selector"]["matchLabels"].items())
    groups = []
    for found in kube.get(f"endpointslices -l {selector}").get("items", []):
        ports = [port["port"] for port in found["ports"] or [] if port["name"] == monitor["endpoints"][0]["port"]]
        targets = [f"{endpoint['addresses'][0]}:{port}" for port in ports for endpoint in found["endpoints"] or []]
        job = found["metadata"]["labels"]["kubernetes.io/service-name"]
        groups.append({"targets": targets, "labels": {"job": job, "namespace": kube.namespace}})
    (kube.directory / "targets.new").write_text(json.dumps(groups))
    (kube.directory / "targets.new").replace(kube.directory / "targets.json")


@pytest.mark.timeout(2400)
def test_the_page_runs_as_written(cluster):
    cluster.use_namespace("streaming")
    start_bucket(cluster)
    after = {
        "topics create": "while [[ $(firing) == *critical* || $(firing) == *KafkaFencedBrokers* ]]; do sleep 1; done",
        "--replicas 2": "wait_for_alert KafkaFencedBrokers; echo hello | admin produce orders --timeout 60s",
        "production user": CONSUME_AS_SERVICE,
        "production renew": WAIT_FOR_RENEWAL,
        "helm upgrade": f"{CHECK_GROWTH} kubectl scale statefulset orders --replicas 0; wait_for_alert KafkaNoBroker",
    }
    recipe = start_page(cluster, "production-helm.md", EXEC, after)

    def rendered(kind: str) -> dict:
        def find() -> list[dict]:
            assert recipe.child.poll() is None, recipe.tail()
            return cluster.get(f"{kind} -l release=kube-prometheus-stack").get("items")

        return wait_for(find, 600, recipe.tail, every=2)[0]["spec"]

    monitor = rendered("servicemonitors")
    start_prometheus(cluster, monitor, rendered("prometheusrules"))

    def has_ended() -> bool:
        discover(cluster, monitor)
        return recipe.child.poll() is not None

    wait_for(has_ended, 1500, recipe.tail, every=2)
    assert_succeeded(recipe)
