"""A cluster of the previous release is the primary of this release, and then its standby."""

import subprocess

import pytest

from lib import mirror as m
from lib import released
from lib.mirror import mirror
from lib.production import OneNode, deployed


@pytest.mark.timeout(600)
def test_the_clusters_switch_in_both_directions(tmp_path):
    old, new = (OneNode(tmp_path / name, m.mirror_settings(tmp_path / f"{name}.source")) for name in ("old", "new"))
    old.brokers[1].binary = released.BINARY
    with deployed(old), deployed(new):
        for name, node, source in (("old", old, new), ("new", new, old)):
            m.write_source_file(tmp_path / f"{name}.source", source)
            node.start()
        m.write(old, old.create_topic("events"), "ab")
        m.commit(old, "billing", "events", 1)
        mirror(new, "start", "--all")
        assert m.catch_up(new)["differences"] == []
        assert "has not confirmed its demotion" in new.refusal("mirror", "promote", "--all", "--timeout", "2s")
        assert "has not counted them" not in new.run("mirror", "promote", "--all", "--dry-run").stderr
        for primary, standby, value in ((old, new, "c"), (new, old, "d")):
            mirror(primary, "demote", "--all")
            mirror(standby, "promote", "--all", "--quiet-time", "1s")
            m.write(standby, "events", value)
            mirror(primary, "start", "--all", "--rejoin")
            m.catch_up(primary)
        assert m.values(old, "events") == m.values(new, "events") == list("abcd")
        assert m.committed(old, "billing", "events") == 1

        # That release's own restore shows in the leader epochs too.
        old.stop()
        data = old.brokers[1].data
        restore = [released.BINARY, "restore", "--in-place", "--data-dir", data]
        subprocess.run(restore, check=True, capture_output=True, timeout=60)
        old.start()
        m.wait_for_finding(new, "mirror-failed", "restored")
        assert m.values(new, "events") == list("abcd")
        assert mirror(new, "start", "events", "--copy-again")["topics"][0]["replaced"]
        m.catch_up(new)
        assert m.values(new, "events") == list("abcd")
