"""The controller fences a broker-only node whose process is gone without waiting for its session to expire."""

import time

from lib import recovery
from lib.broker import wait_for


def test_a_broker_that_dies_between_two_requests_is_fenced(own_cluster):
    cluster = recovery.start_cluster(own_cluster, dedicated_controller=True, settings={"broker.session.timeout.ms": "120000"})
    with cluster.frozen(3):
        # The controller responds to the pending request within a second, so the kill interrupts none.
        time.sleep(1.5)
        cluster.kill(3)

    wait_for(lambda: recovery.unfenced(cluster, 1) == {1, 2}, 30, "broker 3 is fenced")
