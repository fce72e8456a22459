"""The ten commands of docs/security.md, as they stand there, in an empty directory."""

import os
import re
import subprocess

import pytest

from lib.broker import REPOSITORY, release_binary
from lib.ports import free_port

HEADING = "## Quick start: TLS and passwords\n"
# The broker is stopped and started with the same command: everybody can still log in.
AGAIN = """
kill $! && wait $! || true
hanzo-stream server --config server.properties &
for user in admin billing; do hanzo-stream topics list --command-config $user.properties --timeout 20s > $user.topics; done
"""


@pytest.fixture(autouse=True)
def this_binary(request):
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("the commands start this repository's binary")


def test_the_commands_lead_to_a_record_that_a_user_wrote_and_read(tmp_path):
    section = (REPOSITORY / "docs/security.md").read_text().split(HEADING)[1]
    block = re.search(r"```\n(.*?)\n```", section, re.DOTALL).group(1)
    assert len(block.split("\n\n")) == 10
    clean = {name: value for name, value in os.environ.items() if not name.startswith("KAFKA_")}
    path = f"{release_binary().parent.resolve()}:{os.environ['PATH']}"
    # Metrics and the schema registry would take ports that others have.
    environment = clean | {"PATH": path, "KAFKA_CFG_HANZO_HTTP_LISTENER": "", "KAFKA_CFG_HANZO_REGISTRY_LISTENER": f"localhost:{free_port()}"}
    script = "set -e\ntrap 'kill $! && wait $!' EXIT\n" + block.replace("9093", str(free_port())) + AGAIN
    done = subprocess.run(["bash", "-c", script], cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=180)
    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines()[-1] == "hello", done.stdout
    assert " WARN " not in done.stderr and " ERROR " not in done.stderr, done.stderr
    for user in ("admin", "billing"):
        assert "llm_usage" in (tmp_path / f"{user}.topics").read_text()
    assert (tmp_path / "broker.pem").stat().st_mode & 0o077 == 0
