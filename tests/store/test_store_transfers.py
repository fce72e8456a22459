"""The store's client under real uploads: parts, a volume that is unmounted, and a second bucket."""

import os

from confluent_kafka import Consumer, TopicPartition

from lib.archive import ARCHIVED, send, values, wait_for_archived
from lib.backups import run, wait_for_backup
from lib.broker import wait_for
from lib.health import status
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


def test_other_users_of_the_machine_can_read_only_the_archive(start_node, directory):
    node = start_node(directory.settings() | TIERING | {"hanzo.backup.interval.ms": "200"})
    topic = node.create_topic("modes", config=ARCHIVED | {"remote.storage.enable": "true", "segment.bytes": str(MIB)})
    send(node, topic, [os.urandom(600_000) for _ in range(2)])
    wait_for_archived(directory, topic, 2)
    wait_for(lambda: remote_segments(directory), 90, node.brokers[1].log_tail)
    wait_for_backup(node)

    def for_others(*keys: str) -> list[int]:
        return [(directory.path / key).stat().st_mode & 0o004 for key in keys]

    assert for_others("backup", "tier") == [0, 0]
    assert for_others("archive", directory.keys("archive/")[0]) == for_others(".", ".")
    # As earlier releases left them.
    node.stop()
    for name in ("backup", "tier"):
        (directory.path / name).chmod(0o755)
    node.start()
    wait_for_backup(node)
    assert for_others("backup", "tier") == [0, 0]
