"""Two clusters that a release has switched keep their roles, and can switch back. record_standby.py recorded them."""

import pytest

from lib import mirror, released
from lib.broker import wait_for
from lib.console_cluster import append
from lib.production import OneNode
from released.record_cluster import ENDINGS
from released.record_features import source_and_target
from released.record_standby import ACL, GROUP_KEY, role_view, switch

RECORDINGS = [recording for ending in ENDINGS for recording in released.having(f"standby-{ending}")]


def has_acl_and_group_key(node: OneNode) -> tuple[bool, bool]:
    return "User:billing" in node.command("acls", "list"), "earliest" in node.command("configs", "describe", "--group", "workers")


@pytest.mark.parametrize("recording", RECORDINGS, ids=lambda recording: f"{recording.parent.name}-{recording.name}")
def test_its_standby_follows_the_new_primary_and_takes_over_again(recording, tmp_path):
    recorded = released.load(recording, tmp_path)
    with source_and_target(tmp_path) as (standby, primary):
        assert {"standby": role_view(standby), "primary": role_view(primary)} == recorded
        assert mirror.write(standby, "orders", ["refused"], **{"enable.idempotence": False}) == ["POLICY_VIOLATION"]
        assert has_acl_and_group_key(standby) == (True, True)

        append(primary, "orders", 0, [b"new"])
        append(primary, primary.create_topic("later"), 0, [b"new"])
        primary.command("acls", "remove", *ACL, "--yes")
        primary.command("configs", "alter", "--group", "workers", "--delete", GROUP_KEY)
        mirror.catch_up(standby)
        wait_for(lambda: has_acl_and_group_key(standby) == (False, False), mirror.SECONDS, "the standby removes its copies", every=0.2)
        assert mirror.values(standby, "later") == ["new"]

        switch(primary, standby)
        assert role_view(standby) == recorded["standby"] | {"role": recorded["primary"]["role"], "epoch": 2}
        assert mirror.committed(standby, "billing", "orders") == 1
        append(standby, "orders", 0, [b"switched back"])
        mirror.catch_up(primary)
        for node in (primary, standby):
            assert mirror.values(node, "orders") == ["before the switch", "after the switch", "new", "switched back"]
