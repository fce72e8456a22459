"""An HTTP request that could not be stored gets 503, and its retries multiply no record."""

import base64
import os
import shutil

import pytest

from lib import capture
from lib.capture import DEAD_LETTERS, TOPIC, Tail, event, send
from lib.ports import free_port
from lib.production import OneNode, deployed
from lib.rest import Rest

JSON = {"Content-Type": "application/vnd.kafka.json.v2+json"}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    """Its disk is full for all but the priority topics."""
    directory = tmp_path_factory.mktemp("node")
    settings = {
        "hanzo.rest.listener": f"http://127.0.0.1:{free_port()}",
        "hanzo.disk.priority.topics": f"{TOPIC},metered,first",
        "hanzo.disk.priority.headroom.bytes": str(shutil.disk_usage(directory).total),
    }
    with deployed(OneNode(directory, capture.SETTINGS | settings)) as deployment:
        deployment.start()
        # The first batch makes the broker measure its disk.
        assert post(deployment, deployment.create_topic("first"), {"value": 0})[0] == 200
        yield deployment


def post(node, topic: str, *records: dict) -> tuple[int, list[dict]]:
    rest = Rest(node.brokers[1].settings["hanzo.rest.listener"], JSON)
    status, response = rest.ask("POST", f"/topics/{topic}", {"records": records})
    return status, response["offsets"]


def test_a_full_disk_is_503(node):
    topic = node.create_topic("logs", 2)
    status, results = post(node, topic, {"value": 1, "partition": 0}, {"value": 2, "partition": 1})
    assert status == 503
    assert [result["error_code"] for result in results] == [2, 2]
    assert "no record was sent" in results[0]["error"]
    assert "the log directory is full" in results[0]["error"]


def test_one_throttled_partition_stops_the_whole_request(node):
    topic = node.create_topic("metered", 2)
    first, second, missing = ({"value": base64.b64encode(os.urandom(50_000)).decode(), "partition": index} for index in range(3))
    node.command("configs", "alter", "--client", "rest", "--set", "producer_byte_rate=1")
    assert post(node, topic, missing)[0] == 200
    assert post(node, topic, first)[0] == 200

    for _ in range(2):
        status, results = post(node, topic, first, second, missing)
        assert status == 503
        assert [result["error_code"] for result in results] == [2, 2, 1]
    assert len(Tail(node, topic).records()) == 1


def test_capture_stores_a_valid_event_once_while_its_dead_letters_have_no_room(node):
    node.create_topic(TOPIC)
    node.create_topic(DEAD_LETTERS)
    url, valid = capture.broker_url(node.brokers[1]), event()
    assert send(url, [valid, event("")]).status == 503
    assert Tail(node).ids() == [valid["uuid"]]

    # The SDK's retry is skipped, but not another event with its id.
    assert send(url, [valid, valid | {"event": "corrected"}]).status == 200
    assert Tail(node).ids() == [valid["uuid"]] * 2
