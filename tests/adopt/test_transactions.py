"""Open transactions, their pending offsets, and consumer, share and streams groups go on after `adopt`, and after `adopt --undo`."""

import json
import uuid

import pytest

from adopt.test_adopt import adopt, kafka_data, node  # noqa: F401
from lib import streams_group
from lib.apache_kafka import ApacheKafka
from lib.broker import Broker, HanzoStream, release_binary, wait_for
from lib.commands import kcat, run
from lib.router import GROUP, Coordinator, Partition, Router, error_name
from lib.share_groups import ACCEPTED, SETTINGS, SHARE, ShareGroup
from lib.streams_group import StreamsGroup, tasks
from lib.transactional import TransactionalProducer

pytestmark = pytest.mark.timeout(600)
SECONDS = 90
# Not our defaults: the partition counts must come from the metadata.
KAFKA = {
    **SETTINGS,
    **streams_group.SETTINGS,
    "transaction.state.log.num.partitions": "3",
    "offsets.topic.num.partitions": "3",
    "group.consumer.session.timeout.ms": "600000",
    "group.consumer.max.session.timeout.ms": "600000",
}


class Member:
    """A member of a consumer group (KIP-848) that subscribes to one topic."""

    def __init__(self, group: str, topic: str):
        self.group, self.topic, self.id, self.epoch, self.assigned = group, topic, str(uuid.uuid4()), 0, []

    def heartbeat(self, router: Router) -> None:
        fields = {"group_id": self.group, "member_id": self.id, "member_epoch": self.epoch, "rebalance_timeout_ms": 600_000}
        fields |= {"subscribed_topic_names": [self.topic], "topic_partitions": self.assigned}
        response = router.query(lambda: router.ask(Coordinator(GROUP, self.group), "ConsumerGroupHeartbeat", 1, **fields))
        assert error_name(response.error_code) == "NONE", response
        self.epoch = response.member_epoch
        if response.assignment:
            self.assigned = [{"topic_id": row.topic_id, "partitions": row.partitions} for row in response.assignment.topic_partitions]

    def join(self, router: Router) -> None:
        wait_for(lambda: self.heartbeat(router) or self.assigned, SECONDS, "an assignment")
        self.heartbeat(router)


def read_committed(broker: Broker) -> list[str]:
    return kcat(broker.bootstrap, "-C", "-t", "ledger", "-e", "-q", "-X", "isolation.level=read_committed").split()


def write(producer: TransactionalProducer, partition: Partition, value: str, offset: int, old_protocol: bool = False) -> None:
    """A record and an offset of the group `billing`, in a transaction that stays open."""
    if old_protocol:
        producer.must(producer.add_partitions, partition)
        producer.must(producer.add_offsets, "billing")
    producer.must(producer.produce, partition, value.encode(), version=11 if old_protocol else 12)
    producer.must(producer.commit_offset, "billing", partition, offset, version=4 if old_protocol else 5)


def resumed(group: ShareGroup, router: Router) -> ShareGroup:
    """The group on another broker, where its members go on in their epochs."""
    moved = ShareGroup(router, group.name, group.topic)
    moved.epochs = dict(group.epochs)
    assert all(moved.assignment(member, 1) == [0] for member in group.epochs)
    return moved


def stream_tasks(router: Router, name: str, *joining: str) -> dict[str, list[str]]:
    """The active tasks of a streams group by member, after a heartbeat of each."""
    group = StreamsGroup(router, name, "ledger")
    assert all(group.join(member, topology=group.stateful()).error_code == 0 for member in joining)
    return {member.member_id: tasks(member.assignment.active_tasks) for member in group.settle().members}


def test_there_and_back_in_the_middle_of_transactions(tmp_path):
    kafka = ApacheKafka(tmp_path / "kafka", KAFKA)
    ours = HanzoStream(tmp_path / "ours", {key: value for key, value in KAFKA.items() if key.startswith("group.")}, data=kafka.data)
    member = Member("readers", "ledger")
    try:
        kafka.start()
        with Router.of_address(kafka.bootstrap) as router:
            router.create_internal_topics()
            (ledger,) = router.create_topic("ledger", 1)
            old, new = TransactionalProducer(router, "old-protocol"), TransactionalProducer(router, "new-protocol")
            old.must(old.init)
            new.must(new.init)
            write(new, ledger, "committed-there", 1)
            new.must(new.end, True)
            write(new, ledger, "committed-here", 2)
            write(old, ledger, "aborted-here", 3, old_protocol=True)
            member.join(router)
            workers = ShareGroup(router, "share:workers", "ledger")
            # Creates the state topic, and waits until its coordinator has loaded.
            workers.ask("FindCoordinator", 6, lambda it: it.coordinators[0], key_type=SHARE, coordinator_keys=[f"any:{'A' * 21}Q:0"])
            workers.summary()
            workers.reset({0: 1})
            workers.assignment("worker", 1)
            workers.store(3, 4)
            assert stream_tasks(router, "app", "old") == {"old": ["0_0"]}
        kafka.stop()

        report = json.loads(adopt(kafka.data, "--output", "json").stdout)
        assert (report["adopted"], report["not_carried"]) == (True, [])
        assert "transactions are open; they continue or time out: new-protocol, old-protocol" in report["changed"]
        assert not [line for line in report["changed"] if "hang" in line]
        ours.start()
        with Router.of_address(ours.bootstrap) as router:
            old.router = new.router = router
            assert read_committed(ours) == ["committed-there"]
            assert router.committed_offset("billing", ledger) == ("UNSTABLE_OFFSET_COMMIT", -1)
            old.must(old.end, False, version=4)
            new.must(new.end, True)
            assert (old.describe().transaction_state, new.describe().transaction_state) == ("CompleteAbort", "CompleteCommit")
            assert read_committed(ours) == ["committed-there", "committed-here"]
            assert router.committed_offset("billing", ledger) == ("NONE", 2)
            assigned = member.assigned
            member.heartbeat(router)
            assert member.assigned == assigned
            write(old, ledger, "committed-back", 4, old_protocol=True)
            write(new, ledger, "aborted-back", 5)
            newcomer = Member("newcomers", "ledger")
            newcomer.join(router)
            workers = resumed(workers, router)
            assert workers.ranges() == (1, [(3, 4, ACCEPTED)])
            workers.store(1, 1)
            workers.store(6, 6)
            workers.assignment("newcomer", 1)
            ShareGroup(router, "deleted", "ledger").reset({0: 0})
            assert ShareGroup(router, "deleted", "ledger").delete().error_code == 0
            assert stream_tasks(router, "app", "new") == {"old": ["0_0"], "new": []}
            assert stream_tasks(router, "new-app", "new") == stream_tasks(router, "former-app", "new") == {"new": ["0_0"]}
            former = StreamsGroup(router, "former-app", "ledger")
            assert former.heartbeat("new", -1).error_code == former.classic_join().error_code == 0
        ours.stop()
        assert not ours.unexpected_complaints()

        done = adopt(kafka.data, "--undo")
        assert done.returncode == 0, done.stderr
        kafka.start()
        with Router.of_address(kafka.bootstrap) as router:
            old.router = new.router = router
            router.end_offset(ledger)
            assert read_committed(kafka) == ["committed-there", "committed-here"]
            old.must(old.end, True, version=4)
            new.must(new.end, False)
            assert (old.describe().transaction_state, new.describe().transaction_state) == ("CompleteCommit", "CompleteAbort")
            assert read_committed(kafka) == ["committed-there", "committed-here", "committed-back"]
            assert router.committed_offset("billing", ledger) == ("NONE", 4)
            for one in (member, newcomer):
                one.heartbeat(router)
                assert one.assigned == assigned
            assert resumed(workers, router).ranges() == (2, [(3, 4, ACCEPTED), (6, 6, ACCEPTED)])
            assert stream_tasks(router, "app") == {"old": ["0_0"], "new": []}
            assert stream_tasks(router, "new-app") == {"new": ["0_0"]}
            assert error_name(StreamsGroup(router, "former-app", "ledger").describe().error_code) == "GROUP_ID_NOT_FOUND"
    finally:
        for broker in (kafka, ours):
            if broker.is_alive():
                broker.kill()


def test_undo_names_what_kafka_3_cannot_continue(kafka_data, tmp_path):  # noqa: F811
    data = kafka_data("3.7.2")
    assert "feature transaction.version 0 becomes 2" in adopt(data).stdout
    broker = node(tmp_path / "node", data)
    broker.start()
    member = Member("readers", "ledger")
    with Router.of_address(broker.bootstrap) as router:
        old, new = TransactionalProducer(router, "old-protocol"), TransactionalProducer(router, "new-protocol")
        for producer in (old, new):
            producer.must(producer.init)
            write(producer, Partition("ledger", 0), "open", 1, old_protocol=producer is old)
        member.join(router)
    broker.stop()
    done = adopt(data, "--undo", "--output", "json")
    transactions, groups = json.loads(done.stdout)["refused"]
    assert done.returncode == 2 and "unfinished: new-protocol;" in transactions and "group.protocol=consumer: readers;" in groups

    broker.start()
    run([release_binary(), "cluster", "transactions", "abort", "new-protocol", "--bootstrap-server", broker.bootstrap])
    with Router.of_address(broker.bootstrap) as router:
        member.epoch = -1
        member.heartbeat(router)
    broker.stop()
    done = adopt(data, "--undo")
    assert done.returncode == 0 and "have to use group.protocol=classic: readers" in done.stdout, (done.stdout, done.stderr)
