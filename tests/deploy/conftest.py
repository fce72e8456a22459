"""Pods for the tests of this suite (lib/pods.py)."""

import pytest

from lib.hosts import Hosts
from lib.image import assemble
from lib.pods import CLIENT, PodNetwork


@pytest.fixture(scope="module")
def image(tmp_path_factory):
    root = tmp_path_factory.mktemp("image") / "root"
    assemble(root)
    return root


@pytest.fixture(scope="module")
def hosts():
    with Hosts(CLIENT) as made:
        yield made


@pytest.fixture
def network(tmp_path, image, hosts):
    made = PodNetwork(tmp_path, image, hosts)
    yield made
    made.close()
