"""Producers that stall in the middle of a request stay connected while the memory budget has room."""

import select
from contextlib import ExitStack

from lib.produce import produce_request, receive_produced
from lib.vitals import MIB
from lib.wire import Connection

UNKNOWN_TOPIC_OR_PARTITION = 3


def test_220_uploads_survive_a_stall_of_two_progress_checks(own_broker):
    broker = own_broker({"hanzo.memory.bytes": str(2048 * MIB)})
    broker.start()
    request = produce_request("missing", bytes(1_000_000))
    with ExitStack() as stack:
        clients = [stack.enter_context(Connection(broker.bootstrap, 60)) for _ in range(220)]
        for client in clients:
            client.send_raw(request[:-1000])
        closed, _, _ = select.select([client.socket for client in clients], [], [], 11)
        assert not closed
        for client in clients:
            client.send_raw(request[-1000:])
            assert receive_produced(client).error_code == UNKNOWN_TOPIC_OR_PARTITION
