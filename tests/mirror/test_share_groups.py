"""A mirror copies the start offsets of share groups. A copy delivers nothing until its topic is promoted, or the group is left out."""

from collections.abc import Iterator

import pytest

from lib import mirror as m
from lib.broker import wait_for
from lib.mirror import SECONDS, mirror
from lib.production import OneNode, deployed
from lib.queues import ACCEPT, SETTINGS, Member, Queue, Worker, acquired, serve_http_queues
from lib.router import Router
from lib.share_groups import ShareGroup


@pytest.fixture
def sites(tmp_path) -> Iterator[list[tuple[OneNode, Router]]]:
    first, second = (OneNode(tmp_path / own, SETTINGS | m.mirror_settings(tmp_path / f"{other}.source")) for own, other in ("ab", "ba"))
    with deployed(first), deployed(second), Router(first.connect, [1]) as to_first, Router(second.connect, [1]) as to_second:
        for name, node in (("a", first), ("b", second)):
            serve_http_queues(node)
            m.write_source_file(tmp_path / f"{name}.source", node)
            node.start()
        m.write(first, first.create_topic("tasks"), "abcdefghij")
        yield [(first, to_first), (second, to_second)]


def test_start_offsets_follow_the_source_and_a_rejoin(sites):
    (first, to_first), (second, to_second) = sites
    there, witness = (ShareGroup(to_first, name, "tasks") for name in ("workers", "witness"))
    there.reset({0: 2})
    there.store(5, 6)
    mirror(second, "start", "--all")
    here, copied_witness = (ShareGroup(to_second, name, "tasks") for name in ("workers", "witness"))
    wait_for(lambda: here.offsets() == {0: (2, 8)}, SECONDS, "the start offset is copied")
    with second.connect() as connection:
        assert acquired(Member(connection, here).fetch(max_wait_ms=500)) == []
    there.store(2, 3)
    wait_for(lambda: here.offsets() == {0: (4, 6)}, SECONDS, "the copy follows")

    mirror(second, "skip", "group:workers")
    with second.connect() as connection:
        worker = Member(connection, here)
        assert worker.take(4) == [(4, 7, 1)]
        worker.settle((4, 7, ACCEPT))
    mirror(second, "skip", "group:workers", "--undo")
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


def test_a_switch_counts_the_tasks_that_run_again_and_a_worker_that_stays_gets_none(sites):
    (first, _), (second, _) = sites
    there, here = (Queue(router, "workers", "tasks", node.connect, node.sync) for node, router in sites)
    there.configure({"share.auto.offset.reset": "earliest"})
    old_worker, new_worker = Worker(first, there), Worker(second, here)
    delayed, *later = old_worker.acquire(10)
    assert (delayed["offset"], old_worker.act("accept", *later)[0]) == (0, 200)
    mirror(second, "start", "--all")
    m.catch_up(second)
    assert "9 finished tasks run again" in second.command("mirror", "status")
    assert new_worker.acquire(10, wait_ms=500) == []
    assert "run again here: 9 of 'workers'" in second.command("mirror", "promote", "--all", "--dry-run")
    mirror(first, "demote", "--all")
    assert "run again here: 9 of 'workers'" in second.command("mirror", "promote", "--all")

    mirror(first, "start", "--all", "--rejoin")
    m.write(second, "tasks", "k")
    m.catch_up(first)
    assert old_worker.acquire(20, wait_ms=500) == []
    tasks = new_worker.acquire(20)
    assert (len(tasks), new_worker.act("accept", *tasks)[0]) == (11, 200)
    wait_for(lambda: there.offsets() == {0: (11, 0)}, SECONDS, "the former primary follows")
    assert m.catch_up(first)["problems"] == []
