"""The routine procedures of the operator's pages in docs/, with their commands, under load and with the history checker."""

import json
import shlex
import shutil
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import pytest

from lib import strace
from lib.batch import Batch
from lib.broker import REPOSITORY, wait_for
from lib.cluster import Cluster
from lib.produce import produce
from lib.small_disk import SmallDisk
from lib.wire import Connection
from lib.workload import SETTINGS, Workload

PAGES = [REPOSITORY / "docs" / f"{name}.md" for name in ("operations", "cluster", "upgrade", "storage", "recovery")]
MANUAL = " ".join(word for page in PAGES for word in page.read_text().split())
KAFKA_STORAGE_ERROR = 56

pytestmark = pytest.mark.timeout(400)


def follow(cluster: Cluster, command: str, **names: object) -> str:
    """Runs a command that is in the manual, with `names` in place of its examples."""
    assert command in MANUAL, f"the manual no longer has `{command}`"
    return cluster.command(*(str(names.get(word, word)) for word in shlex.split(command)))


def finish(workload: Workload) -> None:
    workload.wait_for_progress()
    workload.stop_clients()
    workload.check()


def assignments(cluster: Cluster) -> list[list[int]]:
    topics = cluster.admin().list_topics(timeout=20).topics.values()
    return [partition.replicas for topic in topics for partition in topic.partitions.values()]


def plan_file(directory: Path, topic: str, **partition: object) -> tuple[str, ...]:
    path = directory / "plan.json"
    path.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, **partition}]}))
    return "kafka-reassign-partitions", "--reassignment-json-file", str(path)


def wait_until_verified(cluster: Cluster, plan: tuple[str, ...]) -> None:
    wait_for(lambda: "Clearing broker-level throttles" in cluster.run(*plan, "--verify").stdout, 90, "the move completes", every=0.3)


@pytest.fixture
def nodes(own_cluster):
    def make(count: int, voters: int | None = None) -> Cluster:
        cluster = own_cluster(count=count, settings={"offsets.topic.num.partitions": "4", **(SETTINGS if count > 1 else {})})
        for broker in cluster.brokers.values():
            broker.seconds_to_start = 60
        # The first nodes have a list of voters from before the others existed.
        for broker in list(cluster.brokers.values())[:voters]:
            broker.settings["controller.quorum.voters"] = ",".join(broker.settings["controller.quorum.voters"].split(",")[:voters])
        return cluster

    return make


@pytest.fixture(params=[1, 3], ids=["one-node", "three-nodes"])
def cluster(request, nodes):
    return nodes(request.param)


@pytest.fixture
def under_load(nodes, topic_name, seed):
    """Starts the named nodes, or all, and the workload."""
    with ExitStack() as stack:

        def start(cluster: Cluster, *numbers: int, producer_settings: dict | None = None) -> Workload:
            cluster.start(*numbers)
            workload = stack.enter_context(Workload(cluster, topic_name, seed, producer_settings))
            workload.start()
            return workload

        yield start


def test_restart_lag_and_replay(cluster, under_load):
    workload = under_load(cluster)
    for broker in cluster.brokers.values():
        broker.restart()
        follow(cluster, "cluster status --wait")
        workload.wait_for_progress()
    assert follow(cluster, "cluster log-dirs").count(" online ") == len(cluster.brokers)

    cluster.command("topics", "create", "llm_usage", "--partitions", "1")
    cluster.command("perf", "produce", "llm_usage", "--records", "30")
    cluster.command("groups", "reset-offsets", "billing-agg", "--topic", "llm_usage", "--to-latest", "--execute")
    follow(cluster, "groups reset-offsets billing-agg --topic llm_usage --by-duration 2h")
    assert "lag 0," in follow(cluster, "groups describe billing-agg")
    follow(cluster, "groups reset-offsets billing-agg --topic llm_usage --by-duration 2h --execute")
    assert "lag 30," in follow(cluster, "groups describe billing-agg")
    assert len(follow(cluster, "consume llm_usage --at 10m -n 2 --format json").splitlines()) == 2
    follow(cluster, "configs alter --topic llm_usage --set retention.ms=30d")
    follow(cluster, "topics alter NAME --partitions N", NAME="llm_usage", N=2)
    wait_for(lambda: len(cluster.partitions("llm_usage")) == 2, 30, "the new partition")
    finish(workload)


def test_one_broker_grows_to_three_while_acks_all_continues(nodes, under_load):
    cluster = nodes(3)
    first, grown = cluster.brokers[1], dict(cluster.brokers[1].settings)
    first.settings |= {"controller.quorum.voters": grown["controller.quorum.voters"].split(",")[0], "default.replication.factor": "1"}
    # These producers do not bootstrap again, so they must learn of the new brokers before the first is killed.
    workload = under_load(cluster, 1, producer_settings={"topic.metadata.refresh.interval.ms": 200})
    cluster.create_topic("large", 1, replicas=1, config={"leader.replication.throttled.replicas": "*"})
    cluster.command("perf", "produce", "large", "--records", "8000", "--record-size", "1000")

    assert grown["hanzo.cluster.id"] in follow(cluster, "cluster status")
    cluster.brokers[2].launch()
    cluster.brokers[3].launch()
    first.settings = grown
    first.restart()
    wait_for(lambda: len(cluster.admin().list_topics(timeout=20).brokers) == 3, 60, "three brokers")
    cluster.command("configs", "alter", "--broker", "1", "--set", "leader.replication.throttled.rate=1000")
    started = cluster.run("cluster", "reassign", "--replication-factor", "3", "--no-wait", broker=1)
    assert started.returncode == 0 and "NOT_ENOUGH_REPLICAS" not in started.stderr, started.stderr
    workload.wait_for_progress()
    with Connection(first.bootstrap, timeout=30) as connection:
        assert produce(connection, "large", Batch([b"during the copy"]).encode()).error_code == 0
    assert cluster.partitions("large")[0].isrs == [1], "the copy is still in progress"

    cluster.command("configs", "alter", "--broker", "1", "--delete", "leader.replication.throttled.rate")
    follow(cluster, "cluster reassign --replication-factor 3")
    assert "no reassignment in progress" in cluster.command("cluster", "reassign", "--cancel", "--dry-run")
    cluster.wait_for_quorum(1, 2, 3)
    first.kill()
    workload.wait_for_progress()
    first.start()
    finish(workload)


def test_add_a_broker_and_decommission_it(nodes, under_load, tmp_path):
    cluster = nodes(4, voters=3)
    workload = under_load(cluster, 1, 2, 3)
    cluster.command("kafka-topics", "--create", "--topic", "large", "--replica-assignment", "1:2:3")
    cluster.command("perf", "produce", "large", "--records", "8000", "--record-size", "1000")
    cluster.create_topic("wide", 24)
    cluster.start(4)
    follow(cluster, "cluster quorum --add 4")
    follow(cluster, "cluster reassign --spread")

    def leaders() -> Counter:
        topics = cluster.admin().list_topics(timeout=20).topics.values()
        return Counter(partition.leader for topic in topics for partition in topic.partitions.values())

    # A fair share is 9 of 37; the workload deletes and creates four of them all the time.
    wait_for(lambda: leaders()[4] >= 5, 30, lambda: f"the new broker leads its share: {leaders()}")

    # Broker 4 is drained while a throttled move to it is in progress.
    back = plan_file(tmp_path, "large", replicas=[1, 2, 3])
    cluster.command(*back, "--execute")
    wait_until_verified(cluster, back)
    cluster.command(*plan_file(tmp_path, "large", replicas=[1, 2, 4]), "--execute", "--throttle", "1000")
    wait_for(lambda: len(cluster.partitions("large")[0].replicas) == 4, 30, "the move has begun")
    follow(cluster, "cluster reassign --remove-broker 4")
    cluster.create_topic("after-the-drain", 12)
    workload.wait_for_progress()
    assert {tuple(sorted(replicas)) for replicas in assignments(cluster)} == {(1, 2, 3)}

    follow(cluster, "cluster quorum --remove 4")
    cluster.brokers[4].stop()
    assert "hanzo.drained.brokers" in cluster.command("configs", "describe", "--all-brokers")
    follow(cluster, "cluster brokers --forget 4")
    follow(cluster, "cluster status --wait")
    assert "hanzo.drained.brokers" not in cluster.command("configs", "describe", "--all-brokers")
    finish(workload)


def test_internal_topics_do_not_grow_back_onto_drained_brokers(nodes, under_load):
    cluster = nodes(3)
    for broker in cluster.brokers.values():
        broker.settings |= {"default.replication.factor": "1", "min.insync.replicas": "1"}
    workload = under_load(cluster)
    workload.replicas = 1
    cluster.command("cluster", "reassign", "--remove-broker", "2", "--remove-broker", "3", "--replication-factor", "1")
    for _ in range(8):
        workload.wait_for_progress()
        assert {tuple(replicas) for replicas in assignments(cluster)} == {(1,)}
    assert "'two' is not a broker id" in cluster.refusal("configs", "alter", "--all-brokers", "--set", "hanzo.drained.brokers=two")

    assert "broker 3 is no longer drained" in cluster.run("cluster", "reassign", "--spread").stderr
    cluster.wait_until_in_sync("__consumer_offsets")
    finish(workload)


def test_a_lost_node_is_replaced(nodes, under_load):
    cluster = nodes(3)
    workload = under_load(cluster)
    for broker in cluster.brokers.values():
        broker.kill()
        shutil.rmtree(broker.data)
        workload.wait_for_progress()
        broker.start()
        follow(cluster, "cluster status --wait")
    finish(workload)


def test_a_disk_is_added_goes_missing_and_is_brought_back(cluster, under_load, tmp_path):
    workload = under_load(cluster)
    broker, disk = cluster.brokers[1], tmp_path / "disk2"
    broker.data = Path(f"{broker.data},{disk}")
    broker.restart()
    follow(cluster, "cluster status --wait")
    replicas = cluster.partitions(workload.topic)[0].replicas
    plan = plan_file(tmp_path, workload.topic, replicas=replicas, log_dirs=[str(disk) if number == 1 else "any" for number in replicas])
    cluster.command(*plan, "--execute")
    wait_until_verified(cluster, plan)
    assert (disk / f"{workload.topic}-0").is_dir()
    assert workload.topic in follow(cluster, "cluster log-dirs --partitions")
    workload.wait_for_progress()

    broker.stop()
    unmounted = disk.rename(tmp_path / "unmounted")
    broker.start()
    check = ("cluster", "status", "--check")
    wait_for(lambda: str(disk) in cluster.run(*check, broker=1).stdout, 60, lambda: cluster.run(*check, broker=1), every=0.2)
    cluster.refusal(*check, broker=1)
    broker.stop()
    unmounted.rename(disk)
    broker.start()
    follow(cluster, "cluster status --wait")
    finish(workload)


def test_a_disk_fails_and_is_repaired(cluster, under_load, tmp_path):
    workload = under_load(cluster)
    broker = cluster.brokers[1]
    with strace.Injected(broker.pid, tmp_path, "fdatasync:error=EIO:when=10+", calls="fdatasync", path=workload.segments(broker)):
        wait_for(lambda: not broker.is_alive(), 60, "the broker exits")
    assert broker.process.returncode == 4, broker.log_tail()
    broker.start()
    follow(cluster, "cluster status --wait")
    finish(workload)


def test_a_full_disk_gets_room(cluster, under_load, tmp_path):
    with ExitStack() as stack:
        disk = SmallDisk(tmp_path, megabytes=160)
        stack.callback(disk.remove)
        stack.callback(cluster.kill)
        cluster.brokers[1].data = disk.mountpoint / "data"
        workload = under_load(cluster)
        for topic in ("llm_usage", "not_needed_any_more"):
            cluster.command("kafka-topics", "--create", "--topic", topic, "--replica-assignment", "1", broker=1)
        cluster.command("perf", "produce", "llm_usage", "--records", "200")
        batch = Batch([bytes(1_000_000)]).encode()
        with Connection(cluster.brokers[1].bootstrap, timeout=30) as connection:
            wait_for(lambda: produce(connection, "not_needed_any_more", batch).error_code == KAFKA_STORAGE_ERROR, 90, "a full disk", 0)

        follow(cluster, "configs alter --topic page_views --set retention.bytes=2MB", page_views="llm_usage")
        upto = tmp_path / "upto.json"
        upto.write_text('{"version": 1, "partitions": [{"topic": "llm_usage", "partition": 0, "offset": 100}]}')
        assert "low_watermark: 100" in cluster.command("kafka-delete-records", "--offset-json-file", str(upto))
        follow(cluster, "topics delete not_needed_any_more")
        finish(workload)
