import pytest

from lib.cluster import Cluster

# A broker that stands still for a test is not taken for dead; one whose process is gone is, all the same.
SHARED = {"broker.session.timeout.ms": "60000", "offsets.topic.num.partitions": "6"}


@pytest.fixture(scope="module")
def three_brokers(request, tmp_path_factory):
    if request.config.getoption("--bootstrap") or request.config.getoption("--kafka"):
        pytest.skip("needs brokers of its own")
    cluster = Cluster(tmp_path_factory.mktemp("shared-cluster"), settings=SHARED)
    cluster.start()
    yield cluster
    try:
        cluster.stop()
    finally:
        cluster.kill()


@pytest.fixture
def shared_cluster(three_brokers):
    """The same three brokers for the tests of a file; all of them run when a test begins."""
    ended = [number for number, broker in three_brokers.brokers.items() if not broker.is_alive()]
    if ended:
        three_brokers.start(*ended)
    return three_brokers


@pytest.fixture
def own_cluster(request, tmp_path):
    """Makes clusters for one test alone; every broker that runs at the end has to stop in order."""
    if request.config.getoption("--bootstrap") or request.config.getoption("--kafka"):
        pytest.skip("needs brokers of its own")
    clusters: list[Cluster] = []

    def make(**options) -> Cluster:
        clusters.append(Cluster(tmp_path / f"cluster-{len(clusters)}", **options))
        return clusters[-1]

    yield make
    try:
        for cluster in clusters:
            cluster.stop()
    finally:
        for cluster in clusters:
            cluster.kill()
