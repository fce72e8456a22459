"""The image in real containers, in the place of Kafka's: Testcontainers' modules, a compose file, and the manual's commands."""

import shlex

import pytest

from lib.broker import TOOLS, release_binary, wait_for
from lib.manifests import documented
from lib.sandbox import Sandbox

IMAGE = "hanzoai/stream:8.0.500"
OTHERS = TOOLS / "testcontainers-others"
PYTHON = f"{TOOLS}/testcontainers/bin/python tests/containers/modules/module.py {IMAGE}"
JAVA = f"java -cp '{OTHERS}/classes:{OTHERS}/lib/*' KafkaModule {IMAGE}"
COMPOSE = "docker-compose --file tests/containers/compose.yaml --project-name shop"
CLIENT_VARIABLES = {
    "DOCKER_HOST": "unix:///run/podman.sock",
    "TESTCONTAINERS_RYUK_DISABLED": "true",
    "TESTCONTAINERS_HOST_OVERRIDE": "localhost",
    "TESTCONTAINERS_CONNECTION_MODE": "docker_host",
    "TESTCONTAINERS_CHECKS_DISABLE": "true",
}


@pytest.fixture(scope="module")
def engine(tmp_path_factory):
    with Sandbox(tmp_path_factory.mktemp("podman")) as sandbox:
        exported = shlex.split(sandbox.output(f"tests/containers/configure-podman {sandbox.directory}"))[1:]
        sandbox.environment |= dict(variable.split("=", 1) for variable in exported) | CLIENT_VARIABLES
        (sandbox.directory / "bin/docker").symlink_to(TOOLS / "containers/bin/podman")
        sandbox.output(f"tests/containers/build-image {release_binary()} {sandbox.directory}")
        sandbox.output("docker tag hanzoai/stream hanzoai/stream:0.10.0")
        sandbox.output(*documented("Testcontainers", "containers"))
        service = sandbox.start("podman", "podman", "system", "service", "--time", "0", CLIENT_VARIABLES["DOCKER_HOST"])
        service.wait_until(lambda: sandbox.run("test -S /run/podman.sock").returncode == 0, 60, "Podman serves")
        yield sandbox


@pytest.fixture
def containers(engine):
    yield engine
    print(engine.run("for id in $(podman ps --all --quiet); do podman logs $id 2>&1; done").stdout)
    engine.run("podman rm --all --force --time 0")


@pytest.mark.parametrize(
    "program",
    [
        pytest.param(f"{PYTHON} zookeeper", id="python"),
        pytest.param(f"{PYTHON} kraft", id="python-kraft"),
        *(pytest.param(f"{JAVA} {name}", id=f"java-{name}", marks=pytest.mark.long) for name in ("apache", "confluent", "deprecated")),
        pytest.param(f"{OTHERS}/go-module {IMAGE}", id="go", marks=pytest.mark.long),
        pytest.param(f"node {OTHERS}/module.js {IMAGE}", id="node", marks=pytest.mark.long),
    ],
)
def test_a_stock_module_produces_and_consumes(containers, program):
    assert "through Testcontainers" in containers.output(program).splitlines()


def test_a_compose_file_keeps_its_records_when_the_container_is_replaced(containers):
    containers.output(f"{COMPOSE} up --detach --pull never")
    containers.output(f"{COMPOSE} run --rm --no-TTY topics")
    containers.output("podman healthcheck run shop-kafka-1")
    assert containers.output("podman exec shop-kafka-1 cat /proc/1/comm") == "hanzo-stream\n"
    too_few = containers.run("podman exec shop-kafka-1 cub kafka-ready 2 0 --bootstrap_broker_list=kafka:9092")
    assert too_few.returncode == 1 and "found 1 of 2 brokers" in too_few.stderr, too_few

    containers.output(f"{COMPOSE} down && {COMPOSE} up --detach --pull never")
    containers.output("podman exec shop-kafka-1 cub kafka-ready -b kafka:9092 1 60")
    assert containers.output("kcat -C -b 127.0.0.1:19092 -t orders -c 1") == "from the init container\n"
    assert "no volume" not in containers.output("podman logs shop-kafka-1 2>&1")


def test_the_manuals_command_runs_a_broker_with_a_volume(containers):
    [run] = documented("Docker", "containers")
    containers.output(run)
    wait_for(lambda: containers.run("echo kept | kcat -P -b 127.0.0.1:9092 -t orders").returncode == 0, 120, "it takes records")
    assert containers.output("docker port kafka 9092").split() == ["127.0.0.1:9092"]
    containers.output(f"docker stop kafka && docker rm kafka && {run}")
    containers.output("docker exec kafka cub kafka-ready -b localhost:9092 1 120")
    assert containers.output("docker exec kafka hanzo-stream consume orders --from-beginning -n 1") == "kept\n"


def test_the_entry_point_prefers_our_commands_to_programs(containers):
    run = f"podman run --rm --network none {IMAGE}"
    assert "is not the data directory of an Apache Kafka node" in containers.refusal(f"{run} adopt /bitnami/kafka")
    assert "Usage: hanzo-stream groups" in containers.output(f"{run} groups --help")
    assert "unrecognized subcommand 'sever'" in containers.refusal(f"{run} sever")
    assert containers.output(f"{run} id -u") == "1001\n"
