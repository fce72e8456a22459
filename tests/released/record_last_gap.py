"""Records a log whose last batch follows a gap, after kill -9. Its `hanzo-last-gap` came with 0.8.0. test_last_gap.py opens it.

    cd tests && ../.tools/python/bin/python -m released.record_last_gap COMMIT
"""

import tempfile
from pathlib import Path

from lib import mirror, released
from lib.console_cluster import append
from lib.produce import delete_records
from released.record_features import source_and_target
from released.record_recovery import ORDERS

# A checkpoint or a journal would vouch for the last batch too.
SETTINGS = {"log.flush.offset.checkpoint.interval.ms": "3600000", "hanzo.journal.bytes": "0"}
GAP_END = 3


def record_last_gap(directory: Path, release: Path) -> None:
    """While the mirror is down, the source deletes records that it has not copied. Then the mirror is promoted."""
    with source_and_target(directory, SETTINGS) as (source, target):
        append(source, source.create_topic(ORDERS.topic), 0, [b"copied"])
        mirror.mirror(target, "start", ORDERS.topic)
        mirror.catch_up(target)
        target.stop()

        for value in (b"missed", b"missed", b"behind the gap"):
            append(source, *ORDERS, [value])
        with source.connect() as connection:
            delete_records(connection, ORDERS.topic, GAP_END)

        target.start()
        mirror.catch_up(target)
        mirror.mirror(target, "promote", ORDERS.topic, "--force")
        facts = {"values": mirror.values(target, ORDERS.topic)}
        target.kill()
        source.stop()

        assert (target.brokers[1].data / "orders-0" / "hanzo-last-gap").exists()
        released.save(release / "last-gap", directory, ["source/node-1/data", "target/node-1/data"], facts)


def main() -> None:
    release = released.select_for_recording()
    with tempfile.TemporaryDirectory() as directory:
        record_last_gap(Path(directory), release)


if __name__ == "__main__":
    main()
