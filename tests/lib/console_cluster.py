"""The console of a production cluster, and such a cluster with one broker down."""

from lib.batch import Batch
from lib.broker import wait_for
from lib.browser import Browser
from lib.produce import produce
from lib.production import ADMIN, Deployment, ProductionCluster, password
from lib.rest import Rest

SECONDS = 90
# The broker that is down in the fixture `degraded`, and the others. Broker 4 is not a controller.
DOWN, UP = 3, (1, 2, 4)
# Four partitions with one replica and ten records each. Partition N is on broker N + 1, so partition 2 is offline.
STRANDED = "stranded"


def api(cluster: Deployment, broker: int, user: str = ADMIN) -> Rest:
    """`/api/v1` of one broker."""
    return Rest(f"{cluster.http_url(broker)}/api/v1", cluster.http_headers(user) | {"Content-Type": "application/json"}, cluster.tls)


def logged_in(cluster: Deployment, broker: int, user: str = ADMIN) -> Browser:
    """A browser at one broker's console. The caller closes it."""
    browser = Browser(cluster.http_url(broker))
    browser.open("/login")
    browser.fill("#user", user)
    browser.fill("#password", password(user))
    browser.click("main button")
    browser.waitForSelector("form.who")
    return browser


def place(cluster: Deployment, topic: str, replicas: list[list[int]], config: dict[str, str] | None = None) -> str:
    """Creates a topic whose partition N is on the brokers `replicas[N]`, and led by the first of them."""
    assignments = [{"partition_index": index, "broker_ids": row} for index, row in enumerate(replicas)]
    configs = [{"name": key, "value": value} for key, value in (config or {}).items()]
    wanted = {"name": topic, "num_partitions": -1, "replication_factor": -1, "assignments": assignments, "configs": configs}
    with cluster.connect() as connection:
        [result] = connection.ask("CreateTopics", 7, topics=[wanted], timeout_ms=SECONDS * 1000).topics
    assert result.error_code == 0, result
    cluster.sync()
    return topic


def append(cluster: Deployment, topic: str, partition: int, records: list[bytes | None] | Batch) -> None:
    """Produces one batch with acks=all, and waits for a leader that accepts it."""
    batch = records if isinstance(records, Batch) else Batch(records)

    def is_accepted() -> bool:
        with cluster.connect(cluster.leader_of(topic, partition)) as connection:
            error = produce(connection, topic, batch.encode(), partition=partition).error_code
        # Only errors that append nothing: UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER, NOT_ENOUGH_REPLICAS.
        assert error in (0, 3, 6, 19), error
        return error == 0

    wait_for(is_accepted, SECONDS, f"{topic}-{partition} accepts records")


def commit(cluster: Deployment, group: str, topic: str, offsets: dict[int, int]) -> None:
    """Commits offsets, by partition, for a group without members."""
    partitions = [{"partition_index": index, "committed_offset": offset, "committed_leader_epoch": -1} for index, offset in offsets.items()]

    def is_committed() -> bool:
        with cluster.connect(cluster.coordinator(group)) as connection:
            [result] = connection.ask(
                "OffsetCommit",
                8,
                group_id=group,
                generation_id_or_member_epoch=-1,
                member_id="",
                topics=[{"name": topic, "partitions": partitions}],
            ).topics
        return all(partition.error_code == 0 for partition in result.partitions)

    wait_for(is_committed, SECONDS, f"{group} has committed")


def take_down(cluster: Deployment, broker: int) -> None:
    """Kills a broker, and waits until every other one knows that it is fenced."""
    cluster.kill(broker)

    def is_listed(number: int) -> bool:
        with cluster.connect(number) as connection:
            return broker in [listed.node_id for listed in connection.ask("Metadata", 12, topics=[]).brokers]

    wait_for(lambda: not any(map(is_listed, cluster.running())), SECONDS, f"broker {broker} is fenced")


def degrade(cluster: ProductionCluster) -> None:
    """Starts the cluster, fills `STRANDED`, and kills broker `DOWN`, which has replicas of `__consumer_offsets` too."""
    cluster.start()
    cluster.coordinator("any-group")
    place(cluster, STRANDED, [[1], [2], [3], [4]])
    for partition in range(4):
        append(cluster, STRANDED, partition, [f"{partition}-{offset}".encode() for offset in range(10)])
    take_down(cluster, DOWN)
    cluster.sync()
