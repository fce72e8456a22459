"""The store's client under real uploads: parts, a volume that is unmounted, and a second bucket."""

import os
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from lib import journal
from lib.archive import ARCHIVED, send, values, wait_for_archived
from lib.backups import run, wait_for_backup
from lib.broker import wait_for
from lib.health import status
from lib.object_store import Directory
from lib.s3_gateway import TRANSIENT_ERRORS

TIERING = {
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "100",
    "log.retention.check.interval.ms": "100",
    "hanzo.backup.continuous": "false",
    "hanzo.backup.interval.ms": "0",
}
MIB = 1 << 20


def local_segments(node, topic: str) -> list:
    return sorted((node.brokers[1].data / f"{topic}-0").glob("*.log"))


def remote_segments(store) -> list[str]:
    return [key for key in store.keys("tier/") if key.endswith(".log")]


def wait_for_problem(node, message: str) -> None:
    wait_for(lambda: any(message in problem["message"] for problem in status(node)["problems"]), 60, lambda: status(node), every=0.2)


def upload_a_large_segment(node, bucket) -> None:
    topic = node.create_topic("large", config={"remote.storage.enable": "true", "segment.bytes": str(18 * MIB)})
    # Batches that arrive together go into one segment, so the records that roll it are sent only when it has 17 MiB.
    for count in (34, 6):
        send(node, topic, [os.urandom(MIB // 2) for _ in range(count)])
    (key,) = wait_for(lambda: remote_segments(bucket), 90, node.brokers[1].log_tail)
    uploaded = bucket.read(key)
    assert len(uploaded) > 16 * MIB and uploaded == local_segments(node, topic)[0].read_bytes()
    assert any("partNumber=3" in path for _, path in bucket.requests)


def test_a_failed_part_is_retried_in_the_same_upload(start_node, bucket):
    errors = list(TRANSIENT_ERRORS)
    bucket.refuse(lambda request: errors.pop() if errors and "partNumber=2" in request.path else None)
    bucket.fail_after_storing(containing="partNumber=1")
    upload_a_large_segment(start_node(bucket.settings() | TIERING), bucket)
    assert not errors and len({path for _, path in bucket.requests if "partNumber=1" in path}) == 1


def test_a_bucket_with_object_lock_and_a_policy_that_requires_encryption(start_node, bucket):
    def rule(request):
        encryption = [request.headers.get(f"x-amz-server-side-encryption{end}") for end in ("", "-aws-kms-key-id")]
        if request.method in ("PUT", "POST") and "uploadId=" not in request.path and encryption != ["aws:kms", "alias/audit"]:
            return 403, "AccessDenied"
        return (400, "InvalidRequest") if request.method == "PUT" and not request.has_checksum else None

    bucket.refuse(rule)
    keys = {"hanzo.store.encryption": "aws:kms", "hanzo.store.encryption.kms.key.id": "alias/audit"}
    node = start_node(bucket.settings() | TIERING | keys)
    upload_a_large_segment(node, bucket)
    for setting, problem in [("encryption=AES256", "needs hanzo.store.encryption=aws:kms"), ("url=file:///mnt/store", "needs an s3://")]:
        assert problem in run(node.brokers[1], "server", "--check", "--set", f"hanzo.store.{setting}", status=2)


def test_a_server_that_rejects_checksums(start_node, bucket):
    bucket.refuse(lambda request: (501, "NotImplemented") if request.has_checksum else None)
    upload_a_large_segment(start_node(bucket.settings() | TIERING), bucket)


def test_an_upload_whose_checksums_are_rejected_is_aborted_and_repeated_without(start_node, bucket):
    bucket.refuse(lambda request: (400, "InvalidArgument") if request.has_checksum and "partNumber" in request.path else None)
    upload_a_large_segment(start_node(bucket.settings() | TIERING), bucket)
    wait_for(lambda: any(method == "DELETE" and "uploadId=" in path for method, path in bucket.requests), 60, "the upload is aborted")


def test_an_empty_mount_point_does_not_replace_the_store(start_node, directory):
    node = start_node(directory.settings() | TIERING)
    topic = node.create_topic("mounted", config={"remote.storage.enable": "true", "segment.bytes": str(MIB), "local.retention.bytes": "1"})
    records = [os.urandom(600_000) for _ in range(6)]
    send(node, topic, records[:3])
    wait_for(lambda: len(local_segments(node, topic)) == 1, 90, node.brokers[1].log_tail)
    directory.stop()
    directory.path.mkdir(exist_ok=True)
    send(node, topic, records[3:])
    wait_for_problem(node, "has lost its 'cluster' object")
    node.brokers[1].restart()
    wait_for_problem(node, "has lost its 'cluster' object")
    assert (list(directory.path.iterdir()), len(local_segments(node, topic))) == ([], 4)
    directory.start()
    wait_for(lambda: len(local_segments(node, topic)) == 1, 90, node.brokers[1].log_tail)
    consumer = Consumer({**node.client(), "group.id": "mounted", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, 0)])
    assert [consumer.poll(60).value() for _ in records] == records
    consumer.close()


def test_the_archive_can_have_a_bucket_of_its_own(start_node, minio, bucket):
    other = minio.bucket(prefix="", create=False)
    node = start_node(bucket.settings() | {"hanzo.archive.url": other.url})
    topic = node.create_topic("elsewhere", config=ARCHIVED)
    send(node, topic, ["one", "two"])
    wait_for_problem(node, f"the bucket of the object store {other.url} does not exist")
    other.create()
    assert values(wait_for_archived(other, topic, 2, prefix="")) == ["one", "two"]
    assert "check=create-if-absent" in other.keys() and bucket.keys("archive") == []


@pytest.fixture
def usual_umask():
    """Brokers and commands inherit it."""
    before = os.umask(0o022)
    yield
    os.umask(before)


def assert_only_for_user_and_group(*roots: Path) -> None:
    modes = {path: path.stat().st_mode & 0o777 for root in roots for path in root.rglob("*")}
    assert modes
    assert {path: oct(mode) for path, mode in modes.items() if mode != (0o750 if path.is_dir() else 0o640)} == {}


@pytest.mark.parametrize("has_own_url", [False, True], ids=["archive in the store", "archive elsewhere"])
def test_other_users_of_the_machine_can_read_no_records(usual_umask, start_node, directory, tmp_path, has_own_url):
    archive = Directory(tmp_path / "elsewhere" if has_own_url else directory.path)
    settings = directory.settings() | TIERING | {"hanzo.backup.interval.ms": "200"}
    node = start_node(settings | ({"hanzo.archive.url": archive.url} if has_own_url else {}))
    broker, prefix = node.brokers[1], "" if has_own_url else "archive/"

    topic = node.create_topic("modes", config=ARCHIVED | {"remote.storage.enable": "true", "segment.bytes": str(MIB)})
    send(node, topic, [os.urandom(600_000) for _ in range(2)])
    wait_for_archived(archive, topic, 2, prefix)
    wait_for(lambda: remote_segments(directory), 90, broker.log_tail)
    wait_for_backup(node)
    journal.write_until_journaled(broker, node.create_topic("journaled"))

    # The kill keeps the journal, and its replay writes meta.properties.
    broker.kill()
    assert_only_for_user_and_group(broker.data, directory.path, archive.path)
    journal.replay(broker.data)
    assert_only_for_user_and_group(broker.data)

    # As earlier releases left them.
    stray = broker.data / f"old-0.{'0' * 32}-stray"
    foreign = [broker.data / "reports", directory.path / "reports"]
    archived = archive.path / (topic if has_own_url else "archive")
    private = [broker.data / f"{topic}-0", stray, directory.path / "backup", directory.path / "tier", archived]
    for path in private + foreign:
        path.mkdir(exist_ok=True)
        path.chmod(0o755)

    node.start()
    send(node, topic, ["after the upgrade"])
    wait_for_archived(archive, topic, 3, prefix)
    wait_for_backup(node)
    assert [path.stat().st_mode & 0o777 for path in private] == [0o750] * len(private)
    assert [path.stat().st_mode & 0o777 for path in foreign] == [0o755] * len(foreign)
