"""The data directories of a three-node cluster of each release open whole, after a clean stop and after kill -9.

`cluster-*.tar.xz` hold the directories, and `cluster-*.json` what the release's own binary showed to clients. They were recorded with:

    tests/setup/released COMMIT
    cd tests && ../.tools/python/bin/python -m released.record_cluster COMMIT
"""

import pytest

from lib import released
from lib.broker import wait_for
from released.record_cluster import ENDINGS, client_view, produce, three_nodes

RECORDINGS = [recording for ending in ENDINGS for recording in released.having(f"cluster-{ending}")]


@pytest.mark.parametrize("recording", RECORDINGS, ids=lambda recording: f"{recording.parent.name}-{recording.name}")
def test_the_directories_of_a_cluster_open_whole(tmp_path, recording):
    expected = released.load(recording, tmp_path)
    with three_nodes(tmp_path) as cluster:
        assert client_view(cluster) == expected
        assert released.is_migrated(cluster.brokers[1].bootstrap)

        # The other replicas are complete too, and accept records.
        leader = cluster.leader_of("orders")
        cluster.brokers.pop(leader).stop()
        wait_for(lambda: leader not in cluster.admin().list_topics(timeout=20).brokers, 30, "the stopped broker is fenced")
        assert client_view(cluster) == expected
        produce(cluster, "orders", "lz4")
        cluster.stop()
