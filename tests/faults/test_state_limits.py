"""Every request has a flood or leaves no state, and a few floods against small limits. tests/soak/test_floods.py runs all in a cgroup."""

import json
import re
from contextlib import closing

import pytest

from lib.broker import REPOSITORY, release_binary
from lib.commands import run
from lib.health import gauge, http_get
from lib.metrics import metric
from lib.state_floods import FLOODS, OK, STATELESS, STATELESS_IN_THE_REGISTRY, Target
from lib.vitals import MIB

BUDGET, METADATA_LIMIT = 16 * MIB, 2 * MIB
SETTINGS = {"hanzo.memory.bytes": str(BUDGET), "hanzo.metadata.max.bytes": str(METADATA_LIMIT), "hanzo.flush.policy": "never"}
FLOODED = {request for flood in FLOODS.values() for request in flood.requests}


def test_every_api_is_flooded_or_stateless():
    table = (REPOSITORY / "crates/wire/src/api.rs").read_text()
    served = set(re.findall(r"^ +\d+ (\w+) on \w+, .*\bserved ", table, re.M))
    stateless = {api for apis in STATELESS.values() for api in apis.split()}
    flooded = {request for request in FLOODED if " " not in request}

    assert not flooded & stateless
    assert served == flooded | stateless, "give a new API a flood in lib/state_floods.py, or say there why it leaves no state"


def test_every_change_of_the_registry_is_flooded_or_stateless():
    source = (REPOSITORY / "crates/schema/src/registry/request.rs").read_text()
    is_change = re.search(r"fn is_change\(.*?\n    }\n", source, re.S)[0]
    flooded = {request.removeprefix("registry ") for request in FLOODED if request.startswith("registry ")}

    assert set(re.findall(r"Request::(\w+)", is_change)) == flooded | STATELESS_IN_THE_REGISTRY


@pytest.fixture
def target(request, own_broker):
    if request.config.getoption("--kafka"):
        pytest.skip("about this repository's binary")
    with closing(Target(own_broker, SETTINGS, is_secured=False)) as target:
        target.start()
        yield target


def test_full_metadata_refuses_requests_and_a_deletion_makes_room(target):
    def notes() -> list[str]:
        status = run([release_binary(), "cluster", "status", "--output", "json", "-b", target.broker.bootstrap])
        return [note["kind"] for note in json.loads(status)["notes"]]

    topics = FLOODS["topic_configs"]
    rounds = topics.fill(target)
    size = gauge(target.broker, "hanzo_metadata_bytes")
    assert 0.9 * METADATA_LIMIT < size <= METADATA_LIMIT
    assert "metadata-limit" in notes()

    # All kinds share the one limit, and the broker's own topics exceed it.
    for name in ("group_settings", "quotas"):
        assert FLOODS[name].round(target, 0)[-1].error == topics.refusal
    FLOODS["committed_offsets"].prepare(target)
    assert gauge(target.broker, "hanzo_metadata_bytes") > METADATA_LIMIT

    target.broker.kill()
    target.start()
    assert {outcome.error for outcome in topics.round(target, rounds)} == {topics.refusal}

    deleted = target.ask("DeleteTopics", 5, topic_names=[f"n0-{index}-" for index in range(10)], timeout_ms=60_000)
    assert {row.error_code for row in deleted.responses} == {0}
    assert topics.round(target, rounds)[0].error == OK


def test_fetch_sessions_and_the_registry_stay_within_their_shares(target):
    FLOODS["fetch_sessions"].fill(target)
    scrape = http_get(target.broker, "/metrics")[1]
    assert BUDGET / 8 < metric(scrape, "hanzo_memory_used_bytes", purpose="fetch_sessions") <= BUDGET / 4

    FLOODS["schemas"].fill(target)
    settings = FLOODS["subject_settings"]
    assert {outcome.error for outcome in settings.round(target, 0)} == {settings.refusal}
    FLOODS["schema_records"].fill(target)
