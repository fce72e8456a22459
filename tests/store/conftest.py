"""Object stores for the tests of this suite."""

import pytest

from lib.backups import SETTINGS
from lib.object_store import Directory
from lib.production import OneNode


@pytest.fixture
def bucket(minio):
    """A new bucket. Its gateway serves until the file's last test ends, because the test's brokers may outlive this fixture."""
    return minio.bucket()


@pytest.fixture
def directory(tmp_path):
    return Directory(tmp_path / "store")


@pytest.fixture(params=["bucket", "directory"])
def store(request):
    """Runs the test twice: on S3 and on file://."""
    return request.getfixturevalue(request.param)


@pytest.fixture
def start_node(tmp_path):
    """Starts single nodes: `start_node(settings, **variables)`. They may log warnings."""
    nodes = []

    def start(settings: dict[str, str], **variables: str) -> OneNode:
        node = OneNode(tmp_path / f"node-{len(nodes)}", settings)
        nodes.append(node)
        node.brokers[1].variables = variables
        node.start()
        return node

    yield start
    for node in nodes:
        node.kill()
        node.brokers[1].check_secrets()


@pytest.fixture
def node_on(tmp_path):
    """Starts a single node that backs up to a store. Its log must have no unexpected warning."""
    nodes: list[OneNode] = []

    def start(store, **settings: str) -> OneNode:
        nodes.append(OneNode(tmp_path / f"node-{len(nodes)}", {**SETTINGS, **store.settings(), **settings}))
        nodes[-1].start()
        return nodes[-1]

    yield start
    for node in nodes:
        node.kill()
    assert [line for node in nodes for line in node.unexpected_complaints()] == []
