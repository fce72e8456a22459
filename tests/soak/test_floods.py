"""Every flood of lib/state_floods.py against a broker with default limits, in a cgroup of 256 MiB.

To run one: `tests/run tests/soak/test_floods.py -- -k acls`.
"""

from contextlib import closing

import pytest

from lib.batch import Batch
from lib.memory_limit import memory_limit
from lib.produce import end_offset, produce
from lib.state_floods import FLOODS, ROUNDS_AT_THE_LIMIT, Flood, Target
from lib.vitals import MIB

LIMIT_MIB = 256

pytestmark = pytest.mark.timeout(900)


def check_serves(target: Target, records: int, when: str) -> None:
    """A bystander's topic has kept its records, and takes another."""
    target.wait_until_loaded()
    assert end_offset(target.connection, "bystander") == records
    assert produce(target.connection, "bystander", Batch([b"v"]).encode()).error_code == 0
    print(f"{when}: at most {target.broker.memory()['VmHWM'] / MIB:.0f} MiB resident of {LIMIT_MIB}")


def flood_and_restart(target: Target, flood: Flood) -> None:
    target.start()
    assert target.create_topics(["bystander"])[0].error_code == 0
    flood.begin(target)
    rounds = flood.fill(target)
    check_serves(target, 0, f"after {rounds} rounds")

    # The flood goes on after each start, so that its state is loaded and in use.
    for records, end in enumerate([target.broker.kill, target.broker.stop], start=1):
        end()
        target.start()
        for number in range(rounds, rounds + ROUNDS_AT_THE_LIMIT):
            flood.round(target, number)
        rounds += ROUNDS_AT_THE_LIMIT
        check_serves(target, records, f"after a {end.__name__}")


@pytest.mark.parametrize("name", FLOODS)
def test_a_flood_is_bounded_and_the_broker_starts_again(own_broker, name):
    flood = FLOODS[name]
    with memory_limit(LIMIT_MIB * MIB) as container, closing(Target(own_broker, {}, flood.is_secured)) as target:
        target.broker.prefix = container.prefix
        target.broker.seconds_to_start = 300
        try:
            flood_and_restart(target, flood)
        finally:
            target.broker.kill()
            assert container.kills() == 0, "the broker was killed at its memory limit"


def test_a_start_on_four_times_the_metadata_of_its_limit(own_broker):
    """As after an upgrade from a release without the limit."""
    flood = FLOODS["topic_configs"]
    with (
        memory_limit(LIMIT_MIB * MIB) as container,
        closing(Target(own_broker, {"hanzo.metadata.max.bytes": str(64 * MIB)}, is_secured=False)) as target,
    ):
        try:
            target.start()
            rounds = flood.fill(target)

            target.broker.prefix = container.prefix
            del target.broker.settings["hanzo.metadata.max.bytes"]
            target.broker.kill()
            target.start()
            assert {outcome.error for outcome in flood.round(target, rounds)} == {flood.refusal}
            assert target.ask("DeleteTopics", 5, topic_names=["n0-0-"], timeout_ms=60_000).responses[0].error_code == 0
            target.broker.restart()
        finally:
            target.broker.kill()
            assert container.kills() == 0, "the broker was killed at its memory limit"
