"""Recovery does not take the gap before a release's last batch for a damaged base offset. record_last_gap.py recorded it."""

from lib import mirror, released
from lib.console_cluster import append
from lib.router import Router
from released.record_features import source_and_target
from released.record_last_gap import GAP_END, SETTINGS
from released.record_recovery import ORDERS
from released.test_restart import for_each_recording


@for_each_recording("last-gap")
def test_recovery_keeps_the_last_batch_behind_its_gap(recording, tmp_path):
    recorded = released.load(recording, tmp_path)
    with source_and_target(tmp_path, SETTINGS) as (_, target):
        append(target, *ORDERS, [b"new"])
        assert mirror.values(target, ORDERS.topic) == [*recorded["values"], "new"]
        with Router.of_address(target.bootstrap) as router:
            assert router.end_offset(ORDERS) == GAP_END + 2, "an offset is assigned twice"
        assert [line for line in target.brokers[1].log_lines() if "set aside" in line] == []
