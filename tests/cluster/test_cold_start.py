"""What clients see while all nodes of a cluster start at once."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from lib.broker import wait_for
from lib.recovery import ask, start_cluster


@pytest.mark.timeout(300)
def test_the_first_metadata_response_lists_the_broker_itself(own_cluster):
    """After a response without brokers, librdkafka drops every address and never reconnects."""
    cluster = start_cluster(own_cluster)
    cluster.kill()

    def first_response(number: int) -> list[int]:
        def attempt():
            with suppress(ConnectionRefusedError):
                return ask(cluster, number, "Metadata", 12, topics=[])

        cluster.brokers[number].launch()
        return [broker.node_id for broker in wait_for(attempt, 60, "the port is open", every=0.005).brokers]

    with ThreadPoolExecutor() as threads:
        listed = dict(zip(cluster.brokers, threads.map(first_response, cluster.brokers), strict=True))
    assert all(number in brokers for number, brokers in listed.items()), listed
