"""A broker still understands why a release has failed a mirror. record_failed_mirrors.py recorded them."""

import pytest

from lib import mirror, released
from lib.console_cluster import append
from released.record_failed_mirrors import FAILURES, failure_view
from released.record_features import source_and_target

# What the status advises for this cause only, and the arguments with which `mirror start` follows that advice.
REMEDIES = {
    "restored": ("'mirror start --all' resumes the topics", ["--all"]),
    "truncated": ("a restore of this cluster can cause that too", ["orders", "--copy-again"]),
    "recreated": ("'mirror start orders' sets them aside, and copies the new topic", ["orders"]),
    "outdated": ("'hanzo-stream mirror start orders' sets this copy aside", ["orders"]),
}
CASES = [
    pytest.param(cause, recording, id=f"{recording.parent.name}-{cause}")
    for cause in FAILURES
    for recording in released.having(f"failed-mirror-{cause}")
]


@pytest.mark.parametrize(("cause", "recording"), CASES)
def test_its_failed_mirror_keeps_its_records_and_gets_the_remedy_of_its_cause(cause, recording, tmp_path):
    recorded = released.load(recording, tmp_path)
    advice, arguments = REMEDIES[cause]
    with source_and_target(tmp_path) as (source, target):
        mirror.wait_for_finding(target, "mirror-failed", advice)
        assert failure_view(target) == recorded
        if cause == "truncated":
            assert "--copy-again" in target.refusal("mirror", "start", "orders")

        [started] = mirror.mirror(target, "start", *arguments)["topics"]
        assert bool(started.get("replaced")) == (cause != "restored")

        append(source, "orders", 0, [b"new"])
        mirror.catch_up(target)
        mirror.assert_equal(source, target, "orders")
