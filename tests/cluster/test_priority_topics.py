"""Priority topics go on within the disk's headroom, with their dead letters, transactions and holds. The cluster has TLS and ACLs."""

import pytest
from confluent_kafka import Producer

from lib import isolation
from lib.batch import Batch
from lib.broker import wait_for
from lib.console_cluster import SECONDS, append, commit, place
from lib.metrics import samples
from lib.produce import EARLIEST, end_offset, offset_for, produce
from lib.production import ProductionCluster, deployed
from lib.queues import REJECT, SETTINGS, TAKES_DEAD_LETTERS, Queue, dead_letters_to
from lib.router import Router
from lib.small_disk import SmallDisk
from lib.vitals import MIB

pytestmark = pytest.mark.timeout(300)

KAFKA_STORAGE_ERROR = 56
RESERVE, HEADROOM = 8 * MIB, 16 * MIB
IN_HEADROOM = RESERVE + HEADROOM - MIB
VALID, INVALID = b"{}", b"no JSON"
LONG_AGO, MONTH = 10**12, 30 * 86_400_000


class SmallCluster(ProductionCluster):
    """Brokers 1 to 3 have small disks. Broker 4 always has room."""

    disks: dict[int, SmallDisk]

    def leave_free(self, free_bytes: int, *numbers: int) -> None:
        for number in numbers:
            self.disks[number].leave_free(free_bytes)
        self.wait_for_full(1, *numbers)

    def make_room(self) -> None:
        for disk in self.disks.values():
            (disk.mountpoint / "ballast").unlink(missing_ok=True)
        self.wait_for_full(0, *self.disks)

    def wait_for_full(self, value: int, *numbers: int) -> None:
        def found() -> list[float]:
            return [sum(samples(self.scrape(number), "hanzo_log_directory_full")) for number in numbers]

        wait_for(lambda: set(found()) == {value}, SECONDS, found, every=0.2)

    def validated(self, topic: str, replicas: list[int], dead_letters: str) -> None:
        config = {"hanzo.validation": "dead_letter", "hanzo.validation.subject": "events", "hanzo.dead.letter.topic": dead_letters}
        place(self, topic, [replicas], config)

    def error_of(self, topic: str, *values: bytes) -> int:
        with self.connect(self.leader_of(topic)) as connection:
            return produce(connection, topic, Batch(list(values)).encode()).error_code

    def end_of(self, topic: str) -> int:
        with self.connect(self.leader_of(topic)) as connection:
            return end_offset(connection, topic)

    def start_of(self, topic: str) -> int:
        with self.connect(self.leader_of(topic)) as connection:
            return offset_for(connection, topic, EARLIEST).offset


@pytest.fixture(scope="module")
def started(request, tmp_path_factory):
    settings = SETTINGS | {
        "hanzo.disk.priority.topics": "billing, usage,payments,invoices,held_billing",
        "hanzo.disk.priority.headroom.bytes": str(HEADROOM),
        "hanzo.disk.reserve.bytes": str(RESERVE),
        "hanzo.journal.bytes": "0",
        "hanzo.retention.grace.ms": "0",
        "log.retention.check.interval.ms": "200",
        "offsets.topic.num.partitions": "1",
        "auto.leader.rebalance.enable": "false",
    }
    cluster = SmallCluster(tmp_path_factory.mktemp("cluster"), settings)
    cluster.disks = {}
    for number in (1, 2, 3):
        disk = cluster.disks[number] = SmallDisk(tmp_path_factory.mktemp("disk"))
        request.addfinalizer(disk.remove)
        cluster.brokers[number].data = disk.mountpoint / "data"

    with deployed(cluster):
        cluster.start()
        cluster.rest().register("events", {"type": "object"})
        for number in cluster.brokers:
            wait_for(lambda number=number: cluster.rest(broker=number).get("/subjects") == ["events"], SECONDS, "the schema is known")
        yield cluster


@pytest.fixture
def cluster(started):
    yield started
    started.make_room()


def test_priority_topics_and_their_dead_letters_go_on_down_to_the_reserve(cluster):
    place(cluster, "letters", [[2, 3, 1]])
    cluster.validated("billing", [1, 2, 3], "letters")
    cluster.validated("analytics", [1, 2, 3], "letters")
    cluster.validated("roomy", [4], "letters")

    cluster.leave_free(IN_HEADROOM, 1, 3)
    cluster.leave_free(IN_HEADROOM, 2)
    cluster.wait_until_in_sync("analytics", replicas=1)
    assert cluster.error_of("analytics", VALID) == KAFKA_STORAGE_ERROR
    assert cluster.error_of("billing", VALID, INVALID) == 0

    # Neither clients nor other topics get into the headroom through the dead-letter topic.
    assert cluster.error_of("letters", VALID) == KAFKA_STORAGE_ERROR
    assert cluster.error_of("roomy", INVALID) == KAFKA_STORAGE_ERROR
    assert cluster.error_of("roomy", VALID) == 0
    assert cluster.end_of("letters") == 1
    assert cluster.leader_of("letters") == 2
    for topic in ("billing", "letters"):
        cluster.wait_until_in_sync(topic)

    cluster.leave_free(RESERVE - MIB, 1, 2, 3)
    cluster.wait_until_in_sync("billing", replicas=1)
    wait_for(lambda: cluster.error_of("billing", VALID) == KAFKA_STORAGE_ERROR, SECONDS, "the reserve stops priority topics too")

    cluster.make_room()
    for topic in ("letters", "billing", "analytics"):
        cluster.wait_until_in_sync(topic)
        append(cluster, topic, 0, [VALID, INVALID])


def test_a_dead_letter_topic_moves_to_brokers_that_have_room(cluster):
    place(cluster, "usage_letters", [[1, 2, 3]])
    cluster.validated("usage", [1, 2, 3], "usage_letters")

    cluster.leave_free(IN_HEADROOM, 1)
    wait_for(lambda: cluster.leader_of("usage_letters") != 1, SECONDS, "another broker leads")
    cluster.wait_until_in_sync("usage_letters")

    append(cluster, "usage_letters", 0, [b"from a client"])
    assert cluster.leader_of("usage") == 1
    assert cluster.error_of("usage", INVALID) == 0
    assert cluster.end_of("usage_letters") == 2


def test_a_new_transaction_commits_within_the_headroom(cluster):
    place(cluster, "payments", [[1, 2, 3]])
    cluster.leave_free(IN_HEADROOM, 1, 2, 3)

    client = cluster.client() | {"log_level": 0}
    producer = Producer(client | {"transactional.id": "payer"})
    producer.init_transactions(SECONDS)
    producer.begin_transaction()
    producer.produce("payments", b"paid")
    producer.commit_transaction(SECONDS)

    isolation.wait_until_stable(client, "payments")
    assert isolation.values(client, "payments") == ["paid"]


def test_a_queue_on_a_priority_topic_writes_its_dead_letters(cluster):
    place(cluster, "invoices", [[1, 2, 3]])
    place(cluster, "failed_invoices", [[2, 3, 1]], TAKES_DEAD_LETTERS)
    with Router(cluster.connect, cluster.running()) as router, cluster.connect(1) as leader:
        queue = Queue(router, "workers", "invoices", lambda _: leader, cluster.sync)
        queue.configure({"share.auto.offset.reset": "earliest"} | dead_letters_to("failed_invoices"))
        queue.subscribe()
        cluster.leave_free(IN_HEADROOM, 1, 2, 3)

        queue.produce(1)
        worker = queue.member()
        assert worker.take() == [(0, 0, 1)]
        worker.settle((0, 0, REJECT))

        queue.await_finished()
        assert {record.value for record in queue.read_topic("failed_invoices")} == {b"task"}


def test_the_headroom_ends_only_the_holds_of_other_topics(cluster):
    # Each batch has expired, and gets a segment of its own. The priority topic's are older, and would otherwise go first.
    for first, topic in ((0, "held_billing"), (3, "held_analytics")):
        place(cluster, topic, [[1]], {"hanzo.retention.groups": "late"})
        commit(cluster, "late", topic, {0: 0})
        for number in range(first, first + 3):
            append(cluster, topic, 0, Batch([b"unread"], timestamp_ms=LONG_AGO + number * MONTH))

    cluster.leave_free(IN_HEADROOM, 1)
    wait_for(lambda: cluster.start_of("held_analytics") == 3, SECONDS, "the ordinary topic's hold ends", every=0.2)
    assert cluster.start_of("held_billing") == 0

    cluster.leave_free(RESERVE + MIB, 1)
    wait_for(lambda: cluster.start_of("held_billing") == 3, SECONDS, "no hold fills the disk", every=0.2)
