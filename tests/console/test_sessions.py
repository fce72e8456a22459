"""A console session holds on every broker, and so does its end."""

import pytest
from confluent_kafka.admin import ScramCredentialInfo, ScramMechanism, UserScramCredentialDeletion, UserScramCredentialUpsertion

from lib.broker import wait_for
from lib.cluster import Cluster
from lib.production import ADMIN, password
from lib.proxy import Visitor

SECONDS = 90
LOCAL = "This session is valid on broker"


def logged_in(cluster, broker: int, user: str = ADMIN, secret: str | None = None) -> Visitor:
    """With a session for the whole cluster, which needs an active controller."""
    visitor, console = Visitor(cluster.tls), cluster.http_url(broker)

    def is_shared() -> bool:
        visitor.log_in(console, user, secret or password(user))
        return LOCAL not in visitor.request(f"{console}/create-topic").text

    wait_for(is_shared, SECONDS, "the controller records a login")
    return visitor


def status(cluster, visitor: Visitor, broker: int) -> int | None:
    """Of a request that needs no other broker; none while nothing listens."""
    try:
        return visitor.request(f"{cluster.http_url(broker)}/api/v1").status
    except ConnectionError:
        return None


def wait_for_status(cluster, visitor: Visitor, expected: int) -> None:
    def statuses() -> set[int | None]:
        return {status(cluster, visitor, broker) for broker in cluster.running()}

    wait_for(lambda: statuses() == {expected}, SECONDS, statuses)


def test_a_login_and_its_logout_hold_on_every_broker(production):
    leaving, staying = logged_in(production, 4), logged_in(production, 1)
    wait_for_status(production, leaving, 200)
    form_key = leaving.request(f"{production.http_url(2)}/create-topic").form_key
    assert staying.request(f"{production.http_url(3)}/logout", {"form_key": form_key}).status == 403
    assert leaving.request(f"{production.http_url(3)}/logout", {"form_key": form_key}).status == 303
    wait_for_status(production, leaving, 401)
    wait_for_status(production, staying, 200)
    wait_for(lambda: any("LogOut" in line and "User:admin" in line for line in production.brokers[3].log_lines()), SECONDS, "an audit line")


def test_the_metadata_log_does_not_hold_the_cookie(production):
    secret = logged_in(production, 1).cookie.split("=")[1].encode()
    stored = [path.read_bytes() for path in production.brokers[1].log_dirs[0].glob("hanzo-metadata/**/*") if path.is_file()]
    assert any(b"User:admin" in content for content in stored)
    assert not any(secret in content for content in stored)


@pytest.mark.parametrize("change", ["new-password", "deletion"])
def test_changed_credentials_end_sessions_on_every_broker(production, change):
    admin, user, mechanism = production.admin(), f"sam-{change}", ScramMechanism.SCRAM_SHA_256

    def upsertion(secret: bytes) -> UserScramCredentialUpsertion:
        return UserScramCredentialUpsertion(user, ScramCredentialInfo(mechanism, 4096), secret)

    admin.alter_user_scram_credentials([upsertion(b"first-secret-2041")])[user].result(SECONDS)
    production.sync()
    visitor = logged_in(production, 2, user, "first-secret-2041")
    wait_for_status(production, visitor, 200)
    alteration = upsertion(b"second-secret-2041") if change == "new-password" else UserScramCredentialDeletion(user, mechanism)
    admin.alter_user_scram_credentials([alteration])[user].result(SECONDS)
    wait_for_status(production, visitor, 401)


def test_a_broker_that_missed_the_logout_never_accepts_the_session(own_production):
    cluster = own_production()
    cluster.start()
    leaving, staying = logged_in(cluster, 1), logged_in(cluster, 1)
    for visitor in (leaving, staying):
        wait_for_status(cluster, visitor, 200)
    cluster.kill(4)
    assert leaving.log_out(cluster.http_url(1)).status == 303
    cluster.kill(1, 2, 3)
    # Its copy of the metadata still has the session, and no controller tells it otherwise.
    cluster.brokers[4].launch()
    assert wait_for(lambda: status(cluster, leaving, 4), SECONDS, "broker 4 serves HTTP") == 401
    Cluster.start(cluster, 1, 2, 3)
    wait_for_status(cluster, staying, 200)
    assert [status(cluster, leaving, broker) for broker in cluster.running()] == [401] * 4


def test_without_a_quorum_a_login_is_local_and_a_logout_is_retried(own_production):
    cluster = own_production()
    cluster.start()
    shared, local, console = logged_in(cluster, 1), Visitor(cluster.tls), cluster.http_url(1)
    wait_for_status(cluster, shared, 200)
    cluster.kill(2, 3)
    local.log_in(console, ADMIN, password(ADMIN))
    assert f"{LOCAL} 1 only" in local.request(f"{console}/create-topic").text
    assert [status(cluster, visitor, 4) for visitor in (shared, local)] == [200, 401]

    reply = shared.log_out(console)
    assert reply.status == 503 and "Other brokers accept the session" in reply.text and "Max-Age=0" in reply.headers["Set-Cookie"], reply
    assert status(cluster, shared, 1) == 401
    Cluster.start(cluster, 2, 3)
    wait_for_status(cluster, shared, 401)
    assert local.log_out(console).status == 303 and status(cluster, local, 1) == 401
