"""Answers of the group coordinator that clients cannot take in just any form."""

import pytest

from lib.broker import wait_for
from lib.coordinator import wait_for_coordinator
from lib.wire import CLIENT_ID, MESSAGES, build, framed

ILLEGAL_GENERATION, GROUP_ID_NOT_FOUND = 22, 69


@pytest.mark.parametrize("version", [2, 7, 8, 9])
def test_a_commit_of_a_member_whose_group_is_gone(request, connection, make_topic, topic_name, version):
    """It joins again, in every version; Kafka ends it from version 9 on (docs/protocol.md)."""
    topic, group = make_topic(), topic_name("group")
    wait_for(lambda: connection.ask("FindCoordinator", 3, key=group, key_type=0).error_code == 0, 60, "the group's coordinator")
    # Kafka names it before it is ready.
    wait_for(lambda: connection.ask("OffsetFetch", 5, group_id=group, topics=[]).error_code == 0, 60, "an answer of it")
    rows = [{"partition_index": 0, "committed_offset": 1, "committed_leader_epoch": -1, "committed_metadata": ""}]
    answer = connection.ask(
        "OffsetCommit", version, group_id=group, generation_id_or_member_epoch=5, member_id="slept", group_instance_id=None,
        topics=[{"name": topic, "partitions": rows}],
    )  # fmt: skip
    is_kafka = request.config.getoption("--kafka")
    wanted = GROUP_ID_NOT_FOUND if is_kafka and version >= 9 else ILLEGAL_GENERATION
    assert answer.topics[0].partitions[0].error_code == wanted


def ask_in_latin1(connection, api: str, version: int, **fields):
    """Asks with text in Latin-1, as C and PHP clients may: a byte above 127 is no UTF-8 there. No letter of CLIENT_ID is one."""
    request = build(MESSAGES[f"{api}Request"], fields, version)
    request.with_header(correlation_id=99, client_id=CLIENT_ID)
    # The encoder writes two bytes for each such letter: a placeholder of one byte takes its place until then.
    connection.send_raw(framed(request.encode(header=True).replace(b"\x01u\x02", b"\xfcu\xdf")))
    return connection.receive(api, version, 99)


def test_text_that_is_not_utf8(connection, make_topic, topic_name):
    """U+FFFD stands for what cannot be read, and the connection stays."""
    topic = make_topic()
    group = topic_name("group") + "\x01u\x02"
    wait_for(lambda: ask_in_latin1(connection, "FindCoordinator", 2, key=group, key_type=0).error_code == 0, 60, "the group's coordinator")
    wait_for_coordinator(connection, "any")
    rows = [{"partition_index": 0, "committed_offset": 5, "committed_metadata": "\x01u\x02"}]
    answer = ask_in_latin1(
        connection, "OffsetCommit", 2, group_id=group, generation_id_or_member_epoch=-1, member_id="", retention_time_ms=-1,
        topics=[{"name": topic, "partitions": rows}],
    )  # fmt: skip
    assert answer.topics[0].partitions[0].error_code == 0
    as_read = group.replace("\x01u\x02", "\ufffdu\ufffd")
    (partition,) = connection.ask("OffsetFetch", 5, group_id=as_read, topics=[{"name": topic, "partition_indexes": [0]}]).topics[0].partitions
    assert (partition.committed_offset, partition.metadata) == (5, "\ufffdu\ufffd")
