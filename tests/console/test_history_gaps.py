"""A restart clears a broker's history, and the sums that it was part of must not show that as a lower rate."""

import pytest

from lib.broker import wait_for
from lib.console_cluster import api


@pytest.mark.timeout(300)
def test_the_rates_before_a_brokers_restart_are_a_gap(own_production):
    cluster = own_production()
    cluster.start()
    cluster.create_topic("orders", 4)
    # Every leader gets a share. Records without a key would all go to one, and the topic's history with them.
    for partition in range(4):
        records = "".join(f"{number}\n" for number in range(25))
        assert cluster.run("produce", "orders", "--partition", str(partition), stdin=records).returncode == 0

    def rates(query: str) -> list[float | None]:
        tracks = api(cluster, 1).get(f"/history{query}")["tracks"]
        return next((track["values"] for track in tracks if track["name"] == "records_in_per_second"), [])

    def known(query: str) -> int:
        return sum(value is not None for value in rates(query))

    queries = ("?broker=all", "?topic=orders")
    wait_for(lambda: min(map(known, queries)) >= 4, 120, "four steps of history", every=1)
    before = {query: len(rates(query)) for query in queries}

    cluster.brokers[4].restart()
    cluster.sync()
    wait_for(lambda: not api(cluster, 1).get("/history?broker=all")["missing"], 60, "every broker reports", every=0.5)
    for query in queries:
        # The newest steps overlap with the restart.
        old = before[query] - 3
        assert rates(query)[:old] == [None] * old, query
