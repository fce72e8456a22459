"""Requests that name something twice, in each list that they have: Kafka reads many lists as sets, and clients do repeat themselves.

The requests are those of `rows.py`, asked by a super user. `named_twice.txt` holds what Apache Kafka answered and what was changed by it. To
ask it again:

    UPDATE_DECISIONS=1 tests/run --kafka security -- -k named_twice
"""

import copy
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from conftest import broker_class
from lib.apache_kafka import ApacheKafka, version
from lib.wire import MESSAGES, Connection
from security import answers, matrix
from security.rows import ROWS, Names, Row
from security.world import World

RECORDED = Path(__file__).parent / "named_twice.txt"
HEAD = "# What {oracle} answered where a list names everything twice, written by test_named_twice.py: row | list | answer | changes\n"
NO_TXN = "INVALID_PRODUCER_ID_MAPPING"
ADDED_ONCE = (
    "{NONE results_by_transaction=[] results_by_topic_v3_and_below="
    f"[{{m-topic results_by_partition=[{{partition_error_code={NO_TXN}}}]}}]}} | unchanged"
)
# Where another answer is meant (docs/protocol.md): what is said here.
DIFFERENT = {
    # Kafka stores the last batch only, and acknowledges all of them.
    "Produce | topic_data": "{responses=[{m-topic partition_responses=[{NONE}]} {m-topic partition_responses=[{NONE}]}]} | log",
    "Produce | topic_data.partition_data": "{responses=[{m-topic partition_responses=[{NONE} {NONE}]}]} | log",
    "Produce by id | topic_data": "{responses=[{'' id partition_responses=[{NONE}]} {'' id partition_responses=[{NONE}]}]} | log",
    "Produce by id | topic_data.partition_data": "{responses=[{'' id partition_responses=[{NONE} {NONE}]}]} | log",
    "Produce idempotent | topic_data": "{responses=[{m-topic partition_responses=[{NONE}]} {m-topic partition_responses=[{NONE}]}]} | log",
    "Produce idempotent | topic_data.partition_data": "{responses=[{m-topic partition_responses=[{NONE} {NONE}]}]} | unchanged",
    "Produce transactional | topic_data":
        f"{{responses=[{{m-topic partition_responses=[{{{NO_TXN}}}]}} {{m-topic partition_responses=[{{{NO_TXN}}}]}}]}} | unchanged",
    "Produce transactional | topic_data.partition_data": f"{{responses=[{{m-topic partition_responses=[{{{NO_TXN}}} {{{NO_TXN}}}]}}]}} | unchanged",
    # The replica that asks is the leader itself, which Kafka notices.
    # Refused as often as it was named.
    "ListOffsets | topics": "{topics=[{m-topic partitions=[{INVALID_REQUEST}]} {m-topic partitions=[{INVALID_REQUEST}]}]} | unchanged",
    "ListOffsets | topics.partitions": "{topics=[{m-topic partitions=[{INVALID_REQUEST} {INVALID_REQUEST}]}]} | unchanged",
    # A topic is there when Metadata says that it was created.
    "Metadata that creates | topics": "{brokers=1 topics=[{NONE m-new partitions=[{NONE}]}] NONE} | topics",
    # Kafka never answers.
    "AlterConfigs of a topic | resources": "{responses=[{INVALID_REQUEST m-topic}]} | unchanged",
    "AlterConfigs of a broker | resources": "{responses=[{INVALID_REQUEST 1}]} | unchanged",
    # Kafka never answers the last two, and merges the first.
    "WriteTxnMarkers | markers": "{markers=[{topics=[{m-topic partitions=[{NONE}]}]} {topics=[{m-topic partitions=[{NONE}]}]}]} | log",
    "WriteTxnMarkers | markers.topics": "{markers=[{topics=[{m-topic partitions=[{NONE}]} {m-topic partitions=[{NONE}]}]}]} | log",
    "WriteTxnMarkers | markers.topics.partition_indexes": "{markers=[{topics=[{m-topic partitions=[{NONE} {NONE}]}]}]} | log",
    # One answer for one thing.
    "AddPartitionsToTxn | v3_and_below_topics": ADDED_ONCE,
    "AddPartitionsToTxn | v3_and_below_topics.partitions": ADDED_ONCE,
    "IncrementalAlterConfigs of a topic | resources": "{responses=[{INVALID_REQUEST m-topic}]} | unchanged",
    "IncrementalAlterConfigs of a broker | resources": "{responses=[{INVALID_REQUEST 1}]} | unchanged",
    "IncrementalAlterConfigs of a group | resources": "{responses=[{INVALID_REQUEST m-group}]} | unchanged",
    "ElectLeaders | topic_partitions": "{NONE replica_election_results=[{m-topic partition_result=[{ELECTION_NOT_NEEDED}]}]} | unchanged",
    "ElectLeaders | topic_partitions.partitions": "{NONE replica_election_results=[{m-topic partition_result=[{ELECTION_NOT_NEEDED}]}]} | unchanged",
    "DescribeProducers | topics": "{topics=[{m-topic partitions=[]} {m-topic partitions=[{NONE active_producers=some}]}]} | unchanged",
    "DescribeProducers | topics.partition_indexes": "{topics=[{m-topic partitions=[{NONE active_producers=some}]}]} | unchanged",
    # The same response. A rejected commit writes nothing; Kafka's recording follows a WriteTxnMarkers that it had not finished.
    "TxnOffsetCommit | topics": f"{{topics=[{{m-topic partitions=[{{{NO_TXN}}}]}} {{m-topic partitions=[{{{NO_TXN}}}]}}]}} | unchanged",
    # Kafka changes the quota of the last user that was named.
    "AlterClientQuotas | entries.entity": "{entries=[{INVALID_REQUEST entity=[{probe} {probe}]}]} | unchanged",
}  # fmt: skip


def lists(fields: dict, before: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """Where the request has a list with something in it."""
    for name, value in fields.items():
        if isinstance(value, list) and value:
            yield (*before, name)
            if isinstance(value[0], dict):
                yield from lists(value[0], (*before, name))


def doubled(fields: dict, path: tuple[str, ...]) -> dict:
    """The request with everything twice in that list."""
    request = copy.deepcopy(fields)
    holder = request
    for name in path[:-1]:
        holder = holder[name][0]
    holder[path[-1]] = holder[path[-1]] * 2
    return request


def cases(row: Row) -> dict[str, tuple[str, ...]]:
    return {f"{row.label} | {'.'.join(path)}": path for path in lists(row.build(Names()))}


NAMING = [row for row in ROWS if cases(row)]


@pytest.fixture(scope="module")
def world(request, tmp_path_factory):
    if request.config.getoption("--bootstrap"):
        pytest.skip("needs a broker of its own")
    settings = matrix.settings([]) | matrix.TOKENS
    broker = broker_class(request.config)(tmp_path_factory.mktemp("twice"), settings, listeners={matrix.LISTENER: "SASL_PLAINTEXT"})
    broker.start()
    with Connection(broker.bootstrap, timeout=30) as connection:
        world = World(connection, [])
        world.broker = broker
        yield world
    broker.stop()


@pytest.fixture(scope="module")
def recorded(request):
    """Answers by case; with `UPDATE_DECISIONS` a place for what is asked now, written at the end."""
    lines = [line.split(" | ", 2) for line in RECORDED.read_text().splitlines() if not line.startswith("#")] if RECORDED.exists() else []
    known = {f"{label} | {path}": said for label, path, said in lines}
    yield known
    if os.environ.get("UPDATE_DECISIONS"):
        assert request.config.getoption("--kafka"), "only Apache Kafka is recorded"
        everything = [key for row in NAMING for key in cases(row)]
        RECORDED.write_text(HEAD.format(oracle=f"Apache Kafka {version()}") + "".join(f"{key} | {known[key]}\n" for key in everything if key in known))


def ask(world: World, row: Row, path: tuple[str, ...], is_oracle: bool) -> str:
    """What is answered, and what it changes."""
    opaque = tuple(name for name in row.opaque if row.api != "DescribeConfigs" or name != "configs")
    with Connection(world.broker.bootstrap, timeout=10 if is_oracle else 60) as connection:
        request = doubled(row.build(Names(ids=world.ids)), path)
        try:
            answer = answers.reduced(connection.ask(row.api, row.version, **request), opaque)
        except ConnectionError:
            answer = "closed"
        except TimeoutError:
            # Kafka gives up on some, and never says so.
            answer = "no answer"
    changed = world.changes_of(is_oracle, is_expected=row.changes and "NONE" in answer)
    if changed:
        world.restore()
    return f"{answer} | {', '.join(part for part in changed if part not in row.follows) or 'unchanged'}"


@pytest.mark.parametrize("row", NAMING, ids=lambda row: row.label.replace(" ", "-"))
def test_named_twice(request, world, recorded, row):
    if MESSAGES[f"{row.api}Request"].API_KEY not in world.offered:
        pytest.skip(f"{row.api} is not served")
    is_oracle = request.config.getoption("--kafka")
    different = []
    for key, path in cases(row).items():
        said = ask(world, row, path, is_oracle)
        if os.environ.get("UPDATE_DECISIONS"):
            recorded[key] = said
        expected = recorded[key] if is_oracle else DIFFERENT.get(key, recorded[key])
        if said != expected:
            different.append(f"{key}\n  expected: {expected}\n  here:     {said}")
    assert not different, "\n".join(different)


def test_differences_are_of_recorded_cases(recorded):
    assert DIFFERENT.keys() <= recorded.keys()
