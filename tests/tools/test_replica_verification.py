"""Every replica serves replica id -2, which `kafka-replica-verification` sends."""

import re
import subprocess

import pytest

from lib.broker import TOOLS, WithVariables, wait_for
from lib.console_cluster import SECONDS, append, place
from lib.production import Deployment, deployed

DEBUGGING = -2
NOT_LEADER_OR_FOLLOWER = 6
TOPIC_AUTHORIZATION_FAILED = 29


@pytest.fixture
def plaintext_cluster(request, tmp_path):
    """The tool can neither log in nor use TLS."""
    if request.config.getoption("--bootstrap") or request.config.getoption("--kafka"):
        pytest.skip("needs brokers of its own")
    with deployed(Deployment(tmp_path, 3, {"broker.session.timeout.ms": "60000"}, WithVariables)) as cluster:
        cluster.start()
        cluster.sync()
        yield cluster


def test_kafkas_tool_finds_no_lag(plaintext_cluster, tmp_path):
    cluster = plaintext_cluster
    topic = place(cluster, "orders", [[1, 2, 3], [2, 3, 1]])
    for partition in (0, 1):
        append(cluster, topic, partition, [b"a", b"b", b"c"])

    command = [TOOLS / "kafka/bin/kafka-replica-verification.sh", "--broker-list", cluster.bootstrap, "--topics-include", topic]
    command += ["--time", "-2", "--report-interval-ms", "100", "--max-wait-ms", "100"]
    output = tmp_path / "output"
    with output.open("w") as file, subprocess.Popen(command, stdout=file, stderr=file) as tool:
        try:
            # Its offset advances only over batches whose checksums are equal on all replicas.
            wait_for(lambda: re.search(r"max lag is 0 for partition \S+ at offset 3 ", output.read_text()), SECONDS, output.read_text)
        finally:
            tool.kill()


def test_it_needs_the_permissions_of_a_consumer(production, topic_name):
    topic = place(production, topic_name(), [[1, 2, 3]])
    append(production, topic, 0, [b"payload"])
    user = production.new_user()

    def fetch(broker: int, version: int = 12):
        topics = [{"topic": topic, "partitions": [{"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1000}]}]
        with production.connect(broker, user) as connection:
            return connection.ask("Fetch", version, replica_id=DEBUGGING, max_bytes=1000, topics=topics).responses[0].partitions[0]

    def log_end(broker: int):
        topics = [{"name": topic, "partitions": [{"partition_index": 0, "timestamp": -1}]}]
        with production.connect(broker, user) as connection:
            return connection.ask("ListOffsets", 7, replica_id=DEBUGGING, topics=topics).topics[0].partitions[0]

    production.allow(user, "--cluster", "--operation", "ClusterAction")
    assert log_end(2).error_code == TOPIC_AUTHORIZATION_FAILED

    production.allow(user, "--topic", topic, "--operation", "Describe")
    wait_for(lambda: log_end(2).offset == 1, SECONDS, "the follower reports its log end")
    assert fetch(2).error_code == TOPIC_AUTHORIZATION_FAILED

    production.allow(user, "--topic", topic, "--operation", "Read")
    assert fetch(2).error_code == 0
    wait_for(lambda: b"payload" in fetch(2).records, SECONDS, "the follower serves the record")
    assert fetch(2, version=10).error_code == NOT_LEADER_OR_FOLLOWER
    assert fetch(4).error_code == NOT_LEADER_OR_FOLLOWER
