"""The way back: what Apache Kafka left, and what was written here since, goes on under the same release of Apache Kafka.

4.4.0 is tried in every run, older releases with `--long`: their jars are resolved then.
"""

import json
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from adopt import record
from adopt.test_adopt import VERSIONS, adopt, everything, kafka_data, node, quota_of_alice  # noqa: F401
from lib.broker import HanzoStream, release_binary, wait_for

SECONDS = 30
NAMES = ["__cluster_metadata-0"]


def write_something(broker: HanzoStream) -> None:
    """What nobody may lose: a topic, records, transactions, offsets, a user, an ACL and a quota; and a topic that is gone."""
    login = record.login(broker.ports["CLIENTS"])
    admin = AdminClient(login)
    record.finish(admin.create_topics([NewTopic("since", 2, 1, config={"retention.ms": "-1", "index.interval.bytes": "0"})]))
    record.finish(admin.delete_topics(["trimmed"]))
    credential = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
    record.finish(admin.alter_user_scram_credentials([UserScramCredentialUpsertion("carol", credential, b"carol-password")]))
    producer = Producer({**login, "enable.idempotence": True, "compression.type": "zstd"})
    for number in range(50):
        producer.produce("since", key=str(number), value=f"since {number}", partition=number % 2)
        producer.produce("orders", key=str(number), value=f"more {number}", partition=number % 3)
    assert producer.flush(SECONDS) == 0
    producer = Producer({**login, "transactional.id": "ledger-writer"})
    producer.init_transactions(SECONDS)
    for end in (producer.abort_transaction, producer.commit_transaction):
        producer.begin_transaction()
        producer.produce("ledger", value=end.__name__, partition=0)
        assert producer.flush(SECONDS) == 0
        end(SECONDS)
    # Returns once the markers are written.
    Producer({**login, "transactional.id": "ledger-writer"}).init_transactions(SECONDS)
    record.commit(broker.ports["CLIENTS"], "billing", [TopicPartition("orders", 0, 21, metadata="here"), TopicPartition("since", 1, 9)])
    for command in (
        ["acls", "add", "--principal", "User:carol", "--consumer", "--topic", "since", "--group", "carols"],
        ["configs", "alter", "--user", "alice", "--set", "producer_byte_rate=4000000"],
    ):
        subprocess.run([release_binary(), *command, "--bootstrap-server", broker.bootstrap], check=True, stdin=subprocess.DEVNULL, timeout=SECONDS)


def names_of_metadata(data: Path) -> list[str]:
    return sorted(path.name for path in data.iterdir() if "metadata" in path.name)


def quotas(port: int, directory: Path) -> dict[str, float]:
    """Of alice, on a listener that wants a login."""
    login = directory / "client.properties"
    login.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=org.apache.kafka.common.security.scram."
        f'ScramLoginModule required username="{record.ADMIN[0]}" password="{record.ADMIN[1]}";\n'
    )
    command = [release_binary(), "configs", "describe", "--user", "alice", "--bootstrap-server", f"127.0.0.1:{port}", "--command-config", login]
    done = subprocess.run([*command, "--output", "json"], capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=SECONDS, check=True)
    (found,) = json.loads(done.stdout)
    return found["values"]


@pytest.mark.parametrize("version", VERSIONS)
def test_kafka_goes_on_where_we_stopped(kafka_data, tmp_path, long_run, version):  # noqa: F811
    if version != record.INSTALLED and not long_run:
        pytest.skip("older releases of Apache Kafka are for --long")
    data = kafka_data(version)
    assert adopt(data).returncode == 0
    broker = node(tmp_path / "node", data, log_flush_offset_checkpoint_interval_ms="100")
    broker.start()
    write_something(broker)
    checkpoint = wait_for(lambda: next(data.glob("since-0/*.hanzo-checkpoint.deleted"), None), SECONDS, "a segment checkpoint")
    ours, our_quotas = record.observe(broker.ports["CLIENTS"]), quota_of_alice(broker)
    broker.stop()

    before = everything(data)
    looked = adopt(data, "--undo", "--dry-run", "--output", "json")
    assert (looked.returncode, everything(data)) == (0, before), looked.stderr
    report = json.loads(looked.stdout)
    assert (report["undone"], report["refused"], report["not_carried"]) == (False, [], [])
    done = adopt(data, "--undo")
    assert done.returncode == 0, done.stderr
    assert "undone; start Apache Kafka with node.id=3" in done.stdout
    assert names_of_metadata(data) == NAMES
    again = adopt(data, "--undo")
    assert (again.returncode, again.stdout) == (0, f"{data} has already been returned to Apache Kafka\n")

    assert checkpoint.exists()
    process, port = record.start(version, data.parent, ours["offsets"])
    try:
        theirs = record.observe(port)
        assert not checkpoint.exists(), "Apache Kafka could outdate it"
        for part in ours:
            assert theirs[part] == ours[part], part
        assert quotas(port, tmp_path) == our_quotas
        producer = Producer(record.login(port))
        producer.produce("since", value="by Apache Kafka", partition=0)
        assert producer.flush(SECONDS) == 0
        theirs = record.observe(port)
        process.terminate()
        assert process.wait(60) in (0, 143)
    finally:
        process.kill()

    # And forth again.
    done = adopt(data)
    assert done.returncode == 0, done.stderr
    # The fixture's records are older than a week, and Kafka has kept them: it did not run until its first retention check.
    broker.expect_complaint("retention and compaction are suspended since the adoption")
    broker.start()
    ours = record.observe(broker.ports["CLIENTS"])
    broker.stop()
    assert ours == theirs
    assert not broker.unexpected_complaints()


def test_a_crash_is_no_obstacle(kafka_data, tmp_path):  # noqa: F811
    """Nobody can start a broker once more that ends at every start: a directory goes back as a kill has left it."""
    data = kafka_data("4.4.0")
    never = adopt(data, "--undo")
    assert never.returncode == 2 and "has no metadata log of hanzo-stream (hanzo-metadata), so there is nothing to undo" in never.stderr
    assert adopt(data).returncode == 0
    broker = node(tmp_path / "node", data)
    broker.start()
    in_use = adopt(data, "--undo")
    assert in_use.returncode == 2 and "is in use by another process" in in_use.stderr
    write_something(broker)
    ours = record.observe(broker.ports["CLIENTS"])
    broker.kill()
    done = adopt(data, "--undo")
    assert done.returncode == 0, done.stderr
    assert "hanzo-stream did not stop cleanly in" in done.stdout
    process, port = record.start(record.INSTALLED, data.parent, ours["offsets"])
    try:
        theirs = record.observe(port)
    finally:
        process.kill()
        process.wait(10)
    for part in ours:
        assert theirs[part] == ours[part], part
