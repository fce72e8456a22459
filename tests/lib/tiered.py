"""How far partition 0 of a topic is tiered."""

from lib.broker import Broker, wait_for
from lib.cluster import Cluster


def last_tiered(cluster: Cluster, topic: str) -> int:
    """As its leader knows it; -1 without tiered records, or while the leader changes."""
    with cluster.connect(cluster.leader_of(topic)) as connection:
        topics = [{"name": topic, "partitions": [{"partition_index": 0, "timestamp": -5, "current_leader_epoch": -1}]}]
        return connection.ask("ListOffsets", 9, replica_id=-1, topics=topics).topics[0].partitions[0].offset


def wait_until_tiered(cluster: Cluster, topic: str, offset: int) -> None:
    wait_for(lambda: last_tiered(cluster, topic) >= offset, 60, f"{topic} is tiered up to {offset}")


def first_local_offset(broker: Broker, topic: str) -> int:
    """Of the oldest segment on the broker's disk; -1 while it has none."""
    return min((int(path.stem) for path in broker.data.glob(f"{topic}-0/*.log")), default=-1)
