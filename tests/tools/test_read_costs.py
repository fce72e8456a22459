"""Reading to the end costs no more than reading the same records by their number, however small the batches are."""

import resource

import pytest
from confluent_kafka import Producer

from lib.production import Deployment, OneNode, deployed

RECORDS = 20_000
# The quadratic reader took over 200 times as long.
RATIO_MAX = 5


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with deployed(OneNode(tmp_path_factory.mktemp("node"), {"hanzo.flush.policy": "never"})) as node:
        node.start()
        for topic, partitions in (("narrow", 1), ("wide", 500)):
            node.create_topic(topic, partitions)
            producer = Producer({**node.client(), "batch.num.messages": 1, "linger.ms": 0})
            for number in range(RECORDS):
                producer.produce(topic, str(number), partition=number % partitions)
            assert producer.flush(120) == 0
        yield node


def cpu_seconds(node: Deployment, *arguments: str) -> float:
    """The least of three runs of `consume`, which must print every record."""

    def of_children() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    runs = []
    for _ in range(3):
        before = of_children()
        printed = node.command("consume", *arguments)
        runs.append(of_children() - before)
        assert sorted(map(int, printed.split())) == list(range(RECORDS))
    return min(runs)


@pytest.mark.timing
@pytest.mark.parametrize("topic", ["narrow", "wide"])
@pytest.mark.parametrize("flags", ["-e", f"-e --tail {RECORDS}", f"--until-offset {RECORDS}"])
def test_the_end_is_not_looked_for_at_each_batch(node, topic, flags):
    counted = cpu_seconds(node, topic, "--from-beginning", "-n", str(RECORDS))

    assert cpu_seconds(node, topic, *flags.split()) < RATIO_MAX * counted
