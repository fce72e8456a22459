"""The commands of docs/secured-cluster.md, as they stand there, in an empty directory."""

import os
import re
import signal
import ssl
import subprocess
from contextlib import suppress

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
  until hanzo-stream topics describe orders --bootstrap-server 127.0.0.$id:9092 --command-config billing.properties; do sleep 0.2; done
done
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


def test_the_commands_start_a_secured_cluster_that_stores_a_record(tmp_path):
    page = (REPOSITORY / "docs/secured-cluster.md").read_text()
    commands = "".join(re.findall(r"^```sh\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)) + REFUSED
    commands = commands.replace("\necho hello", KNOWN_EVERYWHERE + "echo hello")
    ports = {port: str(free_port()) for port in set(PORTS.findall(commands))}
    # The default of 10 s is for a machine that does nothing else.
    patient = commands.replace("--command-config", "--timeout 60s --command-config")
    script = "set -e\n" + PORTS.sub(lambda port: ports[port[0]], patient)
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("KAFKA_", "HANZO_STREAM_"))}
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/hanzo-stream").symlink_to(release_binary().resolve())
    environment["PATH"] = f"{tmp_path}/bin:{os.environ['PATH']}"
    output = tmp_path / "output"
    with output.open("w") as file:
        bash = ["bash", "-c", script]
        shell = subprocess.Popen(
            bash, cwd=tmp_path, env=environment, stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True
        )
    try:
        status = shell.wait(timeout=240)
        if status == 0:
            check_one_login_for_all_consoles(tmp_path, ports["8080"])
    finally:
        with suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
    printed = output.read_text()
    assert status == 0, printed + "".join(log.read_text() for log in sorted(tmp_path.glob("node-*.log")))
    assert "replication factor 3" in printed and "hello" in printed.splitlines(), printed
    assert "TOPIC_AUTHORIZATION_FAILED" in (tmp_path / "no-acl.txt").read_text()
    assert (tmp_path / "node-1.pem").stat().st_mode & 0o077 == 0
