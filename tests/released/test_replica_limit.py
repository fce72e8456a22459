"""On the data of 0.8.0, `hanzo.replicas.max` takes effect at the first start."""

import subprocess

from lib import released
from lib.broker import release_binary


def test_the_limit_applies_after_the_migration(own_broker, tmp_path):
    released.unpack(released.RELEASES / "c69edbb", tmp_path / "data")
    broker = own_broker(released.SETTINGS | {"hanzo.replicas.max": "2"}, data=tmp_path / "data")
    broker.expect_complaint("its limit is 2")
    broker.start()

    def run(*arguments: str) -> subprocess.CompletedProcess[str]:
        command = [release_binary(), *arguments, "--bootstrap-server", broker.bootstrap]
        return subprocess.run(command, check=False, capture_output=True, text=True, timeout=120)

    # A broker that is above its limit starts, and says so.
    assert any("its limit is 2" in line for line in broker.log_lines())
    assert "replica-limit" in run("cluster", "status", "--output", "json").stdout
    assert "its limit is 2" in run("topics", "create", "one-more").stderr
