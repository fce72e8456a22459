"""What Kafka's own tools do between brokers: partitions, leaders and votes go from one of three to another."""

import json
import re

import pytest

from lib.batch import Batch
from lib.broker import WithVariables, wait_for
from lib.produce import produce
from lib.production import Deployment
from lib.tool_server import Ran
from lib.wire import Connection


@pytest.fixture(scope="module")
def cluster(request, tmp_path_factory):
    if request.config.getoption("--bootstrap") or request.config.getoption("--kafka"):
        pytest.skip("needs brokers of its own")
    # Only the tools move leaders here.
    settings = {"auto.leader.rebalance.enable": "false", "broker.session.timeout.ms": "60000"}
    cluster = Deployment(tmp_path_factory.mktemp("cluster"), 3, settings, WithVariables)
    cluster.start()
    wait_for(lambda: len(cluster.admin().list_topics(timeout=60).brokers) == 3, 60, "three brokers serve")
    cluster.sync()
    yield cluster
    cluster.kill()


@pytest.fixture
def kafka(tools, cluster):
    """Runs a tool that has to succeed, and returns what it prints."""

    def run(tool: str, *arguments: str, status: int = 0) -> str:
        ran: Ran = tools.run(f"kafka-{tool}", "--bootstrap-server", cluster.bootstrap, *arguments)
        assert ran.status == status, f"{ran.output}\n{ran.errors}"
        # The next tool may ask another broker.
        cluster.sync()
        return ran.output

    return run


@pytest.fixture
def reassign(kafka, tmp_path):
    """`reassign("--execute", topic, 2, 3)` has the first partition of the topic on these brokers."""

    def run(action: str, topic: str, *replicas: int, more: tuple[str, ...] = (), status: int = 0) -> str:
        plan = tmp_path / "plan.json"
        plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": replicas}]}))
        return kafka("reassign-partitions", action, "--reassignment-json-file", str(plan), *more, status=status)

    return run


def create(cluster: Deployment, topic: str, assignment: str) -> str:
    cluster.command("kafka-topics", "--create", "--topic", topic, "--replica-assignment", assignment)
    cluster.sync()
    return topic


def test_a_move_is_proposed(cluster, kafka, topic_name, tmp_path):
    topic = create(cluster, topic_name(), "1,1")
    topics = tmp_path / "topics.json"
    topics.write_text(json.dumps({"version": 1, "topics": [{"topic": topic}]}))
    output = kafka("reassign-partitions", "--generate", "--topics-to-move-json-file", str(topics), "--broker-list", "2,3")
    now, proposed = (json.loads(line)["partitions"] for line in output.splitlines() if line.startswith("{"))
    assert [partition["replicas"] for partition in now] == [[1], [1]]
    assert sorted(partition["replicas"] for partition in proposed) == [[2], [3]]


def test_a_move_is_taken_back(cluster, reassign, topic_name):
    topic = create(cluster, topic_name(), "1")
    with Connection(cluster.brokers[1].bootstrap) as connection:
        for _ in range(4):
            assert produce(connection, topic, Batch([bytes(1_000_000)]).encode()).error_code == 0
    assert f"Successfully started partition reassignment for {topic}-0" in reassign("--execute", topic, 2, more=("--throttle", "1000"))
    assert f"Reassignment of partition {topic}-0 is still in progress." in reassign("--verify", topic, 2)
    assert f"Successfully cancelled partition reassignment for: {topic}-0" in reassign("--cancel", topic, 2)
    wait_for(lambda: cluster.partitions(topic)[0].replicas == [1], 30, "the partition is where it was")


def test_a_move_to_an_unknown_broker(cluster, reassign, topic_name):
    topic = create(cluster, topic_name(), "1")
    assert reassign("--execute", topic, 9, status=1).splitlines()[0] == "Error: Unknown broker id 9"
    assert cluster.partitions(topic)[0].replicas == [1]


def test_a_plan_with_a_misspelt_topic_moves_nothing(cluster, topic_name, tmp_path):
    topic = create(cluster, topic_name(), "1")
    plan = tmp_path / "plan.json"
    moves = [{"topic": name, "partition": 0, "replicas": [2]} for name in (topic, f"{topic}x")]
    plan.write_text(json.dumps({"version": 1, "partitions": moves}), encoding="utf-8-sig")
    done = cluster.run("kafka-reassign-partitions", "--reassignment-json-file", str(plan), "--execute")
    assert done.returncode == 1 and f"Topic {topic}x not found" in done.stdout + done.stderr
    assert cluster.partitions(topic)[0].replicas == [1]


def test_the_preferred_replica_is_elected(cluster, kafka, reassign, topic_name):
    topic = create(cluster, topic_name(), "1:2")
    cluster.wait_until_in_sync(topic, replicas=2)
    reassign("--execute", topic, 2, 1)
    assert cluster.leader_of(topic) == 1
    elected = kafka("leader-election", "--election-type", "preferred", "--topic", topic, "--partition", "0")
    assert elected == f"Successfully completed leader election (PREFERRED) for partitions {topic}-0\n"
    wait_for(lambda: cluster.leader_of(topic) == 2, 30, "the first replica leads")


def test_a_vote_is_taken_and_given_back(cluster, kafka, tmp_path):
    def voters() -> list[int]:
        (listed,) = re.findall(r"^CurrentVoters: +(.*)$", kafka("metadata-quorum", "describe", "--status"), re.MULTILINE)
        return [voter["id"] for voter in json.loads(listed)]

    wait_for(lambda: voters() == [1, 2, 3], 30, "all three vote")
    number = cluster.controller() % 3 + 1
    broker = cluster.brokers[number]
    (directory,) = re.findall(r"^directory\.id=(.*)$", (broker.data / "meta.properties").read_text(), re.MULTILINE)
    removed = kafka("metadata-quorum", "remove-controller", "--controller-id", str(number), "--controller-directory-id", directory)
    assert removed == f"Removed KRaft controller {number} with directory id {directory}\n"
    assert voters() == [other for other in (1, 2, 3) if other != number]

    # The tool reads the configuration of the controller, and what is in its directory.
    settings = {"node.id": number, "process.roles": "broker,controller", "log.dirs": broker.data, **broker.listener_settings(), **broker.settings}
    configuration = tmp_path / "server.properties"
    configuration.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    added = kafka("metadata-quorum", "--command-config", str(configuration), "add-controller")
    assert added == f"Added controller {number} with directory id {directory} and endpoints: CONTROLLER://127.0.0.1:{broker.controller_port}\n"
    wait_for(lambda: voters() == [1, 2, 3], 30, "it votes again")
