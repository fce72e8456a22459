"""Answers of the operating system that are seldom, and documented."""

import fcntl
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from lib import strace
from lib.batch import Batch, read_batches
from lib.broker import wait_for
from lib.process import Process
from lib.produce import fetch, produce
from lib.wire import Connection
from .conftest import create_topic

BATCHES = 30


@pytest.fixture(autouse=True)
def this_binary(request):
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("about this repository's binary")


@pytest.fixture
def traceable(tmp_path):
    if reason := strace.why_not(tmp_path):
        pytest.skip(reason)


def write(connection: Connection, topic: str) -> None:
    for number in range(BATCHES):
        assert produce(connection, topic, Batch([b"%08d" % number + os.urandom(20_000)]).encode()).error_code == 0


def read_all(connection: Connection, topic: str) -> int:
    """Reads from the first record on, which must not take a wait for more; how many there are."""
    offset = 0
    while offset < BATCHES:
        answer = fetch(connection, topic, offset, bytes_max=200_000)
        assert answer.error_code == 0, answer
        batches = read_batches(answer.records)
        assert batches and all(batch.crc_is_right for batch in batches)
        offset = batches[-1].base_offset + 1
    return offset


def test_a_read_that_may_not_wait_gets_nothing(traceable, own_broker, topic_name, tmp_path):
    """Linux 5.9 and 5.10 say 0 for what is not in the page cache: preadv2(2), BUGS."""
    broker = own_broker()
    broker.start()
    with Connection(broker.bootstrap) as connection:
        topic = create_topic(connection, topic_name())
        write(connection, topic)
    broker.restart()  # nothing is left in the tail cache
    with Connection(broker.bootstrap) as connection:
        create_topic(connection, topic_name("warm"))
        with strace.Injected(broker.pid, tmp_path, "preadv2:retval=0", calls="preadv2") as injected:
            assert read_all(connection, topic) == BATCHES
        assert injected.injected() > 0, "this kernel was asked in another way"


def test_a_signal_interrupts_a_write(traceable, own_broker, topic_name, tmp_path):
    broker = own_broker()
    broker.start()
    with Connection(broker.bootstrap) as connection:
        topic = create_topic(connection, topic_name())
        with strace.Injected(broker.pid, tmp_path, "pwritev:error=EINTR:when=1", calls="pwritev") as injected:
            write(connection, topic)
            assert read_all(connection, topic) == BATCHES
        # Once for each thread that writes. The journal grows in the background, so the trace may end inside a call.
        threads = {line.split()[0] for line in injected.lines() if "pwritev" in line and re.search(r"\) += ", line[-80:])}
        assert injected.injected() == len(threads) >= 1


def test_only_the_lock_that_kafka_takes_counts(own_broker):
    """Over NFS flock(2) and fcntl(2) are one lock. Whoever takes both excludes itself, as this test does in its place."""
    broker = own_broker()
    broker.start()
    broker.stop()
    with open(broker.data / ".lock", "r+b") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        broker.start()
        with pytest.raises(BlockingIOError):
            fcntl.lockf(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        broker.stop()


def test_a_file_system_that_does_not_know_its_size(own_broker, tmp_path, topic_name):
    if os.geteuid() != 0:
        pytest.skip("mounting needs root")
    place = tmp_path / "sizeless"
    place.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=0", "hanzo-test", place], check=True)
    try:
        assert os.statvfs(place).f_blocks == 0
        broker = own_broker(data=place / "data")
        broker.start()
        with Connection(broker.bootstrap) as connection:
            topic = create_topic(connection, topic_name())
            write(connection, topic)
            assert read_all(connection, topic) == BATCHES
        broker.stop()
    finally:
        subprocess.run(["umount", "-l", place], check=True)


def test_every_interface_is_ipv4_too_whatever_the_system_prefers(own_broker):
    """`net.ipv6.bindv6only=1`, in a network of the broker's own."""
    if os.geteuid() != 0 or not Path("/proc/sys/net/ipv6").is_dir():
        pytest.skip("needs root and IPv6")
    broker = own_broker({"listeners": "PLAINTEXT://:9092", "advertised.listeners": "PLAINTEXT://localhost:9092", "hanzo.http.listener": ":8080"})
    script = 'ip link set lo up && echo 1 > /proc/sys/net/ipv6/bindv6only && exec "$@"'
    command = ["unshare", "--net", "sh", "-c", script, "sh", *broker.command()]
    connect = "import socket, sys; [socket.create_connection((host, int(port)), 5) for port in sys.argv[1:] for host in ('127.0.0.1', '::1')]"
    with Process(command, broker.directory / "own-network.log") as process:
        inside = ["nsenter", "--target", str(process.child.pid), "--net", sys.executable, "-c", connect, "9092", "8080"]
        wait_for(lambda: "ready" in process.tail(), 60, process.tail)
        connected = subprocess.run(inside, capture_output=True, text=True, timeout=30)
        assert connected.returncode == 0, connected.stderr


def test_keys_of_users_are_not_for_every_user_of_the_machine(own_broker):
    """The group keeps its rights: it is whom Kubernetes gives the volume to."""
    broker = own_broker()
    broker.start()
    directory = broker.data / "hanzo-metadata"
    assert directory.stat().st_mode & 0o777 == 0o770 & ~umask()
    broker.stop()
    directory.chmod(0o2775)
    broker.start()
    assert directory.stat().st_mode & 0o7777 == 0o2770
    broker.stop()


def umask() -> int:
    mask = os.umask(0)
    os.umask(mask)
    return mask
