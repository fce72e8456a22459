"""What a cluster tells its operator while it forms."""

from lib.broker import wait_for
from lib.health import http_get, split_roles


def test_the_status_waits_for_a_broker_that_has_not_registered(own_cluster):
    cluster = own_cluster()
    first, _, late = cluster.brokers.values()
    late.launch()
    wait_for(lambda: http_get(late, "/readyz")[0] == 200, 60, late.log_tail)

    # A founder is the only voter at first. Listing only itself lets it found the cluster while node 3 is held up.
    first.settings["controller.quorum.voters"] = first.settings["controller.quorum.voters"].split(",")[0]
    with cluster.frozen(3):
        cluster.start(1)
        cluster.start(2)
        assert "node 3 has not registered" in cluster.refusal("cluster", "status", "--wait=2s", broker=2)

    assert "brokers     3:" in cluster.command("cluster", "status", "--wait", broker=2)


def test_a_dedicated_controller_is_neither_awaited_nor_sent_to_localhost(own_cluster):
    cluster = own_cluster(count=2)
    split_roles(cluster, voters=1, are_dedicated=True)
    controller = cluster.brokers[1]
    controller.settings["listeners"] = controller.settings["listeners"].replace("127.0.0.1", "0.0.0.0")
    controller.launch()
    cluster.start(2)

    def warnings() -> list[str]:
        return [line for line in controller.log_lines() if "other machines can reach the controller" in line]

    [warning] = wait_for(warnings, 60, controller.log_tail)
    assert "localhost" not in warning
    assert "SASL_SSL" in warning
    cluster.command("cluster", "status", "--wait", broker=2)
