"""Apache Kafka with ZooKeeper (tests/setup/kafka-zookeeper): the cluster that a team migrates from."""

from contextlib import suppress
from pathlib import Path

from lib import probe
from lib.broker import TOOLS, Broker, wait_for
from lib.ports import free_port
from lib.process import JAVA, Process, properties


class _Node(Broker):
    java: list[str]

    def command(self) -> list[str]:
        settings = {"listeners": f"PLAINTEXT://{self.bootstrap}", "log.dirs": str(self.data), **self.settings}
        return [*self.java, "kafka.Kafka", str(properties(self.directory / "server.properties", settings))]


class ZooKeeperKafka:
    """`with ZooKeeperKafka(...)` starts ZooKeeper and the brokers, and kills them afterwards."""

    def __init__(self, directory: Path, version: str, count: int, settings: dict[str, str] | None = None):
        self.directory = directory
        self._port = free_port()
        self._java = [*JAVA, "-Xmx256M", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", f"@{TOOLS}/kafka-{version}/classpath"]
        shared = {
            "zookeeper.connect": f"127.0.0.1:{self._port}",
            "zookeeper.connection.timeout.ms": "120000",
            "zookeeper.session.timeout.ms": "10000",
            "default.replication.factor": str(count),
            "offsets.topic.replication.factor": str(count),
            "offsets.topic.num.partitions": "4",
            "transaction.state.log.replication.factor": str(count),
            "transaction.state.log.num.partitions": "4",
            "transaction.state.log.min.isr": "1",
            "group.initial.rebalance.delay.ms": "0",
            "log.cleaner.dedupe.buffer.size": str(4 << 20),
            **(settings or {}),
        }
        self.brokers = {n: _Node(directory / f"kafka-{n}", {**shared, "broker.id": str(n)}) for n in range(1, count + 1)}
        self.bootstrap = ",".join(broker.bootstrap for broker in self.brokers.values())

    def __enter__(self):
        address = {"clientPortAddress": "127.0.0.1", "clientPort": str(self._port), "admin.enableServer": "false"}
        file = properties(self.directory / "zoo.properties", {**address, "dataDir": str(self.directory / "zoo"), "tickTime": "1000"})
        self._zookeeper = Process([*self._java, "org.apache.zookeeper.server.quorum.QuorumPeerMain", file], self.directory / "zoo.log")
        try:
            # The others register once there is a controller.
            first, *others = self.brokers.values()
            self._start([first])
            self._start(others)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for process in (*self.brokers.values(), self._zookeeper):
            process.kill()

    def _start(self, brokers: list[_Node]) -> None:
        for broker in brokers:
            broker.java = self._java
            broker.launch()
        launched = [broker for broker in self.brokers.values() if broker.process]

        def known_brokers(broker: _Node) -> int:
            assert broker.is_alive(), broker.log_tail()
            with suppress(OSError):
                return probe.brokers_in_metadata(broker.bootstrap, 30)
            return 0

        def views() -> list[int]:
            return [known_brokers(broker) for broker in launched]

        wait_for(lambda: set(views()) == {len(launched)}, 180, lambda: f"the brokers know each other: {views()}", every=0.2)

    def client(self) -> dict:
        return {"bootstrap.servers": self.bootstrap}
