"""Which log directory a new replica goes to."""

from lib.broker import wait_for
from lib.recovery import start_cluster
from lib.router import SECONDS, error_name


def test_cordoned_directories_are_avoided_and_a_wish_is_kept_until_the_replica_arrives(own_cluster):
    cluster = start_cluster(own_cluster, disks=2)
    first, second = cluster.brokers[1].log_dirs

    def cordon(*change: str) -> None:
        cluster.command("configs", "alter", "--broker", "1", *change)
        cluster.sync()

    def move(topic: str, directory) -> str:
        dirs = [{"path": str(directory), "topics": [{"name": topic, "partitions": [0]}]}]
        with cluster.connect(1) as connection:
            return error_name(connection.ask("AlterReplicaLogDirs", 2, dirs=dirs).results[0].partitions[0].error_code)

    cordon("--set", f"cordoned.log.dirs={second}")
    cluster.create_topic("wide", 6)
    wait_for(lambda: len(list(first.glob("wide-*"))) == 6, SECONDS, "all are in the other directory")
    assert move("wide", second) == "INVALID_REPLICATION_ASSIGNMENT"
    cordon("--set", "cordoned.log.dirs=/nowhere")
    assert "names /nowhere, which is not in its log.dirs" in cluster.run("cluster", "status").stdout
    cordon("--delete", "cordoned.log.dirs")

    # The first directory is the fuller one now, so it gets the replica only on request.
    with cluster.connect(1) as connection:
        assignments = [{"partition_index": 0, "broker_ids": [2]}]
        topic = {"name": "late", "num_partitions": -1, "replication_factor": -1, "assignments": assignments, "configs": []}
        assert connection.ask("CreateTopics", 7, topics=[topic], timeout_ms=60_000).topics[0].error_code == 0
        cluster.sync()
        assert move("late", first) == "REPLICA_NOT_AVAILABLE"
        topics = [{"name": "late", "partitions": [{"partition_index": 0, "replicas": [2, 1]}]}]
        assert connection.ask("AlterPartitionReassignments", 0, timeout_ms=60_000, topics=topics).error_code == 0
    wait_for(lambda: (first / "late-0").exists(), SECONDS, "the replica is where it was asked to be")
    assert "Kerberos is not supported" in cluster.refusal("configs", "alter", "--broker", "1", "--set", "sasl.kerberos.service.name=x")
