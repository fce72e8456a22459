"""An idempotent producer with three retries gives up on records during a fault. Afterwards it resumes as it does with Kafka.

The tests of a small ISR also run with `--kafka`.
"""

import json
import re
import subprocess
from contextlib import contextmanager

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from conftest import broker_class
from lib.batch import Batch, read_batches
from lib.broker import wait_for
from lib.drivers import CHOSEN
from lib.produce import fetch, produce
from lib.small_disk import SmallDisk
from lib.wire import Connection

NOT_ENOUGH_REPLICAS, KAFKA_STORAGE_ERROR = 19, 56
CLIENTS = [client for client in CHOSEN if client.name in ("confluent-kafka", "java", "franz-go", "sarama")]

pytestmark = pytest.mark.timeout(240)


@pytest.fixture(scope="module")
def disk(tmp_path_factory):
    disk = SmallDisk(tmp_path_factory.mktemp("disk"))
    yield disk
    disk.remove()


@pytest.fixture(scope="module")
def leader(request, tmp_path_factory, disk):
    """Broker 1 of two. Broker 2 has registered and stopped, so a partition of both has one in-sync replica."""
    if request.config.getoption("--bootstrap"):
        pytest.skip("needs brokers of its own")
    kind = broker_class(request.config)
    leader = kind(tmp_path_factory.mktemp("leader"), {"node.id": "1", "hanzo.disk.reserve.bytes": str(16 << 20)}, disk.mountpoint / "data")
    follower = kind(tmp_path_factory.mktemp("follower"), {"node.id": "2", "process.roles": "broker"})
    if request.config.getoption("--kafka"):
        follower.settings["listeners"] = f"PLAINTEXT://{follower.bootstrap}"
    for broker in (leader, follower):
        broker.settings["controller.quorum.voters"] = f"1@{leader.host}:{leader.controller_port}"
        broker.settings["hanzo.cluster.id"] = "limited-retries"
        request.addfinalizer(broker.kill)
        broker.start()

    admin = AdminClient({"bootstrap.servers": leader.bootstrap, "log_level": 0})
    wait_for(lambda: len(admin.list_topics(timeout=60).brokers) == 2, 60, "broker 2 has registered")
    follower.stop()
    return leader


class Topic:
    def __init__(self, bootstrap: str, name: str, disk: SmallDisk):
        self.bootstrap = bootstrap
        self.name = name
        self.disk = disk
        self.admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
        self.admin.create_topics([NewTopic(name, 1, replica_assignment=[[1, 2]], config={"min.insync.replicas": "1"})])[name].result(60)
        self.wait_for_response(0)

    def wait_for_response(self, error: int) -> None:
        """To a producer without idempotence, whose response shows only the fault."""
        with Connection(self.bootstrap, timeout=60) as connection:
            wait_for(lambda: produce(connection, self.name, Batch([b"probe"]).encode()).error_code == error, 60, f"error code {error}")

    def require_replicas(self, count: int) -> None:
        entry = ConfigEntry("min.insync.replicas", str(count), incremental_operation=AlterConfigOpType.SET)
        [altered] = self.admin.incremental_alter_configs([ConfigResource("topic", self.name, incremental_configs=[entry])]).values()
        altered.result(60)

    def values(self) -> list[str]:
        with Connection(self.bootstrap, timeout=60) as connection:
            records = b"".join(batch.records for batch in read_batches(fetch(connection, self.name, 0).records))
        return re.findall(r"(?:before|during|after)-\d+", records.decode(errors="replace"))


@pytest.fixture
def topic(leader, disk, topic_name) -> Topic:
    return Topic(leader.bootstrap, topic_name(), disk)


@contextmanager
def small_isr(topic: Topic):
    topic.require_replicas(2)
    topic.wait_for_response(NOT_ENOUGH_REPLICAS)
    yield
    topic.require_replicas(1)
    topic.wait_for_response(0)


@contextmanager
def full_disk(topic: Topic):
    ballast = topic.disk.mountpoint / "ballast"
    ballast.write_bytes(bytes(topic.disk.free_bytes() - (4 << 20)))
    try:
        topic.wait_for_response(KAFKA_STORAGE_ERROR)
        yield
    finally:
        ballast.unlink()
    topic.wait_for_response(0)


@pytest.fixture(params=[small_isr, full_disk])
def fault(request):
    if request.param is full_disk and request.config.getoption("--kafka"):
        pytest.skip("Apache Kafka halts when its disk is full")
    return request.param


@pytest.fixture
def send(client, topic):
    """Sends one record with the test's producer, and returns its error."""
    command = [*client.command, "send", topic.bootstrap, topic.name]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as driver:

        def send(value: str) -> str:
            print(value, file=driver.stdin, flush=True)
            return json.loads(driver.stdout.readline())["error"]

        yield send
        driver.kill()


@pytest.mark.parametrize("client", CLIENTS, ids=lambda client: client.name)
def test_a_producer_resumes_after_a_fault(topic, fault, client, send):
    with fault(topic):
        assert send("during-1")
    assert send("after-1") == ""

    # This time the log knows the producer, and sees a gap in its sequence.
    with fault(topic):
        assert send("during-2")
    if client.name == "java":
        # It bumps its epoch only when one more batch has failed, with Kafka too.
        assert "OutOfOrderSequenceException" in send("during-3")
    assert send("after-2") == ""

    assert topic.values() == ["after-1", "after-2"]


def test_batches_in_flight_after_a_fault_are_stored_once_and_in_order(topic, fault):
    settings = {"enable.idempotence": True, "retries": 3, "batch.num.messages": 1}
    producer = Producer({"bootstrap.servers": topic.bootstrap, "log_level": 0, **settings})

    def send_all(prefix: str, count: int) -> list[str]:
        outcomes = []
        for number in range(count):
            producer.produce(topic.name, f"{prefix}-{number}", on_delivery=lambda error, record: outcomes.append((error, record)))
        assert producer.flush(120) == 0
        return [record.value().decode() for error, record in outcomes if error is None]

    before = send_all("before", 1)
    with fault(topic):
        assert send_all("during", 3) == []
    after = send_all("after", 40)

    assert after == [f"after-{number}" for number in range(40)]
    assert topic.values() == before + after
