"""A restore brings back share groups, without state for the offsets that are assigned again."""

from lib.backups import lose_volume, run, wait_for_backup
from lib.console_cluster import append
from lib.router import Router
from lib.share_groups import ACCEPTED, SETTINGS, ShareGroup


def test_share_state_is_restored_up_to_the_log_end(node_on, directory):
    node = node_on(directory, **SETTINGS)
    broker = node.brokers[1]
    node.create_topic("tasks", config={"remote.storage.enable": "true"})
    append(node, "tasks", 0, [b"task"] * 10)
    with Router.of_address(broker.bootstrap) as router:
        behind, ahead = (ShareGroup(router, name, "tasks") for name in ("behind", "ahead"))
        # As in a cluster whose share coordinator was backed up later than the topic's leader.
        behind.reset({0: 2})
        behind.store(6, 14)
        ahead.reset({0: 15})
        wait_for_backup(node)
        lose_volume(broker)
        assert "2 lowered to the log end" in run(broker, "restore")
        node.start()
        append(node, "tasks", 0, [b"new"] * 10)
        assert (behind.offsets(), ahead.offsets()) == ({0: (2, 14)}, {0: (10, 10)})
        assert behind.ranges() == (2, [(6, 9, ACCEPTED)])
