"""A node of a release was killed with an unreplayed journal, an open transaction and a group of the consumer protocol (KIP-848).

    cd tests && ../.tools/python/bin/python -m released.record_node COMMIT
"""

import os

import pytest

from lib import journal, released
from lib.broker import wait_for
from lib.committed import read_committed
from lib.group_members import BareGroup, assigned
from lib.production import OneNode, deployed
from lib.router import SECONDS, Router
from lib.transactional import TransactionalProducer
from released.record_node import KILLED_SETTINGS, LEDGER, TRANSACTION_TIMEOUT_MS, client_view, start_at


@pytest.fixture(params=released.having("node-killed"), ids=lambda recording: recording.parent.name)
def recorded(request, tmp_path) -> dict:
    return released.load(request.param, tmp_path)


@pytest.fixture
def node(recorded, tmp_path):
    """Not started yet."""
    # Its clock is set back to the recording, and the producers' is not.
    with deployed(OneNode(tmp_path, KILLED_SETTINGS | {"log.message.timestamp.after.max.ms": str(2**63 - 1)})) as node:
        assert journal.is_guarded(node.brokers[1].data)
        yield node
        node.stop()
    assert node.unexpected_complaints() == []


def lose_power(node: OneNode, recorded: dict) -> None:
    """The segments lose what was not synced, so that those records are only in the journal."""
    data = node.brokers[1].data
    unsynced = [path for path in data.glob("*-[0-9]*/*.log") if path.stat().st_size > recorded["synced_bytes"][str(path.relative_to(data))]]
    assert {path.parent.name.rpartition("-")[0] for path in unsynced} == {"ledger", "__consumer_offsets", "__transaction_state"}
    for path in unsynced:
        os.truncate(path, recorded["synced_bytes"][str(path.relative_to(data))])


def values(node: OneNode) -> list[list[bytes | None]]:
    return [read_committed(node.client(), partition) for partition in LEDGER]


@pytest.mark.parametrize("ending", ["kill", "power loss", "power loss and replay-journal"])
def test_it_opens_whole_and_its_clients_go_on(node, recorded, ending):
    if "power loss" in ending:
        lose_power(node, recorded)
    if "replay-journal" in ending:
        journal.replay(node.brokers[1].data)
    start_at(node, recorded["time"] + 1)
    assert client_view(node) == recorded["seen"]
    assert values(node) == [[b"committed"]] * 2

    with Router.of_address(node.bootstrap) as router:
        group, epoch = BareGroup(router, "readers", "ledger"), recorded["member_epoch"]
        [member] = group.describe().members
        assert (member.member_id, member.member_epoch, assigned(member.assignment)) == ("member", epoch, [0, 1])
        assert group.heartbeat("member", epoch).error_code == group.commit("member", epoch, partition=1).error_code == 0

        assert router.committed_offset("books", LEDGER[0])[0] == "UNSTABLE_OFFSET_COMMIT"
        producer = TransactionalProducer(router, "open", **recorded["open_transaction"])
        # A retry of the last batch is recognised, and the next one follows it.
        for value in (b"open", b"continued"):
            producer.must(producer.produce, LEDGER[0], value)
        producer.must(producer.end, True)
        producer.describe()
        assert router.committed_offset("books", LEDGER[0]) == ("NONE", len("open"))
    assert values(node) == [[b"committed", b"open", b"continued"], [b"committed", b"open"]]


def test_its_open_transaction_is_aborted_after_the_timeout(node, recorded):
    start_at(node, recorded["time"] + TRANSACTION_TIMEOUT_MS / 1000 + 1)
    with Router.of_address(node.bootstrap) as router:
        producer = TransactionalProducer(router, "open", **recorded["open_transaction"])
        wait_for(lambda: producer.describe().transaction_state == "CompleteAbort", SECONDS, "the transaction is aborted")
        assert router.committed_offset("books", LEDGER[0]) == ("NONE", len("committed"))
        assert all(router.end_offset(partition, read_committed=True) == router.end_offset(partition) for partition in LEDGER)
    assert values(node) == [[b"committed"]] * 2
