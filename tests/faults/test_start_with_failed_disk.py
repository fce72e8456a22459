"""A broker starts without a log directory that it had and cannot use, and never takes that for a blank one."""

import fcntl
import json
import subprocess
from pathlib import Path

import pytest

from lib import strace
from lib.broker import Broker, release_binary, wait_for

from .test_failed_directory import KAFKA_STORAGE_ERROR, NO_WRITE, SEGMENT, metric
from .test_log_dirs import listed, log_dirs, topic_with_records, values, write_to_all

TOPIC = "orders"
# Root without capabilities is subject to permissions.
UNPRIVILEGED = ("setpriv", "--bounding-set=-all", "--inh-caps=-all")
HALF_OFFLINE = [0, 0, KAFKA_STORAGE_ERROR, KAFKA_STORAGE_ERROR]


@pytest.fixture
def broker(request, own_broker, tmp_path):
    """Stopped, with two partitions in each of two directories. The first has the metadata log."""
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("starts this repository's binary")
    broker = own_broker({"hanzo.start.wait.ms": "0"}, data=listed(tmp_path / "first", tmp_path / "second"))
    broker.prefix = UNPRIVILEGED
    broker.expect_complaint("log directory .*second (has )?failed")
    broker.start()
    topic_with_records(broker, TOPIC)
    broker.stop()
    return broker


def chmod(arguments: str, path: Path) -> None:
    subprocess.run(["chmod", *arguments.split(), path], check=True)


def segments(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.glob("*/*.log")}


def assert_reported(broker: Broker, directory: Path, error: str) -> None:
    command = [release_binary(), "cluster", "status", "--bootstrap-server", broker.bootstrap, "--output", "json"]
    (problem,) = json.loads(subprocess.run(command, check=True, capture_output=True, timeout=60).stdout)["problems"]
    assert (problem["kind"], problem["name"]) == ("failed-log-directory", str(directory))
    assert error in problem["message"]
    assert problem["message"].index("repair the disk") < problem["message"].index("--forget")
    assert metric(broker, "kafka_offline_log_directories") == 1
    assert metric(broker, 'hanzo_problems{kind="failed-log-directory"}') == 1


def assert_refused(broker: Broker, words: str) -> None:
    broker.expect_complaint(words)
    broker.launch()
    assert broker.process.wait(60) == 2
    assert words in broker.log_tail(1)


@pytest.mark.parametrize("mode", ["-R a-w", "a-rwx", "a-w"], ids=["read-only", "unreadable", "lockable"])
def test_the_other_directory_serves_until_the_repair(broker, mode):
    first, second = broker.log_dirs
    before = segments(second)
    chmod(mode, second)
    for order in ((first, second), (second, first)):
        broker.data = listed(*order)
        broker.start()
        assert sorted(write_to_all(broker, TOPIC)) == HALF_OFFLINE
        assert_reported(broker, second, "Permission denied")
        broker.stop()
    assert segments(second) == before

    chmod("-R u+rwX", second)
    broker.start()
    assert sorted(values(broker, TOPIC)) == [[b"old"]] * 2 + [[b"old", b"new", b"new"]] * 2
    assert write_to_all(broker, TOPIC) == [0] * 4


def test_io_errors_last_through_a_restart(broker, tmp_path):
    if reason := strace.why_not(tmp_path):
        pytest.skip(reason)
    second = broker.log_dirs[1]
    broker.start()
    with strace.Injected(broker.pid, tmp_path, *NO_WRITE, path=[*second.glob(f"*/{SEGMENT}"), second / "hanzo-journal"]):
        assert sorted(write_to_all(broker, TOPIC)) == HALF_OFFLINE
    assert_reported(broker, second, "Input/output error")
    broker.stop()

    # With -D the broker stays the test's own child.
    inject = ("-P", str(second), "-e", "trace=getdents64", "-e", "inject=getdents64:error=EIO")
    broker.prefix = ("strace", "-D", "-f", "-o", str(tmp_path / "trace"), *inject)
    broker.start()
    assert sorted(write_to_all(broker, TOPIC)) == HALF_OFFLINE
    assert_reported(broker, second, "Input/output error")
    broker.stop()

    broker.prefix = ()
    broker.start()
    assert [log[0] for log in values(broker, TOPIC)] == [b"old"] * 4


def test_a_disk_beyond_repair_is_given_up(broker):
    broker.expect_complaint("any records from offset 0 on are lost")
    second = broker.log_dirs[1]
    chmod("-R a-w", second)
    broker.start()
    assert log_dirs(broker, "--forget", second, "--broker", "1", "--yes").returncode == 0
    wait_for(lambda: write_to_all(broker, TOPIC) == [0] * 4, 60, "every partition takes records")
    assert metric(broker, "kafka_offline_log_directories") == 0


def test_what_still_stops_the_start(broker, tmp_path):
    first, second = broker.log_dirs
    with open(second / ".lock", "r+b") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        assert_refused(broker, "in use by another process")

    for mode in ("-R a-w", "a-rwx"):
        chmod(mode, first)
        assert_refused(broker, f"{first}: Permission denied")
        chmod("-R u+rwX", first)

    # A directory that the broker never had, also at a first start.
    new = tmp_path / "new"
    new.mkdir(mode=0)
    for dirs in ((first, second, new), (tmp_path / "blank", new)):
        broker.data = listed(*dirs)
        assert_refused(broker, f"{new}: Permission denied")

    broker.data = listed(first, second)
    chmod("-R a-w", second)
    (first / "hanzo-log-dirs").write_text("damaged")
    assert_refused(broker, "hanzo-log-dirs")
    (first / "hanzo-log-dirs").unlink()
    assert_refused(broker, f"{second}: Permission denied")
