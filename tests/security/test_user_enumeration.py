"""The time of SCRAM's first response does not show which users the configuration declares."""

import time

import pytest

from lib.broker import WithVariables
from lib.scram import Scram, handshake, say
from lib.wire import Connection


@pytest.mark.timing
def test_declared_users_take_as_long_as_unknown_ones_right_after_the_start(tmp_path):
    users = [f"user-{number:03}" for number in range(120)]
    broker = WithVariables(tmp_path, listeners={"CLIENTS": "SASL_PLAINTEXT"})
    broker.variables = {"KAFKA_CLIENT_USERS": ",".join(users), "KAFKA_CLIENT_PASSWORDS": ",".join(["declared-secret-77"] * len(users))}
    broker.seconds_to_start = 60

    def first_response(user: str) -> float:
        with Connection(broker.address("CLIENTS"), 60) as connection:
            handshake(connection, "SCRAM-SHA-512")
            started = time.perf_counter()
            assert say(connection, Scram(user, "").first()).error_code == 0
            return time.perf_counter() - started

    broker.start()
    try:
        pairs = [(first_response(user), first_response(f"no-{user}")) for user in reversed(users[-20:])]
    finally:
        broker.stop()
    # A busy machine only adds time, so the minimum is the work itself.
    declared, unknown = (min(times) for times in zip(*pairs, strict=True))
    assert declared < 3 * unknown, pairs
