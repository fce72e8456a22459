"""Members of a streams group (KIP-1071) that send bare requests. Tasks are written as Kafka Streams does: `0_1`."""

from lib.broker import wait_for
from lib.group_members import BareGroup

LONG_MS = 600_000
# Assignments come at once, and no session ends during a test.
SETTINGS = {
    "group.streams.assignment.interval.ms": "0",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.session.timeout.ms": str(LONG_MS),
    "group.streams.max.session.timeout.ms": str(LONG_MS),
}
GROUP_RESOURCE = 32


def topology(*subtopologies: dict, epoch: int = 0) -> dict:
    return {"epoch": epoch, "subtopologies": [{"subtopology_id": str(number)} | one for number, one in enumerate(subtopologies)]}


def tasks(lists) -> list[str]:
    return sorted(f"{ids.subtopology_id}_{partition}" for ids in lists for partition in ids.partitions)


def _lists(names: list[str]) -> list[dict]:
    partitions: dict[str, list[int]] = {}
    for subtopology, partition in (name.split("_") for name in names):
        partitions.setdefault(subtopology, []).append(int(partition))
    return [{"subtopology_id": subtopology, "partitions": numbers} for subtopology, numbers in partitions.items()]


class StreamsGroup(BareGroup):
    """By default its topology reads one topic, and each member is a process of its own."""

    def heartbeat(self, member: str, epoch: int, owns: list[str] | None = None, version: int = 1, **fields):
        if owns is not None:
            fields = {"active_tasks": _lists(owns), "standby_tasks": _lists(fields.pop("standby", [])), "warmup_tasks": []} | fields
        return self.ask("StreamsGroupHeartbeat", version, **{"group_id": self.name, "member_id": member, "member_epoch": epoch} | fields)

    def join(self, member: str, **fields):
        first = {"owns": [], "rebalance_timeout_ms": LONG_MS, "process_id": member, "client_tags": []}
        return self.heartbeat(member, 0, **first | {"topology": topology({"source_topics": [self.topic]})} | fields)

    def stateful(self, **changelog) -> dict:
        """The default topology with a state store."""
        return topology({"source_topics": [self.topic], "state_changelog_topics": [{"name": f"{self.name}-store-changelog"} | changelog]})

    def describe(self, **fields):
        return self.ask("StreamsGroupDescribe", 1, lambda response: response.groups[0], group_ids=[self.name], **fields)

    def configure(self, key: str, value: object):
        configs = [{"name": f"streams.{key}", "config_operation": 0, "value": str(value)}]
        resources = [{"resource_type": GROUP_RESOURCE, "resource_name": self.name, "configs": configs}]
        return self.ask("IncrementalAlterConfigs", 1, lambda response: response.responses[0], resources=resources)

    def settle(self, state: str = "Stable"):
        """Every member confirms its tasks until the group has this state and no assignment is pending. Returns its description."""

        def settled():
            for member in self.describe().members:
                active, standby = tasks(member.assignment.active_tasks), tasks(member.assignment.standby_tasks)
                response = self.heartbeat(member.member_id, member.member_epoch, active, standby=standby)
                assert response.error_code == 0, response
            group = self.describe()
            return group.group_state == state and all(member.member_epoch == group.group_epoch for member in group.members) and group

        return wait_for(settled, 60, lambda: f"{state}: {self.describe()}")
