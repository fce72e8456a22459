"""Apache Kafka moves to the production cluster under load, while a leader is killed on each side."""

import itertools
import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient

from lib import isolation
from lib import mirror as m
from lib.apache_kafka import ApacheKafka
from lib.broker import TOOLS, wait_for
from lib.mirror import SECONDS, mirror
from lib.process import CLIENT_JAVA, Process, properties
from lib.zookeeper_kafka import ZooKeeperKafka

SCHEMAS = [tuple(line.split("|", 1)) for line in (Path(__file__).parents[1] / "registry/inputs/moved-schemas.txt").read_text().splitlines()]
SOURCE_SETTINGS = {"log.retention.hours": "720", "log.cleaner.backoff.ms": "200"}
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "500", "min.cleanable.dirty.ratio": "0.01"}
TEAMS = 6


def pytest_generate_tests(metafunc):
    metafunc.parametrize("version", ["3.5.2", "2.8.2", "3.9.2", "kraft"] if metafunc.config.getoption("--long") else ["3.5.2"])


class KRaftKafka(ApacheKafka):
    def client(self) -> dict:
        return {"bootstrap.servers": self.bootstrap}

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.kill()


class Load:
    """Transactions over `usage` and the compacted `profiles`. Every third is aborted."""

    def __init__(self):
        self.committed: list[int] = []
        self._numbers = itertools.count(1)

    @contextmanager
    def running(self, cluster):
        stop = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            self._task = pool.submit(self._run, cluster, stop)
            try:
                yield
            finally:
                stop.set()
            self._task.result()

    def advance(self) -> None:
        goal = len(self.committed) + 20
        wait_for(lambda: len(self.committed) >= goal or self._task.done(), SECONDS, "more transactions commit")
        assert not self._task.done(), self._task.exception()

    def _run(self, cluster, stop: threading.Event) -> None:
        producer = Producer({**cluster.client(), "transactional.id": "load", "compression.type": "lz4", "log_level": 0})
        producer.init_transactions(SECONDS)
        while not stop.wait(0.02):
            number = next(self._numbers)
            producer.begin_transaction()
            try:
                for team in range(TEAMS):
                    producer.produce("usage", f"team-{team} {number}", partition=team % 3, headers={"number": str(number)})
                producer.produce("profiles", str(number) if number % 7 else None, f"user-{number % 10}")
                producer.flush(SECONDS)
                if number % 3:
                    producer.commit_transaction(SECONDS)
                    self.committed.append(number)
                    continue
            except KafkaException as error:
                assert error.args[0].txn_requires_abort(), error
            producer.abort_transaction(SECONDS)

    def usage(self) -> list[str]:
        return sorted(f"team-{team} {number}" for team in range(TEAMS) for number in self.committed)

    def totals(self) -> list[str]:
        sums = list(enumerate(itertools.accumulate(self.committed), 1))
        return sorted(f"team-{team} {count} {total}" for team in range(TEAMS) for count, total in sums)

    def profiles(self) -> dict:
        return {f"user-{number % 10}".encode(): str(number).encode() if number % 7 else None for number in self.committed}


def streams(cluster, directory: Path, login: str = "") -> Process:
    """Kafka Streams with exactly-once. It keeps its local state between the clusters."""
    file = properties(directory / "streams.properties", {
        **dict(line.split("=", 1) for line in login.splitlines()),
        "bootstrap.servers": cluster.bootstrap,
        "application.id": "totals",
        "processing.guarantee": "exactly_once_v2",
        "state.dir": str(directory / "state"),
        "statestore.cache.max.bytes": "0",
        "consumer.session.timeout.ms": "10000",
        "producer.transaction.timeout.ms": "60000",
    })  # fmt: skip
    java = [*CLIENT_JAVA, f"-Djava.io.tmpdir={directory}", f"@{TOOLS}/streams/classpath"]
    return Process([*java, "Totals", file, "usage", "usage-totals", directory], directory / "streams.log")


def bill(cluster, count: int) -> list[str]:
    with m.consumer(cluster, "billing") as member:
        member.subscribe(["usage"])
        read = m.poll(member, count)
        member.commit(asynchronous=False)
    return read


def kill_leader(source) -> None:
    if isinstance(source, KRaftKafka):
        source.kill()
        source.start()
    else:
        source.brokers[AdminClient(source.client()).list_topics("usage", SECONDS).topics["usage"].partitions[0].leader].kill()


def check_registry_is_read_only(target) -> None:
    rest, known = target.rest(), json.loads(SCHEMAS[1][1])
    assert rest.register(known["subject"], known["schema"], "AVRO") == known["id"]
    assert rest.refused("POST", "/subjects/new-value/versions", {"schema": '"long"'})[1] == 42205


def test_records_groups_and_streams_move_without_loss_or_repeats(version, own_production, tmp_path):
    directory, load = tmp_path / "kafka", Load()
    source = KRaftKafka(directory, SOURCE_SETTINGS) if version == "kraft" else ZooKeeperKafka(directory, version, 3, SOURCE_SETTINGS)
    target = own_production(m.mirror_settings(m.write_source_file(tmp_path / "source.properties", source)))
    target.start()
    with source:
        for topic in (("usage", 3), ("usage-totals", 3), ("profiles", 1, COMPACTED), ("_schemas", 1, {"cleanup.policy": "compact"})):
            m.create_topic(source, *topic)
        m.write(source, "_schemas", SCHEMAS)
        with load.running(source):
            with streams(source, tmp_path) as application:
                load.advance()
                wait_for(lambda: m.records(source, "profiles", "read_uncommitted")[0][1] > 0, SECONDS, "Kafka has compacted")
                mirror(target, "start", "--all")
                billed = bill(source, 50)
                application.wait_until(lambda: m.values(source, "usage-totals"), SECONDS, "there are totals")
                m.catch_up(target)
                check_registry_is_read_only(target)
                kill_leader(source)
                load.advance()
                target.kill(killed := target.leader_of("usage"))
                load.advance()
                target.start(killed)
            # Input that the application first sees after the move.
            load.advance()
        mirror(target, "promote", "--all")
        assert set(m.states(target).values()) == {"promoted"}
        for topic in ("usage", "usage-totals"):
            m.assert_equal(source, target, topic)
        assert m.values(target, "usage") != m.values(target, "usage", "read_uncommitted")
        assert {key: value for _, _, key, value, *_ in m.records(target, "profiles")} == load.profiles()
        assert all(topic["records"] and not topic["differences"] for topic in mirror(target, "verify", "usage", "profiles", "_schemas"))

    assert str(720 * 3_600_000) in target.command("topics", "describe", "usage", "--output=json")
    assert target.rest().register("new-value", '"long"', "AVRO") > max(json.loads(value)["id"] for _, value in SCHEMAS)
    with streams(target, tmp_path, target.properties().read_text()) as application:
        with load.running(target):
            load.advance()
        application.wait_until(lambda: len(m.values(target, "usage-totals")) >= len(load.totals()), SECONDS, "every total is committed")
    isolation.wait_until_stable(target.client(), "usage-totals")
    assert sorted(m.values(target, "usage-totals")) == load.totals()
    assert sorted(billed + bill(target, len(load.usage()) - len(billed))) == load.usage()
