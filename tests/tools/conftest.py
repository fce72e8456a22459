import pytest

from lib.tool_server import shared_server


@pytest.fixture(scope="module")
def tools():
    """One JVM for all the calls of Kafka's tools."""
    return shared_server()
