"""Members of a group that send bare requests, in the consumer protocol (KIP-848) or the classic one."""

import struct
import uuid

from lib.router import GROUP, Coordinator, Router

JOIN_TIMEOUT_MS = 60_000


class BareGroup:
    """A group that reads one topic. Each method retries until the coordinator has decided, and returns its response."""

    def __init__(self, router: Router, name: str, topic: str):
        self.router, self.name, self.topic = router, name, topic
        (found,) = router.ask(router.nodes[0], "Metadata", 12, topics=[{"name": topic}], allow_auto_topic_creation=False).topics
        self.topic_id: uuid.UUID = found.topic_id

    def ask(self, api: str, version: int, pick=lambda response: response, **fields):
        """`pick` finds the part of the response that has the error code."""
        return self.router.query(lambda: pick(self.router.ask(Coordinator(GROUP, self.name), api, version, **fields)))

    def heartbeat(self, member: str, epoch: int, owns: list[int] | None = None, version: int = 1, **fields):
        if owns is not None:
            fields["topic_partitions"] = [{"topic_id": self.topic_id, "partitions": owns}] if owns else []
        return self.ask("ConsumerGroupHeartbeat", version, **{"group_id": self.name, "member_id": member, "member_epoch": epoch} | fields)

    def join(self, member: str, **fields):
        first = {"owns": [], "rebalance_timeout_ms": JOIN_TIMEOUT_MS, "subscribed_topic_names": [self.topic]}
        return self.heartbeat(member, 0, **first | fields)

    def describe(self):
        return self.ask("ConsumerGroupDescribe", 1, lambda response: response.groups[0], group_ids=[self.name])

    def commit(self, member: str, epoch: int, partition: int = 0, version: int = 9):
        row = {"partition_index": partition, "committed_offset": 1, "committed_leader_epoch": -1, "committed_metadata": ""}
        fields = {"member_id": member, "generation_id_or_member_epoch": epoch, "topics": [{"name": self.topic, "partitions": [row]}]}
        return self.ask("OffsetCommit", version, lambda response: response.topics[0].partitions[0], group_id=self.name, **fields)

    def fetch(self, member: str | None, epoch: int):
        group = {"group_id": self.name, "member_id": member, "member_epoch": epoch, "topics": None}
        return self.ask("OffsetFetch", 9, lambda response: response.groups[0], groups=[group])

    def classic_join(self, member: str = "", protocol_type: str = "consumer", protocol: str = "range", metadata: bytes | None = None):
        """Version 3, which needs no second request for a member id."""
        subscription = self._topic_list() + struct.pack(">i", -1) if metadata is None else metadata
        fields = {"group_id": self.name, "session_timeout_ms": JOIN_TIMEOUT_MS, "rebalance_timeout_ms": 10 * JOIN_TIMEOUT_MS}
        fields |= {"member_id": member, "protocol_type": protocol_type, "protocols": [{"name": protocol, "metadata": subscription}]}
        return self.ask("JoinGroup", 3, **fields)

    def classic_sync(self, member: str, generation: int, assigns: list[int] | None = None, user_data: bytes = b""):
        assignments = []
        if assigns is not None:
            partitions = struct.pack(f">i{len(assigns)}ii", len(assigns), *assigns, len(user_data))
            assignments.append({"member_id": member, "assignment": self._topic_list() + partitions + user_data})
        return self.ask("SyncGroup", 3, group_id=self.name, generation_id=generation, member_id=member, assignments=assignments)

    def classic_heartbeat(self, member: str, generation: int):
        return self.ask("Heartbeat", 4, group_id=self.name, generation_id=generation, member_id=member)

    def classic_leave(self, member: str, instance: str | None = None):
        members = [{"member_id": member, "group_instance_id": instance}]
        return self.ask("LeaveGroup", 4, lambda response: (response.members or [response])[0], group_id=self.name, members=members)

    def _topic_list(self) -> bytes:
        """How a classic subscription and assignment of version 0 begin."""
        return struct.pack(">hih", 0, 1, len(self.topic)) + self.topic.encode()


def assigned(assignment) -> list[int]:
    return sorted(number for topic in assignment.topic_partitions for number in topic.partitions)
