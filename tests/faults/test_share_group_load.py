"""Share groups whose state the share coordinator has no room for do not keep their broker from starting."""

import pytest

from lib.broker import wait_for
from lib.coordinator import wait_for_coordinator
from lib.health import http_get
from lib.metrics import samples
from lib.share_groups import SETTINGS
from lib.vitals import MIB
from lib.wire import Connection

from .conftest import create_topic

GROUPS, PARTITIONS = 600, 1000
# More than the share coordinator has room for.
GROUPS_WITH_STATE = 50


@pytest.mark.timeout(300)
def test_a_restart_resumes_the_jobs_of_many_groups_within_the_memory_of_a_small_container(request, own_broker):
    if request.config.getoption("--kafka"):
        pytest.skip("about this repository's binary")
    broker = own_broker(SETTINGS | {"hanzo.memory.bytes": str(64 * MIB), "hanzo.flush.policy": "never"})
    broker.expect_complaint("the share coordinator has no room")
    broker.start()

    with Connection(broker.bootstrap, timeout=120) as connection:
        create_topic(connection, "tasks", PARTITIONS)
        wait_for_coordinator(connection, "workers-0")
        for number in range(GROUPS):
            member = {"member_id": "worker", "member_epoch": 0, "subscribed_topic_names": ["tasks"]}
            assert connection.ask("ShareGroupHeartbeat", 1, group_id=f"workers-{number}", **member).error_code == 0

    def rejections() -> float:
        return sum(samples(http_get(broker, "/metrics")[1], "hanzo_memory_rejections_total", purpose="share_state"))

    broker.restart()
    wait_for(lambda: rejections() >= (GROUPS - GROUPS_WITH_STATE) * PARTITIONS, 120, "the jobs are resumed", every=1)

    peak = broker.memory()["VmHWM"]
    assert peak < 256 * MIB, f"{peak / MIB:.0f} MiB at the peak"
