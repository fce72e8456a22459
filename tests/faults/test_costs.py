"""What one request may cost everybody else.

Every API that the broker serves is sent the most expensive request that is still legal. Meanwhile somebody else asks for Metadata and
produces: they may wait no longer than beside an idle broker (in CI: ten times as long, as machines stutter), and the broker may not
grow by more than 64 MiB beyond what was sent. Who waited too long is measured again, and so is the idle broker: others may be busy on
this machine.
"""

import struct
import threading
import time
from collections.abc import Callable

import pytest

from lib import costly, filled, otlp
from lib.batch import Batch
from lib.broker import HanzoStream
from lib.coordinator import wait_for_coordinator
from lib.produce import produce
from lib.vitals import MIB, Vitals
from lib.wire import Connection
from .conftest import create_topic

GROWTH_MIB = 64
# How much longer a bystander may wait, measured by the long run.
LONGER_SECONDS = 0.1
FACTOR = 10
# Whatever is quicker on an idle machine counts as this much.
QUICKEST_SECONDS = 0.01
TRIES = 3
PASSWORD = "costs-secret-4c19"

SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:owner",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.client.plain.sasl.jaas.config":
        f'org.apache.kafka.common.security.plain.PlainLoginModule required user_owner="{PASSWORD}";',
    "delegation.token.secret.key": "costs-token-key-secret-77b0",
    "group.streams.initial.rebalance.delay.ms": "0",
}  # fmt: skip


@pytest.fixture
def costly_broker(request, own_broker):
    if request.config.getoption("--kafka"):
        pytest.skip("Apache Kafka's heap is not measured, and some of these end it")
    broker = own_broker(SETTINGS, listeners={"CLIENT": "SASL_PLAINTEXT"})
    broker.expect_complaint("passwords and tokens are sent unencrypted")
    broker.start()
    return broker


@pytest.fixture
def world(costly_broker) -> costly.World:
    """Topics and groups for the requests to speak of."""
    with Connection(costly_broker.bootstrap, timeout=30) as connection:
        (node,) = connection.ask("Metadata", 8, topics=[]).brokers
        topic, deletable = create_topic(connection, "costs", 1000), create_topic(connection, "gone", 1000)
        for group in ("committed", "rebalancing"):
            wait_for_coordinator(connection, group)
        rows = [{"partition_index": number, "committed_offset": 1, "committed_leader_epoch": -1, "committed_metadata": ""} for number in range(1000)]
        connection.ask(
            "OffsetCommit", 7, group_id="committed", generation_id_or_member_epoch=-1, member_id="", group_instance_id=None,
            topics=[{"name": topic, "partitions": rows}],
        )  # fmt: skip
        joined = connection.ask(
            "JoinGroup", 3, group_id="rebalancing", session_timeout_ms=60_000, rebalance_timeout_ms=60_000, member_id="",
            protocol_type="consumer", protocols=[{"name": "range", "metadata": b""}],
        )  # fmt: skip
        assert joined.error_code == 0, joined
        (log_dir,) = connection.ask("DescribeLogDirs", 1, topics=[]).results
        otlp.subscribe(connection, "all", metrics="*")
        instance = connection.ask("GetTelemetrySubscriptions", 0)
        telemetry_ids = instance.client_instance_id.bytes + costly.i32(instance.subscription_id)
    return costly.World(node.node_id, topic, deletable, "committed", "rebalancing", joined.member_id, joined.generation_id, log_dir.log_dir, telemetry_ids)


class Waits:
    """Somebody who asks for Metadata and produces, again and again, and remembers the longest wait for each."""

    def __init__(self, bootstrap: str):
        self._connection = Connection(bootstrap, timeout=60)
        self._topic = create_topic(self._connection, "bystander")
        self._records = Batch([b"b" * 200]).encode()

    def while_true(self, condition: Callable[[int], bool]) -> tuple[float, float]:
        longest = [0.0, 0.0]
        rounds = 0
        while condition(rounds):
            for place, ask in enumerate((self._metadata, self._produce)):
                started = time.perf_counter()
                ask()
                longest[place] = max(longest[place], time.perf_counter() - started)
            rounds += 1
        return longest[0], longest[1]

    def _metadata(self) -> None:
        self._connection.ask("Metadata", 8, topics=[{"name": self._topic}], allow_auto_topic_creation=False)

    def _produce(self) -> None:
        assert produce(self._connection, self._topic, self._records).error_code == 0


class Exchange(threading.Thread):
    """Sends a frame and takes the answer in without keeping it; what Python does meanwhile delays nobody."""

    def __init__(self, connection: Connection, frame: bytes):
        super().__init__(daemon=True)
        self._connection, self._frame = connection, frame
        self.answered = 0
        # The first bytes of the answer, behind its size.
        self.head = b""
        self.start()

    def run(self) -> None:
        try:
            self._connection.send_raw(self._frame)
            buffer = memoryview(bytearray(MIB))
            sock = self._connection.socket
            size = sock.recv_into(buffer[:4])
            if size < 4:
                return
            (left,) = struct.unpack(">i", buffer[:4])
            self.answered = left
            while left > 0:
                taken = sock.recv_into(buffer[: min(left, MIB)])
                if taken == 0:
                    self.answered = 0
                    return
                self.head = self.head or bytes(buffer[: min(taken, 64)])
                left -= taken
        except OSError:
            self.answered = 0


class Costs:
    """Measures requests to one broker."""

    def __init__(self, broker: HanzoStream, long_run: bool):
        self._broker, self._long_run = broker, long_run
        self._waits = Waits(broker.bootstrap)
        self._idle = self._waits.while_true(lambda rounds: rounds < 100)
        print(f"idle: Metadata {self._idle[0] * 1000:.1f} ms, Produce {self._idle[1] * 1000:.1f} ms")
        self.too_much: list[str] = []

    def of(self, name: str, frame: bytes, with_login: bool = False) -> Exchange:
        """Sends the request while others ask, and notes what was too much."""
        for _ in range(TRIES):
            exchange, longest, grown = self._measure(frame, with_login)
            line = (
                f"{name}: {len(frame) / MIB:.1f} MiB, answered with {exchange.answered / MIB:.1f} MiB; others waited "
                f"{longest[0] * 1000:.1f} ms for Metadata, {longest[1] * 1000:.1f} ms to produce; it grew by {grown:.0f} MiB"
            )
            print(line)
            if not exchange.answered or grown > GROWTH_MIB:
                break
            if all(wait <= self._limit(usual) for wait, usual in zip(longest, self._idle, strict=True)):
                return exchange
            self._idle = self._waits.while_true(lambda rounds: rounds < 100)
        self.too_much.append(line)
        return exchange

    def _limit(self, usual: float) -> float:
        return usual + LONGER_SECONDS if self._long_run else FACTOR * max(usual, QUICKEST_SECONDS)

    def _measure(self, frame: bytes, with_login: bool) -> tuple[Exchange, tuple[float, float], float]:
        vitals = Vitals(self._broker)
        if with_login:
            connection = Connection(self._broker.address("CLIENT"), timeout=60).log_in("owner", PASSWORD)
        else:
            connection = Connection(self._broker.bootstrap, timeout=60)
        with connection:
            exchange = Exchange(connection, frame)
            longest = self._waits.while_true(lambda rounds: exchange.is_alive() or rounds < 3)
        return exchange, longest, (vitals.peak_growth() - len(frame)) / MIB


@pytest.mark.timing
def test_no_request_costs_others_much(costly_broker: HanzoStream, world, long_run):
    with Connection(costly_broker.bootstrap) as connection:
        served = {filled.REQUESTS[row.api_key].__name__.removesuffix("Request"): row.api_key for row in connection.ask("ApiVersions", 0).api_keys}
    assert served.keys() == costly.REQUESTS.keys(), "lib/costly.py has one request for each API that is served"
    vitals = Vitals(costly_broker)
    costs = Costs(costly_broker, long_run)
    for api, (version, _) in costly.REQUESTS.items():
        frame = costly.request(api, served[api], filled.REQUESTS[served[api]].flexible_version_q(version), world)
        exchange = costs.of(api, frame, api in costly.WITH_LOGIN)
        if api == "Fetch":
            # Correlation id, pause, error, session: the next Fetch names nothing and reads it all again.
            (session_id,) = struct.unpack_from(">i", exchange.head, 10)
            costs.of("Fetch of the same session", costly.fetch_again(session_id))
    vitals.check()
    assert not costs.too_much, "\n".join(costs.too_much)
