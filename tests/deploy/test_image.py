"""What the image of deploy/Dockerfile does in the pod of deploy/kubernetes, without a container engine: see lib/image.py.

With HANZO_STREAM_BINARY naming the static binary that the Dockerfile builds, the very file of the image runs.
"""

import os
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from lib import secrets
from lib.broker import TOOLS
from lib.certificates import Authority
from lib.image import DOCKERFILE, Pod, assemble, tools
from lib.manifests import KUBERNETES, container, environment, only, render, render_secured

BROKER = "insights-kafka-0.insights-kafka.hanzo.svc.cluster.local:9092"
# The requirement documents' registry: partitions and retention of each topic.
TOPICS = {
    "events_plugin_ingestion": (16, 604800000),
    "llm_usage": (8, 1209600000),
    "billing_events": (4, 2592000000),
    "audit_log": (4, 7776000000),
    "agent_rpc_metering": (8, 604800000),
    "dead_letter": (1, 2592000000),
}


@pytest.fixture
def pod(tmp_path):
    made: list[Pod] = []

    def make(variables: dict[str, str]) -> Pod:
        root = tmp_path / "root"
        assemble(root)
        made.append(Pod(root, variables))
        return made[-1]

    yield make
    for each in made:
        each.kill()


def wait_until_ready(pod: Pod, scheme: str = "http") -> None:
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        try:
            if pod.get("/readyz", scheme)[0] == 200:
                return
        except (AssertionError, IndexError, FileNotFoundError):
            pass
        time.sleep(0.1)
    raise AssertionError(f"not ready\n{pod.log()}")


def test_hadolint_has_nothing_to_say():
    checked = subprocess.run([TOOLS / "python/bin/hadolint", "--no-color", DOCKERFILE], capture_output=True, text=True, timeout=60)
    assert checked.returncode == 0, checked.stdout


def test_every_name_of_the_image_is_one_that_the_binary_answers_to(pod):
    root = pod({}).root

    def run(*command: str) -> subprocess.CompletedProcess:
        return subprocess.run(["chroot", root, *command], capture_output=True, text=True, timeout=30)

    refused = run("/usr/local/bin/hanzo-stream", "kafka-nonsense").stderr
    assert sorted(refused.split("it implements ")[1].strip().split(", ")) == sorted(tools()), refused
    for tool in tools():
        asked = run(f"/opt/bitnami/kafka/bin/{tool}.sh", "--version")
        assert "does not implement this tool" not in asked.stderr, asked


def test_the_stateful_set_of_today_runs_its_runbook(pod):
    """The StatefulSet's environment as it is: topics are made, written, read and asked for lag; everything is there after a restart."""
    broker = pod(environment(render(KUBERNETES / "base")))
    broker.mount_volume("bitnami/kafka")
    broker.start()
    wait_until_ready(broker)
    assert broker.get("/healthz")[0] == 200

    for topic, (partitions, retention) in TOPICS.items():
        created = broker.exec(
            "kafka-topics.sh", "--bootstrap-server", BROKER, "--create", "--topic", topic,
            "--partitions", str(partitions), "--config", f"retention.ms={retention}",
        )  # fmt: skip
        assert created.returncode == 0 and f"Created topic {topic}." in created.stdout, created
    refused = broker.exec("kafka-console-producer.sh", "--bootstrap-server", BROKER, "--topic", "nobody_registered", stdin="x\n")
    assert "nobody_registered" in refused.stderr, "topics are made explicitly"

    written = broker.exec("/opt/bitnami/kafka/bin/kafka-console-producer.sh", "--bootstrap-server", BROKER, "--topic", "llm_usage", stdin="one\ntwo\n")
    assert written.returncode == 0, written
    read = broker.exec(
        "kafka-console-consumer.sh", "--bootstrap-server", "localhost:9092", "--topic", "llm_usage", "--from-beginning",
        "--group", "billing-agg", "--max-messages", "2",
    )  # fmt: skip
    assert sorted(read.stdout.split()) == ["one", "two"], read

    assert broker.stop() == 0, broker.log()
    broker.start()
    wait_until_ready(broker)
    listed = broker.exec("kafka-topics", "--bootstrap-server", BROKER, "--list")
    assert set(TOPICS) <= set(listed.stdout.split()), listed
    lag = broker.exec("kafka-consumer-groups.sh", "--bootstrap-server", "insights-kafka-0:9092", "--group", "billing-agg", "--describe")
    assert "llm_usage" in lag.stdout and lag.returncode == 0, lag
    assert broker.stop() == 0

    warnings = [line for line in broker.log().splitlines() if " WARN " in line or " ERROR " in line]
    # Its controller listens to other pods, and says so at each of the two starts.
    unexpected = [line for line in warnings if "other machines can reach the controller on CONTROLLER://:9094" not in line]
    assert not unexpected and len(warnings) == 2, warnings


def test_a_port_that_docker_forwards_is_answered(pod):
    """`docker run -p 9092:9092`: what comes to the container's own address is answered, and clients are sent to localhost."""
    broker = pod({})
    broker.start()
    wait_until_ready(broker)
    listed = broker.exec("hanzo-stream", "cluster", "brokers", "--bootstrap-server", f"{broker.name}:9092", "--output", "json")
    assert listed.returncode == 0 and '"localhost"' in listed.stdout, listed
    assert (broker.root / "bitnami/kafka/data/meta.properties").exists()


def test_a_mounted_configuration_and_a_probe_by_name(pod):
    broker = pod({"KAFKA_HEAP_OPTS": "-Xmx1g"})
    config = broker.root / "opt/bitnami/kafka/config"
    config.mkdir()
    (config / "server.properties").write_text("listeners=CLIENT://:19092\nlistener.security.protocol.map=CLIENT:PLAINTEXT\nlog.dirs=/bitnami/kafka/logs\n")
    broker.start()
    wait_until_ready(broker)
    assert broker.exec("kafka-topics.sh", "--bootstrap-server", "localhost:19092", "--list").returncode == 0
    assert (broker.root / "bitnami/kafka/logs/meta.properties").exists()
    # What `pgrep -f kafka` looks through.
    assert b"kafka" in Path(f"/proc/{broker.pid}/cmdline").read_bytes()


# As in compose files of Confluent's image before 8, with one broker and with three.
ZOOKEEPER = {
    "KAFKA_BROKER_ID": "1",
    "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
    "KAFKA_LISTENERS": "PLAINTEXT://:29092,PLAINTEXT_HOST://:9092",
    "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://insights-kafka-0:29092,PLAINTEXT_HOST://localhost:9092",
}


def test_a_compose_file_of_confluent_keeps_its_data(pod):
    broker = pod({**ZOOKEEPER, "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1"})
    broker.mount_volume("var/lib/kafka/data")
    broker.start()
    wait_until_ready(broker)
    for address in ("insights-kafka-0:29092", "localhost:9092"):
        assert broker.exec("kafka-topics.sh", "--bootstrap-server", address, "--list").returncode == 0, broker.log()
    assert broker.exec("hanzo-stream", "cluster", "log-dirs", "--bootstrap-server", "localhost:9092").stdout.count("/var/lib/kafka/data") == 1
    assert "belongs to ZooKeeper mode" in broker.log()


@pytest.mark.parametrize("place", ["tmp/kafka-logs", "tmp/kraft-combined-logs", "var/lib/kafka/data"])
def test_the_only_volume_gets_the_data(pod, place):
    broker = pod({"KAFKA_CFG_NUM_PARTITIONS": "2"})
    broker.mount_volume(place)
    broker.start()
    wait_until_ready(broker)
    assert (broker.root / place / "meta.properties").exists() and not (broker.root / "bitnami/kafka/data").exists()
    assert "no volume" not in broker.log() + broker.exec("hanzo-stream", "cluster", "status").stdout


def test_data_on_no_volume_is_reported_and_stays_where_it_is(pod):
    broker = pod({"KAFKA_HANZO_BACKUP_CONTINOUS": "true", "KAFKA_HANZO_WITHOUT_ANY_LIKENESS": "1"})
    broker.start()
    wait_until_ready(broker)
    assert broker.exec("hanzo-stream", "topics", "create", "orders").returncode == 0
    assert broker.exec("hanzo-stream", "produce", "orders", stdin="kept\n").returncode == 0
    assert broker.stop() == 0
    broker.mount_volume("tmp/kafka-logs")
    broker.start()
    wait_until_ready(broker)
    assert broker.exec("hanzo-stream", "consume", "orders", "--from-beginning", "-n", "1").stdout == "kept\n"
    status = broker.exec("hanzo-stream", "cluster", "status", "--check")
    assert status.returncode == 0, status
    for said in ("/bitnami/kafka/data is on no volume", "did you mean hanzo.backup.continuous?", "hanzo.without.any.likeness"):
        assert said in " ".join(status.stdout.split()) and said in broker.log(), status.stdout


def test_three_containers_that_waited_for_zookeeper_do_not_become_three_clusters(pod):
    broker = pod(ZOOKEEPER)
    broker.start()
    assert broker.wait() == 2
    version, refused = [line for line in broker.log().splitlines() if " WARN " not in line]
    assert version.endswith(" is starting")
    for key in ("KAFKA_ZOOKEEPER_CONNECT", "process.roles", "controller.quorum.voters", "offsets.topic.replication.factor=1"):
        assert key in refused, refused
    assert not list((broker.root / "bitnami/kafka").rglob("*")), "nothing is written"


def test_clients_are_sent_to_a_name_that_other_pods_resolve(pod):
    broker = pod(environment(render(KUBERNETES / "base")))
    broker.start()
    wait_until_ready(broker)
    brokers = broker.exec("hanzo-stream", "cluster", "brokers", "--output", "json")
    assert "insights-kafka-0.insights-kafka.hanzo.svc.cluster.local" in brokers.stdout, brokers


def test_the_secured_overlay_lets_services_in_by_password_and_tls_alone(pod, tmp_path):
    passwords = {entry: f"{entry.lower()}-{time.time_ns()}" for entry in _password_variables()}
    secrets.plant({}, passwords)
    objects = render_secured(tmp_path, passwords)
    broker = pod({**environment(objects), **passwords, "KAFKA_CLIENT_PASSWORDS": "{PROMETHEUS_PASSWORD},{ADMIN_PASSWORD}".format(**passwords)})
    mounts = broker.root / "etc/hanzo-stream"
    (mounts / "tls").mkdir(parents=True)
    (mounts / "catalog").mkdir()
    authority = Authority(tmp_path / "authority")
    name = "insights-kafka-0.insights-kafka.hanzo.svc.cluster.local"
    server = authority.issue("server", hosts=(name,))
    (mounts / "tls/tls-combined.pem").write_bytes(server.key_pem + server.chain_pem)
    (mounts / "catalog/topics.yaml").write_text(_catalog(objects))
    # A secret's files are of the pod's group.
    os.chown(mounts / "tls/tls-combined.pem", 1001, 0)
    (mounts / "tls/tls-combined.pem").chmod(0o640)
    shutil.copy(authority.pem_file, broker.root / "etc/ca.pem")
    broker.start()
    # The scheme of the probes.
    wait_until_ready(broker, container(objects)["startupProbe"]["httpGet"]["scheme"].lower())
    assert broker.get("/metrics", "https")[0] == 401
    status, metrics = broker.get("/metrics", "https", f"prometheus:{passwords['PROMETHEUS_PASSWORD']}")
    assert status == 200 and "hanzo_build_info" in metrics
    assert broker.get("/metrics", "https", f"llm-gateway:{passwords['LLM_GATEWAY_PASSWORD']}")[0] == 403

    assert broker.exec("kafka-topics.sh", "--bootstrap-server", "localhost:9092", "--create", "--topic", "llm_usage").returncode == 0
    (broker.root / "etc/client.properties").write_text(
        "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location=/etc/ca.pem\nsasl.mechanism=PLAIN\n"
        "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required "
        f'username="llm-gateway" password="{passwords["LLM_GATEWAY_PASSWORD"]}";\n'
    )
    as_gateway = ("--bootstrap-server", f"{name}:9093", "--command-config", "/etc/client.properties")
    assert broker.exec("kafka-console-producer.sh", *as_gateway, "--topic", "llm_usage", stdin="one\n").returncode == 0
    refused = broker.exec("hanzo-stream", "consume", "llm_usage", "--from-beginning", "-n", "1", *as_gateway)
    assert refused.returncode == 1 and "TOPIC_AUTHORIZATION_FAILED" in refused.stderr, refused
    in_the_clear = broker.exec("hanzo-stream", "topics", "list", "--bootstrap-server", f"{name}:9092", "--timeout", "2s")
    assert in_the_clear.returncode == 3, in_the_clear
    assert broker.stop() == 0
    assert not secrets.leaks(broker.log().splitlines())


def _password_variables() -> list[str]:
    example = KUBERNETES / "overlays" / "secured" / "passwords.env.example"
    return [line.split("=")[0] for line in example.read_text().splitlines()]


def _catalog(objects: list[dict]) -> str:
    catalog = only(objects, "ConfigMap", "insights-kafka-catalog")
    assert {"name": "catalog", "mountPath": "/etc/hanzo-stream/catalog", "readOnly": True} in container(objects)["volumeMounts"]
    return catalog["data"]["topics.yaml"]
