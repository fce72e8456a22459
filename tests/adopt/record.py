"""Records the fixtures: the data directory of a real Apache Kafka node, and what clients saw in it.

    ../.tools/python/bin/python adopt/record.py 3.7.2 4.3.1 4.4.0
    ../.tools/python/bin/python adopt/record.py 4.4.0-first-seconds 4.4.0-first-minute

4.4.0 is what the suites install; another version is resolved into .tools/kafka-VERSION first. `fixtures/kafka-NAME.json`
is what a broker that adopted the directory must say too. Kafka said it itself: just before it was stopped, or, where it
was killed soon after its first start, when it was started on a copy of what it had left.
"""

import json
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterable
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding, AclOperation, AclPermissionType, AdminClient, NewTopic, ResourcePatternType, ResourceType, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion,
)  # fmt: skip

from lib import seen
from lib.broker import TOOLS, wait_for
from lib.environment import for_downloads
from lib.ports import free_port

HERE = Path(__file__).resolve().parent
FIXTURES = HERE / "fixtures"
CLUSTER_ID = "YWRvcHRlZC1jbHVzdGVyMQ"
NODE_ID = 3
USERS = {"alice": "alice-password", "bob": "bob-password"}
ADMIN = ("admin", "admin-password")
SECONDS = 30
# What tests/setup/kafka installs.
INSTALLED = "4.4.0"
# Killed so many seconds after it first served: Kafka writes its checkpoint files after 5 and after 60 seconds.
YOUNG = {"first-seconds": 0, "first-minute": 65}


def jars(version: str) -> str:
    home = TOOLS / ("kafka" if version == INSTALLED else f"kafka-{version}")
    if not (home / "lib").exists():
        pom = HERE.parent / "setup" / "kafka" / "pom.xml"
        subprocess.run(
            ["mvn", "--batch-mode", "--quiet", "--file", pom, f"-Dkafka.version={version}", "dependency:copy-dependencies", f"-DoutputDirectory={home}/lib"],
            check=True, env=for_downloads(), stdin=subprocess.DEVNULL,
        )  # fmt: skip
    return ":".join(str(jar) for jar in sorted((home / "lib").glob("*.jar")))


def settings(data: Path, port: int, controller_port: int) -> dict[str, str]:
    login = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{ADMIN[0]}" password="{ADMIN[1]}";'
    return {
        "process.roles": "broker,controller",
        "node.id": str(NODE_ID),
        "controller.quorum.voters": f"{NODE_ID}@127.0.0.1:{controller_port}",
        "listeners": f"CLIENTS://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}",
        "advertised.listeners": f"CLIENTS://127.0.0.1:{port}",
        "listener.security.protocol.map": "CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "CLIENTS",
        "controller.listener.names": "CONTROLLER",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512",
        "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-256",
        "listener.name.clients.scram-sha-256.sasl.jaas.config": login,
        "listener.name.clients.scram-sha-512.sasl.jaas.config": login,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": f"User:{ADMIN[0]};User:ANONYMOUS",
        "log.dirs": str(data),
        "offsets.topic.replication.factor": "1",
        "offsets.topic.num.partitions": "4",
        "transaction.state.log.replication.factor": "1",
        "transaction.state.log.min.isr": "1",
        "transaction.state.log.num.partitions": "2",
        "group.initial.rebalance.delay.ms": "0",
        "log.index.size.max.bytes": "65536",
        "log.cleaner.backoff.ms": "300",
        # A snapshot with records after it.
        "metadata.log.max.record.bytes.between.snapshots": "6000",
    }


def java(version: str, *arguments: str, **options):
    log4j = f"-Dlog4j2.configurationFile={TOOLS}/kafka/log4j2.properties"
    return subprocess.Popen(["java", "-Xmx512M", log4j, "-cp", jars(version), *arguments], stdin=subprocess.DEVNULL, **options)


def login(port: int, user: str = ADMIN[0], password: str = ADMIN[1], mechanism: str = "SCRAM-SHA-256") -> dict[str, object]:
    return {
        "bootstrap.servers": f"127.0.0.1:{port}", "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism,
        "sasl.username": user, "sasl.password": password, "log_level": 0,
    }  # fmt: skip


def finish(futures) -> None:
    for future in futures.values():
        future.result(SECONDS)


def fill_topics(admin: AdminClient, port: int) -> None:
    quick = {"segment.ms": "400", "min.cleanable.dirty.ratio": "0.01", "max.compaction.lag.ms": "600", "delete.retention.ms": "86400000"}
    finish(admin.create_topics([
        NewTopic("orders", 3, 1, config={"retention.ms": "-1", "max.message.bytes": "500000"}),
        NewTopic("latest", 1, 1, config={"cleanup.policy": "compact", **quick}),
        NewTopic("ledger", 2, 1),
        NewTopic("numbers", 1, 1, config={"segment.ms": "300"}),
        NewTopic("trimmed", 1, 1),
        NewTopic("gone", 2, 1),
        NewTopic("again", 1, 1),
    ]))  # fmt: skip
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        producer = Producer({**login(port), "compression.type": codec, "linger.ms": 50})
        for number in range(30):
            headers = [("codec", codec.encode()), ("number", str(number).encode())]
            producer.produce("orders", key=f"order-{number}", value=f"{codec} {number} " * 4, headers=headers, partition=number % 3, timestamp=1_700_000_000_000 + number)
        producer.flush(SECONDS)
    producer = Producer({**login(port), "enable.idempotence": True, "linger.ms": 20})
    for number in range(600):
        producer.produce("numbers", key=str(number), value=f"number {number} " + "x" * 40)
        if number % 100 == 99:
            producer.flush(SECONDS)
            time.sleep(0.4)
    for number in range(40):
        producer.produce("trimmed", value=f"trimmed {number}")
        producer.produce("again", value=f"before the deletion {number}")
        producer.produce("gone", value=f"gone {number}")
        producer.flush(SECONDS)
    for round_ in range(6):
        for key in range(5):
            deleted = round_ == 5 and key == 4
            producer.produce("latest", key=f"key-{key}", value=None if deleted else f"value {round_} of {key}")
        producer.flush(SECONDS)
        time.sleep(0.5)
    finish(admin.delete_records([TopicPartition("trimmed", 0, 25)]))
    finish(admin.delete_topics(["gone", "again"]))
    time.sleep(1)
    finish(admin.create_topics([NewTopic("again", 1, 1)]))
    time.sleep(1)
    producer.produce("again", value="after the deletion")
    producer.flush(SECONDS)


def fill_transactions(port: int) -> None:
    producer = Producer({**login(port), "transactional.id": "ledger-writer"})
    producer.init_transactions(SECONDS)
    for number in range(8):
        producer.begin_transaction()
        for partition in (0, 1):
            producer.produce("ledger", value=f"entry {number}.{partition}", partition=partition)
        producer.flush(SECONDS)
        if number % 3 == 2:
            producer.abort_transaction(SECONDS)
        else:
            producer.commit_transaction(SECONDS)


def fill_security(admin: AdminClient) -> None:
    mechanisms = {"alice": [ScramMechanism.SCRAM_SHA_256], "bob": [ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512]}
    for user, password in USERS.items():
        changes = [UserScramCredentialUpsertion(user, ScramCredentialInfo(mechanism, 4096), password.encode()) for mechanism in mechanisms[user]]
        for change in changes:
            finish(admin.alter_user_scram_credentials([change]))
    acl = lambda kind, name, pattern, who, operation, permission: AclBinding(kind, name, pattern, who, "*", operation, permission)  # noqa: E731
    literal, prefixed, allow, deny = ResourcePatternType.LITERAL, ResourcePatternType.PREFIXED, AclPermissionType.ALLOW, AclPermissionType.DENY
    finish(admin.create_acls([
        acl(ResourceType.TOPIC, "orders", literal, "User:alice", AclOperation.READ, allow),
        acl(ResourceType.TOPIC, "orders", literal, "User:alice", AclOperation.WRITE, allow),
        acl(ResourceType.GROUP, "bill", prefixed, "User:alice", AclOperation.READ, allow),
        acl(ResourceType.TOPIC, "l", prefixed, "User:bob", AclOperation.ALL, allow),
        acl(ResourceType.TOPIC, "ledger", literal, "User:bob", AclOperation.WRITE, deny),
    ]))  # fmt: skip


def fill_configs(port: int, directory: Path) -> None:
    client = directory / "admin.properties"
    client.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=org.apache.kafka.common.security.scram."
        f'ScramLoginModule required username="{ADMIN[0]}" password="{ADMIN[1]}";\n'
    )
    rates = "producer_byte_rate=5000000,request_percentage=150"
    changes = (
        (rates, ["--entity-type", "users", "--entity-name", "alice"]),
        (rates, ["--entity-type", "clients", "--entity-default"]),
        ("message.max.bytes=2000000", ["--entity-type", "brokers", "--entity-default"]),
    )
    for change, entity in changes:
        tool = java(INSTALLED, "org.apache.kafka.tools.ConfigCommand", "--bootstrap-server", f"127.0.0.1:{port}", "--command-config", str(client),
                    "--alter", "--add-config", change, *entity)  # fmt: skip
        assert tool.wait(60) == 0, "kafka-configs failed"


def commit(port: int, group: str, offsets: list[TopicPartition]) -> None:
    consumer = Consumer({**login(port), "group.id": group})
    consumer.commit(offsets=offsets, asynchronous=False)
    consumer.close()


def run_group(port: int, group: str, topics: list[str], seconds: float) -> threading.Event:
    """Members that still run when Kafka stops."""
    stop, ready = threading.Event(), threading.Barrier(3)

    def member():
        consumer = Consumer({**login(port), "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False})
        consumer.subscribe(topics)
        seen, waited = 0, False
        deadline = time.monotonic() + seconds
        while not stop.is_set():
            message = consumer.poll(0.1)
            if message is not None and message.error() is None:
                seen += 1
                consumer.commit(message, asynchronous=False)
            if not waited and (time.monotonic() > deadline):
                waited = True
                ready.wait()
        # Not closed: a member of a running group, as Kafka's stop finds it.

    for _ in range(2):
        threading.Thread(target=member, daemon=True).start()
    ready.wait()
    return stop


def observe(port: int) -> dict:
    """What clients see: what the recording and the test compare."""
    return seen.cluster(login(port), secured=True)


def start(version: str, directory: Path, groups: Iterable[str] = ()) -> tuple[subprocess.Popen, int]:
    """Serves, and knows `groups` again: Kafka leaves out of its list, without an error, what it has not loaded yet."""
    port, controller_port = free_port(), free_port()
    properties = directory / "server.properties"
    properties.write_text("".join(f"{key}={value}\n" for key, value in settings(directory / "data", port, controller_port).items()))
    if not (directory / "data").exists():
        scram = f"SCRAM-SHA-256=[name={ADMIN[0]},password={ADMIN[1]}]"
        tool = java(version, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", str(properties), "--add-scram", scram)
        assert tool.wait(60) == 0, "kafka-storage failed"
    process = java(version, "kafka.Kafka", str(properties))

    def serves():
        assert process.poll() is None, "Kafka ended"
        try:
            return AdminClient(login(port)).list_topics(timeout=2)
        except Exception:
            return None

    wait_for(serves, 90, "Kafka serves")
    admin, listed = AdminClient(login(port)), None

    def knows_groups():
        nonlocal listed
        listed = admin.list_consumer_groups().result(SECONDS)
        return not listed.errors and set(groups) <= {group.group_id for group in listed.valid}

    wait_for(knows_groups, 60, lambda: f"Kafka knows {sorted(groups)}, but lists {listed.valid} and the errors {listed.errors}")
    return process, port


def record(version: str) -> None:
    with tempfile.TemporaryDirectory(prefix="adopt") as scratch:
        directory = Path(scratch)
        process, port = start(version, directory)
        try:
            admin = AdminClient(login(port))
            fill_topics(admin, port)
            fill_transactions(port)
            fill_security(admin)
            fill_configs(port, directory)
            commit(port, "billing", [TopicPartition("orders", 0, 17, metadata="by hand"), TopicPartition("orders", 2, 5)])
            commit(port, "reports", [TopicPartition("ledger", 0, 4)])
            running = run_group(port, "running", ["orders", "numbers"], 8)
            expected = observe(port)
            process.terminate()
            status = process.wait(60)
            assert status in (0, 143), f"Kafka ended with {status}"
            running.set()
        finally:
            process.kill()
        assert (directory / "data" / ".kafka_cleanshutdown").exists(), "Kafka did not stop cleanly"
        archive(version, directory)
        write_expected(version, expected)


def record_young(version: str, age: str) -> None:
    """A Kafka that is killed before it has written all of its files once."""
    name = f"{version}-{age}"
    with tempfile.TemporaryDirectory(prefix="adopt") as scratch:
        directory = Path(scratch)
        process, port = start(version, directory)
        try:
            served = time.monotonic()
            admin = AdminClient(login(port))
            finish(admin.create_topics([NewTopic("early", 2, 1)]))
            producer = Producer(login(port))
            for number in range(20):
                producer.produce("early", key=str(number), value=f"early {number}", partition=number % 2)
            assert producer.flush(SECONDS) == 0, "not everything was acknowledged"
            if YOUNG[age]:
                commit(port, "birds", [TopicPartition("early", 0, 4), TopicPartition("early", 1, 7)])
            time.sleep(max(0.0, served + YOUNG[age] - time.monotonic()))
        finally:
            process.kill()
        process.wait(10)
        archive(name, directory)
        process, port = start(version, directory)
        try:
            write_expected(name, observe(port))
        finally:
            process.kill()
            process.wait(10)


def archive(name: str, directory: Path) -> None:
    FIXTURES.mkdir(exist_ok=True)
    file = FIXTURES / f"kafka-{name}.tar.xz"
    subprocess.run(["tar", "--create", "--xz", "--sparse", "--sort=name", "--owner=0", "--group=0", "--file", file, "-C", directory, "data"], check=True)
    print(f"{file.name}: {file.stat().st_size} bytes")


def write_expected(name: str, expected: dict) -> None:
    (FIXTURES / f"kafka-{name}.json").write_text(json.dumps(expected, indent=None, sort_keys=True) + "\n")


if __name__ == "__main__":
    for asked in sys.argv[1:]:
        number, _, its_age = asked.partition("-")
        if its_age:
            record_young(number, its_age)
        else:
            record(number)
