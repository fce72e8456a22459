"""Makes four brokers send the kinds of NodeMessage that came with 0.4.0 or later, for record_messages.py.

A broker sends nothing to itself. So most topics have a leader on every broker, and broker 1 is not the controller: it
coordinates the mirrors, and completes the restore of a topic.
"""

import base64
import shutil
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka.admin import ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from lib import backups, mirror, queues, released
from lib.broker import WithVariables, release_binary, wait_for
from lib.console_cluster import append, commit, place
from lib.object_store import Directory
from lib.produce import fetch
from lib.production import Deployment, OneNode, deployed
from lib.rest import Rest
from lib.router import SECONDS, Partition, Router
from lib.streams_group import StreamsGroup
from lib.terminal import Terminal
from lib.transactional import TransactionalProducer
from released.record_features import create_held_segments, held_for, work_queue
from released.record_recovery import BATCHES, damage_batch, wait_for_hole

ON_EVERY_BROKER = [[1, 2, 4], [2, 4, 1], [3, 1, 2], [4, 1, 2]]
# Waits until these kinds and commands are recorded.
Expect = Callable[..., None]


def use_mirrors(cluster: Deployment, expect: Expect) -> None:
    """A migration to `cluster`, a switch back, and a failover."""
    file = cluster.directory / "cluster.properties"
    file.touch(0o600)
    file.write_text(f"bootstrap.servers={cluster.flags()[1]}\n")
    settings = released.SETTINGS | mirror.mirror_settings(file) | {"hanzo.cluster.id": "released-source"}
    with deployed(OneNode(cluster.directory / "source", settings)) as source:
        source.start()
        mirror.write_source_file(cluster.directory / "source.properties", source)
        for topic in ("events", "deleted"):
            source.create_topic(topic, 4)
            for partition in range(4):
                append(source, topic, partition, [b"a", b"b"])
        for group in ("moves", "stays", "third"):
            commit(source, group, "events", {0: 1})
        source.command("acls", "add", "--principal", "User:billing", "--topic", "events", "--operation", "Read")
        quota = {"entity": [{"entity_type": "user", "entity_name": "billing"}], "ops": [{"key": "producer_byte_rate", "value": 1e6}]}
        with source.connect() as connection:
            connection.ask("AlterClientQuotas", 1, entries=[quota], validate_only=False)
        source.command("configs", "alter", "--group", "stays", "--set", "share.auto.offset.reset=earliest")
        mirror.mirror(cluster, "start", "--all", "--except", "private.*", "--skip", "users")
        cluster.command("mirror", "skip", "write-denials")
        mirror.catch_up(cluster)
        mirror.mirror(cluster, "verify")
        commit(cluster, "moves", "events", {0: 2})
        expect("Start", "CopySecurity", "MarkGroups", "Skip")
        cluster.command("mirror", "resume", "moves")
        source.command("topics", "delete", "deleted", "--yes")
        wait_for(lambda: mirror.states(cluster)["deleted"] == "failed", SECONDS, "the mirror of the deleted topic fails")
        cluster.command("topics", "delete", "deleted", "--yes")
        mirror.mirror(cluster, "promote", "--all", "--quiet-time", "1s")
        mirror.status(cluster)

        cluster.command("acls", "remove", "--principal", "User:billing", "--topic", "events", "--operation", "Read", "--yes")
        mirror.mirror(source, "start", "--all", "--rejoin", "--dry-run")
        mirror.mirror(source, "start", "events", "--rejoin")
        mirror.catch_up(source)
        for flags in ((), ("--undo",), ()):
            mirror.mirror(cluster, "demote", "events", *flags)
        mirror.mirror(source, "promote", "events")
        mirror.mirror(cluster, "start", "events", "--rejoin")
        mirror.catch_up(cluster)
        mirror.mirror(cluster, "promote", "events", "--force")

        # A rejoin that would truncate looks for torn transactions.
        mirror.mirror(source, "start", "events", "--rejoin")
        mirror.catch_up(source)
        mirror.mirror(source, "promote", "events", "--force")
        for partition in range(4):
            append(cluster, "events", partition, [b"not copied"])
        mirror.mirror(cluster, "start", "events", "--rejoin", "--dry-run")

        cluster.command("topics", "delete", "events", "--yes")
        mirror.mirror(cluster, "start", "--all", "--except", ".*")
        mirror.mirror(cluster, "promote", "--all")
        (cluster.directory / "source.properties").unlink()
    expect(*range(110, 116), "Transitions", "Reports", "EndAll")


def use_queues(cluster: Deployment, expect: Expect) -> None:
    place(cluster, "tasks", ON_EVERY_BROKER)
    with work_queue(cluster) as queue, ThreadPoolExecutor() as threads:
        queue.configure({"share.auto.offset.reset": "earliest"} | queues.dead_letters_to("failed"))
        worker = queues.Worker(cluster, queue, brokers=[min(set(cluster.brokers) - {cluster.coordinator(queue.name)})])
        long_poll = threads.submit(worker.acquire)
        expect(41, 45)
        for partition in range(4):
            queue.produce(3, partition=partition)
        records = long_poll.result()
        while len(records) < 12:
            records += worker.acquire(12)
        assert worker.acquire(wait_ms=1000) == []
        cluster.command("groups", "describe", queue.name)
        assert worker.act("renew", *records)[0] == 200
        for offset, action in enumerate(("release", "accept", "reject")):
            assert worker.act(action, *(record for record in records if record["offset"] == offset))[0] == 200
        assert worker.act("accept", *records)[0] == 409
        expect(43)
        cluster.command("cluster", "status")
        # A new leader reads the unfinished records from the share coordinator.
        restart(cluster, 4)
        cluster.create_topic("failed", config=queues.TAKES_DEAD_LETTERS)
        wait_for(lambda: len(queue.read_topic("failed")) >= 4, SECONDS, "the dead letters are written")
        assert queue.reset(dict.fromkeys(range(4), 1)).error_code == queue.delete_offsets().error_code == 0
        queue.assignment("member", 4)
        worker.acquire(12)
    expect(40, 42, 46, 47, 48, 67)


def hand_over_a_queue(cluster: Deployment, expect: Expect) -> None:
    """One task is locked, and another waits for its retry."""
    append(cluster, place(cluster, "jobs", [[1, 2]]), 0, [b"locked", b"released", b"rejected"])
    cluster.command("queues", "create", "jobs", "--group", "runners")
    with Router(cluster.connect, list(cluster.brokers)) as router:
        worker = queues.Worker(cluster, queues.Queue(router, "runners", "jobs", cluster.connect, cluster.sync), brokers=[3])
        receipts = [worker.acquire()[0]["receipt"] for _ in range(3)]
    assert worker.post("release", {"receipts": [receipts[1]], "delay_ms": 600_000})[0] == 200
    assert worker.post("reject", {"receipts": [receipts[2]], "reason": "no such customer"})[0] == 200
    cluster.command("queues", "describe", "jobs")
    cluster.lead("jobs", 2)
    expect(49, 50, 51)


def repair_logs(cluster: Deployment, expect: Expect) -> None:
    """Another replica has the damaged batch of `repaired`, and none has that of `lost`."""
    for topic, replicas in (("repaired", [4, 2]), ("lost", [4])):
        place(cluster, topic, [replicas])
        for values in BATCHES:
            append(cluster, topic, 0, values)
    cluster.brokers[4].stop()
    for topic in ("repaired", "lost"):
        damage_batch(cluster.brokers[4].data, topic)
    restart(cluster, 4)
    with cluster.connect(4) as connection:
        for topic in ("repaired", "lost"):
            fetch(connection, topic, 10)
    wait_for_hole(cluster, "lost")
    wait_for(lambda: cluster.run("cluster", "accept-loss", "lost-0", "-y").returncode == 0, SECONDS, "the loss is accepted", every=0.5)
    cluster.command("cluster", "set-aside", "--delete-all")
    cluster.command("topics", "delete", "lost", "--yes")
    expect(76, 77, 126, 127)


def report_replicas(cluster: Deployment, expect: Expect) -> None:
    """Broker 4 verifies the replica that a reassignment keeps, loses the beginning of a log, and accepts a loss without a follower."""
    for topic, replicas in (("shrunk", [4, 2]), ("beginning", [4]), ("forced", [4, 2])):
        place(cluster, topic, [replicas])
        for values in BATCHES[1:] if topic == "beginning" else BATCHES:
            append(cluster, topic, 0, values)
    reassign(cluster, "shrunk", [4])
    expect("ReportReplica", "Verified")

    for number in (2, 4):
        cluster.brokers[number].stop()
    for topic in ("beginning", "forced"):
        damage_batch(cluster.brokers[4].data, topic)
    cluster.start(4)
    with cluster.connect(4) as connection:
        for topic in ("beginning", "forced"):
            fetch(connection, topic, 0)
    wait_for_hole(cluster, "forced")
    cluster.command("cluster", "accept-loss", "forced-0", "--force", "-y")
    expect("AcceptsLoss", "LosesBeginning")
    cluster.command("topics", "purge", "beginning", "--yes")
    expect("DeletedBelow")

    restart(cluster, 2)
    for topic in ("shrunk", "beginning", "forced"):
        cluster.command("topics", "delete", topic, "--yes")


def replace_a_broker(cluster: Deployment, expect: Expect) -> None:
    """Three transactions are open in the backup of broker 4. Their coordinators know what has become of them."""
    partition = Partition(place(cluster, "unreplicated", [[4]], {"remote.storage.enable": "true"}), 0)
    with Router(cluster.connect, list(cluster.brokers)) as router:
        committed, aborted, ongoing = (TransactionalProducer(router, name) for name in ("committed", "aborted", "ongoing"))
        for producer in (committed, aborted, ongoing):
            producer.must(producer.init)
            producer.must(producer.produce, partition, b"record")
        cluster.command("backup", "now")
        cluster.brokers[4].stop()
        backups.lose_volume(cluster.brokers[4])
        committed.must(committed.end, True)
        aborted.must(aborted.end, False)

    cluster.start(4)
    expect(92)
    append(cluster, *partition, [b"after the restore"])
    restart(cluster, 4)
    cluster.command("topics", "delete", partition.topic, "--yes")


def undo_a_deletion(cluster: Deployment, expect: Expect) -> None:
    # An earlier step may have restarted the controller.
    move_controller_off_broker_1(cluster)
    place(cluster, "undone", ON_EVERY_BROKER, {"remote.storage.enable": "true"})
    for partition in range(4):
        append(cluster, "undone", partition, [b"a", b"b"])
    for group in ("moves", "stays", "third"):
        commit(cluster, group, "undone", {0: 1})
    # Only the preview at a terminal requests the undo window.
    terminal = Terminal([release_binary(), "topics", "delete", "undone", *cluster.flags()])
    terminal.wait_for("with every record")
    terminal.type("y\n")
    assert terminal.finish() == 0, terminal.shown
    cluster.sync()
    cluster.command("topics", "restore", "undone")
    assert cluster.run("topics", "restore", "unknown", "--at", "1s").returncode != 0
    expect(81, 82, 83, 88, "Begin", "Complete")


def confirm_on_another_broker(cluster: Deployment, expect: Expect) -> None:
    append(cluster, place(cluster, "previewed", [[1]]), 0, [b"record"])
    headers = {"Authorization": "Basic " + base64.b64encode(b"ada:only-for-tests").decode(), "Content-Type": "application/json"}

    def purge(broker: int, **body) -> tuple[int, dict]:
        return Rest(cluster.http_url(broker), headers).ask("POST", "/api/v1/topics/previewed/purge", {"confirm": "previewed", **body})

    plan = purge(1)[1]["plan"]
    # The token is valid, then spent; the last one is unknown.
    responses = [purge(2, plan=token) for token in (plan, plan, plan + "0")]
    assert [status for status, _ in responses] == [200, 409, 409], responses
    expect(78)


def use_groups_and_transactions(cluster: Deployment, expect: Expect) -> None:
    place(cluster, "numbers", ON_EVERY_BROKER, {"hanzo.validation": "dead_letter", "hanzo.dedup.id": "key"})
    cluster.rest().register("numbers-value", {"type": "integer"})
    with Router(cluster.connect, list(cluster.brokers)) as router:
        router.create_internal_topics()
        streams = StreamsGroup(router, "counter", "numbers")
        streams.join("member")
        streams.settle()
        commit(cluster, "books", "numbers", {0: 0})
        producer = TransactionalProducer(router, "rejected")
        producer.must(producer.init)
        producer.must(producer.commit_offset, "books", Partition("numbers", 0), 0)
        cluster.command("groups", "describe", "books")
        for number in range(4):
            append(cluster, "numbers", number, [b"1"])
            router.retry(lambda number=number: producer.produce(Partition("numbers", number), b"text"))
    expect(90, 91)


def use_retention_holds(cluster: Deployment, expect: Expect) -> None:
    leader = min({1, 2} - {cluster.coordinator("billing")})
    create_held_segments(cluster, place(cluster, "usage", [[leader, 3, 4]], held_for("billing")), range(3))
    commit(cluster, "billing", "usage", {0: 5})
    wait_for(lambda: "(25 records)" in cluster.command("topics", "describe", "usage"), SECONDS, "the records are held")
    cluster.command("groups", "describe", "billing")
    # With this reserve, the follower's disk is nearly full.
    settings = cluster.brokers[4].settings
    settings["hanzo.disk.reserve.bytes"] = str(shutil.disk_usage(cluster.directory).free - 2**30)
    restart(cluster, 4)
    expect(94, 95, 96, 97)
    del settings["hanzo.disk.reserve.bytes"]
    restart(cluster, 4)
    create_held_segments(cluster, "usage", range(3, 5))


def read_declarations(cluster: Deployment, expect: Expect) -> None:
    """The command line requests what each broker's configuration declares, and the verdicts of `cluster check`."""
    catalog = cluster.directory / "catalog.yaml"
    catalog.write_text("credentials:\n  - {username: ops, password_env: KAFKA_CLIENT_PASSWORDS, read: [numbers]}\n")
    settings = cluster.brokers[4].settings
    settings["hanzo.catalog.file"] = str(catalog)
    restart(cluster, 4)
    del settings["hanzo.catalog.file"]

    removed = cluster.run("acls", "remove", "--principal", "User:ops", "--topic", "numbers", "--operation", "Read", "--yes")
    assert "the brokers' catalog grants" in removed.stderr, removed
    assert "ada" in cluster.command("users", "list")
    assert "racks" in cluster.run("cluster", "check").stdout
    expect(102, 103)


def administer(cluster: Deployment, expect: Expect) -> None:
    # A broker deletes a replica that was moved away in its absence once the leader confirms its last batch.
    append(cluster, place(cluster, "moved", [[1, 4]]), 0, [b"record"])
    cluster.brokers[4].stop()
    reassign(cluster, "moved", [1, 2])
    restart(cluster, 4)

    admin = cluster.admin()
    for name in ("ada", "former"):
        user = UserScramCredentialUpsertion(name, ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096), b"only-for-tests")
        admin.alter_user_scram_credentials([user])[name].result(SECONDS)
    cluster.command("users", "delete", "former")
    expect(74, 100, 101)

    # A copy of a running broker sends a request to the original before it gives up.
    listeners = ("listeners", "advertised.listeners", "hanzo.rest.listener", "hanzo.rest.queues")
    settings = {key: value for key, value in cluster.brokers[4].settings.items() if key not in listeners}
    duplicate = WithVariables(cluster.directory / "duplicate", settings, listeners={"CLIENTS": "SASL_PLAINTEXT"})
    duplicate.settings["listeners"] = duplicate.listener_settings()["advertised.listeners"]
    with cluster.frozen(4):
        shutil.copytree(cluster.brokers[4].data, duplicate.data)
    try:
        duplicate.launch()
        expect(75)
    finally:
        duplicate.kill()

    cluster.command("backup", "now")
    cluster.command("backup", "list")
    Directory(cluster.directory / "store").write("claims/0/" + "1" * 20, b"of another copy")
    cluster.command("backup", "takeover", broker=4)
    cluster.command("backup", "takeover", "--archive")
    cluster.command("backup", "now")
    expect(84, 85, 86, 87, "Renew", "TakeOver")


def inspect_stores(cluster: Deployment, expect: Expect) -> None:
    """A broker that finds its store under a new URL requests what the others find in theirs."""
    store, link = cluster.directory / "store", cluster.directory / "moved"
    link.symlink_to(store)
    cluster.brokers[4].settings["hanzo.store.url"] = f"file://{link}"
    restart(cluster, 4)
    expect(89)

    cluster.brokers[4].settings["hanzo.store.url"] = f"file://{store}"
    restart(cluster, 4)


def report_a_restore_point(cluster: Deployment, expect: Expect) -> None:
    """From `hanzo.version` 6, a replica reports the file that a restore has left."""
    if released.hanzo_version(cluster) < 6:
        return

    append(cluster, place(cluster, "restored", [[4, 1]]), 0, [b"record"])
    cluster.brokers[4].stop()
    (cluster.brokers[4].data / "restored-0" / f"{1:020}.restored").write_text("0\n")
    restart(cluster, 4)
    expect("restore_point")


def reassign(cluster: Deployment, topic: str, replicas: list[int]) -> None:
    with cluster.connect() as connection:
        topics = [{"name": topic, "partitions": [{"partition_index": 0, "replicas": replicas}]}]
        connection.ask("AlterPartitionReassignments", 0, timeout_ms=30_000, topics=topics)
    wait_for(lambda: cluster.partitions(topic)[0].replicas == replicas, SECONDS, "the reassignment ends")


def restart(cluster: Deployment, number: int) -> None:
    """The broker leads its partitions again afterwards."""
    cluster.brokers[number].stop()
    cluster.start(number)

    def is_in_sync() -> bool:
        topics = cluster.admin().list_topics(timeout=SECONDS).topics.values()
        return all(len(partition.isrs) == len(partition.replicas) for topic in topics for partition in topic.partitions.values())

    wait_for(is_in_sync, SECONDS, "every replica is in sync")
    cluster.command("cluster", "elect-leaders")


def move_controller_off_broker_1(cluster: Deployment) -> None:
    while cluster.controller() == 1:
        restart(cluster, 1)


def send_all(cluster: Deployment, expect: Expect) -> None:
    move_controller_off_broker_1(cluster)
    # Broker 4 has no replica, and so reads the schemas from their leader.
    place(cluster, "_schemas", [[1, 2, 3]], {"cleanup.policy": "compact"})
    for step in (use_mirrors, report_replicas, replace_a_broker, use_retention_holds, use_queues, use_groups_and_transactions):
        step(cluster, expect)
    for step in (hand_over_a_queue, repair_logs, undo_a_deletion, confirm_on_another_broker, read_declarations):
        step(cluster, expect)
    for step in (inspect_stores, report_a_restore_point, administer):
        step(cluster, expect)
