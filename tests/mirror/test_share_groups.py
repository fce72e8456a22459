"""A mirror copies the start offsets of share groups, until a group is used in the target."""

from lib import mirror as m
from lib.broker import wait_for
from lib.mirror import SECONDS, mirror
from lib.production import OneNode, deployed
from lib.queues import ACCEPT, SETTINGS, Member
from lib.router import Router
from lib.share_groups import ShareGroup


def test_start_offsets_follow_the_source_and_a_rejoin(tmp_path):
    first, second = (OneNode(tmp_path / own, SETTINGS | m.mirror_settings(tmp_path / f"{other}.source")) for own, other in ("ab", "ba"))
    with deployed(first), deployed(second), Router(first.connect, [1]) as to_first, Router(second.connect, [1]) as to_second:
        for name, node in (("a", first), ("b", second)):
            m.write_source_file(tmp_path / f"{name}.source", node)
            node.start()
        m.write(first, first.create_topic("tasks"), "abcdefghij")
        there, witness = (ShareGroup(to_first, name, "tasks") for name in ("workers", "witness"))
        there.reset({0: 2})
        there.store(5, 6)
        mirror(second, "start", "--all")
        here, copied_witness = (ShareGroup(to_second, name, "tasks") for name in ("workers", "witness"))
        wait_for(lambda: here.offsets() == {0: (2, 8)}, SECONDS, "the start offset is copied")
        there.store(2, 3)
        wait_for(lambda: here.offsets() == {0: (4, 6)}, SECONDS, "the copy follows")

        with second.connect() as connection:
            worker = Member(connection, here)
            assert worker.take(4) == [(4, 7, 1)]
            worker.settle((4, 7, ACCEPT))
        for offset in (1, 2):
            witness.reset({0: offset})
            wait_for(lambda offset=offset: copied_witness.offsets() == {0: (offset, 10 - offset)}, SECONDS, "another round has copied")
        assert here.offsets() == {0: (8, 2)}

        mirror(second, "promote", "--all", "--quiet-time", "1s")
        m.write(first, "tasks", ["never-copied"] * 5)
        there.store(4, 14)
        m.write(second, "tasks", "klm")
        mirror(first, "start", "--all", "--rejoin")
        wait_for(lambda: there.offsets() == {0: (8, 5)}, SECONDS, "the former primary follows")
