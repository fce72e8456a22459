"""The transactional history checker accepts a correct history, and detects each anomaly when one is put into it."""

import pytest

from lib.history import Log, Read, Record
from lib.transaction_history import Ends, Failed, Outcome, Transaction, TransactionalFinal, check

FIRST, SECOND = Log("events", 1, 0), Log("events", 1, 1)


class History:
    """Transactions with one record in each of two partitions. Offsets 0 to 4 belong to transactions 0 to 4."""

    def __init__(self):
        def transaction(number: int, offset: int, outcome: Outcome) -> Transaction:
            return Transaction("copier", number, offset, [Record(FIRST, "copier", number), Record(SECOND, "copier", number)], outcome)

        self.committed = transaction(0, 1, Outcome.COMMITTED)
        self.aborted = transaction(1, 2, Outcome.ABORTED)
        self.unknown_and_aborted = transaction(2, 2, Outcome.UNKNOWN)
        self.unknown_and_committed = transaction(3, 2, Outcome.UNKNOWN)
        self.last = transaction(4, 3, Outcome.COMMITTED)
        self.events = [self.committed, self.aborted, self.unknown_and_aborted, self.unknown_and_committed, self.last]
        self.events.append(Failed("copier", "end", "PRODUCER_FENCED"))
        self.final = TransactionalFinal({FIRST: {}, SECOND: {}}, offsets={"copier": 3}, ends={FIRST: Ends(9, 9), SECOND: Ends(9, 9)})
        for visible in (self.committed, self.unknown_and_committed, self.last):
            self.store(*visible.records)
        self.final.copies = {log: list(records.values()) for log, records in self.final.logs.items()}

    def store(self, *records: Record, offset: int | None = None) -> None:
        for record in records:
            self.final.logs[record.log][record.number if offset is None else offset] = record

    def lose(self, *records: Record) -> None:
        for record in records:
            del self.final.logs[record.log][record.number]

    def read(self, *transactions: Transaction) -> None:
        self.events += [Read("reader", FIRST, transaction.number, transaction.records[0]) for transaction in transactions]


def test_a_correct_history_passes():
    history = History()
    history.read(history.committed, history.unknown_and_committed)
    assert check(history.events, history.final) == []


ANOMALIES = {
    "aborted records in the end": (lambda h: h.store(*h.aborted.records), "aborted read: copier:1"),
    "an aborted record read once": (lambda h: h.read(h.committed, h.aborted), "aborted read: copier:1"),
    "half of an unknown transaction": (lambda h: h.lose(h.unknown_and_committed.records[1]), "torn transaction: transaction 3"),
    "read before it was aborted": (lambda h: h.read(h.committed, h.unknown_and_aborted), "torn transaction: transaction 2"),
    "a whole transaction lost": (lambda h: h.lose(*h.committed.records), "lost write: copier:0"),
    "a record stored twice": (lambda h: h.store(h.last.records[0], offset=7), "copier:4 is a duplicate"),
    "a record that nobody sent": (lambda h: h.store(Record(FIRST, "copier", 8)), "nobody sent: copier:8"),
    "a consumer passes an open transaction": (lambda h: h.read(h.committed, h.last), "skipped records: reader missed 1"),
    "an input processed twice": (lambda h: h.store(*h.unknown_and_aborted.records), "input 1 has 2 outputs"),
    "an input never processed": (lambda h: h.lose(*h.unknown_and_committed.records), "input 1 has 0 outputs"),
    "an offset without output": (lambda h: h.final.offsets.update(copier=4), "is at 4, and input 3 has 0 outputs"),
    "output without its offset": (lambda h: h.final.offsets.update(copier=2), "is at 2, and input 2 has 1 outputs"),
    "a last stable offset that stops": (lambda h: h.final.ends.update({SECOND: Ends(5, 9)}), "hanging transaction"),
    "a copier that stops": (lambda h: h.final.copies[FIRST].pop(), "unfinished copy: 2 of the 3"),
    "a record copied twice": (lambda h: h.final.copies[FIRST].append(h.last.records[0]), "wrong copy"),
    "an unknown server error": (lambda h: h.events.append(Failed("copier", "end", "UNKNOWN_SERVER_ERROR")), "unexpected error"),
}


@pytest.mark.parametrize("anomaly", ANOMALIES, ids=lambda anomaly: anomaly.replace(" ", "-"))
def test_an_anomaly_is_detected(anomaly):
    history = History()
    introduce, expected = ANOMALIES[anomaly]
    introduce(history)
    faults = check(history.events, history.final)
    assert any(expected in fault for fault in faults), faults
