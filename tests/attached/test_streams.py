"""Kafka Streams with exactly_once_v2 (streams/Totals.java): application and brokers are killed, and every total appears once, in order."""

import random
from collections import Counter

import pytest
from confluent_kafka import Producer

from lib import isolation
from lib.broker import TOOLS
from lib.process import CLIENT_JAVA, Process, properties
from lib.router import Router
from lib.streams_group import StreamsGroup

APPLICATION, SOURCE, TARGET = "totals", "usage", "usage-totals"
PARTITIONS = 3
TEAMS = 12
ROUND = 300
SECONDS = 120
SETTINGS = {
    "transaction.state.log.num.partitions": "4",
    "offsets.topic.num.partitions": "4",
    "group.streams.heartbeat.interval.ms": "200",
    "group.streams.initial.rebalance.delay.ms": "0",
}


class Usage:
    """Writes the input, and computes the output that it must have."""

    def __init__(self, settings: dict):
        self.settings = settings
        self.totals: list[str] = []
        self._unsent: list[tuple[int, str]] = []
        self._requests, self._tokens = Counter(), Counter()
        self._random = random.Random(1)

    def prepare(self) -> str:
        """Generates a round of input, and returns a total from its middle."""
        for _ in range(ROUND):
            team, tokens = self._random.randrange(TEAMS), self._random.randrange(1, 5000)
            self._requests[team] += 1
            self._tokens[team] += tokens
            self.totals.append(f"team-{team} {self._requests[team]} {self._tokens[team]}")
            self._unsent.append((team, f"team-{team} {tokens}"))
        return self.totals[-ROUND // 2]

    def send(self) -> None:
        errors = []
        producer = Producer({**self.settings, "enable.idempotence": True, "log_level": 0})
        for team, value in self._unsent:
            # One partition for each team, so that its totals have one possible order.
            producer.produce(SOURCE, value, partition=team % PARTITIONS, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(SECONDS) == 0 and not any(errors), errors
        self._unsent.clear()


def by_team(totals: list[str]) -> list[str]:
    return sorted(totals, key=lambda total: total.split()[0])


def transaction_coordinator(deployment) -> int:
    """The broker that has the application's open transaction."""

    def has_it(number: int) -> bool:
        with deployment.connect(number) as connection:
            return bool(connection.ask("ListTransactions", 0, state_filters=["Ongoing"], producer_id_filters=[]).transaction_states)

    (number,) = filter(has_it, deployment.running())
    return number


def remove_members(deployment) -> None:
    """Saves waiting for the session of the killed application."""
    with Router(deployment.connect, deployment.running()) as router:
        group = StreamsGroup(router, APPLICATION, SOURCE)
        (member,) = group.describe().members
        assert group.heartbeat(member.member_id, -1).error_code == 0


def application_settings(deployment, directory, protocol: str):
    user = deployment.new_user() if deployment.tls else "anonymous"
    if deployment.tls:
        deployment.allow(user, "--operation", "read", "--topic", SOURCE)
        deployment.allow(user, "--operation", "write", "--topic", TARGET)
        own = ["--topic", APPLICATION, "--group", APPLICATION, "--transactional-id", APPLICATION]
        deployment.allow(user, "--operation", "all", "--prefixed", *own)
    login = dict(line.split("=", 1) for line in deployment.properties(user).read_text().splitlines())
    return properties(directory / "streams.properties", {
        **login,
        "bootstrap.servers": deployment.bootstrap,
        "application.id": APPLICATION,
        "processing.guarantee": "exactly_once_v2",
        "state.dir": str(directory / "state"),
        # Every update reaches the output.
        "statestore.cache.max.bytes": "0",
        "group.protocol": protocol,
        # The restarted application does not wait for the session of the killed one.
        **({"group.instance.id": "totals-0"} if protocol == "classic" else {}),
        # Longer than the test waits: only fencing can abort the transaction of the killed application in time.
        "producer.transaction.timeout.ms": str(3 * SECONDS * 1000),
    })  # fmt: skip


@pytest.mark.timeout(600)
def test_totals_are_exact_when_application_and_broker_are_killed(own_deployment, tmp_path):
    check_totals(own_deployment(SETTINGS), tmp_path, "classic")


@pytest.mark.timeout(600)
def test_totals_are_exact_in_a_streams_group(own_production, tmp_path):
    check_totals(own_production(SETTINGS), tmp_path, "streams")


def check_totals(deployment, tmp_path, protocol: str) -> None:
    deployment.start()
    for topic in (SOURCE, TARGET):
        deployment.create_topic(topic, PARTITIONS)
    client, holds = deployment.client(), tmp_path / "holds"
    holds.mkdir()
    usage = Usage(client)
    command = [
        *CLIENT_JAVA, f"-Djava.io.tmpdir={tmp_path}", f"@{TOOLS}/streams/classpath",
        "Totals", application_settings(deployment, tmp_path, protocol), SOURCE, TARGET, holds,
    ]  # fmt: skip

    def hold_in_transaction(application: Process):
        """Sends a round, and waits until the application has written a total from its middle and cannot commit it."""
        hold = holds / usage.prepare()
        hold.touch()
        usage.send()
        application.wait_until(lambda: hold.name in isolation.values(client, TARGET, "read_uncommitted"), SECONDS, f"{hold.name} written")
        assert hold.name not in isolation.values(client, TARGET)
        return hold

    def wait_for_totals(application: Process) -> None:
        application.wait_until(lambda: len(isolation.values(client, TARGET)) >= len(usage.totals), SECONDS, "every total is committed")

    with Process(command, tmp_path / "killed.log") as application:
        usage.prepare()
        usage.send()
        wait_for_totals(application)
        hold = hold_in_transaction(application)
        application.kill()
    hold.unlink()
    if protocol == "streams":
        remove_members(deployment)

    # It discards its store, and restores it from a changelog that ends with aborted records.
    with Process(command, tmp_path / "restarted.log") as application:
        wait_for_totals(application)
        hold = hold_in_transaction(application)
        victim = transaction_coordinator(deployment)
        deployment.kill(victim)
        hold.unlink()
        deployment.start(victim)

        usage.prepare()
        usage.send()
        victim = deployment.coordinator(APPLICATION)
        deployment.kill(victim)
        deployment.start(victim)
        wait_for_totals(application)

    isolation.wait_until_stable(client, TARGET)
    assert by_team(isolation.values(client, TARGET)) == by_team(usage.totals)
    assert len(isolation.values(client, TARGET, "read_uncommitted")) > len(usage.totals), "the aborted totals are in the log"
    topics = deployment.admin().list_topics(timeout=SECONDS).topics
    (changelog,) = (topic for topic in topics if topic.endswith("-changelog"))
    isolation.wait_until_stable(client, changelog)
    assert by_team(isolation.values(client, changelog)) == by_team(usage.totals)
    assert f"{APPLICATION}-teams-repartition" in topics
