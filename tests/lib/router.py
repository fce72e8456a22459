"""Sends bare requests to the leader or coordinator that serves them, on one connection per broker."""

import itertools
import time
from collections.abc import Callable
from typing import NamedTuple, Self

from kafka.errors import for_code

from lib.broker import wait_for
from lib.wire import Connection

SECONDS = 90
GROUP, TRANSACTION = 0, 1
# For so long after a timeout, lookups go to other brokers.
AVOID_SECONDS = 20
# After these a client looks up the broker again and repeats its request.
RETRIABLE = {
    "CONCURRENT_TRANSACTIONS", "COORDINATOR_LOAD_IN_PROGRESS", "COORDINATOR_NOT_AVAILABLE", "NOT_COORDINATOR", "NOT_LEADER_OR_FOLLOWER",
    "LEADER_NOT_AVAILABLE", "NOT_ENOUGH_REPLICAS", "NOT_ENOUGH_REPLICAS_AFTER_APPEND", "REQUEST_TIMED_OUT", "NETWORK_EXCEPTION",
    "KAFKA_STORAGE_ERROR", "OFFSET_NOT_AVAILABLE",
}  # fmt: skip
# Where kafka-python has an older name, or none.
_NAMES = {
    -1: "UNKNOWN_SERVER_ERROR",
    0: "NONE",
    6: "NOT_LEADER_OR_FOLLOWER",
    120: "TRANSACTION_ABORTABLE",
    128: "INVALID_REGULAR_EXPRESSION",
    130: "STREAMS_INVALID_TOPOLOGY",
    133: "SHARE_SESSION_LIMIT_REACHED",
}


def error_name(code: int) -> str:
    return _NAMES.get(code) or for_code(code).message


class Partition(NamedTuple):
    topic: str
    number: int


class Coordinator(NamedTuple):
    key_type: int
    key: str


class Router:
    """`connect` opens a connection to the broker with a node id. Not for use by several threads."""

    def __init__(self, connect: Callable[[int], Connection], nodes: list[int]):
        self._connect, self.nodes = connect, nodes
        self._next_node = itertools.cycle(nodes)
        self.broken_connections = self.retries = 0
        self._connections: dict[int, Connection] = {}
        self._owners: dict[Partition | Coordinator, int] = {}
        self._avoided: tuple[int | None, float] = None, 0

    @classmethod
    def of_address(cls, bootstrap: str) -> Self:
        """For a cluster of one broker."""
        return cls(lambda _: Connection(bootstrap, SECONDS), [1])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_) -> None:
        while self._connections:
            self._connections.popitem()[1].socket.close()

    def ask(self, target: Partition | Coordinator | int, api: str, version: int, **fields):
        """One attempt. Raises OSError if the target has no broker now, or the broker does not respond."""
        node = target if isinstance(target, int) else self.owner(target)
        try:
            if node not in self._connections:
                self._connections[node] = self._connect(node)
            return self._connections[node].ask(api, version, **fields)
        except OSError as failure:
            if not isinstance(failure, ConnectionError):
                self._avoided = node, time.monotonic() + AVOID_SECONDS
            if connection := self._connections.pop(node, None):
                connection.socket.close()
                self.broken_connections += 1
            raise

    def retry(self, attempt: Callable[[], str], retriable: set[str] = RETRIABLE) -> str:
        """Repeats `attempt`, which returns the name of an error, until that is not retriable."""
        errors = []

        def final_error() -> str | None:
            try:
                error = attempt()
                if error not in retriable:
                    return error
                errors.append(error)
            except OSError as failure:
                errors.append(repr(failure))
            self._owners.clear()
            self.retries += 1
            return None

        return wait_for(final_error, SECONDS, lambda: f"a final response, after {errors[-5:]}", every=0.02)

    def owner(self, target: Partition | Coordinator) -> int:
        if len(self.nodes) == 1:
            return self.nodes[0]
        if target not in self._owners:
            node = self._look_up(target)
            if node < 0:
                raise ConnectionError(f"no broker serves {target}")
            self._owners[target] = node
        return self._owners[target]

    def _look_up(self, target: Partition | Coordinator) -> int:
        node, (avoided, until) = next(self._next_node), self._avoided
        if node == avoided and time.monotonic() < until:
            node = next(self._next_node)
        if isinstance(target, Coordinator):
            return self.ask(node, "FindCoordinator", 3, key=target.key, key_type=target.key_type).node_id
        (topic,) = self.ask(node, "Metadata", 12, topics=[{"name": target.topic}], allow_auto_topic_creation=False).topics
        self._owners |= {Partition(target.topic, row.partition_index): row.leader_id for row in topic.partitions if row.leader_id >= 0}
        return self._owners.get(target, -1)

    def create_internal_topics(self) -> None:
        """The first FindCoordinator of each type creates the coordinators' topic."""
        for key_type in (GROUP, TRANSACTION):
            fields = {"key": "any", "key_type": key_type}
            error = self.retry(lambda fields=fields: error_name(self.ask(self.nodes[0], "FindCoordinator", 3, **fields).error_code))
            assert error == "NONE", error

    def create_topic(self, name: str, partitions: int, replicas: int = 1) -> list[Partition]:
        """Returns once every partition is served."""
        topic = {"name": name, "num_partitions": partitions, "replication_factor": replicas, "assignments": [], "configs": []}
        (created,) = self.ask(self.nodes[0], "CreateTopics", 7, topics=[topic], timeout_ms=SECONDS * 1000).topics
        assert created.error_code == 0, created
        made = [Partition(name, number) for number in range(partitions)]
        for partition in made:
            self.end_offset(partition)
        return made

    def query(self, attempt: Callable[[], object], retriable: set[str] = RETRIABLE):
        """Like `retry`, for an attempt that returns something with an `error_code`. Returns the last of those."""
        results = []

        def error() -> str:
            results.append(attempt())
            return error_name(results[-1].error_code)

        self.retry(error, retriable)
        return results[-1]

    def end_offset(self, partition: Partition, read_committed: bool = False) -> int:
        """The high watermark, or the last stable offset."""
        topics = [
            {"name": partition.topic, "partitions": [{"partition_index": partition.number, "current_leader_epoch": -1, "timestamp": -1}]}
        ]
        fields = {"replica_id": -1, "isolation_level": int(read_committed), "topics": topics}
        result = self.query(
            lambda: self.ask(partition, "ListOffsets", 6, **fields).topics[0].partitions[0], RETRIABLE | {"UNKNOWN_TOPIC_OR_PARTITION"}
        )
        assert result.error_code == 0, result
        return result.offset

    def fetch(self, partition: Partition, offset: int = 0, read_committed: bool = False):
        """The partition's part of a Fetch response, without waiting for records."""
        row = {"partition": partition.number, "current_leader_epoch": -1, "fetch_offset": offset, "partition_max_bytes": 1 << 20}
        fields = {"replica_id": -1, "max_wait_ms": 0, "min_bytes": 0, "max_bytes": 1 << 20, "isolation_level": int(read_committed)}
        fields |= {"session_id": 0, "session_epoch": -1, "topics": [{"topic": partition.topic, "partitions": [row]}]}
        return self.query(lambda: self.ask(partition, "Fetch", 11, **fields).responses[0].partitions[0])

    def committed_offset(self, group: str, partition: Partition, require_stable: bool = True) -> tuple[str, int]:
        """The error's name and the offset."""
        topics = [{"name": partition.topic, "partition_indexes": [partition.number]}]
        fields = {"group_id": group, "topics": topics, "require_stable": require_stable}
        response = self.query(lambda: self.ask(Coordinator(GROUP, group), "OffsetFetch", 7, **fields))
        if response.error_code != 0:
            return error_name(response.error_code), -1
        (result,) = response.topics[0].partitions
        return error_name(result.error_code), result.committed_offset
