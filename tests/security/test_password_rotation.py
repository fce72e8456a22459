"""Passwords of users that the brokers read from the catalog, beside credentials in the metadata."""

import json
import re
import textwrap

import pytest
from confluent_kafka import Producer

from lib.broker import REPOSITORY, wait_for
from lib.health import status
from lib.production import password
from lib.scram import Scram, handshake, say
from lib.wire import Connection
from lib.workload import NO_REBOOTSTRAP

OLD, NEW = password("billing"), password("billing-2")
MANUAL = (REPOSITORY / "docs/security.md").read_text().partition("### Rotate a password")[2]
HEAD, FIRST, SECOND = textwrap.dedent(re.search(r" +credentials:\n.*\n.*\n", MANUAL).group()).splitlines(keepends=True)


@pytest.fixture
def catalog(tmp_path):
    for user in ("billing", "billing-2"):
        (tmp_path / f"{user}.password").write_text(password(user))
    (tmp_path / "users.yaml").write_text(HEAD + FIRST)
    return tmp_path / "users.yaml"


@pytest.fixture
def cluster(own_production, catalog):
    cluster = own_production({"hanzo.catalog.file": str(catalog)})
    cluster.start()
    return cluster


def accepting(cluster, user: str, secret: str) -> list[int]:
    """The brokers that accept the password with SCRAM."""

    def accepts(number: int) -> bool:
        scram = Scram(user, secret)
        with Connection(cluster.brokers[number].bootstrap, 60, cluster.tls) as connection:
            challenge = say(handshake(connection, scram.mechanism), scram.first())
            return say(connection, scram.final(challenge.auth_bytes.decode())).error_code == 0

    cluster.sync()
    return list(filter(accepts, cluster.running()))


def stored(cluster) -> list[str]:
    return [user["name"] for user in json.loads(cluster.command("users", "list", "--output", "json"))]


def store(cluster, user: str, secret: str) -> None:
    assert cluster.run("users", "create", user, "--password-file", "-", stdin=secret).returncode == 0


def restart(cluster, *numbers: int) -> None:
    for number in numbers:
        cluster.brokers[number].stop()
        cluster.start(number)


def test_stored_credentials_of_a_declared_user(cluster, catalog):
    def overridden() -> list[str]:
        return [problem["message"] for problem in status(cluster)["problems"] if problem["kind"] == "overridden-password"]

    catalog.write_text(HEAD + FIRST + SECOND)
    applied = json.loads(cluster.command("apply", catalog, "--only", "users", "--set-passwords", "--output", "json"))
    assert [change["name"] for change in applied["changes"]] == stored(cluster) == ["billing-2"]

    store(cluster, "billing", NEW)
    [message] = wait_for(overridden, 60, "the problem")
    assert (accepting(cluster, "billing", NEW), accepting(cluster, "billing", OLD)) == ([1, 2, 3, 4], [])
    deleted = cluster.run(*re.search(r"'hanzo-stream (.*)'", message).group(1).split())
    assert deleted.returncode == 0 and "billing can still log in" in deleted.stderr
    assert (accepting(cluster, "billing", OLD), overridden()) == ([1, 2, 3, 4], [])

    # Only broker 1 declares billing-2, so the others need its credential.
    restart(cluster, 1)
    store(cluster, "billing", OLD)
    wait_for(lambda: "billing" not in stored(cluster), 60, "the equal credential is removed")
    assert accepting(cluster, "billing-2", NEW) == [1, 2, 3, 4]

    catalog.with_name("billing.password").write_text(NEW)
    restart(cluster, 2, 3, 4)
    wait_for(lambda: stored(cluster) == [], 60, "every broker declares billing-2")
    assert (accepting(cluster, "billing", NEW), accepting(cluster, "billing", OLD)) == ([2, 3, 4], [1])
    assert cluster.rest("billing", broker=4).ask("GET", "/subjects")[0] == 401


def test_the_manual_rotates_a_password_without_downtime(cluster, catalog):
    def restart_all_under(user: str) -> None:
        errors = []
        settings = {"sasl.mechanism": "SCRAM-SHA-512", "reconnect.backoff.max.ms": 200, "log_level": 0, **NO_REBOOTSTRAP}
        producer = Producer(cluster.client(user) | settings)
        for number in cluster.brokers:
            cluster.wait_until_in_sync("orders")
            restart(cluster, number)
            assert accepting(cluster, user, password(user)) == [1, 2, 3, 4]
            producer.produce("orders", user, on_delivery=lambda error, _: errors.append(error))
            assert producer.flush(90) == 0
        assert errors == [None] * 4

    cluster.create_topic("orders")
    cluster.command("apply", catalog)
    catalog.write_text(HEAD + FIRST + SECOND)
    restart_all_under("billing")
    catalog.write_text(HEAD + SECOND)
    restart_all_under("billing-2")
    cluster.command(*re.search(r"`hanzo-stream (users delete .*)`", MANUAL).group(1).split())
    assert accepting(cluster, "billing", OLD) == []
