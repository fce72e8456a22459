"""Where replicas go: with a rack that is down, after a broker was added, and at `hanzo.replicas.max`."""

import json
from collections import Counter

import pytest

from lib.broker import release_binary, wait_for
from lib.cluster import Cluster
from lib.health import status
from lib.rest import Rest
from lib.terminal import Terminal

pytestmark = pytest.mark.timeout(300)

RACKS = {1: "a", 2: "b", 3: "c", 4: "a"}
SPREAD = ("cluster", "reassign", "--spread")
NOTHING_TO_DO = "no reassignment needed\n"


def with_one_voter(own_cluster, count: int, settings: dict[str, str]) -> Cluster:
    """Node 1 is the only voter, so that the others can come and go."""
    cluster = own_cluster(count=count, settings={"offsets.topic.num.partitions": "4", **settings})
    voter = cluster.brokers[1].settings["controller.quorum.voters"].split(",")[0]
    for number, broker in cluster.brokers.items():
        broker.settings["controller.quorum.voters"] = voter
        if number != 1:
            broker.settings |= {"process.roles": "broker", "listeners": f"PLAINTEXT://{broker.bootstrap}"}
    return cluster


def wait_for_brokers(cluster: Cluster, *numbers: int) -> None:
    wait_for(lambda: set(cluster.admin().list_topics(timeout=20).brokers) == set(numbers), 60, f"brokers {numbers} serve")
    cluster.sync()


def replica_lists(cluster: Cluster, topic: str) -> list[list[int]]:
    return [partition.replicas for partition in cluster.partitions(topic).values()]


def counts(cluster: Cluster, topic: str) -> Counter:
    return Counter(replica for replicas in replica_lists(cluster, topic) for replica in replicas)


def rack_counts(cluster: Cluster, topic: str) -> set[int]:
    return {len({RACKS[replica] for replica in replicas}) for replicas in replica_lists(cluster, topic)}


def notes(cluster: Cluster, kind: str) -> dict[str, str]:
    return {note["name"]: note["message"] for note in status(cluster)["notes"] if note["kind"] == kind}


def test_racks_come_before_liveness_and_are_repaired(own_cluster, tmp_path):
    cluster = with_one_voter(own_cluster, 4, {"min.insync.replicas": "2"})
    for number, rack in RACKS.items():
        cluster.brokers[number].settings["broker.rack"] = rack
    cluster.start()
    wait_for_brokers(cluster, 1, 2, 3, 4)
    cluster.brokers[3].stop()
    wait_for_brokers(cluster, 1, 2, 4)

    assert cluster.command("cluster", "reassign", "--remove-broker", "3", "--dry-run") == NOTHING_TO_DO
    cluster.create_topic("apart", 12)
    cluster.command("topics", "alter", "apart", "--partitions", "24")
    assert rack_counts(cluster, "apart") == {3}
    assert all(replicas[0] != 3 for replicas in replica_lists(cluster, "apart"))
    cluster.command("perf", "produce", "apart", "--records", "100")

    # This topic needs three live replicas.
    cluster.create_topic("strict", 24, config={"min.insync.replicas": "3"})
    assert rack_counts(cluster, "strict") == {2}
    while_fenced = cluster.run(*SPREAD, "--dry-run", "--output", "json")
    assert "broker 3 is fenced" in while_fenced.stderr
    assert all(sorted(move["become"]) == sorted(move["replicas"]) for move in json.loads(while_fenced.stdout))

    cluster.start(3)
    wait_for_brokers(cluster, 1, 2, 3, 4)
    cluster.wait_until_in_sync("apart")
    topics = tmp_path / "topics.json"
    topics.write_text(json.dumps({"version": 1, "topics": [{"topic": "strict"}]}))
    generate = ("kafka-reassign-partitions", "--generate", "--broker-list", "1,2,3,4")
    generated = cluster.command(*generate, "--topics-to-move-json-file", str(topics))
    assert all({2, 3} < set(partition["replicas"]) for partition in json.loads(generated.splitlines()[-1])["partitions"])

    cluster.command(*SPREAD)
    assert counts(cluster, "strict") == {1: 12, 2: 24, 3: 24, 4: 12}
    assert cluster.command(*SPREAD) == NOTHING_TO_DO
    assert notes(cluster, "underused-broker") == {}


def test_a_new_broker_gets_its_share_of_a_busy_topic(own_cluster):
    cluster = with_one_voter(own_cluster, 4, {})
    cluster.start(1, 2, 3)
    for number in range(10):
        cluster.create_topic(f"quiet-{number}", 4)
    cluster.create_topic("usage", 12)
    cluster.command("perf", "produce", "usage", "--records", "2400", "--record-size", "1000")
    cluster.start(4)
    wait_for_brokers(cluster, 1, 2, 3, 4)

    noted = notes(cluster, "underused-broker")
    before = json.loads(cluster.command(*SPREAD, "--by-broker", "--dry-run", "--output", "json"))
    shown = cluster.command(*SPREAD)
    assert counts(cluster, "usage") == {1: 9, 2: 9, 3: 9, 4: 9}

    def leaders() -> Counter:
        return Counter(partition.leader for partition in cluster.partitions("usage").values())

    wait_for(lambda: leaders() == {1: 3, 2: 3, 3: 3, 4: 3}, 60, lambda: f"even leaders: {leaders()}")

    assert noted == {"4": "broker 4 holds 0 replicas, but its share is about 39; run: hanzo-stream cluster reassign --spread"}
    assert [(row["before"]["replicas"], row["after"]["replicas"]) for row in before] == [(52, 39)] * 3 + [(0, 39)]
    assert [row["after"]["leaders"] for row in before] == [13] * 4
    assert before[0]["before"]["size_bytes"] > 2_400_000
    assert before[3]["before"]["size_bytes"] == 0
    assert "0 -> 39" in shown
    assert cluster.command(*SPREAD) == NOTHING_TO_DO
    assert notes(cluster, "underused-broker") == {}


@pytest.mark.parametrize("in_console", [False, True], ids=["command", "console"])
def test_a_confirmed_plan_does_not_change_with_growing_logs(own_cluster, in_console):
    """The new replica goes to the broker with fewer bytes. That is 2 in the preview, and 3 at the confirmation."""
    cluster = with_one_voter(own_cluster, 3, {})
    cluster.start()
    wait_for_brokers(cluster, 1, 2, 3)
    for number in cluster.brokers:
        cluster.command("kafka-topics", "--create", "--topic", f"on-{number}", "--replica-assignment", str(number))
    cluster.command("perf", "produce", "on-3", "--records", "10")

    def grow() -> None:
        cluster.command("perf", "produce", "on-2", "--records", "1000")

    if in_console:
        console = Rest(f"http://127.0.0.1:{cluster.brokers[1].http_port}/api/v1", {"Content-Type": "application/json"})
        _, preview = console.ask("POST", "/topics/on-1/replication", {"replicas": 2})
        grow()
        code, response = console.ask("POST", "/topics/on-1/replication", {"replicas": 2, "plan": preview["plan"]})
        assert code == 200, response
    else:
        reassign = ("cluster", "reassign", "--topic", "on-1", "--replication-factor", "2")
        terminal = Terminal([release_binary(), *reassign, "--bootstrap-server", cluster.bootstrap])
        terminal.wait_for("[y/N]")
        grow()
        terminal.type("y\n")
        assert terminal.finish() == 0, terminal.shown
    assert counts(cluster, "on-1") == {1: 1, 2: 1}


def test_new_partitions_stop_at_the_replica_limit(own_cluster):
    cluster = with_one_voter(own_cluster, 2, {"hanzo.replicas.max": "10"})
    small = cluster.brokers[2]
    small.settings["hanzo.replicas.max"] = "4"
    cluster.start()
    wait_for_brokers(cluster, 1, 2)

    create = ("topics", "create", "--replication-factor", "1", "--partitions")
    refusal = cluster.refusal(*create, "15", "large")
    assert "broker 2 holds 0 replicas, and its limit is 4" in refusal
    assert "hanzo.replicas.max" in refusal
    cluster.command(*create, "14", "fits")
    assert counts(cluster, "fits") == {1: 10, 2: 4}
    assert "hanzo.replicas.max" in cluster.refusal("topics", "alter", "fits", "--partitions", "15")
    with cluster.connect(1) as connection:
        [unknown] = connection.ask("Metadata", 12, topics=[{"name": "automatic"}], allow_auto_topic_creation=True).topics
    assert unknown.error_code != 0
    assert any("topic automatic was rejected: no room" in line for line in cluster.brokers[1].log_lines())
    assert set(notes(cluster, "replica-limit")) == {"1", "2"}

    # Groups still get their topic.
    cluster.command("groups", "reset-offsets", "billing", "--topic", "fits", "--to-latest", "--execute")
    assert "may run out of memory" in notes(cluster, "replica-limit")["2"]

    # The limit is registered again at each start.
    small.settings["hanzo.replicas.max"] = "100"
    small.restart()
    wait_for_brokers(cluster, 1, 2)
    cluster.command(*create, "3", "later")
    assert counts(cluster, "later") == {2: 3}

    drain = cluster.run("cluster", "reassign", "--remove-broker", "2", "--topic", "later")
    assert drain.returncode == 0, drain.stderr
    assert "broker 1 will hold more than its limit of 10 replicas" in drain.stderr
    assert counts(cluster, "later") == {1: 3}
