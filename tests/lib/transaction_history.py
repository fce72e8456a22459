"""What transactional producers and read_committed consumers saw, and whether it agrees with what transactions promise.

This extends `history.py`, and asks no broker either. cluster/test_transaction_history.py shows what each rule detects.
Records of different transactions may interleave, and a transaction whose outcome is unknown may be committed or aborted.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum
from typing import NamedTuple

from lib import history
from lib.history import Final, Log, Read, Record, Rule

# A producer whose transaction timed out, or that was fenced, gets one of these.
FENCING_ERRORS = {"PRODUCER_FENCED", "INVALID_PRODUCER_EPOCH", "INVALID_TXN_STATE", "TRANSACTION_ABORTABLE"}


class Outcome(Enum):
    COMMITTED = "committed"  # the commit was acknowledged
    ABORTED = "aborted"  # no commit was sent, or the producer was fenced before it
    UNKNOWN = "unknown"


@dataclass(slots=True)
class Transaction:
    """Enters the history when it begins. Its producer adds each record before it sends it, and keeps `outcome` up to date.

    A producer acts as a read-process-write loop with a group of its own name: a transaction processes the input at the group's committed
    offset, and commits the next one as `offset`.
    """

    producer: str
    number: int
    offset: int | None = None
    records: list[Record] = field(default_factory=list)
    outcome: Outcome = Outcome.ABORTED

    def __str__(self) -> str:
        return f"transaction {self.number} of {self.producer}"


@dataclass(frozen=True, slots=True)
class Failed:
    """A request got an error that is not retriable."""

    producer: str
    request: str
    error: str


class Ends(NamedTuple):
    last_stable_offset: int
    high_watermark: int


@dataclass
class TransactionalFinal(Final):
    """`logs` is what read_committed returns after every transaction has ended or timed out. `offsets` is by group.

    `copies` is the output of the exactly-once copiers for each of `logs`, once they have had time to finish after the last fault.
    """

    offsets: dict[str, int] = field(default_factory=dict)
    ends: dict[Log, Ends] = field(default_factory=dict)
    copies: dict[Log, list[Record]] = field(default_factory=dict)


def aborted_records_are_never_read(events: list, final: TransactionalFinal) -> Iterator[str]:
    visible = _stored(final) | _read(events)
    for transaction in _transactions(events):
        if transaction.outcome is Outcome.ABORTED and (read := [record for record in transaction.records if record in visible]):
            yield f"aborted read: {read[0]} in {read[0].log} belongs to {transaction}, which was aborted"


def transactions_are_atomic(events: list, final: TransactionalFinal) -> Iterator[str]:
    """If a consumer ever saw one record of a transaction, all of them are there in the end."""
    stored = _stored(final)
    visible = stored | _read(events)
    for transaction in _transactions(events):
        missing = [record for record in transaction.records if record not in stored]
        if missing and not visible.isdisjoint(transaction.records):
            counts = f"{len(missing)} of its {len(transaction.records)} records are missing"
            yield f"torn transaction: {transaction} ({transaction.outcome.value}) was read, but {counts}, first in {missing[0].log}"


def committed_transactions_stay(events: list, final: TransactionalFinal) -> Iterator[str]:
    stored = _stored(final)
    for transaction in _transactions(events):
        if transaction.outcome is Outcome.COMMITTED and (lost := [record for record in transaction.records if record not in stored]):
            yield f"lost write: {lost[0]} in {lost[0].log} belongs to {transaction}, which was committed"


def consumers_skip_nothing(events: list, final: TransactionalFinal) -> Iterator[str]:
    """A consumer that passes an open transaction misses its records."""
    read: dict[tuple[str, Log], set[int]] = defaultdict(set)
    for event in events:
        if isinstance(event, Read):
            read[event.group, event.log].add(event.offset)
    for (consumer, log), offsets in read.items():
        last = max(offsets)
        if skipped := [offset for offset in final.logs.get(log, {}) if offset < last and offset not in offsets]:
            yield f"skipped records: {consumer} missed {len(skipped)} committed records of {log}, from offset {min(skipped)} on"


def offsets_agree_with_the_output(events: list, final: TransactionalFinal) -> Iterator[str]:
    """Exactly once: the visible transactions of a producer have processed each input below its committed offset once, and no other."""
    stored = _stored(final)
    processed: dict[str, Counter] = {group: Counter() for group in final.offsets}
    for transaction in _transactions(events):
        if transaction.offset is not None and not stored.isdisjoint(transaction.records):
            processed.setdefault(transaction.producer, Counter())[transaction.offset - 1] += 1
    for group, counts in processed.items():
        committed = final.offsets.get(group, 0)
        for position in range(max(committed, max(counts, default=-1) + 1)):
            if counts[position] != (position < committed):
                yield f"offset and output disagree: {group} is at {committed}, and input {position} has {counts[position]} outputs"


def last_stable_offsets_reach_the_end(_: list, final: TransactionalFinal) -> Iterator[str]:
    for log, ends in final.ends.items():
        if ends.last_stable_offset != ends.high_watermark:
            yield f"hanging transaction: the last stable offset of {log} stays at {ends.last_stable_offset} of {ends.high_watermark}"


def copiers_finish(_: list, final: TransactionalFinal) -> Iterator[str]:
    for log, copy in final.copies.items():
        source = [record for _, record in sorted(final.logs[log].items())]
        if copy != source[: len(copy)]:
            yield f"wrong copy: the copy of {log} does not have each committed record once and in order"
        elif copy != source:
            yield f"unfinished copy: {len(copy)} of the {len(source)} records of {log} are copied"


def errors_are_expected(events: list, _: TransactionalFinal) -> Iterator[str]:
    """No fault excuses UNKNOWN_SERVER_ERROR, a forgotten producer id or a gap in the sequences."""
    for event in events:
        if isinstance(event, Failed) and event.error not in FENCING_ERRORS:
            yield f"unexpected error: {event.request} of {event.producer} got {event.error}"


PROMISES: tuple[Rule, ...] = (
    aborted_records_are_never_read, transactions_are_atomic, committed_transactions_stay, consumers_skip_nothing,
    offsets_agree_with_the_output, last_stable_offsets_reach_the_end, copiers_finish, errors_are_expected,
    history.nothing_is_there_twice, history.producers_keep_their_order, history.offsets_keep_their_records,
    history.records_are_where_they_were_sent, history.replicas_are_equal,
)  # fmt: skip


def check(events: list, final: TransactionalFinal) -> list[str]:
    sent = [history.Sent(record) for transaction in _transactions(events) for record in transaction.records]
    return history.check([*sent, *events], final, PROMISES)


def _transactions(events: list) -> Iterator[Transaction]:
    return (event for event in events if isinstance(event, Transaction))


def _stored(final: Final) -> set[Record]:
    return {record for records in final.logs.values() for record in records.values()}


def _read(events: list) -> set[Record]:
    return {event.record for event in events if isinstance(event, Read)}
