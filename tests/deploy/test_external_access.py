"""The chart's listener for clients outside Kubernetes, used from a network that reaches only its Services (lib/outside.py)."""

import json
import re
import shutil

import kubernetes_validate
import pytest

from lib.broker import wait_for
from lib.certificates import Authority
from lib.chart import install, refusal
from lib.manifests import container, environment, manual_values, only, transcript
from lib.outside import Outside, admitted_from, external_services
from lib.pods import admitted_ports, secret, tls_secret

SECRETS = "--set sasl.client.users={billing},sasl.existingSecret=logins,sasl.everyUserIsAdmin=true,tls.existingSecret=tls"
ENABLED = f"{SECRETS} --set externalAccess.enabled=true"
SERVICE = "--set externalAccess.service"
NAMED = f"{ENABLED} {SERVICE}.loadBalancerNames={{a.example}}"
NODE_PORT = f"{ENABLED} {SERVICE}.type=NodePort {SERVICE}.nodePorts={{30090}}"
LOGINS = {"client-passwords": b"of-billing-1", "inter-broker-password": b"of-brokers-2", "controller-password": b"of-voters-3"}
INTERNAL_NAMES = "*.orders.hanzo.svc.cluster.local"


@pytest.fixture
def outside(network):
    with Outside(network) as made:
        yield made


@pytest.fixture
def authority(tmp_path):
    made = Authority(tmp_path / "authority")
    shutil.copy(made.pem_file, tmp_path / "ca.crt")
    return made


def output(outside: Outside, script: str) -> str:
    done = outside.run(script)
    assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
    return done.stdout


def wait_for_brokers(outside: Outside, kcat: str, addresses: list[str]) -> None:
    def advertised() -> dict[int, str]:
        return {broker["id"]: broker["name"] for broker in json.loads(outside.run(f"{kcat} -L -J").stdout or "{}").get("brokers", [])}

    wait_for(lambda: advertised() == dict(enumerate(addresses)), 120, lambda: outside.run(f"{kcat} -L"), every=0.2)


def wait_for_refusal(outside: Outside, kcat: str, reason: str) -> None:
    def is_refused() -> bool:
        done = outside.run(f"{kcat} -L -m 1")
        assert done.returncode != 0, done.stdout
        return bool(re.search(reason, done.stderr))

    wait_for(is_refused, 120, lambda: outside.run(f"{kcat} -L -m 1"))


def test_the_manual_reaches_every_broker_and_needs_a_login(network, outside, authority, tmp_path):
    (tmp_path / "external.yaml").write_text(manual_values("external-access"))
    (tmp_path / "billing.password").write_bytes(LOGINS["client-passwords"])
    objects, notes = install(f"-f {tmp_path}/external.yaml --set rack.names={{a,b}}")
    assert "WARNING" not in notes
    names = {f"orders-{pod}-external": f"kafka-{pod}.example.com" for pod in range(3)}
    objects += [secret("logins", LOGINS), tls_secret(authority, "tls", INTERNAL_NAMES, *names.values())]
    network.apply(objects)
    network.wait_until_ready("https")
    outside.expose(objects, names)
    assert outside.run(f"ip route get {network.address(0)}").returncode != 0
    assert outside.run("getent hosts orders-0.orders.hanzo.svc.cluster.local").returncode != 0

    (configure, _), *steps = [step for step in transcript("external-access") if "kcat" in step[0]]
    output(outside, configure)
    kcat = "kcat -F kcat.conf"
    wait_for_brokers(outside, kcat, [f"{name}:9096" for name in names.values()])
    for command, shown in steps:
        assert output(outside, command) == shown

    def as_billing(command: str) -> str:
        config = "--command-config /etc/hanzo-stream/client/client.properties"
        done = network.pods[0].exec("hanzo-stream", *f"{command} {config}".split(), environment={"PASSWORD": "of-billing-1"})
        assert done.returncode == 0, done.stderr
        return done.stdout

    as_billing("topics create spread --partitions 3")

    def leaders() -> set[str]:
        return set(re.findall(r"leader (\d)", outside.run(f"{kcat} -L -t spread").stdout))

    wait_for(lambda: leaders() == set("012"), 120, leaders, every=0.2)
    output(outside, f"for partition in 0 1 2; do echo $partition | {kcat} -P -t spread -p $partition -X enable.idempotence=true; done")
    assert sorted(output(outside, f"{kcat} -C -t spread -c 3").split()) == ["0", "1", "2"]
    brokers = as_billing("cluster brokers")
    assert "orders-2.orders.hanzo.svc.cluster.local" in brokers and "example.com" not in brokers

    output(outside, "sed s/of-billing-1/wrong/ kcat.conf > wrong.conf; sed /^sasl/d\\;s/SASL_SSL/SSL/ kcat.conf > anonymous.conf")
    wait_for_refusal(outside, "kcat -F wrong.conf", "SASL authentication error")
    wait_for_refusal(outside, "kcat -F anonymous.conf -d broker", "Disconnected")


def test_a_node_port_with_client_certificates_beside_a_plaintext_listener(network, outside, authority, tmp_path):
    flags = f"--set externalAccess.enabled=true,tls.existingSecret=tls {SERVICE}.type=NodePort {SERVICE}.nodePorts={{30090}}"
    flags += f" {SERVICE}.domain=nodes.example --set listeners.external.protocol=SSL,listeners.external.sslClientAuth=required"
    fix = re.search(r"registry refuses other pods.* put (\S+) under config", install(flags)[1]).group(1).replace(".", r"\.")
    objects, notes = install(f"{flags} --set 'metrics.serviceMonitor.enabled=true,config.{fix}'")
    assert "nodes.example:30090 (SSL)" in notes and "without authentication, through the listener CLIENT" in notes
    objects.append(tls_secret(authority, "tls", INTERNAL_NAMES, "nodes.example"))
    network.apply(objects)
    network.wait_until_ready()
    outside.expose(objects, {"orders-0-external": "nodes.example"})

    anonymous = "kcat -b nodes.example:30090 -X security.protocol=SSL -X ssl.ca.location=ca.crt"

    def signed_by(issuer: Authority, name: str) -> str:
        identity = issuer.issue(name)
        (tmp_path / f"{name}.pem").write_bytes(identity.key_pem + identity.chain_pem)
        return f"{anonymous} -X ssl.key.location={name}.pem -X ssl.certificate.location={name}.pem"

    kcat = signed_by(authority, "billing")
    wait_for_brokers(outside, kcat, ["nodes.example:30090"])
    assert output(outside, f"echo one | {kcat} -P -t orders; {kcat} -C -t orders -c 1") == "one\n"
    for stranger in (anonymous, signed_by(Authority(tmp_path / "other", "other"), "stranger")):
        wait_for_refusal(outside, stranger, "alert")
    assert network.client("kcat", "-b", "orders.hanzo.svc:9092", "-C", "-t", "orders", "-c", "1").stdout == "one\n"
    assert network.curl(f"http://{network.address(0)}:8080/metrics")[0] == 200
    registry = re.search(r"Schema registry: (\S+)", notes).group(1)
    assert network.curl(f"{registry}/subjects", "--insecure", "--cert", tmp_path / "billing.pem") == (200, "[]")


def test_it_is_off_by_default():
    objects, _ = install(f"{SECRETS} --set listeners.client.protocol=SASL_SSL,listeners.external.protocol=SASL_SSL")
    assert not external_services(objects) and not admitted_from(objects, "192.0.2.1") and "EXTERNAL" not in str(container(objects))


def test_the_policy_opens_only_the_external_port():
    objects, _ = install(f"{NAMED} --set listeners.external.containerPort=19096,rest.enabled=true")
    assert admitted_from(objects, "192.0.2.1") == {19096}
    objects, _ = install(f"{NAMED} --set networkPolicy.externalAccess.from[0].ipBlock.cidr=192.0.2.0/24")
    assert (admitted_from(objects, "192.0.2.1"), admitted_from(objects, "198.51.100.1")) == ({9096}, set())
    assert 9096 not in admitted_ports(objects, {})


def test_each_service_gets_the_values_of_its_broker():
    service = {
        "loadBalancerIPs": ["192.0.2.1", "2001:db8::2", "192.0.2.3"],
        "ports": {"external": 443},
        "annotations": {"internal": True},
        "loadBalancerAnnotations": [{"name": "a"}, {"other": "b"}],
        "loadBalancerSourceRanges": ["10.0.0.0/8"],
        "loadBalancerClass": "example.com/own",
        "externalTrafficPolicy": "Local",
    }
    objects, notes = install(f"{ENABLED} --set replicaCount=2,clusterId=a --set-json 'externalAccess.service={json.dumps(service)}'")
    for item in objects:
        kubernetes_validate.validate(item, str(kubernetes_validate.latest_version()), strict=True)
    assert "Kubernetes: 192.0.2.1:443,[2001:db8::2]:443 (" in notes and "unknown" not in notes
    assert environment(objects)["EXTERNAL_ADDRESS_1"] == "[2001:db8::2]:443" and len(external_services(objects)) == 2
    second = only(objects, "Service", "orders-1-external")
    assert second["metadata"]["annotations"] == {"internal": "true", "other": "b"}
    assert (second["spec"]["loadBalancerIP"], second["spec"]["ports"][0]["port"]) == ("2001:db8::2", 443)
    for key in ("loadBalancerSourceRanges", "loadBalancerClass", "externalTrafficPolicy"):
        assert second["spec"][key] == service[key]


def test_passwords_without_tls_get_a_warning():
    flags = NAMED.replace(",tls.existingSecret=tls", ",listeners.external.protocol=SASL_PLAINTEXT")
    assert "leave Kubernetes unencrypted" in install(flags)[1]


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--set externalAccess.enabled=true", "set tls.existingSecret"),
        (f"{NAMED} --set listeners.client.protocol=SASL_SSL,listeners.external.protocol=PLAINTEXT", "needs authentication"),
        (f"{NAMED} --set listeners.external.protocol=SSL,listeners.external.sslClientAuth=requested", "needs authentication"),
        (f"{NAMED} --set listeners.external.protocol=PLAINTEXT,listeners.external.sslClientAuth=required", "needs TLS"),
        (rf"{NAMED} --set 'config.listener\.security\.protocol\.map=EXTERNAL:PLAINTEXT'", "would override"),
        (f"{NAMED} --set extraEnvVars[0].name=KAFKA_CFG_LISTENER_NAME_EXTERNAL_SSL_CLIENT_AUTH,extraEnvVars[0].value=none", "override"),
        (rf"{NAMED} --set 'config.config\.providers=file'", "must include env"),
        (f"{NAMED} --set listeners.external.containerPort=9092", "give each its own"),
        (f"{NAMED} --set listeners.external.containerPort=8081", "port of an HTTP listener"),
        (ENABLED, "loadBalancerNames needs an entry for each broker"),
        (f"{NAMED} --set replicaCount=3,clusterId=a", "it has 1, and replicaCount is 3"),
        (f"{ENABLED} {SERVICE}.loadBalancerNames={{a,a}} --set replicaCount=2,clusterId=a", "repeats an entry"),
        (f"{ENABLED} {SERVICE}.loadBalancerNames={{a:9096}}", "without a scheme or a port"),
        (f"{NAMED} {SERVICE}.type=ClusterIP", "LoadBalancer or NodePort"),
        (NODE_PORT, "needs externalAccess.service.domain"),
        (f"{NODE_PORT} {SERVICE}.domain=a {SERVICE}.loadBalancerSourceRanges={{10.0.0.0/8}}", "no effect on a NodePort"),
    ],
    ids=lambda value: value.split()[-1],
)
def test_an_open_or_unreachable_listener_is_refused(flags, message):
    assert message in refusal(flags)
