"""What a mirror copies and refuses, and what a promotion waits for."""

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import NewPartitions

from lib import mirror as m
from lib.broker import wait_for
from lib.mirror import SECONDS, mirror
from lib.produce import delete_records, end_offset
from lib.rest import Rest
from lib.router import Partition, Router, error_name


def delete_before(cluster, topic: str, offset: int) -> str:
    with cluster.connect() as connection:
        return error_name(delete_records(connection, topic, offset)[0])


def test_a_mirror_is_read_only_and_follows_its_source(source, target):
    m.write(source, "events", "abcd")
    m.write(source, source.create_topic("empty"), "ab")
    delete_before(source, "events", 1)
    delete_before(source, "empty", 2)
    mirror(target, "start", "--all", "--dry-run")
    assert m.states(target) == {}
    mirror(target, "start", "--all", "--except", "scratch.*")
    m.catch_up(target)
    wait_for(lambda: m.values(target, "events") == list("bcd"), SECONDS, "it starts where the source does")
    with target.connect() as connection:
        assert end_offset(connection, "empty") == 2
    with Router.of_address(target.bootstrap) as router:
        ahead = [{"topic": "events", "partitions": [{"partition": 0, "fetch_offset": 9, "partition_max_bytes": 1000}]}]
        response = router.ask(Partition("events", 0), "Fetch", 11, replica_id=-1, topics=ahead)
        assert error_name(response.responses[0].partitions[0].error_code) == "OFFSET_NOT_AVAILABLE"

    here, there = target.admin(), source.admin()
    assert m.write(target, "events", "x") == [delete_before(target, "events", 2)] == ["POLICY_VIOLATION"]
    assert here.create_partitions([NewPartitions("events", 2)])["events"].exception(SECONDS).args[0].name() == "POLICY_VIOLATION"
    assert Rest(target.http_url(1)).get("/api/v1/topics/events")["mirror"]["is_read_only"]

    source.create_topic("scratch-1")
    source.create_topic("later")
    there.create_partitions([NewPartitions("events", 2)])["events"].result(SECONDS)
    m.write(source, "events", "e", partition=1)
    delete_before(source, "events", 3)
    source.command("topics", "alter", "events", "--yes", "--config", "retention.ms=987654321")
    wait_for(lambda: m.values(target, "events") == list("de"), SECONDS, "the log start and the new partition are copied")
    wait_for(lambda: "987654321" in target.command("topics", "describe", "events", "--output=json"), SECONDS, "the configuration is copied")
    m.catch_up(target)
    assert set(m.states(target)) - {"_schemas"} == {"events", "empty", "later"}


def test_a_start_time_after_the_last_record_copies_only_new_records(source, target):
    producer = Producer(source.client())
    producer.produce("events", "old", timestamp=1000)
    assert producer.flush(SECONDS) == 0
    mirror(target, "start", "events", "--from", "1h")
    m.catch_up(target)
    m.write(source, "events", ["new"])
    m.catch_up(target)
    assert [(offset, value) for _, offset, _, value, *_ in m.records(target, "events")] == [(1, b"new")]


def test_a_group_that_has_moved_is_never_rewound(source, target):
    m.write(source, "events", "abcdef")
    m.commit(source, "moved", "events", 2)
    mirror(target, "start", "events")
    m.catch_up(target)
    with m.consumer(target, "moved") as member:
        member.subscribe(["events"])
        assert m.poll(member, 3) == list("cde")
        member.commit(asynchronous=False)
    target.kill()
    for group in ("moved", "staying"):
        m.commit(source, group, "events", 3)
    target.start()
    m.catch_up(target)
    assert [m.committed(target, group, "events") for group in ("moved", "staying")] == [5, 3]


def test_copies_bypass_deduplication_and_wait_for_retention_groups(source, target):
    mirror(target, "start", "events")
    target.command("topics", "alter", "events", "--yes", "--config", "hanzo.dedup.id=key", "--config", "hanzo.retention.groups=billing")
    m.write(source, "events", [("same", value) for value in "abcd"])
    m.catch_up(target)
    m.assert_equal(source, target, "events")
    m.commit(target, "billing", "events", 1)
    delete_before(source, "events", 3)
    wait_for(lambda: m.values(target, "events") == list("bcd"), SECONDS, "only what the group has read is deleted", every=0.2)


def test_promotion_waits_for_the_source_and_then_watches_it(source, target):
    mirror(target, "start", "events")
    producer = Producer({**source.client(), "transactional.id": "open", "transaction.timeout.ms": 600_000, "log_level": 0})
    producer.init_transactions(SECONDS)
    m.write(source, "events", "ab")
    producer.begin_transaction()
    producer.produce("events", "c")
    producer.flush(SECONDS)
    with m.consumer(source, "billing") as member:
        member.subscribe(["events"])
        m.poll(member, 1)
        member.commit(asynchronous=False)
        m.catch_up(target)
        refusal = target.refusal("mirror", "promote", "events", "--timeout", "8s")
        assert "has an open transaction in the source" in refusal and "has members in the source" in refusal
        assert m.states(target) == {"events": "mirroring"}
        producer.commit_transaction(SECONDS)
        m.poll(member, 1)
        member.commit(asynchronous=False)
    mirror(target, "promote", "events", "--quiet-time", "1s")
    assert m.committed(target, "billing", "events") == 2
    # Both single nodes would issue the same producer ids.
    assert m.write(target, "events", "de") + m.write(target, "events", "fg") == [4, 5, 6, 7]

    # A client that was not restarted brings a leader epoch of the source.
    with target.connect() as connection:
        assert connection.ask("Metadata", 12, topics=[{"name": "events"}]).topics[0].partitions[0].leader_epoch >= 1000
        for epoch in (0, 7):
            asked = [{"topic": "events", "partitions": [{"partition": 0, "current_leader_epoch": -1, "leader_epoch": epoch}]}]
            assert connection.ask("OffsetForLeaderEpoch", 3, replica_id=-1, topics=asked).topics[0].partitions[0].end_offset == 4
    with m.consumer(target, "assigned") as member:
        member.assign([TopicPartition("events", 0, 2, leader_epoch=7)])
        assert m.poll(member, 5) == list("cdefg")

    m.write(source, "events", ["forgotten"])
    m.wait_for_finding(target, "mirror-late-records", "events")
    assert m.values(target, "events") == list("abcdefg")
