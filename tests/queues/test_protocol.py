"""Legal and illegal ShareFetch and ShareAcknowledge requests get the responses that Apache Kafka gives.

`responses.txt` holds Kafka's error codes, acquired ranges and batches. To record it again:

    UPDATE_DECISIONS=1 tests/run --kafka queues -- -k test_protocol.py
"""

import os
import uuid
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from conftest import broker_class
from lib.apache_kafka import version
from lib.batch import read_batches
from lib.queues import ACCEPT, DEAD_LETTER_TOPIC, GAP, LOCK, REJECT, RELEASE, RENEW, SETTINGS, Queue, acquired, rows
from lib.router import Router, error_name
from lib.wire import Connection

RECORDING = Path(__file__).with_name("responses.txt")
STRICT = {"share_acquire_mode": 1}
ONLY_RENEW = {"is_renew_ack": True, "max_bytes": 0, "min_bytes": 0, "max_records": 0}
# For a partition without state Kafka responds with UNKNOWN_SERVER_ERROR.
NO_STATE = "NONE partition=UNKNOWN_TOPIC_OR_PARTITION acknowledge=NONE acquired= batches="
DIFFERENT = {"naming | fetch with group_id ''": NO_STATE, "naming | fetch, unknown group": NO_STATE}
Steps = Iterator[tuple[str, object]]


def acquiring(queue: Queue) -> Steps:
    queue.produce(10, 10, 10, 10, 10)
    member = queue.member()
    yield "3 records, whole batches", member.await_records(max_records=3)
    yield "3 records, strictly", member.await_records(max_records=3, **STRICT)
    yield "the rest of the batch", member.await_records(max_records=7, **STRICT)
    yield "a batch above MaxBytes", member.await_records(max_bytes=1)
    yield "version 1", member.await_records(version=1)
    yield "nothing left", member.fetch()
    yield "accept in a fetch", member.fetch((0, 9, ACCEPT))
    yield "one type for each offset", member.acknowledge((10, 13, ACCEPT, RELEASE, REJECT, GAP))
    yield "the released record", member.await_records()


def acknowledging(queue: Queue) -> Steps:
    queue.produce(10, 10)
    first, second = queue.member(), queue.member()
    first.take(10)
    second.take(10)
    yield "another member's", first.acknowledge((10, 19, ACCEPT))
    yield "own and another member's", first.acknowledge((0, 9, ACCEPT), (10, 19, ACCEPT))
    yield "another member's, in a fetch", first.fetch((10, 19, ACCEPT))
    yield "out of order", first.acknowledge((5, 9, ACCEPT), (0, 4, ACCEPT))
    yield "overlapping", first.acknowledge((0, 5, ACCEPT), (3, 9, ACCEPT))
    yield "last before first", first.acknowledge((5, 4, ACCEPT))
    yield "past the acquired records", second.acknowledge((10, 25, ACCEPT))
    yield "never acquired", second.acknowledge((40, 45, ACCEPT))
    yield "unknown type", first.acknowledge((0, 9, 5))
    yield "negative type", first.acknowledge((0, 9, -1))
    yield "no type", first.acknowledge((0, 9))
    yield "too few types", first.acknowledge((0, 9, ACCEPT, ACCEPT))
    yield "none of those counted", first.acknowledge((5, 9, ACCEPT))
    yield "finished", first.acknowledge((5, 9, ACCEPT))
    yield "the start", first.acknowledge((0, 4, ACCEPT), version=1)
    yield "the rest", second.acknowledge((10, 19, ACCEPT))
    yield "below the start offset", first.acknowledge((0, 9, ACCEPT))
    yield "with nothing acquired", first.acknowledge((20, 29, ACCEPT))


def renewing(queue: Queue) -> Steps:
    queue.produce(10)
    member = queue.member()
    member.take()
    yield "renew", member.acknowledge((0, 9, RENEW), is_renew_ack=True)
    yield "without IsRenewAck", member.acknowledge((0, 9, RENEW))
    yield "version 1", member.acknowledge((0, 9, RENEW), version=1)
    yield "in a fetch", member.fetch((0, 9, RENEW), **ONLY_RENEW)
    for limit in ("max_bytes", "min_bytes", "max_records", "max_wait_ms"):
        yield f"in a fetch with {limit}", member.fetch((0, 9, RENEW), **ONLY_RENEW | {limit: 1})
    queue.configure({"share.renew.acknowledge.enable": "false"})
    yield "disabled", member.acknowledge((0, 9, RENEW), is_renew_ack=True)


def sessions(queue: Queue) -> Steps:
    queue.produce(10)
    member, other = queue.member(), queue.member()
    for epoch in (1, -1):
        yield f"fetch without a session, epoch {epoch}", member.fetch(share_session_epoch=epoch)
    for epoch in (0, 1, -1):
        yield f"acknowledge without a session, epoch {epoch}", member.acknowledge((0, 9, ACCEPT), share_session_epoch=epoch)
    yield "acknowledgements in epoch 0", member.fetch((0, 9, ACCEPT))
    member.take()
    yield "fetch with a wrong epoch", member.fetch(share_session_epoch=1000)
    yield "acknowledge with a wrong epoch", member.acknowledge((0, 9, ACCEPT), share_session_epoch=1000)
    successor = queue.member(member.name)
    yield "a new session", successor.fetch()
    member.connection.socket.close()
    yield "it keeps the locks", successor.acknowledge((0, 1, ACCEPT))
    yield "close", successor.acknowledge((2, 3, ACCEPT), share_session_epoch=-1)
    yield "the rest is released", other.await_records()
    other.connection.socket.close()
    yield "a closed connection releases", successor.await_records()
    yield "close by a fetch", successor.fetch((4, 9, ACCEPT), share_session_epoch=-1)
    yield "after the close", successor.fetch(share_session_epoch=1)


def naming(queue: Queue) -> Steps:
    for field, value in (("group_id", None), ("group_id", ""), ("member_id", ""), ("member_id", "m" * 37)):
        yield f"fetch with {field} {value!r}", queue.member().fetch(max_wait_ms=20_000, **{field: value})
        yield f"acknowledge with {field} {value!r}", queue.member().acknowledge(share_session_epoch=1, **{field: value})
    for field, value in (("topic_id", uuid.UUID(int=7)), ("partition", 9), ("group", "unknown")):
        member = queue.member()
        setattr(member, field, value)
        yield f"fetch, unknown {field}", member.fetch(max_wait_ms=20_000)
        yield f"acknowledge, unknown {field}", member.acknowledge((0, 0, ACCEPT))


def poison(queue: Queue) -> Steps:
    queue.produce(8)
    member = queue.member()
    for delivery in range(13):
        response = member.await_records()
        yield f"delivery {delivery}", response
        member.settle(*((first, last, RELEASE) for first, last, _ in acquired(response)))
    yield "all are archived", member.fetch()


def configuring(queue: Queue) -> Steps:
    values = [(LOCK, "600001"), ("share.delivery.count.limit", "11"), ("share.partition.max.record.locks", "4001")]
    for key, value in [*values, (DEAD_LETTER_TOPIC, "__consumer_offsets"), ("share.auto.offset.reset", "none")]:
        yield f"{key}={value}", queue.alter({key: value})


def ranges_of(row) -> str:
    """Where adjacent ranges are split is up to the broker."""
    joined: list[list[int]] = []
    for it in row.acquired_records:
        if joined and joined[-1][1:] == [it.first_offset - 1, it.delivery_count]:
            joined[-1][1] = it.last_offset
        else:
            joined.append([it.first_offset, it.last_offset, it.delivery_count])
    return ",".join(f"{first}-{last}x{count}" for first, last, count in joined)


def summary(response) -> str:
    words = [error_name(response.error_code)]
    for row in rows(response) if hasattr(response, "responses") else []:
        words.append(f"partition={error_name(row.error_code)}")
        if hasattr(row, "acquired_records"):
            batches = ",".join(str(batch.base_offset) for batch in read_batches(bytes(row.records or b"")))
            words.append(f"acknowledge={error_name(row.acknowledge_error_code)} acquired={ranges_of(row)} batches={batches}")
    return " ".join(words)


def test_responses_are_those_of_kafka(request, tmp_path):
    is_kafka, found = request.config.getoption("--kafka"), {}
    broker = broker_class(request.config)(tmp_path, SETTINGS | ({} if is_kafka else {"hanzo.share.kafka.defaults": "true"}))
    with ExitStack() as stack:
        stack.callback(broker.kill)
        broker.start()
        router = stack.enter_context(Router.of_address(broker.bootstrap))

        def sync() -> None:
            # Kafka applies metadata in order, but after its response.
            router.create_topic(f"barrier-{uuid.uuid4()}", 1)

        for section in (acquiring, acknowledging, renewing, sessions, naming, poison, configuring):
            name = section.__name__
            router.create_topic(name, 1)
            queue = Queue(router, name, name, lambda _: stack.enter_context(Connection(broker.bootstrap)), sync)
            queue.configure({"share.auto.offset.reset": "earliest"})
            queue.subscribe()
            found |= {f"{name} | {step}": summary(response) for step, response in section(queue)}
    if os.environ.get("UPDATE_DECISIONS"):
        assert is_kafka, "only Apache Kafka is recorded"
        head = f"# What Apache Kafka {version()} responded, written by test_protocol.py: section | step | response\n"
        RECORDING.write_text(head + "".join(f"{step} | {response}\n" for step, response in found.items()))
    recorded = dict(line.rsplit(" | ", 1) for line in RECORDING.read_text().splitlines()[1:])
    assert found == recorded | ({} if is_kafka else DIFFERENT)
    assert is_kafka or not broker.unexpected_complaints()
