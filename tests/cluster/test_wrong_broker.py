"""Clients ask a broker that does not lead the partition, or does not coordinate the group: it says so, and who does where the answer has room for it."""

import re

from lib.broker import wait_for
from lib.wire import Connection
from security.answers import error_name, reduced
from security.rows import ROWS, Names

NOT_LEADER_OR_FOLLOWER, NOT_COORDINATOR = error_name(6), error_name(16)
ROW = {row.label: row for row in ROWS}
OF_PARTITIONS = ("Produce", "Produce by id", "Fetch by id", "ListOffsets", "OffsetForLeaderEpoch", "DeleteRecords")
OF_GROUPS = (
    "JoinGroup", "SyncGroup", "Heartbeat", "LeaveGroup", "OffsetCommit", "OffsetFetch", "OffsetDelete", "DescribeGroups", "DeleteGroups",
)  # fmt: skip


def ask(connection: Connection, label: str, names: Names, version: int | None = None):
    row = ROW[label]
    return connection.ask(row.api, version or row.version, **row.build(names))


def errors(answer) -> set[str]:
    return set(re.findall(r"\b[A-Z_]{5,}\b", reduced(answer)))


def names_of(connection: Connection, topic: str, leader: int) -> Names:
    """As soon as the broker knows that leader."""

    def describe():
        (described,) = connection.ask("Metadata", 12, topics=[{"name": topic}]).topics
        return described if described.partitions[0].leader_id == leader else None

    return Names(topics=(topic,), ids={topic: wait_for(describe, 30, f"broker {leader} leads").topic_id})


def test_a_partition_is_led_by_another(shared_cluster, topic_name):
    """Before and after its leader has changed; a follower and a broker without a replica are asked."""
    cluster = shared_cluster
    topic = cluster.create_topic(topic_name(), 1, replicas=2)
    replicas = list(cluster.partitions(topic)[0].replicas)
    for epoch, leader in enumerate(replicas):
        cluster.lead(topic, leader)
        for other in set(cluster.brokers) - {leader}:
            with Connection(cluster.brokers[other].bootstrap) as connection:
                names = names_of(connection, topic, leader)
                answers = {label: ask(connection, label, names) for label in OF_PARTITIONS}
                told = {label: errors(answer) for label, answer in answers.items()}
                assert all(codes == {NOT_LEADER_OR_FOLLOWER} for codes in told.values()), (other, leader, told)
                hints = [ask(connection, "Produce", names, version=10), answers["Produce by id"], answers["Fetch by id"]]
            partitions = [answer.responses[0].partition_responses[0] for answer in hints[:2]] + [hints[2].responses[0].partitions[0]]
            for answer, partition in zip(hints, partitions, strict=True):
                assert (partition.current_leader.leader_id, partition.current_leader.leader_epoch) == (leader, epoch)
                (endpoint,) = answer.node_endpoints
                assert (endpoint.node_id, f"{endpoint.host}:{endpoint.port}") == (leader, cluster.brokers[leader].bootstrap)


def test_a_group_is_coordinated_by_another(shared_cluster, topic_name):
    cluster = shared_cluster
    topic = cluster.create_topic(topic_name(), 1)
    names = Names(topics=(topic,), groups=(topic,))
    with Connection(cluster.brokers[1].bootstrap) as connection:
        coordinator = wait_for(lambda: max(connection.ask("FindCoordinator", 3, key=topic, key_type=0).node_id, 0), 30, "a coordinator")
    cluster.sync()
    for other in set(cluster.brokers) - {coordinator}:
        with Connection(cluster.brokers[other].bootstrap) as connection:
            told = {label: errors(ask(connection, label, names)) for label in OF_GROUPS}
            assert all(codes == {NOT_COORDINATOR} for codes in told.values()), (other, coordinator, told)
