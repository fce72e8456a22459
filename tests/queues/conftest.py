"""Deployments that also serve HTTP queues, and queues on them."""

import pytest

from lib.production import OneNode, ProductionCluster, deployed
from lib.queues import SETTINGS, queues_of, serve_http_queues


def _started(request, kind, tmp_path_factory):
    if request.config.getoption("--bootstrap") or request.config.getoption("--kafka"):
        pytest.skip("needs brokers of its own")
    with deployed(kind(tmp_path_factory.mktemp(kind.__name__), SETTINGS | getattr(request.module, "BROKER_SETTINGS", {}))) as deployment:
        serve_http_queues(deployment)
        deployment.start()
        yield deployment


@pytest.fixture(scope="module")
def shared_one_node(request, tmp_path_factory):
    yield from _started(request, OneNode, tmp_path_factory)


@pytest.fixture(scope="module")
def shared_production(request, tmp_path_factory):
    yield from _started(request, ProductionCluster, tmp_path_factory)


@pytest.fixture
def make_queue(deployment):
    with queues_of(deployment) as make:
        yield make
