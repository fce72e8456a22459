import pytest

from lib.mirror import mirror_settings, write_source_file
from lib.production import OneNode, deployed


@pytest.fixture
def target(tmp_path):
    """One node whose source file is `source.properties`."""
    with deployed(OneNode(tmp_path / "target", mirror_settings(tmp_path / "source.properties"))) as node:
        node.start()
        yield node


@pytest.fixture
def source(tmp_path):
    """One node with the topic `events`."""
    settings = {"offsets.topic.num.partitions": "4", "auto.create.topics.enable": "false", "log.cleaner.backoff.ms": "100"}
    with deployed(OneNode(tmp_path / "source", settings)) as node:
        node.start()
        node.create_topic("events")
        write_source_file(tmp_path / "source.properties", node)
        yield node
