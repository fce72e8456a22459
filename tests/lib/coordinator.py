"""The first FindCoordinator creates the offsets topic, and names a coordinator that may still be loading its partitions."""

from lib.broker import wait_for
from lib.wire import Connection


def wait_for_coordinator(connection: Connection, group: str) -> None:
    """Until the connection's broker serves the group, and has no other groups left to load."""

    def is_loaded() -> bool:
        return (
            connection.ask("FindCoordinator", 3, key=group, key_type=0).error_code == 0
            and connection.ask("OffsetFetch", 5, group_id=group, topics=[]).error_code == 0
            and connection.ask("ListGroups", 2).error_code == 0
        )

    wait_for(is_loaded, 60, f"the coordinator of {group[:50]} has loaded")
