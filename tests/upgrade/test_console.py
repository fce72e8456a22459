"""During a rolling upgrade, the console names an older broker as missing from its results, and not as down."""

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


@pytest.mark.timeout(300)
def test_a_broker_of_0_3_0_has_a_partial_page_and_is_missing_from_the_charts(tmp_path):
    cluster = Cluster(tmp_path)
    for broker in cluster.brokers.values():
        broker.binary = released.binary("7c5f953")
    try:
        cluster.start()
        cluster.create_topic("spread", 3, replicas=1)
        cluster.brokers[1].stop()
        cluster.brokers[1].binary = None
        cluster.start(1)
        console = Rest(f"http://127.0.0.1:{cluster.brokers[1].http_port}/api/v1")

        def older(path: str) -> list[int]:
            return [part["broker"] for part in console.get(path)["missing"] if "older release" in part["what"]]

        wait_for(lambda: (older("/history?broker=all"), older("/cluster/brokers/3")) == ([2, 3], [3]), 60, "the old brokers are named")
        wait_for(lambda: console.get("/cluster/brokers/3")["log_dirs"], 60, "an old broker reports its log directories")
        wait_for(lambda: console.get("/topics")["missing"] == [], 60, "the topic list is complete")
    finally:
        cluster.kill()
