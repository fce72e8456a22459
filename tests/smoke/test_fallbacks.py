"""The portable fallbacks that macOS uses, forced on Linux. `tests/run fallbacks` runs every smoke test on them."""

import random

from smoke.clients import new_producer, read, send, values_of

from lib.production import OneNode, deployed

# From this many on, Linux creates, opens and closes the logs with one syncfs.
PARTITIONS = 64


def test_records_survive_a_crash_and_a_restart_on_the_fallbacks(tmp_path, monkeypatch, seed):
    monkeypatch.setenv("STREAM_FALLBACKS", "yes")
    # Large enough to be sent from the file, in several pieces.
    values = [random.Random(seed + number).randbytes(300_000) for number in range(10)]

    with deployed(OneNode(tmp_path)) as node:
        node.start()
        topic = node.create_topic("events", PARTITIONS)
        send(new_producer(node.client()), topic, values, partition=0)

        for end in (node.kill, node.stop):
            end()
            node.start()
            assert values_of(read(node.client(), topic, len(values))) == values

        [broker] = node.brokers.values()
        assert any("using portable fallbacks" in line for line in broker.log_lines())
