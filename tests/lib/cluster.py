"""Several brokers of one cluster, each a process of its own on ports of its own."""

import itertools
import signal
import ssl
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

from confluent_kafka.admin import AdminClient, NewTopic

from lib.broker import HanzoStream, release_binary, wait_for
from lib.hosts import Hosts
from lib.wire import Connection

_clusters = itertools.count(1)
_CLUSTER_AUTHORIZATION_FAILED = 31
_QUORUM = [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]

# A command with one of these words may change metadata.
_CHANGES = {"add", "alter", "apply", "create", "delete", "elect-leaders", "execute", "forget", "reassign", "remove", "upgrade"}


class Cluster:
    tls: ssl.SSLContext | None = None

    def __init__(
        self,
        directory: Path,
        count: int = 3,
        settings: dict[str, str] | None = None,
        listeners: dict[str, str] | None = None,
        hosts: Hosts | None = None,
        kind: Callable[[int], type[HanzoStream]] = lambda number: HanzoStream,
    ):
        self.brokers: dict[int, HanzoStream] = {}
        self._frozen: set[int] = set()
        # Brokers that run, but that the test has made unreachable for `connect`. The barrier leaves them out.
        self.unreachable: set[int] = set()
        name = f"cluster-of-the-tests-{next(_clusters)}"
        for number in range(1, count + 1):
            own = {"node.id": str(number), "hanzo.cluster.id": name, **(settings or {})}
            if number > 1:
                # A large machine has several fetchers for each leader, and a small one has one. A cluster here has both.
                own.setdefault("num.replica.fetchers", str(min(number, 3)))
            self.brokers[number] = broker = kind(number)(directory / f"node-{number}", own, listeners=listeners)
            broker.seconds_to_start = max(broker.seconds_to_start, 60)
            if hosts:
                # Not `ip netns exec`: its mount namespace would keep every disk mounted, also one that loses power.
                broker.host, broker.prefix = hosts.address(number), ("nsenter", f"--net=/run/netns/{hosts.host(number)}")
        voters = ",".join(f"{number}@{broker.host}:{broker.controller_port}" for number, broker in self.brokers.items())
        for broker in self.brokers.values():
            broker.settings.setdefault("controller.quorum.voters", voters)

    @property
    def bootstrap(self) -> str:
        return ",".join(broker.bootstrap for broker in self.brokers.values())

    def start(self, *numbers: int) -> None:
        """Starts these brokers, or all: a majority needs several at the same time."""
        numbers = numbers or tuple(self.brokers)
        new = {number for number in numbers if self.brokers[number].process is None}
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda number: self.brokers[number].start(), numbers))
        listed = self.brokers[min(numbers)].settings.get("controller.quorum.voters", "").split(",")
        if len(listed) > 1 and any(map(self._is_broker, numbers)) and (voters := {int(voter.partition("@")[0]) for voter in listed}) <= new:
            # A new cluster serves while its first node is still the only voter, and would not survive the loss of that node.
            self.wait_for_quorum(*voters)
        self._sync_if_possible()

    def wait_for_quorum(self, *voters: int) -> None:
        """Until exactly these nodes vote, and each has the whole metadata log: any one of three may fail then."""
        asked = min(filter(self._is_broker, self._responsive()), key=lambda number: number not in voters)
        seen = None

        def is_complete() -> bool:
            nonlocal seen
            with self.connect(asked) as connection:
                seen = connection.ask("DescribeQuorum", 0, topics=_QUORUM)
            if seen.error_code == _CLUSTER_AUTHORIZATION_FAILED:
                return True  # the test's own ACLs hide it
            quorum = seen.topics[0].partitions[0]
            ends = sorted((voter.replica_id, voter.log_end_offset) for voter in quorum.current_voters)
            return quorum.error_code == 0 and ends == [(voter, quorum.high_watermark) for voter in sorted(voters)]

        wait_for(is_complete, 60, lambda: f"the voters {voters} have caught up: {seen}", every=0.02)
        self.sync()

    def sync(self, seconds: float = 60) -> None:
        """The metadata barrier: waits until every broker that serves has applied all earlier changes, and raises otherwise.

        Every method here that changes metadata ends with it. A test calls it after a change by a client of its own.
        """
        if len(self.brokers) == 1:
            return
        responses: dict[int, int | OSError] = {}

        def ask_all(request: Callable[[int], int]) -> list[int | OSError]:
            responses.clear()
            for number in filter(self._is_broker, sorted(set(self._responsive()) - self.unreachable)):
                try:
                    responses[number] = request(number)
                except OSError as error:
                    # A broker that was only launched does not listen before it has caught up.
                    if self.brokers[number].has_served or not isinstance(error, ConnectionRefusedError):
                        responses[number] = error
            return list(responses.values())

        def have_controller() -> bool:
            return all(code in (0, _CLUSTER_AUTHORIZATION_FAILED) for code in ask_all(self._elect_nothing))

        wait_for(have_controller, seconds, lambda: f"every broker reaches the controller; error codes: {responses}", every=0.02)
        if _CLUSTER_AUTHORIZATION_FAILED not in responses.values():
            return
        # The test's ACLs deny the election. The broker that acknowledged a change has applied it, so the others must get as far.
        newest = max(map(self.metadata_offset, list(responses)))

        def have_caught_up() -> bool:
            return all(isinstance(offset, int) and offset >= newest for offset in ask_all(self.metadata_offset))

        wait_for(have_caught_up, seconds, lambda: f"every broker has metadata offset {newest}: {responses}", every=0.02)

    def _elect_nothing(self, number: int) -> int:
        """A broker responds to a change once it has applied all earlier ones, even if the change is empty."""
        with self.connect(number) as connection:
            return connection.ask("ElectLeaders", 2, election_type=0, topic_partitions=[], timeout_ms=20_000).error_code

    def metadata_offset(self, number: int) -> int:
        """How far the broker has applied the metadata log. Needs no login and no permission."""
        with Connection(self.brokers[number].bootstrap, 30, self.tls) as connection:
            return connection.ask("ApiVersions", 3, client_software_name="tests", client_software_version="1").finalized_features_epoch

    def _sync_if_possible(self) -> None:
        """For methods that also work while the test has stopped most voters. No metadata can change then."""
        running = self._responsive()
        listed = [self.brokers[number].settings.get("controller.quorum.voters", "") for number in running]
        voters = {int(voter.partition("@")[0]) for voters in listed for voter in voters.split(",") if voter}
        if 2 * len(voters.intersection(running)) > len(voters):
            self.sync()

    def _responsive(self) -> list[int]:
        return [number for number, broker in self.brokers.items() if broker.is_alive() and number not in self._frozen]

    def _is_broker(self, number: int) -> bool:
        return self.brokers[number].settings.get("process.roles") != "controller"

    def kill(self, *numbers: int) -> None:
        for number in numbers or self.brokers:
            self.brokers[number].kill()

    @contextmanager
    def frozen(self, number: int) -> Iterator[None]:
        """The process of this broker stands still, and keeps its connections."""
        process = self.brokers[number].process
        self._frozen.add(number)
        process.send_signal(signal.SIGSTOP)

        def stands_still() -> bool:
            """Every thread: on a busy machine some go on for a while."""
            with suppress(OSError):  # of one that ends just now
                threads = Path(f"/proc/{process.pid}/task").glob("*/stat")
                return all(thread.read_text().rpartition(") ")[2].startswith("T") for thread in threads)
            return False

        try:
            wait_for(stands_still, 30, f"broker {number} stands still", every=0.001)
            yield
        finally:
            process.send_signal(signal.SIGCONT)
            self._frozen.discard(number)

    def stop(self) -> None:
        """SIGTERM to all at the same time; each must end in order."""
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda broker: broker.stop(), self.brokers.values()))

    def command(self, *arguments: str, broker: int | None = None) -> str:
        """What `hanzo-stream` prints that is asked of this broker, or of any. Every broker knows what it has changed."""
        done = self._run(arguments, broker)
        assert done.returncode == 0, f"{arguments}: {done.stdout}{done.stderr}"
        self._sync_if_possible()
        return done.stdout

    def refusal(self, *arguments: str, broker: int | None = None) -> str:
        """Why `hanzo-stream` does not do that."""
        done = self.run(*arguments, broker=broker)
        assert done.returncode == 1, f"{arguments}: {done.returncode} {done.stdout}{done.stderr}"
        return done.stderr

    def run(self, *arguments: str, broker: int | None = None, **options) -> subprocess.CompletedProcess[str]:
        """All that `hanzo-stream` says, whatever its exit status. If it succeeds with a change, every broker knows that."""
        done = self._run(arguments, broker, **options)
        if done.returncode == 0 and _CHANGES & {str(word).removeprefix("--") for word in arguments}:
            self._sync_if_possible()
        return done

    def _run(self, arguments: tuple[str, ...], broker: int | None) -> subprocess.CompletedProcess[str]:
        bootstrap = self.brokers[broker].bootstrap if broker else self.bootstrap
        command = [release_binary(), *arguments, "--bootstrap-server", bootstrap]
        return subprocess.run(command, check=False, capture_output=True, text=True, timeout=120)

    def connect(self, broker: int) -> Connection:
        return Connection(self.brokers[broker].bootstrap, timeout=30)

    def admin(self) -> AdminClient:
        return AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0})

    def create_topic(self, name: str, partitions: int, replicas: int = 3, config: dict[str, str] | None = None) -> str:
        admin = self.admin()
        wait_for(lambda: len(admin.list_topics(timeout=20).brokers) >= replicas, 30, f"{replicas} brokers serve")
        admin.create_topics([NewTopic(name, partitions, replicas, config=config or {})])[name].result(60)
        self.sync()
        return name

    def partitions(self, topic: str):
        """What the cluster says of each partition: leader, replicas, in-sync replicas. Never older than an earlier result."""
        self._sync_if_possible()
        return self.admin().list_topics(topic, timeout=20).topics[topic].partitions

    def leader_of(self, topic: str, partition: int = 0) -> int:
        def find() -> int:
            found = self.partitions(topic).get(partition)
            return max(found.leader, 0) if found else 0

        return wait_for(find, 60, f"{topic}-{partition} has a leader")

    def lead(self, topic: str, number: int) -> None:
        """Has this replica lead the only partition of a topic. No other broker is asked."""
        with self.connect(number) as connection:
            partitions = wait_for(lambda: connection.ask("Metadata", 12, topics=[{"name": topic}]).topics[0].partitions, 30, "the topic is known")
            replicas = sorted(partitions[0].replica_nodes, key=lambda replica: replica != number)
            wanted = [{"name": topic, "partitions": [{"partition_index": 0, "replicas": replicas}]}]
            answer = connection.ask("AlterPartitionReassignments", 0, timeout_ms=30_000, topics=wanted)
            assert (answer.error_code, answer.responses[0].partitions[0].error_code) == (0, 0), answer
        self.command("cluster", "elect-leaders", "--topic", topic, broker=number)

    def controller(self) -> int:
        """The active controller."""
        self._sync_if_possible()
        return wait_for(lambda: max(self.admin().list_topics(timeout=20).controller_id, 0), 30, "there is a controller")

    def wait_until_appended(self, topic: str, number: int, value: bytes) -> None:
        """The log of this replica of the topic's only partition has the value, committed or not."""
        logs = self.brokers[number].data

        def has_value() -> bool:
            with suppress(FileNotFoundError):  # of a log that is being replaced
                return any(value in log.read_bytes() for log in logs.glob(f"{topic}-0/*.log"))
            return False

        wait_for(has_value, 60, f"broker {number} has {value}")

    def wait_until_in_sync(self, topic: str, replicas: int = 3, seconds: float = 60) -> None:
        """Every in-sync replica says so, and names the same leaders: one that was cut off says for a while what was true before."""

        def are_in_sync() -> bool:
            known = {index: (partition.leader, sorted(partition.isrs)) for index, partition in self.partitions(topic).items()}
            in_sync = {number for _, isr in known.values() for number in isr}
            with suppress(OSError):  # of one that does not answer
                return {len(isr) for _, isr in known.values()} == {replicas} and all(self._view(one, topic) == known for one in in_sync)
            return False

        wait_for(are_in_sync, seconds, lambda: f"{replicas} replicas in sync: {self.partitions(topic)}")

    def _view(self, number: int, topic: str) -> dict[int, tuple[int, list[int]]]:
        """The leader and the in-sync replicas of each partition, as this broker knows them."""
        with Connection(self.brokers[number].bootstrap, timeout=5) as connection:
            partitions = connection.ask("Metadata", 12, topics=[{"name": topic}]).topics[0].partitions
        return {partition.partition_index: (partition.leader_id, sorted(partition.isr_nodes)) for partition in partitions}
