"""`hanzo.retention.groups` on one node and on the production cluster."""

import json

import pytest
from confluent_kafka import Producer

from lib.backups import NOT_CONTINUOUS
from lib.batch import Batch
from lib.broker import release_binary, wait_for
from lib.console import Console
from lib.console_cluster import append, commit, place
from lib.health import status
from lib.metrics import samples
from lib.object_store import Directory
from lib.produce import EARLIEST, offset_for
from lib.production import OneNode, deployed
from lib.router import Router
from lib.share_groups import ShareGroup
from lib.small_disk import SmallDisk
from lib.terminal import Terminal
from lib.tiered import first_local_offset

BROKER_SETTINGS = {
    "share.coordinator.state.topic.num.partitions": "1",
    "hanzo.retention.grace.ms": "0",
    "log.retention.check.interval.ms": "200",
    "offsets.retention.check.interval.ms": "200",
    "transaction.state.log.num.partitions": "1",
}
GROUPS, MAX_BYTES = "hanzo.retention.groups", "hanzo.retention.groups.max.bytes"
DELETED, AT_RISK = "hanzo_retention_deleted_unread_records_total", "retention-hold-at-risk"
LOST = "retention-hold-deleted-records"
SECONDS, MIB, LONG_AGO, MONTH = 90, 1 << 20, 10**12, 30 * 86_400_000


class Topic:
    """One partition whose records have expired when they are written. Each batch has ten, and a segment of its own."""

    def __init__(self, deployment, name: str, record_bytes: int = 100):
        self.deployment, self.name, self.end = deployment, name, 0
        self.values = [b"x" * record_bytes] * 10
        self.segment_bytes = len(Batch(self.values).encode())

    def create(self, config: dict[str, str], **options) -> Topic:
        self.deployment.create_topic(self.name, config=config, **options)
        return self

    def write(self, segments: int = 1) -> None:
        for _ in range(segments):
            append(self.deployment, self.name, 0, Batch(self.values, timestamp_ms=LONG_AGO + self.end // 10 * MONTH))
            self.end += 10

    def commit(self, group: str, offset: int) -> None:
        commit(self.deployment, group, self.name, {0: offset})

    def holds(self, **options) -> dict[str, dict]:
        [topic] = json.loads(self.deployment.run("topics", "describe", self.name, "--output", "json", **options).stdout)
        return {hold["group"]: hold for hold in topic.get("retention_holds", [])}

    def start(self) -> int:
        with self.deployment.connect(self.deployment.leader_of(self.name)) as connection:
            return offset_for(connection, self.name, EARLIEST).offset

    def wait_for_start(self, offset: int) -> None:
        wait_for(lambda: self.start() == offset, SECONDS, lambda: f"the log starts at {offset}, not {self.start()}")

    def wait_for_local_start(self, offset: int) -> None:
        def starts() -> set[int]:
            return {first_local_offset(broker, self.name) for broker in self.deployment.brokers.values()} - {-1}

        wait_for(lambda: starts() == {offset}, SECONDS, lambda: f"every replica starts at {offset}: {starts()}")

    def assert_held(self, group: str, offset: int, reason: str = "") -> None:
        """Two retention checks see a new segment each, so the first has ended."""

        def is_checked() -> bool:
            hold = self.holds()[group]
            return hold["held_records"] == self.end - offset and reason in (hold["unknown_position"] or "")

        for _ in range(2):
            self.write()
            wait_for(is_checked, SECONDS, lambda: f"{group} holds {offset}..{self.end}: {self.holds()}", every=0.1)
        self.wait_for_start(offset // 10 * 10)

    def wait_for_metric(self, name: str, value: int, **labels: str) -> None:
        def found() -> list[float]:
            return samples(self.deployment.scrape(), name, topic=self.name, **labels)

        wait_for(lambda: sum(found()) == value, SECONDS, lambda: f"{name} is {value}: {found()}", every=0.2)


def problems(deployment, kind: str) -> dict[str, str]:
    return {problem["name"]: problem["message"] for problem in status(deployment)["problems"] if problem["kind"] == kind}


def preview(deployment, path: str, **fields) -> dict:
    code, effect = Console(deployment, 1).api().ask("POST", path, fields)
    assert code == 200, effect
    return effect


def test_a_share_group_holds_retention_by_its_start_offset(deployment):
    topic = Topic(deployment, "tasks").create({GROUPS: "workers"}, avoid=deployment.coordinator("workers"))
    topic.write(3)
    with Router(deployment.connect, deployment.running()) as router:
        group = ShareGroup(router, "workers", "tasks")
        group.reset({0: 15})
        group.store(16, 24)
        topic.assert_held("workers", 15)
        group.store(15, 15)
        topic.wait_for_start(20)


def test_retention_deletes_only_what_every_group_has_committed(deployment):
    topic = Topic(deployment, "usage").create({GROUPS: "billing,metrics"}, avoid=deployment.coordinator("billing"))
    topic.write(3)
    topic.commit("metrics", 30)
    topic.assert_held("billing", 0, "no committed offset")
    topic.commit("billing", 1_000)
    topic.assert_held("billing", 0, "beyond the log end")
    topic.commit("billing", 15)
    topic.assert_held("billing", 15)
    topic.wait_for_local_start(10)

    topic.wait_for_metric("hanzo_retention_held_bytes", 8 * topic.segment_bytes, group="billing")
    console, text = Console(deployment, deployment.non_owner("usage")), "(75 records) of topic"
    for kind, name in [("topics", "usage"), ("groups", "billing")]:
        wait_for(lambda kind=kind, name=name: text in deployment.command(kind, "describe", name), SECONDS, f"{kind} describe")
        wait_for(lambda kind=kind, name=name: text in console.request(f"/{kind}/{name}")[2], SECONDS, f"the page of {name}")
    topic.commit("unnamed", 15)
    warned = wait_for(lambda: problems(deployment, "group-about-to-lose-records"), SECONDS, "a warning")
    assert list(warned) == ["unnamed"]
    assert not samples(deployment.scrape(), "kafka_consumer_group_retention_margin_seconds", group="billing")

    wait_for(lambda: "This group holds expired records" in console.request("/groups/billing")[2], SECONDS, "it is not keeping up")
    assert "keeps waiting for group billing" in str(preview(deployment, "/groups/billing/delete")["warnings"])
    assert "keeps waiting for group billing" in deployment.run("groups", "delete", "billing").stderr
    topic.assert_held("billing", 10, "no committed offset")
    for setting in (f"{GROUPS}=metrics", f"{MAX_BYTES}=1"):
        assert "confirm with --yes" in deployment.refusal("topics", "alter", "usage", "--config", setting)
    deployment.command("topics", "alter", "usage", "--config", f"{GROUPS}=metrics", "--yes")
    topic.wait_for_local_start(30)
    topic.wait_for_metric(DELETED, 0)
    deployment.command("topics", "delete", "usage", "--yes")


def test_the_byte_limit_warns_first_and_takes_only_what_it_must(deployment):
    deployment.expect_complaint("that group slow had not read")
    topic = Topic(deployment, "limited")
    topic.create({GROUPS: "slow", MAX_BYTES: str(4 * topic.segment_bytes), "retention.ms": "-1", "retention.bytes": "0"})
    topic.write()
    topic.commit("slow", 0)
    topic.assert_held("slow", 0)
    wait_for(lambda: MAX_BYTES in problems(deployment, AT_RISK).get("limited:slow", ""), SECONDS, "a problem")
    topic.write(3)
    topic.wait_for_local_start(20)
    topic.wait_for_metric(DELETED, 20)
    topic.commit("slow", topic.end)
    topic.wait_for_metric("hanzo_retention_hold_at_risk", 0)


def test_a_lower_limit_asks_first_and_its_loss_stays_visible(deployment):
    deployment.expect_complaint(f"that group late had not read, because the partition held more than {MAX_BYTES}")
    deployment.wait_for_coordinator("late")
    topic = Topic(deployment, "lowered").create({GROUPS: "late"})
    topic.assert_held("late", 0, "no committed offset")
    described = deployment.run("groups", "describe", "late")
    assert described.returncode == 1 and "group late holds" in described.stderr, described
    wait_for(lambda: "waits for it: group late holds" in Console(deployment, 1).request("/groups/late")[2], SECONDS, "its page")

    assert "keeps at most" in str(preview(deployment, "/topics/lowered/configuration", configuration=[f"{MAX_BYTES}=1000"])["warnings"])
    assert "keeps at most" in deployment.run("configs", "alter", "--topic", "lowered", "--set", f"{MAX_BYTES}=1000", "--dry-run").stderr
    terminal = Terminal([release_binary(), "topics", "alter", "lowered", f"--config={MAX_BYTES}=0", *deployment.flags()], columns=400)
    terminal.wait_for("keeps nothing for group late (no limit is -1, not 0)")
    terminal.wait_for("[y/N]")
    terminal.type("y\n")
    assert terminal.finish() == 0
    wait_for(lambda: "deleted 20 records" in problems(deployment, LOST).get("lowered:late", ""), SECONDS, "a problem")
    text = "20 records were deleted before it read them; it has no committed offset"
    wait_for(lambda: text in deployment.command("topics", "describe", "lowered"), SECONDS, "the count")


def test_the_preview_of_a_shorter_retention_leaves_out_what_is_held(deployment):
    topic = Topic(deployment, "shortened").create({GROUPS: "reader", "retention.ms": "-1"})
    topic.write(3)

    def warnings(*more: str) -> str:
        return " ".join(preview(deployment, "/topics/shortened/configuration", configuration=["retention.ms=1000", *more])["warnings"])

    wait_for(lambda: not warnings(), SECONDS, warnings)
    topic.commit("reader", 10)
    wait_for(lambda: "up to 10 records" in warnings(), SECONDS, warnings)
    for setting in (f"{MAX_BYTES}=1", f"{GROUPS}=", "cleanup.policy=compact,delete"):
        assert "up to 30 records" in warnings(setting)


def test_a_group_that_does_not_exist_gets_a_note(deployment):
    Topic(deployment, "other").create({}).commit("present", 0)
    for command, name, group in [("create", "noted", "typo"), ("alter", "other", "another")]:
        done = deployment.run("topics", command, name, f"--config={GROUPS}=present,{group}")
        assert done.returncode == 0 and f"no group '{group}' yet" in done.stderr and "present" not in done.stderr, done
        deployment.sync()
    assert "no group 'third' yet" in str(preview(deployment, "/topics/noted/configuration", configuration=[f"{GROUPS}=third"])["says"])


def test_a_purge_and_a_deletion_name_the_groups(deployment):
    topic = Topic(deployment, "purged").create({GROUPS: "absent"})
    topic.write()
    for action in ("purge", "delete"):
        assert "kept for group absent" in str(preview(deployment, f"/topics/purged/{action}")["warnings"])
    terminal = Terminal([release_binary(), "topics", "purge", "purged", *deployment.flags()], columns=200)
    terminal.wait_for("kept for group absent")
    terminal.wait_for("purge topic")
    terminal.type("y\n")
    assert terminal.finish() == 0
    topic.wait_for_local_start(10)
    for action in ("purge", "delete"):
        done = deployment.run("topics", action, "purged")
        assert done.returncode == 0 and "kept for group absent" in done.stderr, done


def test_the_offsets_of_a_named_group_do_not_expire(deployment):
    names = [deployment.create_topic("held", config={GROUPS: "idle"}), deployment.create_topic("unheld")]
    deployment.wait_for_coordinator("idle")
    with deployment.connect(deployment.coordinator("idle")) as connection:
        topics = [{"name": name, "partitions": [{"partition_index": 0, "committed_offset": 0}]} for name in names]
        connection.ask("OffsetCommit", 4, group_id="idle", generation_id_or_member_epoch=-1, retention_time_ms=1, topics=topics)

        def committed() -> list[str]:
            return [topic.name for topic in connection.ask("OffsetFetch", 5, group_id="idle", topics=None).topics]

        wait_for(lambda: committed() == ["held"], SECONDS, lambda: f"only the other offset expires: {committed()}")


def test_names_are_validated_and_need_describe(production):
    for value, reason in [
        ("a,,b", "is empty"),
        ("[a,b]", "without brackets"),
        ("a,a", "twice"),
        ("billing-*", "wildcards"),
        ("a\tb", "control"),
        ("g" * 256, "255 bytes"),
    ]:
        refused = production.run("topics", "create", "bad", "--config", f"{GROUPS}={value}")
        assert "INVALID_CONFIG" in refused.stderr and reason in refused.stderr, refused
    topic, user = Topic(production, "guarded").create({GROUPS: "secret"}), production.new_user()
    production.allow(user, "--topic", "guarded", "--operation", "AlterConfigs", "--operation", "Describe")
    alter = ("configs", "alter", "--topic", "guarded", "--set", f"{GROUPS}=secret,mine")
    assert "needs Describe on group 'mine'" in production.run(*alter, user=user).stderr
    production.allow(user, "--group", "mine", "--operation", "Describe")
    assert production.run(*alter, user=user).returncode == 0
    assert list(topic.holds(user=user)) == ["mine"]


def test_a_catalog_names_groups_and_warns_when_it_drops_one(production, tmp_path):
    def run(command: str, entry: str, *flags: str) -> str:
        (tmp_path / "topics.yaml").write_text(f"topics: {{declared: {{{entry}}}}}")
        done = production.run(command, tmp_path / "topics.yaml", *flags)
        return done.stdout + done.stderr

    run("apply", "retention_groups: {groups: [a, b], max_bytes: 1MiB}", "--yes")
    assert f"{MAX_BYTES}={MIB}" in production.command("topics", "describe", "declared")
    assert "no longer waits for group b" in run("plan", "retention_groups: [a]")
    assert "keep one" in run("plan", f"retention_groups: [a], config: {{{GROUPS}: a}}")
    assert "! retention keeps at most" in run("plan", "retention_groups: {groups: [a, b], max_bytes: 1KiB}")
    assert "keeps at most" not in run("plan", "retention_groups: {groups: [a, b], max_bytes: 2MiB}")
    assert "has no effect" in run("plan", "retention_groups: [a, b], config: {cleanup.policy: compact}")
    (tmp_path / "topics.yaml").write_text("topics: {successor: {}}")
    assert "kept for groups a, b" in production.run("plan", tmp_path / "topics.yaml", "--prune").stdout


def test_the_remote_tier_is_held_and_the_local_one_is_not(tmp_path):
    tiering = NOT_CONTINUOUS | {"remote.log.storage.system.enable": "true", "remote.log.manager.task.interval.ms": "100"}
    with deployed(OneNode(tmp_path, BROKER_SETTINGS | tiering | Directory(tmp_path / "store").settings())) as node:
        node.start()
        topic = Topic(node, "tiered").create({GROUPS: "billing", "remote.storage.enable": "true", "retention.ms": "1"})
        topic.assert_held("billing", 0, "no committed offset")
        topic.commit("billing", 15)
        topic.assert_held("billing", 15)
        topic.wait_for_local_start(40)
        node.command("topics", "alter", "tiered", "--config", f"{MAX_BYTES}={2 * topic.segment_bytes}", "--yes")
        topic.wait_for_start(20)
        topic.wait_for_metric(DELETED, 5)

        # An aborted record and its marker are nothing that the group has to read.
        node.command("configs", "alter", "--topic", "tiered", "--delete", MAX_BYTES)
        producer = Producer({**node.client(), "transactional.id": "writer", "log_level": 0})
        producer.init_transactions(SECONDS)
        producer.begin_transaction()
        producer.produce("tiered", b"aborted")
        assert producer.flush(SECONDS) == 0
        producer.abort_transaction(SECONDS)
        topic.wait_for_local_start(42)
        topic.commit("billing", 40)
        topic.wait_for_start(42)


@pytest.fixture
def disk(tmp_path):
    small = SmallDisk(tmp_path)
    yield small
    small.remove()


def test_a_followers_disk_ends_the_hold_and_a_lost_coordinator_does_not(disk, own_production):
    settings = {"offsets.topic.num.partitions": "1", "hanzo.disk.reserve.bytes": "0", "hanzo.journal.bytes": "0"}
    settings["offsets.topic.replication.factor"] = "1"
    cluster = own_production(BROKER_SETTINGS | settings)
    cluster.brokers[2].data = disk.mountpoint / "data"
    cluster.start()
    place(cluster, "__consumer_offsets", [[4]], {"cleanup.policy": "compact"})
    topic = Topic(cluster, place(cluster, "large", [[1, 2, 3]], {GROUPS: "billing"}), record_bytes=100_000)
    topic.write(4)
    topic.commit("billing", 10)
    topic.wait_for_local_start(10)
    cluster.kill(4)
    topic.assert_held("billing", 10, "its coordinator")

    disk.leave_free(8 * MIB)
    wait_for(lambda: samples(cluster.scrape(2), "hanzo_retention_hold_at_risk") == [1], SECONDS, "a warning", every=0.2)
    assert topic.start() == 10
    # One and a half segments less than a twentieth of the disk.
    disk.leave_free(64 * MIB // 20 - 3 * topic.segment_bytes // 2)
    topic.wait_for_local_start(30)
    topic.wait_for_metric(DELETED, 20)
    wait_for(lambda: any("log directory was nearly full" in line for line in cluster.brokers[1].log_lines()), SECONDS, "the cause")
