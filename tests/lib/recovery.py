"""Clusters whose nodes crash, lose their disks and return from backups, with one partition whose records are counted."""

import json
import shutil
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from lib.broker import HanzoStream, wait_for
from lib.cluster import Cluster
from lib.wire import Connection

TOPIC, GROUP = "orders", "billing"
# The node id of the dedicated controller.
CONTROLLER = 4
SETTINGS = {"default.replication.factor": "3", "min.insync.replicas": "2", "offsets.topic.num.partitions": "4"}


class _Broker(HanzoStream):
    seconds_to_start = 60.0


class _Controller(HanzoStream):
    def start(self) -> float:
        """It has no client listener to probe; the brokers wait for it."""
        self.launch()
        return 0.0


def start_cluster(
    own_cluster: Callable[..., Cluster], dedicated_controller: bool = False, disks: int = 1, settings: dict[str, str] | None = None
) -> Cluster:
    """Brokers 1 to 3. With a dedicated controller the quorum outlives them, so they can stop and start in any order."""
    cluster = own_cluster(
        count=4 if dedicated_controller else 3,
        settings={**SETTINGS, **(settings or {})},
        kind=lambda number: _Controller if number == CONTROLLER else _Broker,
    )
    for number, node in cluster.brokers.items():
        node.data = Path(",".join(str(node.directory / f"disk-{disk}") for disk in range(disks)))
        if dedicated_controller:
            address = f"127.0.0.1:{cluster.brokers[CONTROLLER].controller_port}"
            node.settings["controller.quorum.voters"] = f"{CONTROLLER}@{address}"
            if number == CONTROLLER:
                node.settings |= {"process.roles": "controller", "listeners": f"CONTROLLER://{address}", "advertised.listeners": ""}
            else:
                node.settings |= {"process.roles": "broker", "listeners": f"PLAINTEXT://{node.bootstrap}"}
    start(cluster, *cluster.brokers)
    if not dedicated_controller:
        wait_for(lambda: _voter_count(cluster) == 3, 60, "every node has its vote")
    return cluster


def _voter_count(cluster: Cluster) -> int:
    replicas = json.loads(cluster.command("cluster", "quorum", "--output", "json"))["replicas"]
    return sum(replica["role"] != "observer" for replica in replicas)


def start(cluster: Cluster, *numbers: int) -> None:
    """Starts these nodes, and waits until the brokers among them are unfenced."""
    cluster.start(*numbers)
    for number in set(numbers) - {CONTROLLER}:
        wait_for(lambda number=number: number in unfenced(cluster, number), 60, f"broker {number} is unfenced")


def unfenced(cluster: Cluster, asked: int) -> set[int]:
    return {broker.node_id for broker in ask(cluster, asked, "Metadata", 12, topics=[]).brokers}


def running(cluster: Cluster) -> list[int]:
    return [number for number, node in cluster.brokers.items() if number != CONTROLLER and node.is_alive()]


def ask(cluster: Cluster, number: int, api: str, version: int, **fields):
    with Connection(cluster.brokers[number].bootstrap, 60) as connection:
        return connection.ask(api, version, **fields)


def create(cluster: Cluster, replicas: list[int], topic: str = TOPIC) -> None:
    assignments = [{"partition_index": 0, "broker_ids": replicas}]
    wanted = {"name": topic, "num_partitions": -1, "replication_factor": -1, "assignments": assignments, "configs": []}
    (result,) = ask(cluster, replicas[0], "CreateTopics", 5, topics=[wanted], timeout_ms=30_000, validate_only=False).topics
    assert result.error_code == 0, result
    wait_for_isr(cluster, set(replicas), topic)


def states(cluster: Cluster, topic: str = TOPIC) -> list[tuple[int, set[int]]]:
    """The leader and the ISR, as each running broker knows them."""
    fields = {"topics": [{"name": topic}], "allow_auto_topic_creation": False}
    views = [ask(cluster, number, "Metadata", 12, **fields).topics[0].partitions for number in running(cluster)]
    return [(view[0].leader_id, set(view[0].isr_nodes)) if view else (-1, set()) for view in views]


def wait_for_isr(cluster: Cluster, isr: set[int], topic: str = TOPIC) -> None:
    def is_reached() -> bool:
        return all(leader in isr and found == isr for leader, found in states(cluster, topic))

    wait_for(is_reached, 60, lambda: f"{topic} has a leader and the ISR {isr}: {states(cluster, topic)}", every=0.1)


def _client(cluster: Cluster) -> dict:
    return {"bootstrap.servers": ",".join(cluster.brokers[number].bootstrap for number in running(cluster)), "log_level": 0}


def write(cluster: Cluster, values: range, topic: str = TOPIC) -> None:
    producer, errors = Producer({**_client(cluster), "acks": "all", "enable.idempotence": True}), []
    for value in values:
        producer.produce(topic, b"%d" % value, partition=0, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(60) == 0 and not any(errors), errors[:3]


def read(cluster: Cluster, topic: str = TOPIC) -> list[int]:
    consumer = Consumer({**_client(cluster), "group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True})
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    values = []
    while (message := consumer.poll(60)) is not None and message.error() is None:
        values.append(int(message.value()))
    consumer.close()
    assert message is not None and message.error().code() == KafkaError._PARTITION_EOF, message and message.error()
    return values


def _retry_at_coordinator(cluster: Cluster, request: Callable[[int], object]):
    def attempt():
        found = ask(cluster, running(cluster)[0], "FindCoordinator", 3, key=GROUP, key_type=0)
        with suppress(ConnectionError):  # the coordinator has just stopped
            return found.error_code == 0 and request(found.node_id)

    return wait_for(attempt, 60, "the coordinator responds", every=0.1)


def commit(cluster: Cluster, offset: int, topic: str = TOPIC) -> None:
    row = {"partition_index": 0, "committed_offset": offset, "committed_leader_epoch": -1, "committed_metadata": ""}
    member = {"group_id": GROUP, "generation_id_or_member_epoch": -1, "member_id": "", "group_instance_id": None}

    def request(coordinator: int) -> bool:
        response = ask(cluster, coordinator, "OffsetCommit", 7, **member, topics=[{"name": topic, "partitions": [row]}])
        return response.topics[0].partitions[0].error_code == 0

    _retry_at_coordinator(cluster, request)


def committed(cluster: Cluster, topic: str = TOPIC) -> int:
    def request(coordinator: int):
        response = ask(cluster, coordinator, "OffsetFetch", 5, group_id=GROUP, topics=[{"name": topic, "partition_indexes": [0]}])
        return response.error_code == 0 and response.topics

    return _retry_at_coordinator(cluster, request)[0].partitions[0].committed_offset


def findings(cluster: Cluster, kind: str) -> dict[str, str]:
    """The problems and notes of this kind in `cluster status`: messages by name."""
    status = json.loads(cluster.command("cluster", "status", "--output", "json", broker=running(cluster)[0]))
    return {found["name"]: found["message"] for found in status["problems"] + status.get("notes", []) if found["kind"] == kind}


def crash(cluster: Cluster, *numbers: int, reboot: bool = False) -> None:
    """Kills these nodes at the same moment. After a `reboot` they cannot rely on unsynced writes."""
    with ExitStack() as stack:
        for number in numbers:
            stack.enter_context(cluster.frozen(number))
        cluster.kill(*numbers)
    for number in numbers if reboot else ():
        (cluster.brokers[number].log_dirs[0] / "hanzo-metadata" / "boot-id").unlink()


def back_up(cluster: Cluster, number: int) -> None:
    """Copies the disks of a stopped node, or takes a snapshot of a running one."""
    node = cluster.brokers[number]
    with ExitStack() as stack:
        if node.is_alive():
            stack.enter_context(cluster.frozen(number))
        for disk in node.log_dirs:
            shutil.copytree(disk, disk.with_suffix(".backup"))


def wipe(cluster: Cluster, number: int) -> None:
    for disk in cluster.brokers[number].log_dirs:
        shutil.rmtree(disk)


def restore(cluster: Cluster, number: int, block_level: bool = False) -> None:
    """A `block_level` restore keeps the identity of the lock file, by which a broker recognizes copied files."""
    for disk in cluster.brokers[number].log_dirs:
        backup = disk.with_suffix(".backup")
        if block_level:
            (disk / ".lock").replace(backup / ".lock")
        shutil.rmtree(disk)
        backup.rename(disk)
