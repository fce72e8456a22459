"""A share group's membership, offsets and stored state, by bare requests."""

from lib.broker import wait_for
from lib.group_members import BareGroup
from lib.router import GROUP, SECONDS, Router

STATE_TOPIC = "__share_group_state"
SETTINGS = {
    "share.coordinator.state.topic.num.partitions": "2",
    "offsets.topic.num.partitions": "2",
    "group.share.assignment.interval.ms": "0",
    "group.share.session.timeout.ms": "600000",
    "group.share.max.session.timeout.ms": "600000",
}
SHARE = 2
AVAILABLE, ACCEPTED, ARCHIVING = 0, 2, 3


class ShareGroup:
    """A share group that reads one topic. Each method retries until the coordinator has decided."""

    def __init__(self, router: Router, name: str, topic: str):
        self.router, self.name, self.topic = router, name, topic
        router.query(lambda: router.ask(router.nodes[0], "FindCoordinator", 3, key=name, key_type=GROUP))
        # The same id in the protocols of consumer groups.
        self.consumers = BareGroup(router, name, topic)
        self.ask, self.topic_id = self.consumers.ask, self.consumers.topic_id
        self.epochs: dict[str, int] = {}

    def heartbeat(self, member: str, epoch: int, **fields):
        response = self.ask("ShareGroupHeartbeat", 1, **{"group_id": self.name, "member_id": member, "member_epoch": epoch} | fields)
        if response.error_code == 0:
            self.epochs[member] = max(response.member_epoch, 0)
        return response

    def join(self, member: str, **fields):
        return self.heartbeat(member, 0, **{"subscribed_topic_names": [self.topic]} | fields)

    def assignment(self, member: str, count: int) -> list[int]:
        """Joins, or stays, until the member has so many partitions."""

        def partitions() -> list[int] | None:
            response = self.heartbeat(member, self.epochs.get(member, 0), subscribed_topic_names=[self.topic])
            assert response.error_code == 0, response
            topics = response.assignment.topic_partitions if response.assignment else []
            found = sorted(number for topic in topics for number in topic.partitions)
            return found if len(found) == count else None

        return wait_for(partitions, SECONDS, f"{member} has {count} partitions")

    def describe(self):
        return self.ask("ShareGroupDescribe", 1, lambda response: response.groups[0], group_ids=[self.name])

    def describe_offsets(self, topics: list[dict] | None = None):
        return self.ask("DescribeShareGroupOffsets", 1, lambda it: it.groups[0], groups=[{"group_id": self.name, "topics": topics}])

    def offsets(self) -> dict[int, tuple[int, int]]:
        """The start offset and the lag of each partition, once every coordinator and leader responds."""
        rows = []

        def are_known() -> bool:
            rows[:] = [row for topic in self.describe_offsets().topics for row in topic.partitions]
            return all(row.error_code == 0 and (row.start_offset < 0 or row.lag >= 0) for row in rows)

        wait_for(are_known, SECONDS, lambda: f"the offsets are known: {rows}")
        return {row.partition_index: (row.start_offset, row.lag) for row in rows}

    def reset(self, offsets: dict[int, int], topic: str | None = None):
        partitions = [{"partition_index": number, "start_offset": offset} for number, offset in offsets.items()]
        topics = [{"topic_name": topic or self.topic, "partitions": partitions}]
        return self.ask("AlterShareGroupOffsets", 0, group_id=self.name, topics=topics)

    def delete_offsets(self, topic: str | None = None):
        return self.ask("DeleteShareGroupOffsets", 0, group_id=self.name, topics=[{"topic_name": topic or self.topic}])

    def delete(self):
        return self.ask("DeleteGroups", 2, lambda response: response.results[0], groups_names=[self.name])

    def state(self, api: str, version: int = 0, partition: int = 0, **fields):
        """A request of APIs 83 to 87, tried on each broker until it reaches the share coordinator."""
        topics = [{"topic_id": self.topic_id, "partitions": [{"partition": partition} | fields]}]
        nodes = list(self.router.nodes)

        def attempt():
            nodes.append(nodes.pop(0))
            return self.router.ask(nodes[0], api, version, group_id=self.name, topics=topics).results[0].partitions[0]

        return self.router.query(attempt)

    def summary(self, partition: int = 0):
        return self.state("ReadShareGroupStateSummary", 1, partition)

    def read(self, partition: int = 0):
        """As the partition's leader does."""
        return self.state("ReadShareGroupState", 0, partition, leader_epoch=self._leader_epoch(partition))

    def ranges(self) -> tuple[int, list[tuple[int, int, int]]]:
        """The start offset of partition 0, and the first offset, last offset and state of each range."""
        read = self.read()
        assert read.error_code == 0, read
        return read.start_offset, [(it.first_offset, it.last_offset, it.delivery_state) for it in read.state_batches]

    def store(self, first: int, last: int, state: int = ACCEPTED, partition: int = 0) -> None:
        """Writes what the partition's leader would write for these records."""
        read = self.read(partition)
        fields = {"state_epoch": read.state_epoch, "leader_epoch": self._leader_epoch(partition), "start_offset": read.start_offset}
        batch = {"first_offset": first, "last_offset": last, "delivery_state": state, "delivery_count": 1}
        written = self.state("WriteShareGroupState", 0, partition, state_batches=[batch], **fields)
        assert written.error_code == 0, written

    def _leader_epoch(self, partition: int) -> int:
        (topic,) = self.router.ask(self.router.nodes[0], "Metadata", 12, topics=[{"name": self.topic}]).topics
        return next(row.leader_epoch for row in topic.partitions if row.partition_index == partition)
