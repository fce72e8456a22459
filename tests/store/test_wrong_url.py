"""One broker with a wrong `hanzo.store.url` stops only its own backup, until its file is corrected (docs/object-storage.md)."""

from collections.abc import Iterator

import pytest

from lib import archive
from lib.backups import CONTINUOUS, manifests, wait_for_tail
from lib.broker import wait_for
from lib.health import status, wait_for_problems
from lib.metrics import metric
from lib.object_store import Directory
from lib.production import Deployment, WithVariables, deployed
from lib.quorum import digests
from lib.rehearsal import copy_store, read

pytestmark = pytest.mark.timeout(300)
# Each checkpoint with a change renews the claim.
SETTINGS = CONTINUOUS | {"hanzo.backup.interval.ms": "200"}


@pytest.fixture
def cluster(tmp_path, directory) -> Iterator[Deployment]:
    """Three brokers. Broker N leads the topic `on-N`."""
    with deployed(Deployment(tmp_path, 3, SETTINGS | directory.settings(), WithVariables)) as cluster:
        cluster.start()
        for number in cluster.brokers:
            topic = {"name": f"on-{number}", "num_partitions": -1, "replication_factor": -1}
            with cluster.connect() as connection:
                assignments = [{"partition_index": 0, "broker_ids": [number]}]
                [result] = connection.ask("CreateTopics", 7, topics=[topic | {"assignments": assignments}], timeout_ms=60_000).topics
            assert result.error_code == 0
        cluster.command("backup", "now")
        yield cluster


def point(cluster: Deployment, store: Directory, *numbers: int) -> None:
    for number in numbers:
        cluster.brokers[number].settings |= store.settings()


def restart_on(cluster: Deployment, store: Directory, number: int) -> None:
    point(cluster, store, number)
    cluster.brokers[number].restart()
    cluster.sync()


def wait_for_message(cluster: Deployment, *texts: str) -> None:
    def is_shown() -> bool:
        return any(all(text in problem["message"] for text in texts) for problem in status(cluster)["problems"])

    wait_for(is_shown, 60, lambda: f"{texts} in {status(cluster)}", every=0.3)


def assert_backs_up(cluster: Deployment, store: Directory, number: int, generation: int = 0) -> None:
    """Several times, because a broker only notices a claim that is two ahead."""
    for _ in range(3):
        before = manifests(store, generation, number)[-1:]
        archive.send(cluster, f"on-{number}", [b"record"])
        wait_for(lambda before=before: manifests(store, generation, number)[-1:] > before, 60, lambda: status(cluster))


def assert_only_broker_3_is_stopped(cluster: Deployment, right: Directory, wrong: Directory) -> None:
    """Ends with its file corrected."""
    before = digests(wrong.path)
    wait_for_message(cluster, "broker 3: ", wrong.url, right.url, "Give every broker the same store")
    for _ in range(3):
        archive.send(cluster, "on-3", [b"served"])
    assert read(cluster, "on-3") == [b"served"] * 3
    for number in (1, 2):
        assert_backs_up(cluster, right, number)
    assert "another copy of this cluster" not in str(status(cluster))
    assert {key for key, _ in digests(wrong.path).items() - before.items() if "check=" not in str(key)} == set()

    restart_on(cluster, right, 3)
    assert_backs_up(cluster, right, 3)
    wait_for_tail(cluster)
    wait_for_problems(cluster, [])


@pytest.mark.parametrize("kind", ["empty", "stale copy"])
def test_a_restart_with_another_store(cluster, directory, tmp_path, kind):
    if kind == "empty":
        wrong = Directory(tmp_path / "wrong")
    else:
        cluster.stop()
        wrong = copy_store(directory, tmp_path / "wrong")
        cluster.start()
        cluster.command("backup", "now")
    restart_on(cluster, wrong, 3)
    assert_only_broker_3_is_stopped(cluster, directory, wrong)


@pytest.mark.parametrize("kind", ["empty", "exact copy"])
def test_the_wrong_broker_starts_first(cluster, directory, tmp_path, kind):
    cluster.stop()
    wrong = Directory(tmp_path / "wrong") if kind == "empty" else copy_store(directory, tmp_path / "wrong")
    point(cluster, wrong, 3)

    cluster.start(3, 2)
    wait_for(lambda: metric(cluster.scrape(3), "hanzo_store_errors_total", task="check") > 0, 60, "it has met its store")
    cluster.start(1)
    assert_only_broker_3_is_stopped(cluster, directory, wrong)


def test_two_urls_may_lead_to_one_store(cluster, directory, tmp_path):
    (tmp_path / "link").symlink_to(directory.path)
    restart_on(cluster, Directory(tmp_path / "link"), 3)
    assert_backs_up(cluster, directory, 3)
    wait_for_problems(cluster, [])


def test_a_store_moves_by_stop_copy_and_start_while_a_broker_is_down(cluster, directory, tmp_path):
    cluster.stop()
    moved = copy_store(directory, tmp_path / "moved")
    point(cluster, moved, 1, 2)
    cluster.start(1, 2)
    for number in (1, 2):
        assert_backs_up(cluster, moved, number)


@pytest.mark.parametrize("way", ["the last broker", "takeover"])
def test_an_empty_store_is_claimed_when_every_broker_has_it_or_by_a_takeover(cluster, tmp_path, way):
    cluster.stop()
    new = Directory(tmp_path / "new")
    point(cluster, new, 1, 2, 3)
    cluster.start(1, 2)
    wait_for_message(cluster, "which broker 3 may still have", "backup takeover")
    assert new.keys() == []

    if way == "takeover":
        assert "has taken over" in cluster.command("backup", "takeover")
    else:
        cluster.start(3)
    for number in cluster.running():
        assert_backs_up(cluster, new, number, generation=int(way == "takeover"))
