"""Every transition of a transaction, legal or not, has the response and the effects that it has on Apache Kafka.

`transactions.txt` holds what Apache Kafka did for each case of `transaction_cases.py`. To record it again:

    UPDATE_DECISIONS=1 tests/run --kafka wire -- -k test_transactions.py
"""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from conftest import broker_class
from lib.apache_kafka import version
from lib.router import Partition, Router
from wire.transaction_cases import INIT, STATES, TIMED, Case, sections
from wire.transaction_steps import Run

RECORDING = Path(__file__).with_name("transactions.txt")
HEAD = """\
# What Apache Kafka {version} did for transaction_cases.py, written by test_transactions.py. CONCURRENT_TRANSACTIONS is retried.
# script | its responses | afterwards: coordinator's state@epoch and partitions | the partition's batches@epoch | the group's stable offset
"""
SECTIONS = sections()
BROKER_SETTINGS = {"transaction.state.log.num.partitions": "4"}


def _wrong_epochs_leave(unchanged: str) -> dict[str, str]:
    errors = dict.fromkeys(("resume v5 epoch=-1", "resume v5 epoch=-2", "resume v5 epoch=+1"), "PRODUCER_FENCED")
    return {case: f"{error} | {unchanged}" for case, error in (errors | {"resume v3 epoch=-2": "INVALID_PRODUCER_EPOCH"}).items()}


ONE_OPEN = "Ongoing@2 own | data@2 open from 0 | -"
PREVIOUS_EPOCH = ("commit v5 epoch=-1", "abort v5 epoch=-1")
# Deliberate differences: what this broker does, by section and case.
DIFFERENT = {
    # Kafka aborts the open transaction before it looks at the epoch, so a zombie can disturb its successor.
    "ongoing (old protocol)": _wrong_epochs_leave(ONE_OPEN),
    "ongoing (version 2)": _wrong_epochs_leave(ONE_OPEN),
    "ongoing after a commit (version 2)": _wrong_epochs_leave("Ongoing@3 own | data@2 COMMIT@3 data@3 open from 2 | -"),
    # No epoch was bumped, so this is a zombie. Kafka takes it for a retry, and may tell it that it has committed.
    "committed (old protocol)": dict.fromkeys(PREVIOUS_EPOCH, "PRODUCER_FENCED | CompleteCommit@2 | data@2 COMMIT@2 | -"),
    "aborted (old protocol)": dict.fromkeys(PREVIOUS_EPOCH, "PRODUCER_FENCED | CompleteAbort@2 | data@2 ABORT@2 aborted from 0 | -"),
    # Kafka appends a transactional batch without a producer id, which no marker can end.
    "odd ids and timeouts": {f"(init 3 times, produce v12) produce {v} pid=none": f"INVALID_RECORD | {ONE_OPEN}" for v in ("v11", "v12")},
    # Kafka acknowledges a sequence of the previous transaction as a duplicate, and loses the batch.
    "batches": {
        "(init 3 times, add v3, produce v11) commit v3, add v3, produce v11 sequence=0": (
            "NONE, NONE, UNKNOWN_PRODUCER_ID | Ongoing@2 own | data@2 COMMIT@2 | -"
        )
    },
    # Kafka adds the internal topic to the transaction before it refuses the batch.
    "partitions": {f"(init 3 times) produce v12 to={topic}": "INVALID_TOPIC | Empty@2 | - | -" for topic in ("offsets", "transactions")},
}


def title(section: str) -> str:
    return f"{section}: {STATES[section]}" if section in STATES else section


def key(case: Case) -> str:
    setup = "" if case.section in STATES else case.setup.replace(INIT, "init 3 times")
    return f"({setup}) {case.script}" if setup else case.script


def recorded() -> dict[str, dict[str, str]]:
    """By the title of a section and the key of a case."""
    parts = [part.strip().splitlines() for part in RECORDING.read_text().split("\n## ")[1:]]
    return {lines[0]: dict(line.split(" | ", 1) for line in lines[1:]) for lines in parts}


class Table:
    def __init__(self, router: Router, create_topic: Callable[[str, int], list[Partition]]):
        self.router, self.create_topic = router, create_topic
        router.create_internal_topics()
        (self.spare,) = create_topic("spare", 1)
        self.timed: dict[str, list[Run]] = {}

    def start_timeouts(self) -> None:
        """These transactions time out while the other sections run."""
        self.timed = {name: self._set_up(name) for name, setup in STATES.items() if setup.startswith(TIMED)}

    def _set_up(self, section: str) -> list[Run]:
        cases = SECTIONS[section]
        partitions = self.create_topic(f"section{list(SECTIONS).index(section)}", len(cases))
        runs = [Run(self.router, partition, self.spare) for partition in partitions]
        for case, run in zip(cases, runs, strict=True):
            run.set_up(case.setup)
        return runs

    def outcomes(self, section: str) -> dict[str, str]:
        found = {}
        for case, run in zip(SECTIONS[section], self.timed.get(section) or self._set_up(section), strict=True):
            if STATES.get(section, "").startswith(TIMED):
                run.wait_for_timeout()
            found[key(case)] = " | ".join([", ".join(run.responses(case.script)), *run.effects()])
        assert len(found) == len(SECTIONS[section]), "two cases are the same"
        return found


def compare(section: str, found: dict[str, str], kafkas: dict[str, str], is_kafka: bool = False) -> None:
    assert found.keys() == kafkas.keys(), "the table has changed: record it again"
    assert not [case for case, outcome in found.items() if "UNKNOWN_SERVER_ERROR" in outcome]
    expected = kafkas if is_kafka else kafkas | DIFFERENT.get(section, {})
    different = [f"{case}\n  expected: {expected[case]}\n  here:     {found[case]}" for case in found if found[case] != expected[case]]
    assert not different, f"{len(different)} of {len(found)} cases differ\n" + "\n".join(different)


@pytest.fixture(scope="module")
def table(request, tmp_path_factory):
    if request.config.getoption("--bootstrap"):
        pytest.skip("needs a broker of its own")
    broker = broker_class(request.config)(tmp_path_factory.mktemp("transactions"), BROKER_SETTINGS)
    broker.start()
    try:
        with Router.of_address(broker.bootstrap) as router:
            made = Table(router, router.create_topic)
            made.start_timeouts()
            yield made
        broker.stop()
    finally:
        broker.kill()
    assert not broker.unexpected_complaints()


@pytest.fixture(scope="module")
def recording(request):
    """With `UPDATE_DECISIONS`, what the tests put into it is written at the end."""
    known = recorded()
    yield known
    if os.environ.get("UPDATE_DECISIONS"):
        assert request.config.getoption("--kafka"), "only Apache Kafka is recorded"
        titles = [name for name in map(title, SECTIONS) if name in known]
        parts = [f"\n## {name}\n" + "".join(f"{case} | {outcome}\n" for case, outcome in known[name].items()) for name in titles]
        RECORDING.write_text(HEAD.format(version=version()) + "".join(parts))


@pytest.mark.parametrize("section", SECTIONS, ids=lambda section: section.replace(" ", "-"))
def test_responses_and_effects_are_kafkas(request, table, recording, section):
    found = table.outcomes(section)
    if os.environ.get("UPDATE_DECISIONS"):
        recording[title(section)] = found
    compare(section, found, recording[title(section)], request.config.getoption("--kafka"))


@pytest.mark.timeout(900)
def test_errors_keep_their_meaning_between_brokers(production, long_run):
    """Partition leaders and group coordinators verify with a transaction coordinator on another broker, and get its markers."""
    with Router(production.connect, list(production.brokers)) as router:

        def create_topic(name: str, partitions: int) -> list[Partition]:
            made = router.create_topic(name, partitions, production.replication_factor)
            production.sync()
            return made

        table = Table(router, create_topic)
        for section in [*STATES, "batches", "mixed protocols and retries", "offsets"] if long_run else ["committed (old protocol)"]:
            compare(section, table.outcomes(section), recorded()[title(section)])
