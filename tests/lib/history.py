"""What the clients of a cluster saw, and whether it agrees with what the cluster promises.

Clients write down events, in the order in which they see them; `check` compares these with one another and with how the cluster ends.
It asks no broker, so that a made-up history shows what each rule refuses (cluster/test_history.py).
"""

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import islice
from typing import NamedTuple


class Log(NamedTuple):
    """A partition in one life of its topic: one that is deleted and created again under its name begins another."""

    topic: str
    life: int
    partition: int

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition} (life {self.life})"


class Record(NamedTuple):
    """Where a record was sent, by whom, and a number that rises with each record of this producer."""

    log: Log
    producer: str
    number: int

    def __str__(self) -> str:
        return f"{self.producer}:{self.number}"

    def value(self) -> bytes:
        """The record's bytes: every one of them follows from what the record is, and lengths differ."""
        head = " ".join(map(str, (*self.log, self.producer, self.number, "")))
        return head.encode() + b"%d" % self.number * (self.number % 50)

    @classmethod
    def of(cls, value: bytes) -> "Record":
        """The record with these bytes; for bytes that no record has, one that nobody sent."""
        try:
            topic, life, partition, producer, number = value.decode().split(" ")[:5]
            record = cls(Log(topic, int(life), int(partition)), producer, int(number))
        except ValueError:
            record = None
        return record if record and record.value() == value else cls(Log("?", 0, 0), repr(value[:100]), 0)


@dataclass(frozen=True, slots=True)
class Sent:
    record: Record


@dataclass(frozen=True, slots=True)
class Acknowledged:
    record: Record
    offset: int | None  # a broker may no longer know where the original of a retry is


@dataclass(frozen=True, slots=True)
class Read:
    group: str
    log: Log
    offset: int
    record: Record


@dataclass(frozen=True, slots=True)
class CommitSent:
    group: str
    log: Log
    offset: int


@dataclass(frozen=True, slots=True)
class CommitAcknowledged:
    group: str
    log: Log
    offset: int


@dataclass(frozen=True, slots=True)
class CommittedRead:
    """What a group had committed, for somebody who asked when the history had `since` events."""

    group: str
    log: Log
    offset: int | None
    since: int


@dataclass(frozen=True, slots=True)
class Led:
    """What a broker said of who leads."""

    log: Log
    epoch: int
    leader: int


Event = Sent | Acknowledged | Read | CommitSent | CommitAcknowledged | CommittedRead | Led


class BatchOnDisk(NamedTuple):
    base_offset: int
    digest: str


@dataclass
class Final:
    """How it ends: the records from start to end of each log that still exists, and the batches in the files of each broker."""

    logs: dict[Log, dict[int, Record]] = field(default_factory=dict)
    replicas: dict[Log, dict[int, list[BatchOnDisk]]] = field(default_factory=dict)


Rule = Callable[[list[Event], Final], Iterator[str]]


def acknowledged_records_stay(events: list[Event], final: Final) -> Iterator[str]:
    stored = {log: set(records.values()) for log, records in final.logs.items()}
    for event in events:
        if isinstance(event, Acknowledged) and event.record not in stored.get(event.record.log, {event.record}):
            yield f"{event.record.log}: {event.record} was acknowledged at offset {event.offset} and is lost"


def nothing_is_there_twice(events: list[Event], final: Final) -> Iterator[str]:
    """The producers are idempotent."""
    found: dict[tuple[Log, Record], int] = {}
    for log, offset, record in _seen(events, final):
        first = found.setdefault((log, record), offset)
        if first != offset:
            yield f"{log}: {record} is a duplicate, it is at offsets {first} and {offset}"


def producers_keep_their_order(events: list[Event], final: Final) -> Iterator[str]:
    last: dict[tuple[Log, str], Record] = {}
    known = set()
    for log, _, record in sorted(set(_seen(events, final))):
        if (log, record) in known or record.log != log:
            continue  # a duplicate or a stray, which is another rule's
        known.add((log, record))
        before = last.get((log, record.producer))
        if before and before.number > record.number:
            yield f"{log}: {record} is out of order, it comes after {before}"
        last[log, record.producer] = record


def offsets_keep_their_records(events: list[Event], final: Final) -> Iterator[str]:
    """What was read or acknowledged at an offset is there for everybody, for ever."""
    held: dict[tuple[Log, int], Record] = {}
    for event in events:
        match event:
            case Acknowledged(record, int(offset)):
                log = record.log
            case Read(_, log, offset, record):
                pass
            case _:
                continue
        first = held.setdefault((log, offset), record)
        if first != record:
            yield f"{log}: offset {offset} changed, it had {first} and then {record}"
    for (log, offset), record in held.items():
        # An acknowledged record that is nowhere is another rule's.
        if log in final.logs and final.logs[log].get(offset, record) != record:
            yield f"{log}: offset {offset} changed, it had {record} and in the end {final.logs[log][offset]}"
    read = {(event.log, event.offset): event.record for event in events if isinstance(event, Read)}
    for (log, offset), record in read.items():
        if log in final.logs and offset not in final.logs[log]:
            yield f"{log}: offset {offset} changed, {record} was read there and in the end there is nothing"


def logs_have_no_holes(_: list[Event], final: Final) -> Iterator[str]:
    """Without transactions, compaction and retention every offset has a record."""
    for log, records in final.logs.items():
        missing = next((expected for expected, offset in enumerate(sorted(records)) if offset != expected), None)
        if missing is not None:
            yield f"{log}: a hole, there is nothing at offset {missing}, and {len(records) - missing} records follow"


def records_are_where_they_were_sent(events: list[Event], final: Final) -> Iterator[str]:
    """Above all, nothing of a deleted topic is in its successor."""
    sent = {event.record for event in events if isinstance(event, Sent)}
    for log, offset, record in _seen(events, final):
        if record not in sent:
            yield f"{log}: offset {offset} has a record that nobody sent: {record}"
        elif record.log[::2] == log[::2] and record.log.life < log.life:
            yield f"{log}: offset {offset} has {record} of the deleted topic, from life {record.log.life}"
        elif record.log != log:
            yield f"{log}: offset {offset} has {record}, which was sent to {record.log}"


def committed_offsets_never_go_back(events: list[Event], _: Final) -> Iterator[str]:
    """Whoever asks after an acknowledgement, or after somebody else's answer, is told that offset or a later one."""
    # The greatest offset that was known at each event at which it grew.
    known: dict[tuple[str, Log], list[tuple[int, int]]] = defaultdict(lambda: [(-1, -1)])
    for index, event in enumerate(events):
        if isinstance(event, CommittedRead):
            offset = -1 if event.offset is None else event.offset
            floor = next(greatest for since, greatest in reversed(known[event.group, event.log]) if since < event.since)
            if offset < floor:
                yield f"{event.log}: the committed offset of {event.group} went back from {floor} to {event.offset}"
        elif isinstance(event, CommitAcknowledged):
            offset = event.offset
        else:
            continue
        steps = known[event.group, event.log]
        if offset > steps[-1][1]:
            steps.append((index, offset))


def committed_offsets_were_committed(events: list[Event], _: Final) -> Iterator[str]:
    """Also: the successor of a deleted topic has none of its predecessor's."""
    sent = set()
    for event in events:
        if isinstance(event, CommitSent):
            sent.add((event.group, event.log, event.offset))
        elif isinstance(event, CommittedRead) and event.offset is not None and (event.group, event.log, event.offset) not in sent:
            yield f"{event.log}: {event.group} has the committed offset {event.offset}, which nobody committed"


def groups_skip_nothing(events: list[Event], _: Final) -> Iterator[str]:
    """What is below a committed offset was read by a member."""
    read: dict[tuple[str, Log], set[int]] = defaultdict(set)
    checked: dict[tuple[str, Log], int] = defaultdict(int)
    for event in events:
        if isinstance(event, Read):
            read[event.group, event.log].add(event.offset)
        elif isinstance(event, CommitAcknowledged):
            place = event.group, event.log
            skipped = [offset for offset in range(checked[place], event.offset) if offset not in read[place]]
            if skipped:
                yield f"{event.log}: {event.group} skipped {len(skipped)} records from offset {skipped[0]} on"
            checked[place] = max(checked[place], event.offset)


def an_epoch_has_one_leader(events: list[Event], _: Final) -> Iterator[str]:
    leaders: dict[tuple[Log, int], int] = {}
    for event in events:
        if isinstance(event, Led) and event.leader >= 0:
            first = leaders.setdefault((event.log, event.epoch), event.leader)
            if first != event.leader:
                yield f"{event.log}: epoch {event.epoch} has two leaders, {first} and {event.leader}"


def replicas_are_equal(_: list[Event], final: Final) -> Iterator[str]:
    """Batch for batch, with all bytes. Asked only when every replica has everything."""
    for log, replicas in final.replicas.items():
        (one, expected), *others = sorted(replicas.items())
        for other, batches in others:
            if batches != expected:
                pairs = list(zip(expected, batches))
                same = next((index for index, (ours, theirs) in enumerate(pairs) if ours != theirs), len(pairs))
                tails = [[batch.base_offset for batch in each[same : same + 1]] for each in (expected, batches)]
                yield f"{log}: replicas differ, the first {same} batches are the same; then brokers {one} and {other} have offsets {tails}"


# What holds whatever happened, even if acknowledged records were lost.
CONSISTENT: tuple[Rule, ...] = (
    nothing_is_there_twice, producers_keep_their_order, logs_have_no_holes, records_are_where_they_were_sent, an_epoch_has_one_leader,
    replicas_are_equal,
)  # fmt: skip
PROMISES: tuple[Rule, ...] = (
    *CONSISTENT, acknowledged_records_stay, offsets_keep_their_records, committed_offsets_never_go_back, committed_offsets_were_committed,
    groups_skip_nothing,
)  # fmt: skip


def check(events: list[Event], final: Final, rules: tuple[Rule, ...] = PROMISES) -> list[str]:
    """What is wrong, the first five of each rule; nothing if all is well."""
    return [fault for rule in rules for fault in islice(rule(events, final), 5)]


def _seen(events: list[Event], final: Final) -> Iterator[tuple[Log, int, Record]]:
    """Every record that somebody read, also in logs that no longer exist."""
    for event in events:
        if isinstance(event, Read):
            yield event.log, event.offset, event.record
    for log, records in final.logs.items():
        for offset, record in records.items():
            yield log, offset, record
