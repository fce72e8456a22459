"""The `sh` blocks of docs/security.md, as they stand there, in an empty directory."""

import os
import re
import signal
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from lib.broker import REPOSITORY, release_binary, wait_for
from lib.ports import free_port
from lib.proxy import Visitor

PORTS = re.compile(r"\b(9092|9093|9094|8080|8081)\b")
# What the page promises: the registry responds, ACLs apply, and the port for replication admits only nodes.
REFUSED = """
hanzo-stream schemas list --command-config admin.properties
hanzo-stream topics create other --command-config billing.properties 2> no-acl.txt || true
sed -e s/SASL_SSL/SSL/ -e /^sasl/d admin.properties > no-certificate.properties
if hanzo-stream topics list --bootstrap-server 127.0.0.2:9093 --command-config no-certificate.properties; then exit 1; fi
"""
# A reader is slower than the metadata log; a script is not.
KNOWN_EVERYWHERE = """
for id in 1 2 3; do
  until hanzo-stream topics describe orders --bootstrap-server 127.0.0.$id:9092 --command-config {user}.properties; do sleep 0.2; done
done
"""
ADDED_USER = """
echo report | hanzo-stream produce orders --command-config reports.properties
hanzo-stream consume orders --from-beginning -n 2 --command-config reports.properties | grep -x report
"""
RESTART = """
kill $!
wait $!
hanzo-stream server --config node-1.properties 2> node-1-again.log &
until grep -qs ready: node-1-again.log; do sleep 0.2; done
for user in admin billing reports; do hanzo-stream topics list --command-config $user.properties > $user.topics; done
kill $!
wait $!
"""


@pytest.fixture(autouse=True)
def this_binary(request):
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("the commands start this repository's binary")


def check_one_login_for_all_consoles(directory, port: str) -> None:
    """The page's users are declared in a file, so each broker derives their SCRAM credentials with a salt of its own."""
    visitor = Visitor(ssl.create_default_context(cafile=directory / "ca.pem"))
    consoles = [f"https://127.0.0.{node}:{port}" for node in (1, 2, 3)]

    def statuses() -> list[int]:
        visitor.log_in(consoles[0], "admin", (directory / "admin.password").read_text().strip())
        return [visitor.request(f"{console}/api/v1").status for console in consoles]

    wait_for(lambda: statuses() == [200] * 3, 60, statuses, every=0.5)


def commands_of_the_page() -> str:
    page = (REPOSITORY / "docs/security.md").read_text()
    commands = "".join(re.findall(r"^```sh\n(.*?)^```$", page, re.MULTILINE | re.DOTALL))
    commands = commands.replace("\necho hello", KNOWN_EVERYWHERE.format(user="billing") + "echo hello")
    return commands + KNOWN_EVERYWHERE.format(user="reports") + ADDED_USER


def logs(directory: Path) -> str:
    return "".join(log.read_text() for log in sorted(directory.glob("node-*.log")))


@contextmanager
def running(commands: str, directory: Path) -> Iterator[tuple[str, dict[str, str]]]:
    """Runs the commands on free ports, and yields their output and those ports while the nodes still run."""
    ports = {port: str(free_port()) for port in set(PORTS.findall(commands))}
    # The default of 10 s is for a machine that does nothing else.
    patient = commands.replace("--command-config", "--timeout 60s --command-config")
    script = "set -e\n" + PORTS.sub(lambda port: ports[port[0]], patient)
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("KAFKA_", "HANZO_STREAM_"))}
    (directory / "bin").mkdir()
    (directory / "bin/hanzo-stream").symlink_to(release_binary().resolve())
    environment["PATH"] = f"{directory}/bin:{os.environ['PATH']}"
    output = directory / "output"
    with output.open("w") as file:
        bash = ["bash", "-c", script]
        shell = subprocess.Popen(
            bash, cwd=directory, env=environment, stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True
        )
    try:
        assert shell.wait(timeout=240) == 0, output.read_text() + logs(directory)
        yield output.read_text(), ports
    finally:
        with suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)


def test_the_commands_start_a_secured_cluster_that_stores_a_record(tmp_path):
    with running(commands_of_the_page() + REFUSED, tmp_path) as (printed, ports):
        check_one_login_for_all_consoles(tmp_path, ports["8080"])
    assert "replication factor 3" in printed and {"hello", "report"} <= set(printed.splitlines()), printed
    assert "TOPIC_AUTHORIZATION_FAILED" in (tmp_path / "no-acl.txt").read_text()
    assert (tmp_path / "node-1.pem").stat().st_mode & 0o077 == 0


def test_a_single_broker_warns_of_nothing_and_keeps_its_users_over_a_restart(tmp_path):
    commands = re.sub(r"controller.quorum.voters=.*\n.*\n.*\n", "", commands_of_the_page().replace("1 2 3", "1"))
    with running(commands + RESTART, tmp_path) as (printed, _):
        assert {"hello", "report"} <= set(printed.splitlines()), printed
    said = printed + logs(tmp_path)
    assert " WARN " not in said and " ERROR " not in said, said
    for user in ("admin", "billing", "reports"):
        assert "orders" in (tmp_path / f"{user}.topics").read_text()
