"""Each manifest's broker runs in its own network namespace and is used from another (lib/pods.py)."""

import json
import re
import shlex
import socket
import subprocess
import threading

import pytest
import yaml

from lib import chart
from lib.broker import wait_for
from lib.certificates import Authority
from lib.manifests import DEPLOY, KUBERNETES, container, only, render, render_secured
from lib.pods import PodNetwork, admitted_ports, content, secret, tls_secret
from lib.ports import free_port

SECURED = KUBERNETES / "overlays/secured"
PASSWORDS = {name: f"{name.lower()}-7" for name in re.findall(r"\w+", (SECURED / "passwords.env.example").read_text())}
FIRST_POD = "insights-kafka-0.insights-kafka.hanzo.svc"
CONSOLE = "http://localhost:8080/api/v1/cluster"


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("authority"))


def with_cluster_id(objects: list[dict], cluster_id: str) -> list[dict]:
    [entry] = [entry for entry in container(objects)["env"] if entry["name"] == "KAFKA_KRAFT_CLUSTER_ID"]
    entry["value"] = cluster_id
    return objects


def output(done: subprocess.CompletedProcess[str]) -> str:
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def deploy(network: PodNetwork, objects: list[dict], *ordinals: int) -> None:
    assert {9092, 8080, 8081} <= admitted_ports(objects, {}) and 9094 not in admitted_ports(objects, {})
    spec = only(objects, "StatefulSet")["spec"]
    assert spec["replicas"] == 1 or 9094 in admitted_ports(objects, spec["template"]["metadata"]["labels"])
    [scheme] = {container(objects)[f"{probe}Probe"]["httpGet"].get("scheme", "HTTP") for probe in ("startup", "liveness", "readiness")}
    network.apply(objects, *ordinals)
    network.wait_until_ready(scheme.lower())


def kcat(bootstrap: str, protocol: str = "PLAINTEXT", authority: Authority | None = None, login: str = "") -> list[str]:
    settings = [f"security.protocol={protocol}"]
    if "SSL" in protocol:
        settings.append(f"ssl.ca.location={authority.pem_file}")
    if "SASL" in protocol:
        user, password = login.split(":")
        settings += ["sasl.mechanism=PLAIN", f"sasl.username={user}", f"sasl.password={password}"]
    return ["kcat", "-b", bootstrap, *(word for setting in settings for word in ("-X", setting))]


def wait_for_brokers(network: PodNetwork, client: list[str]) -> None:
    """New pods are ready while they wait for each other."""
    wait_for(lambda: all("ready: " in pod.log() for pod in network.pods.values()), 60, network.logs)
    wait_for(lambda: f" {len(network.pods)} brokers:" in network.client(*client, "-L").stdout, 60, network.logs, every=0.2)


def check_records(network: PodNetwork, client: list[str]) -> None:
    output(network.client(*client, "-P", "-t", "orders", "-X", "enable.idempotence=true", stdin="one\n"))
    assert output(network.client(*client, "-C", "-t", "orders", "-c", "1", "-X", "fetch.wait.max.ms=10")) == "one\n"


def check_registry(network: PodNetwork, url: str, *options) -> None:
    schema = json.dumps({"schemaType": "JSON", "schema": '{"type": "string"}'})
    status, body = network.curl(f"{url}/subjects/orders-value/versions", "--json", schema, *options)
    assert status == 200 and json.loads(body)["id"] > 0, body


def check_scrape(network: PodNetwork, objects: list[dict]) -> None:
    """As Prometheus would, from the ServiceMonitor alone."""
    [endpoint] = only(objects, "ServiceMonitor")["spec"]["endpoints"]

    def text(key: dict) -> str:
        return content(objects, "Secret", key["name"])[key["key"]]

    name, options = "pod", []
    if tls := endpoint.get("tlsConfig"):
        (network.directory / "ca.crt").write_text(text(tls["ca"]["secret"]))
        login = ":".join(text(endpoint["basicAuth"][part]) for part in ("username", "password"))
        name, options = tls["serverName"], ["--cacert", network.directory / "ca.crt", "--user", login]
    for ordinal in network.pods:
        url = f"{endpoint.get('scheme', 'http')}://{name}:8080{endpoint['path']}"
        status, body = network.curl(url, "--resolve", f"{name}:8080:{network.address(ordinal)}", *options)
        assert status == 200 and "hanzo_build_info" in body, body


def check_console_is_local(network: PodNetwork) -> None:
    assert network.curl(CONSOLE, pod=0)[0] == 200
    assert network.curl(f"http://{network.address(0)}:8080/", "-H", "Host: localhost:8080")[0] == 403


def check_second_pod_is_refused(network: PodNetwork, objects: list[dict]) -> None:
    only(objects, "StatefulSet")["spec"]["replicas"] = 3
    network.apply(objects, 1)
    pod = network.pods[1]
    wait_for(lambda: not pod.is_alive() or "ready: " in pod.log(), 60, pod.log)
    assert "names another pod" in pod.log() and "grow-to-three" in pod.log(), pod.log()
    assert pod.wait() == 2
    assert not list((pod.root / "bitnami/kafka").iterdir())


def test_the_image_without_configuration(network):
    network.run(0, "container", {})
    network.wait_until_ready()
    check_console_is_local(network)
    for host in ("127.0.0.1:18080", "[::1]:8080"):
        assert network.curl(CONSOLE, "-H", f"Host: {host}", pod=0)[0] == 200
    for header in ("Host: other.example", f"Host: {network.address(0)}", "X-Forwarded-For: ::1", "Forwarded: for=unknown", "Via: 1.1 p"):
        status, body = network.curl(CONSOLE, "-H", header, pod=0)
        assert status == 403 and "hanzo.console.hosts" in body, header
    check_registry(network, f"http://{network.address(0)}:8081")


@pytest.mark.parametrize("variables", [{"HANZO_STREAM_IMAGE": ""}, {"KAFKA_CFG_HANZO_REGISTRY_LISTENER": "localhost:8081"}])
def test_only_the_default_of_the_image_opens_the_registry(network, variables):
    network.run(0, "container", {"KAFKA_CFG_LISTENERS": "PLAINTEXT://:9092", **variables})
    network.wait_until_ready()
    assert network.curl("http://localhost:8081/subjects", pod=0)[0] == 200
    assert network.curl(f"http://{network.address(0)}:8081/subjects")[0] == 0


def test_the_registry_is_no_more_open_than_the_kafka_listeners(network):
    network.run(0, "container", {"KAFKA_CFG_LISTENERS": "PLAINTEXT://localhost:9092", "KAFKA_CFG_HANZO_HTTP_LISTENER": ":8080"})
    network.wait_until_ready()
    assert network.curl("http://localhost:8081/subjects", pod=0)[0] == 200
    assert network.curl(f"http://{network.address(0)}:8081/subjects")[0] in (401, 403)


def test_compose(network):
    service = yaml.safe_load((DEPLOY / "compose.yaml").read_text())["services"]["kafka"]
    network.publish({"kafka": 0})
    pod = network.run(0, service["hostname"], service["environment"])
    network.wait_until_ready()
    output(pod.exec(*service["healthcheck"]["test"][1:]))
    check_records(network, kcat("kafka:29092"))
    published = ("--connect-to", "localhost::kafka:")
    assert {"127.0.0.1:8080:8080", "127.0.0.1:8081:8081"} <= set(service["ports"])
    assert network.curl(CONSOLE, *published)[0] == 200
    assert network.curl("http://kafka:8080/")[0] == 403
    check_registry(network, "http://localhost:8081", *published)


def test_the_base_and_its_growth_to_three(network):
    base, client = render(KUBERNETES / "base"), kcat("insights-kafka.hanzo.svc:9092")
    deploy(network, base)
    output(network.pods[0].exec("hanzo-stream", "topics", "create", "orders"))
    check_records(network, client)
    check_registry(network, "http://schema-registry.hanzo.svc:8081")
    check_scrape(network, base)
    check_console_is_local(network)
    check_second_pod_is_refused(network, base)

    cluster_id = output(network.pods[0].exec("hanzo-stream", "cluster", "status")).split()[1]
    growing = with_cluster_id(render(KUBERNETES / "overlays/grow-to-three"), cluster_id)
    deploy(network, growing, 2, 1)
    deploy(network, growing, 0)
    wait_for_brokers(network, client)
    check_records(network, client)


def test_three_brokers(network):
    objects, client = with_cluster_id(render(KUBERNETES / "overlays/three-brokers"), "new"), kcat("insights-kafka.hanzo.svc:9092")
    deploy(network, objects)
    wait_for_brokers(network, client)
    output(network.pods[0].exec("hanzo-stream", "topics", "create", "orders"))
    check_records(network, client)
    check_registry(network, "http://schema-registry.hanzo.svc:8081")
    check_scrape(network, objects)


@pytest.mark.parametrize("overlay", ["secured", "secured-three-brokers"])
def test_the_secured_overlays(network, authority, tmp_path, overlay):
    instructions = (SECURED / "kustomization.yaml").read_text()
    names = re.findall(r"\S+\.hanzo\.svc[\w.]*", instructions)
    objects = [*render_secured(tmp_path, PASSWORDS, overlay), tls_secret(authority, "insights-kafka-tls", *names)]
    deploy(network, objects if overlay == "secured" else with_cluster_id(objects, "new"))
    admin, trust = f"admin:{PASSWORDS['ADMIN_PASSWORD']}", ("--cacert", authority.pem_file)
    client = kcat(f"{FIRST_POD}:9093", "SASL_SSL", authority, admin)
    wait_for_brokers(network, client)
    apply = re.search(r"kubectl exec .* -- (.*)", instructions).group(1).split()
    output(network.pods[0].exec(*apply, "--timeout", "60s"))
    output(network.pods[0].exec("hanzo-stream", "topics", "create", "orders", *apply[-2:]))
    check_records(network, client)
    check_scrape(network, objects)

    subjects, gateway = "https://schema-registry.hanzo.svc:8081/subjects", f"llm-gateway:{PASSWORDS['LLM_GATEWAY_PASSWORD']}"
    assert network.curl(subjects, *trust)[0] == 401
    wait_for(lambda: network.curl(subjects, *trust, "--user", gateway) == (200, '["llm_usage-value"]'), 30, "the gateway sees its subject")
    logins = [("--user", admin), ("--user", gateway), ()]
    assert [network.curl(f"https://{FIRST_POD}:8080/api/v1/cluster", *trust, *login)[0] for login in logins] == [200, 403, 401]
    assert network.curl("https://localhost:8080/api/v1/cluster", "--insecure", pod=0)[0] == 401
    # Through a port-forward too, the console names the listener for other pods.
    page = network.curl("https://localhost:8080/", "--insecure", "--user", admin, pod=0)[1]
    assert re.search(r"Bootstrap servers?: <code>insights-kafka-0\.\S+:9093<", page) and "SASL SCRAM-SHA-512" in page, page
    assert re.search(r"https://insights-kafka-0\.\S+:8081<", page), page


def test_the_plain_manifests(network):
    objects = list(yaml.safe_load_all((KUBERNETES / "plain/hanzo-stream.yaml").read_text()))
    deploy(network, objects)
    check_records(network, kcat("hanzo-stream.hanzo.svc:9092"))
    check_registry(network, "http://hanzo-stream-schema-registry.hanzo.svc:8081")
    check_console_is_local(network)
    check_second_pod_is_refused(network, objects)


def install(protocol: str, values: str) -> tuple[list[dict], str]:
    """The chart's objects and its notes."""
    values += f",listeners.client.protocol={protocol},metrics.serviceMonitor.enabled=true"
    if "SASL" in protocol:
        values += ",sasl.client.users={billing,etl},sasl.existingSecret=logins,sasl.everyUserIsAdmin=true"
    if "SSL" in protocol:
        values += ",tls.existingSecret=tls"
    return chart.install(f"--set {values}")


@pytest.mark.parametrize(
    ("protocol", "values", "racks"),
    [
        ("SASL_SSL", "replicaCount=1", []),
        ("SASL_SSL", "replicaCount=3,clusterId=new,rack.names={zone-a,zone-b}", ["zone-a", "zone-b", "zone-a"]),
        ("PLAINTEXT", "replicaCount=3,clusterId=new,rack.topologyKey=topology.kubernetes.io/zone", ["zone-0", "zone-1", "zone-2"]),
        ("SASL_PLAINTEXT", "replicaCount=1", []),
        ("SSL", "replicaCount=1", []),
    ],
)
def test_the_chart_works_as_its_notes_say(network, authority, protocol, values, racks):
    objects, notes = install(protocol, values)
    logins = {"client-passwords": b"of-billing-1,of-etl-2", "inter-broker-password": b"of-brokers-3", "controller-password": b"of-voters-4"}
    names = ("*.orders.hanzo.svc.cluster.local", "orders-schema-registry.hanzo.svc")
    objects += [secret("logins", logins), tls_secret(authority, "tls", *names)]
    deploy(network, objects)
    client = kcat(re.search(r"Bootstrap servers: (\S+)", notes).group(1), protocol, authority, "etl:of-etl-2")
    wait_for_brokers(network, client)
    status, pod = re.search(r"kubectl exec .*? -- (.*)", notes).group(1), network.pods[0]
    wait_for(lambda: pod.exec(*shlex.split(status)).returncode == 0, 60, lambda: pod.exec(*shlex.split(status)), every=0.2)
    assert re.findall(r"zone-\w", output(pod.exec(*shlex.split(status.replace("status --check", "brokers"))))) == racks
    check_records(network, client)
    check_scrape(network, objects)
    login = ("--user", "etl:of-etl-2") if "SASL" in protocol else ()
    console = re.search(r"console at (\S+):", notes).group(1)
    assert network.curl(console, "--insecure", *login, pod=0)[0] == 200
    if login:
        assert network.curl(console, "--insecure", pod=0)[0] == 401
    if protocol == "SASL_PLAINTEXT":
        assert "registry refuses other pods" in notes
        assert network.curl("http://orders-schema-registry.hanzo.svc:8081/subjects")[0] == 403
    else:
        check_registry(network, re.search(r"Schema registry: (\S+)", notes).group(1), "--cacert", authority.pem_file, *login)


def test_a_voter_name_may_be_unresolved_but_not_another_process(network):
    variables = {"KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@kafka:9094", "KAFKA_CFG_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9094"}
    network.run(0, "first", variables)
    network.wait_until_ready()
    network.publish({"kafka": 0})
    second = network.run(1, "second", variables)
    wait_for(lambda: not second.is_alive() or "ready: " in second.log(), 60, second.log)
    assert "0@kafka:9094 is the address of another process" in second.log()
    assert second.wait() == 2
    assert not list((second.root / "bitnami/kafka").iterdir())


def test_a_sole_bootstrap_controller_counts_as_the_voter(network):
    variables = {"KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": "kafka-0.kafka:9094"}
    pods = [network.run(ordinal, f"kafka-{ordinal}", variables, ["server", "--check"]) for ordinal in (0, 1)]
    assert [pod.wait() for pod in pods] == [0, 2]
    assert "names another pod" in pods[1].log()


def test_a_port_proxy_without_a_backend_is_not_another_voter(own_broker):
    """Docker accepts and closes connections to a published port until the container listens."""
    with socket.create_server(("127.0.0.1", free_port())) as proxy:
        threading.Thread(target=lambda: proxy.accept()[0].close(), daemon=True).start()
        own_broker({"controller.quorum.voters": f"1@127.0.0.1:{proxy.getsockname()[1]}"}).start()
