"""The scrub finds damage that no client has read: in segments, in tiered objects and in the backup (docs/reference/storage.md)."""

import os
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Producer

from lib.backups import lose_volume, manifests, objects_of, run, wait_for_backup
from lib.broker import wait_for
from lib.committed import read_committed
from lib.health import status
from lib.metrics import metric
from lib.produce import delete_records
from lib.production import Deployment, OneNode
from lib.router import Partition
from lib.tiered import first_local_offset, wait_until_tiered

SECONDS = 90
RATE = "hanzo.scrub.bytes.per.second"
# A pass every quarter of a second.
FAST = {RATE: str(16 << 30)}
OFF = {RATE: "0"}
TIERING = {
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "100",
    "log.retention.check.interval.ms": "100",
    "hanzo.backup.interval.ms": "0",
}
SMALL = {"segment.bytes": str(1 << 20)}
TIERED = SMALL | {"remote.storage.enable": "true"}


def values(count: int, name: bytes = b"") -> list[bytes]:
    """Ten of them fill a segment of 1 MiB."""
    return [b"%s%d" % (name, number) + b"." * 100_000 for number in range(count)]


def producer_of(node: Deployment, **settings: object) -> Producer:
    return Producer({**node.client(), "linger.ms": 0, "log_level": 0, **settings})


def send(producer: Producer, topic: str, records: list[bytes]) -> None:
    """One at a time: a segment is closed earlier if several batches are appended together."""
    errors = []
    for value in records:
        producer.produce(topic, value, value[:8], 0, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(SECONDS) == 0 and not any(errors), errors


def filled(node: Deployment, name: str, count: int, config: dict[str, str]) -> str:
    send(producer_of(node), node.create_topic(name, config=config), values(count))
    return name


def problems(node: Deployment, kind: str) -> list[str]:
    return [problem["message"] for problem in status(node)["problems"] if problem["kind"] == kind]


def wait_for_problem(node: Deployment, kind: str, text: str) -> None:
    wait_for(lambda: any(text in message for message in problems(node, kind)), SECONDS, lambda: f"{text} in {status(node)}", every=0.2)


def wait_for_passes(node: Deployment, target: str, count: int = 2) -> None:
    """The second of them has begun after this call."""
    wanted = metric(node.scrape(), "hanzo_scrub_passes_total", target=target) + count
    wait_for(lambda: metric(node.scrape(), "hanzo_scrub_passes_total", target=target) >= wanted, SECONDS, f"passes over {target}")


def keep_only_the_active_segment(node: Deployment, topic: str) -> None:
    node.command("topics", "alter", topic, "--config", "local.retention.bytes=1")


def wait_for_local_start(node: Deployment, topic: str, offset: int) -> None:
    wait_for(lambda: first_local_offset(node.brokers[1], topic) >= offset, SECONDS, f"{topic} starts at {offset} on the disk")


def objects(store, suffix: str) -> list[str]:
    return sorted(key for key in store.keys("tier/") if key.endswith(suffix))


def wait_until_restored(store, key: str, intact: bytes) -> None:
    wait_for(lambda: key in store.keys(key) and store.read(key) == intact, SECONDS, f"{key} is repaired")


def flip(path: Path, position: int) -> None:
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, position)[0] ^ 1]), position)


def cached_bytes(path: Path) -> int:
    return int(subprocess.run(["fincore", "-nb", "-o", "RES", path], check=True, capture_output=True, text=True).stdout)


def test_damage_in_closed_segments_is_found_without_a_reader(start_node):
    node: OneNode = start_node(FAST)
    harms = {
        "record": lambda path: flip(path, 500_000),
        "length": lambda path: flip(path, 9),
        "offset": lambda path: flip(path, 7),
        "epoch": lambda path: flip(path, 15),
        "shorter": lambda path: os.truncate(path, 500_000),
        "removed": Path.unlink,
    }
    for name in harms:
        filled(node, name, 25, SMALL)
    # Damage below the log start costs no record.
    filled(node, "deleted", 25, SMALL)
    with node.connect() as connection:
        assert delete_records(connection, "deleted", 5)[0] == 0
    wait_for_passes(node, "logs")
    assert status(node)["problems"] == []
    flip(min(node.brokers[1].data.glob("deleted-0/*.log")), 1000)
    for name, harm in harms.items():
        harm(sorted(node.brokers[1].data.glob(f"{name}-0/*.log"))[1])
    wait_for_passes(node, "logs")
    found = [line for line in node.brokers[1].log_lines() if "the scrub found damage" in line]
    assert [name for name in [*harms, "deleted"] if any(f"/{name}-0/" in line for line in found)] == list(harms), found
    wait_for_problem(node, "damaged-log", "record-0")


def test_the_scrub_leaves_the_page_cache_as_it_is(start_node):
    node: OneNode = start_node(FAST)
    old, recent, _ = sorted(node.brokers[1].data.glob(f"{filled(node, 'cache', 25, SMALL)}-0/*.log"))
    with old.open("rb") as file:
        os.fsync(file.fileno())
        # A scrub that fills the cache may be reading the file at this moment.
        wait_for(lambda: os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED) or cached_bytes(old) == 0, SECONDS, "an eviction")
    recent.read_bytes()
    before = metric(node.scrape(), "hanzo_scrub_bytes_total", target="logs")
    wait_for_passes(node, "logs")
    assert metric(node.scrape(), "hanzo_scrub_bytes_total", target="logs") - before >= old.stat().st_size + recent.stat().st_size
    assert cached_bytes(old) == 0 and cached_bytes(recent) >= recent.stat().st_size


def test_what_is_compacted_or_expires_meanwhile_is_no_damage(node_on, directory):
    settings = {RATE: str(1 << 40), "log.cleaner.backoff.ms": "1", "log.retention.check.interval.ms": "20"}
    node = node_on(directory, **settings, **{"hanzo.backup.interval.ms": "50", "hanzo.backup.retention.ms": "0"})
    configs = {
        "compacted": SMALL | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"},
        "deleted": SMALL | {"retention.bytes": "1"},
        "tiered": TIERED | {"retention.bytes": str(3 << 20), "local.retention.bytes": "1"},
    }
    producer = producer_of(node)
    for name, config in configs.items():
        node.create_topic(name, config=config)
    for _ in range(6):
        for name in configs:
            send(producer, name, values(12))
    node.command("topics", "delete", "compacted", "--yes")
    for target in ("logs", "tier", "backup"):
        wait_for_passes(node, target)
    assert metric(node.scrape(), "hanzo_store_errors_total", task="scrub") == 0 and status(node)["problems"] == []


def test_damaged_tiered_objects_are_uploaded_again_from_the_local_log(start_node, store):
    node: OneNode = start_node(TIERING | FAST | store.settings())
    # The last batches of a segment are in the third sample.
    wait_until_tiered(node, filled(node, "orders", 35, TIERED | {"segment.bytes": str(3 << 20)}), 29)
    [log], [index], [state] = (objects(store, suffix) for suffix in (".log", ".index", ".state"))
    harms = [(log, lambda key: store.damage(key, -10)), (log, lambda key: store.write(key, store.read(key)[:-1]))]
    for key, harm in [*harms, (log, store.delete), (index, store.damage), (state, store.delete)]:
        intact = store.read(key)
        harm(key)
        wait_until_restored(store, key, intact)
    assert problems(node, "store-object") == []


def test_local_retention_keeps_a_segment_whose_object_is_missing(start_node, directory):
    node: OneNode = start_node(TIERING | OFF | directory.settings())
    topic = filled(node, "orders", 35, TIERED)
    wait_until_tiered(node, topic, 29)
    _, second, _ = objects(directory, ".log")
    intact, owner = directory.read(second), directory.read("cluster")
    # Only the store's writer repairs.
    directory.write("cluster", b'{"cluster_id": "another", "generation": 0}')
    wait_for_problem(node, "store-owner", "another")
    directory.delete(second)
    keep_only_the_active_segment(node, topic)
    wait_for(lambda: metric(node.scrape(), "hanzo_store_errors_total", task="scrub") >= 3, SECONDS, "repeated checks")
    wait_for_local_start(node, topic, 10)
    assert first_local_offset(node.brokers[1], topic) == 10 and second not in directory.keys("tier/")

    directory.write("cluster", owner)
    wait_for_local_start(node, topic, 30)
    assert directory.read(second) == intact and read_committed(node.client(), Partition(topic, 0)) == values(35)


def test_damage_without_another_copy_is_a_problem_until_it_expires(start_node, directory):
    node: OneNode = start_node(TIERING | FAST | directory.settings())
    topic = filled(node, "orders", 25, TIERED | {"local.retention.bytes": "1"})
    wait_for_local_start(node, topic, 20)
    first, _ = objects(directory, ".log")
    directory.damage(first)
    wait_for_problem(node, "store-object", first)
    wait_for_passes(node, "tier")
    assert "cannot be repaired" in problems(node, "store-object")[0]
    with node.connect() as connection:
        assert delete_records(connection, topic, 10)[0] == 0
    wait_for(lambda: not problems(node, "store-object"), SECONDS, "the problem ends", every=0.2)


@pytest.mark.parametrize("settings", [FAST, OFF], ids=["found-by-the-scrub", "found-by-a-consumer"])
def test_a_tiered_index_is_rebuilt_from_the_batches(start_node, directory, settings):
    node: OneNode = start_node(TIERING | settings | directory.settings() | {"transaction.state.log.num.partitions": "1"})
    topic = node.create_topic("payments", config=TIERED | {"local.retention.bytes": "1"})
    producer, committed = producer_of(node, **{"transactional.id": "payer"}), []
    producer.init_transactions(SECONDS)
    # Transactions within a segment, across one and across several. The marker of the last is only on the disk.
    for number, count in enumerate([2, 2, 3, 8, 3, 22, 4, 9]):
        producer.begin_transaction()
        send(producer, topic, records := values(count, b"%d-" % number))
        if number % 2:
            producer.abort_transaction(SECONDS)
        else:
            producer.commit_transaction(SECONDS)
            committed += records
    wait_for(lambda: len(list(node.brokers[1].data.glob(f"{topic}-0/*.log"))) == 1, SECONDS, "only the active segment is local")
    intact = {key: directory.read(key) for key in objects(directory, ".index")}
    assert len(intact) == 5
    for number, key in enumerate(intact):
        (directory.damage if number % 2 else directory.delete)(key)
    if settings == OFF:
        assert read_committed(node.client(), Partition(topic, 0)) == committed
    for key, content in intact.items():
        wait_until_restored(directory, key, content)
    wait_for(lambda: not problems(node, "store-object"), SECONDS, "no problem is left", every=0.2)


def test_a_damaged_object_of_the_backup_is_found_and_uploaded_again(node_on, store):
    node = node_on(store, **FAST)
    node.expect_complaint("scrub of the newest backup failed: the object backup/")
    broker, topic = node.brokers[1], filled(node, "settings", 3, {"cleanup.policy": "compact"})
    wait_for_backup(node)

    def needed() -> list[str]:
        image, pieces = objects_of(store, newest := manifests(store)[-1])
        return [max(pieces, key=store.sizes().get), image, newest]

    for part, harm in [(0, store.damage), (0, store.delete), (1, store.damage), (2, store.damage)]:
        before, key = manifests(store)[-1], needed()[part]
        harm(key)
        wait_for(lambda: any(f"has replaced the object {key};" in line for line in broker.log_lines()), SECONDS, f"{key} is replaced")  # noqa: B023
        assert manifests(store)[-1] != before and key not in needed()
    assert problems(node, "store-object") == []
    lose_volume(broker)
    assert "warning" not in run(broker, "restore", "--force")
    node.start()
    assert read_committed(node.client(), Partition(topic, 0)) == values(3)
