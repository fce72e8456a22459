"""The data directories of a three-node cluster of 2ddb31d open whole, after a clean stop and after kill -9.

`cluster-*.tar.xz` hold the directories, and `cluster-*.json` what the release's own binary showed to clients. They were recorded with:

    tests/setup/released
    cd tests && ../.tools/python/bin/python -m released.record_cluster
"""

import json
import subprocess

import pytest

from lib.broker import wait_for
from released.record_cluster import ENDINGS, RELEASE, client_view, produce, three_nodes


@pytest.mark.parametrize("ending", ENDINGS)
def test_the_directories_of_a_cluster_open_whole(tmp_path, ending):
    subprocess.run(["tar", "--extract", "--file", RELEASE / f"cluster-{ending}.tar.xz", "-C", tmp_path], check=True)
    expected = json.loads((RELEASE / f"cluster-{ending}.json").read_text())
    with three_nodes(tmp_path) as cluster:
        assert client_view(cluster) == expected

        # The other replicas are complete too, and accept records.
        leader = cluster.leader_of("orders")
        cluster.brokers.pop(leader).stop()
        wait_for(lambda: leader not in cluster.admin().list_topics(timeout=20).brokers, 30, "the stopped broker is fenced")
        assert client_view(cluster) == expected
        produce(cluster, "orders", "lz4")
        cluster.stop()
