"""Sessions end by the clock."""

from pathlib import Path

import pytest

from lib.broker import WithVariables
from lib.clock import Clock
from lib.production import Deployment, deployed
from lib.proxy import Visitor

USERS = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_ada="of-ada-2041";'
SETTINGS = {"sasl.enabled.mechanisms": "PLAIN", "sasl.jaas.config": USERS, "hanzo.http.metrics.auth": "required"}


class Site:
    def __init__(self, directory: Path):
        self.clock = Clock(directory)
        self.deployment = Deployment(directory, 1, SETTINGS, WithVariables, {"CLIENTS": "SASL_PLAINTEXT"})
        self.deployment.brokers[1].variables = self.clock.variables

    def set_clock(self, minutes: int) -> None:
        """To so many minutes ahead of the real time."""
        self.clock.shift(60 * minutes)

    def log_in(self) -> Visitor:
        visitor = Visitor()
        visitor.log_in(self.deployment.http_url(1), "ada", "of-ada-2041")
        return visitor

    def status(self, visitor: Visitor, minutes: int) -> int:
        self.set_clock(minutes)
        return visitor.request(f"{self.deployment.http_url(1)}/api/v1/topics").status


@pytest.fixture
def site(tmp_path):
    site = Site(tmp_path)
    with deployed(site.deployment):
        site.deployment.start()
        yield site


def test_a_session_ends_after_two_idle_hours(site):
    idle, used = site.log_in(), site.log_in()
    assert site.status(used, 110) == 200
    # A login is committed after the renewal that the request before it began.
    site.log_in()
    assert (site.status(idle, 121), site.status(used, 121)) == (401, 200)


def test_a_session_in_use_ends_after_twelve_hours(site):
    visitor = site.log_in()
    for minutes in (*range(100, 701, 100), 710):
        assert site.status(visitor, minutes) == 200, minutes
        site.log_in()
    assert site.status(visitor, 721) == 401
    assert site.status(site.log_in(), 721) == 200
