"""The README's cluster on one machine, in a network of its own because its ports are fixed."""

import os
import subprocess

from lib.broker import REPOSITORY, release_binary

SESSION = """
set -eu
ip link set lo up
deploy/three-brokers >started &
cluster=$!
trap 'kill $cluster; wait' EXIT
hanzo() { "$HANZO_STREAM_BINARY" "$@" --bootstrap-server localhost:9092,localhost:9192,localhost:9292; }
until hanzo cluster status | grep '^brokers *3:'; do sleep 0.2; done
until grep '^broker 2' started; do sleep 0.1; done
hanzo topics create orders --partitions 3
echo before | hanzo produce orders
kill -9 "$(sed -n 's/^broker 2: .* process \\([0-9]*\\),.*/\\1/p' started)"
echo after | hanzo produce orders
hanzo consume orders --from-beginning -n 2 | sort
deploy/three-brokers 2 &
again=$!
hanzo cluster status --wait
kill $again
wait $again
"""


def test_the_cluster_of_the_readme_outlives_a_broker(tmp_path):
    variables = {**os.environ, "HANZO_STREAM_BINARY": str(release_binary()), "DATA": str(tmp_path / "data")}
    script = SESSION.replace("started", str(tmp_path / "started"))
    command = ["unshare", "--net", "bash", "-c", script]
    done = subprocess.run(command, check=False, cwd=REPOSITORY, env=variables, capture_output=True, text=True, timeout=150)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "after\nbefore\n" in done.stdout, done.stdout + done.stderr


BESIDE_A_SERVER = """
ip link set lo up
"$HANZO_STREAM_BINARY" server --data-dir "$DATA/single" 2>/dev/null &
trap "kill $!; wait" EXIT
until curl --silent --fail --output /dev/null localhost:8080/readyz; do sleep 0.1; done
timeout 30 deploy/three-brokers 3 2 1
status=$?
curl --silent localhost:8280/healthz
exit $status
"""


def test_a_taken_port_is_an_error_and_leaves_no_broker_running(tmp_path):
    variables = {**os.environ, "HANZO_STREAM_BINARY": str(release_binary()), "DATA": str(tmp_path)}
    command = ["unshare", "--net", "bash", "-c", BESIDE_A_SERVER]
    done = subprocess.run(command, check=False, cwd=REPOSITORY, env=variables, capture_output=True, text=True, timeout=150)
    assert (done.returncode, done.stdout) == (2, ""), done.stderr
    assert "broker 1 did not start" in done.stderr and "cannot listen on PLAINTEXT://localhost:9092" in done.stderr
