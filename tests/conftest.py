"""Which broker the suites talk to, and the rule that it may not complain.

- default: this repository's release binary, started for each test file on free ports;
- `--kafka`: Apache Kafka in its place (the oracle);
- `--bootstrap HOST:PORT`: a broker that runs already. Tests that stop or kill their broker are skipped then.
"""

import itertools
import signal
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from lib import environment, probe
from lib.apache_kafka import ApacheKafka
from lib.broker import Broker, HanzoStream
from lib.console import console_of
from lib.console_cluster import degrade
from lib.object_store import Minio
from lib.production import Deployment, OneNode, ProductionCluster, deployed
from lib.tool_server import stop_shared_server

_topic_numbers = itertools.count(1)


def pytest_addoption(parser):
    group = parser.getgroup("hanzo-stream")
    group.addoption("--bootstrap", metavar="HOST:PORT", help="test a broker that runs already")
    group.addoption("--kafka", action="store_true", help="test Apache Kafka instead of hanzo-stream")
    group.addoption("--long", action="store_true", help="many more rounds of the random tests")
    group.addoption("--record", action="store_true", help="write the transcripts of tests/tools/names anew, with Kafka's own tools")
    group.addoption("--seed", type=int, default=None, help="seed of the random tests (default: a new one, printed)")


def pytest_configure():
    """Programs start with default signals, also under `nohup` or `&`: they inherit an ignored signal, but not a handler."""
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM):
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, lambda *_: None)


@pytest.hookimpl(tryfirst=True)
def pytest_collection():
    """Before test files are imported, and after the lanes have started: each needs the shell's variables for `for_downloads`."""
    environment.isolate()


@pytest.fixture(scope="module", autouse=True)
def _tool_server_per_file():
    yield
    stop_shared_server()


class _RunningElsewhere:
    """A broker that this run did not start."""

    def __init__(self, bootstrap: str):
        self.bootstrap = bootstrap

    def unexpected_complaints(self) -> list[str]:
        return []


def broker_class(config) -> type[Broker]:
    return ApacheKafka if config.getoption("--kafka") else HanzoStream


@pytest.fixture(scope="module")
def shared_broker(request, tmp_path_factory):
    """One broker for all tests of a file, with the file's `BROKER_SETTINGS`, if any."""
    if bootstrap := request.config.getoption("--bootstrap"):
        probe.wait_until_serving(bootstrap, 10)
        yield _RunningElsewhere(bootstrap)
        return
    broker = broker_class(request.config)(tmp_path_factory.mktemp("broker"), getattr(request.module, "BROKER_SETTINGS", None))
    broker.start()
    yield broker
    broker.stop()


@pytest.fixture
def broker(shared_broker):
    """The file's broker; the test fails when it logged a warning or an error meanwhile."""
    before = len(shared_broker.unexpected_complaints())
    yield shared_broker
    complaints = shared_broker.unexpected_complaints()[before:]
    assert not complaints, "the broker complained:\n" + "\n".join(complaints)


@pytest.fixture
def bootstrap(broker) -> str:
    return broker.bootstrap


@pytest.fixture
def own_broker(request, tmp_path):
    """Makes brokers for one test alone: `own_broker(settings, data=, listeners=)`; their logs are looked at afterwards."""
    if request.config.getoption("--bootstrap"):
        pytest.skip("needs a broker of its own")
    brokers: list[Broker] = []

    def make(settings: dict[str, str] | None = None, data: Path | None = None, listeners: dict[str, str] | None = None) -> Broker:
        broker = broker_class(request.config)(tmp_path / f"broker-{len(brokers)}", settings, data, listeners)
        brokers.append(broker)
        return broker

    yield make
    for broker in brokers:
        broker.kill()
        broker.check_secrets()
    complaints = [line for broker in brokers for line in broker.unexpected_complaints()]
    assert not complaints, "the broker complained:\n" + "\n".join(complaints)


def _deployed(request, kind: type[Deployment], directory: Path, settings: dict[str, str] | None):
    if request.config.getoption("--bootstrap") or request.config.getoption("--kafka"):
        pytest.skip("needs brokers of its own")
    return deployed(kind(directory, settings))


def _shared(request, kind: type[Deployment], tmp_path_factory):
    return _deployed(request, kind, tmp_path_factory.mktemp(kind.__name__), getattr(request.module, "BROKER_SETTINGS", None))


def _without_complaints(deployment: Deployment):
    """Starts the brokers that do not run, and fails the test if a broker logs an unexpected warning during it."""
    if stopped := set(deployment.brokers) - set(deployment.running()):
        deployment.start(*stopped)
    before = set(deployment.unexpected_complaints())
    yield deployment
    complaints = [line for line in deployment.unexpected_complaints() if line not in before]
    assert not complaints, "a broker complained:\n" + "\n".join(complaints)


@pytest.fixture(scope="module")
def shared_production(request, tmp_path_factory):
    with _shared(request, ProductionCluster, tmp_path_factory) as cluster:
        cluster.start()
        yield cluster


@pytest.fixture(scope="module")
def degraded(request, tmp_path_factory):
    """The file's production cluster with one broker down (lib/console_cluster.py). Its brokers may log warnings."""
    with _shared(request, ProductionCluster, tmp_path_factory) as cluster:
        degrade(cluster)
        yield cluster


@pytest.fixture(scope="module")
def shared_one_node(request, tmp_path_factory):
    with _shared(request, OneNode, tmp_path_factory) as node:
        node.start()
        yield node
        node.stop()


@pytest.fixture
def production(shared_production):
    """The file's production cluster. The file's `BROKER_SETTINGS`, if any, apply to every broker."""
    yield from _without_complaints(shared_production)


@pytest.fixture(params=["one_node", "production"])
def deployment(request):
    """Runs the test twice: on the file's single node and on its production cluster."""
    yield from _without_complaints(request.getfixturevalue(f"shared_{request.param}"))


@pytest.fixture(scope="module", params=[OneNode, ProductionCluster], ids=["one_node", "one_down"])
def console(request, tmp_path_factory):
    """Runs a file's tests on the console of one node, and of a production cluster. The file fills it, and then calls `degrade()`."""
    with _shared(request, request.param, tmp_path_factory) as deployment:
        deployment.start()
        yield console_of(deployment)


def _own(request, kind: type[Deployment], directory: Path):
    numbers = itertools.count()
    with ExitStack() as stack:
        yield lambda settings=None: stack.enter_context(_deployed(request, kind, directory / f"deployment-{next(numbers)}", settings))


@pytest.fixture
def own_production(request, tmp_path):
    """Makes production clusters for one test, not yet started: `own_production(settings)`."""
    yield from _own(request, ProductionCluster, tmp_path)


@pytest.fixture(params=[OneNode, ProductionCluster], ids=["one_node", "production"])
def own_deployment(request, tmp_path):
    """Like `own_production`, and runs the test on one node too."""
    yield from _own(request, request.param, tmp_path)


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    """The file's S3 server (lib/object_store.py)."""
    with Minio(tmp_path_factory.mktemp("minio")) as server:
        yield server


@pytest.fixture
def topic_name(request):
    """Names no other test of this or an earlier run uses: `topic_name("gzip")`."""
    stem = request.node.originalname.removeprefix("test_")[:40]
    run = f"{time.time_ns() // 1_000_000 % 100_000_000:08d}"

    def name(suffix: str = "events") -> str:
        return f"{stem}-{suffix}-{run}-{next(_topic_numbers)}"

    return name


@pytest.fixture
def seed(request) -> int:
    """The seed of a random test; printed, because a failure shows captured output."""
    value = request.config.getoption("--seed")
    if value is None:
        value = time.time_ns() % 1_000_000_007
    print(f"--seed={value}")
    return value


@pytest.fixture
def long_run(request) -> bool:
    return request.config.getoption("--long")
