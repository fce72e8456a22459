"""During a rolling upgrade, the console names a broker of 2ddb31d as missing from its results, and not as down."""

import pytest

from lib import released
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.rest import Rest


@pytest.mark.timeout(300)
def test_an_old_broker_is_missing_and_up(tmp_path):
    cluster = Cluster(tmp_path)
    for broker in cluster.brokers.values():
        broker.binary = released.BINARY
    try:
        cluster.start()
        cluster.create_topic("spread", 3, replicas=1)
        for number in (1, 2):
            cluster.brokers[number].stop()
            cluster.brokers[number].binary = None
            cluster.start(number)
        console = Rest(f"http://127.0.0.1:{cluster.brokers[1].http_port}/api/v1")

        def missing() -> list[tuple[int, bool]]:
            return [(part["broker"], "older release" in part["what"]) for part in console.get("/topics")["missing"]]

        wait_for(lambda: missing() == [(3, True)], 60, missing)
        wait_for(
            lambda: console.get("/overview")["brokers_down"] == [],
            60,
            "no broker is down",
        )
    finally:
        cluster.kill()
