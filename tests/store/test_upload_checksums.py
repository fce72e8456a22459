"""Over HTTPS, uploads carry a CRC64NVME and an unsigned payload, but only if the store verifies that (docs/reference/object-storage.md)."""

import base64
import hashlib
import json
import os
import ssl
from collections.abc import Callable

import pytest

from lib import store_check
from lib.archive import ARCHIVED, send, values, wait_for_archived
from lib.backups import NOT_CONTINUOUS
from lib.broker import wait_for
from lib.certificates import Certificates
from lib.health import status
from lib.memory_store import MemoryStore
from lib.object_store import ENVIRONMENT, Minio
from lib.other_stores import SeaweedFs
from lib.rehearsal import read
from lib.s3_gateway import Error, Request

pytestmark = pytest.mark.timeout(300)
MIB = 1 << 20
CRC, SHA = "x-amz-checksum-crc64nvme", "x-amz-checksum-sha256"
USES_CRC, USES_SHA = "use CRC64NVME, because the store verifies it", "use SHA-256, because"
PROBE = "check%3Dcrc64nvme"
DENIED = (403, "AccessDenied")
TIERING = {
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "100",
    "log.retention.check.interval.ms": "100",
    "hanzo.backup.interval.ms": "0",
}


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    return Certificates(tmp_path_factory.mktemp("certificates"))


@pytest.fixture
def tls(certificates):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates.server.pem_file)
    return context


@pytest.fixture
def trust(certificates):
    return {"SSL_CERT_FILE": str(certificates.authority.pem_file)}


def record_puts(bucket, rule: Callable[[Request], Error | None] = lambda _: None) -> list[Request]:
    """The PUTs and parts that the rule lets pass from now on, apart from the probe's."""
    puts = []

    def record(request: Request) -> Error | None:
        error = rule(request)
        if request.method == "PUT" and PROBE not in request.path and not error:
            puts.append(request)
        return error

    bucket.refuse(record)
    return puts


def is_unsigned(request: Request) -> bool:
    return request.headers["x-amz-content-sha256"] == "UNSIGNED-PAYLOAD"


def is_part(request: Request) -> bool:
    return "partNumber=" in request.path


def ways(puts: list[Request]) -> set[tuple[str, bool]]:
    """The checksum headers that occur, each with whether the payload is unsigned."""
    return {(",".join({CRC, SHA} & put.headers.keys()), is_unsigned(put)) for put in puts}


def wait_for_line(node, text: str) -> None:
    wait_for(lambda: any(text in line for line in node.brokers[1].log_lines()), 90, node.brokers[1].log_tail)


def tier_and_read_a_segment(node, name: str = "large") -> None:
    """It has two parts. The broker deletes its own copy only after a download has verified the store's."""
    topic = node.create_topic(name, config={"remote.storage.enable": "true", "segment.bytes": str(10 * MIB), "local.retention.bytes": "1"})
    records = [os.urandom(MIB // 2) for _ in range(24)]
    # Batches that arrive together go into one segment.
    send(node, topic, records[:18])
    send(node, topic, records[18:])

    first = node.brokers[1].data / f"{topic}-0/{0:020}.log"
    wait_for(lambda: not first.exists(), 90, node.brokers[1].log_tail)
    assert read(node, topic) == records


def checksums_line(settings: dict[str, str], trust: dict[str, str]) -> str:
    report = json.loads(store_check.run(settings, ENVIRONMENT | trust, "--output", "json").stdout)
    assert {check["status"] for check in report["checks"]} == {"ok"}, report
    return next(check["detail"] for check in report["checks"] if check["name"] == "checksums")


def test_a_broker_begins_with_sha256_and_switches_after_its_probe(start_node, minio, tls, trust):
    bucket = minio.bucket(tls=tls)
    first = record_puts(bucket)
    node = start_node(bucket.settings() | TIERING, **trust)
    wait_for_line(node, USES_CRC)
    assert ways(first[:1]) == {(SHA, False)}

    later = record_puts(bucket)
    tier_and_read_a_segment(node)
    assert ways(later) == {(CRC, True)}
    assert {is_part(put) for put in later} == {True, False}
    assert b"<Upload>" not in minio.request("GET", f"/{bucket.name}?uploads")[1]


@pytest.mark.parametrize("server", [Minio, MemoryStore])
def test_store_check_names_the_crc_on_a_server_with_tls_of_its_own(server, tmp_path, certificates, trust):
    with server(tmp_path, certificates.server.pem_file) as store:
        bucket = store.bucket()
        assert checksums_line(bucket.settings(direct=True), trust).startswith("uploads carry a CRC64NVME checksum")
        assert bucket.keys() == []


def test_seaweedfs_keeps_sha256(start_node, tmp_path, tls, trust):
    with SeaweedFs(tmp_path / "seaweedfs") as server:
        bucket = server.bucket(tls=tls)
        node = start_node(bucket.settings() | TIERING, **trust)
        wait_for_line(node, f"{USES_SHA} the store has accepted a PUT with a wrong CRC64NVME")

        puts = record_puts(bucket)
        tier_and_read_a_segment(node)
        assert ways(puts) == {(SHA, False)}


@pytest.mark.parametrize("carrier", ["a PUT", "a part"])
def test_a_store_that_ignores_the_crc_keeps_sha256(start_node, minio, tls, trust, carrier):
    bucket = minio.bucket(tls=tls)

    # In a part, the algorithm of the whole upload has to go too. Otherwise MinIO would demand the header.
    def ignored(request: Request) -> set[str]:
        is_multipart = "upload" in request.path.partition("?")[2]
        return {CRC, "x-amz-checksum-algorithm"} if PROBE in request.path and is_multipart == (carrier == "a part") else set()

    bucket.drop_headers(ignored)
    puts = record_puts(bucket)
    node = start_node(bucket.settings() | TIERING, **trust)
    wait_for_line(node, f"{USES_SHA} the store has accepted {carrier} with a wrong CRC64NVME")

    tier_and_read_a_segment(node)
    assert ways(puts) == {(SHA, False)}


@pytest.mark.parametrize(
    ("is_refused", "error"),
    [
        (is_unsigned, DENIED),
        (lambda request: CRC in request.headers and is_part(request), (501, "NotImplemented")),
        (lambda request: is_unsigned(request) and request.method == "POST" and "uploadId=" in request.path, (400, "InvalidPart")),
    ],
    ids=["policy", "part", "completion"],
)
def test_store_check_says_why_the_probe_has_failed(minio, tls, trust, is_refused, error):
    bucket = minio.bucket(tls=tls)
    bucket.refuse(lambda request: error if is_refused(request) else None)
    reason = f"the store has refused an upload with CRC64NVME (HTTP {error[0]} {error[1]})"
    assert checksums_line(bucket.settings(), trust) == f"uploads carry a SHA-256 checksum, because {reason}"
    assert bucket.keys() == []


@pytest.mark.parametrize("reason", ["hanzo.store.checksum is sha256", "CRC64NVME needs an https:// endpoint"])
def test_the_key_and_plain_http_keep_sha256_without_a_probe(start_node, minio, tls, trust, reason):
    is_forced = reason.startswith("hanzo")
    bucket = minio.bucket(tls=tls if is_forced else None)
    settings = bucket.settings() | ({"hanzo.store.checksum": "sha256"} if is_forced else {})
    assert checksums_line(settings, trust) == f"uploads carry a SHA-256 checksum, because {reason}"

    puts = record_puts(bucket)
    tier_and_read_a_segment(start_node(settings | TIERING, **trust))
    assert ways(puts) == {(SHA, False)}
    assert [path for method, path in bucket.requests if method != "DELETE" and PROBE in path] == []


@pytest.mark.parametrize("carrier", ["a PUT", "a part"])
def test_a_policy_that_begins_to_deny_unsigned_payloads_restores_sha256(start_node, minio, tls, trust, carrier):
    bucket = minio.bucket(tls=tls)
    node = start_node(bucket.settings() | TIERING, **trust)
    wait_for_line(node, USES_CRC)

    record_puts(bucket, lambda request: DENIED if is_unsigned(request) and is_part(request) == (carrier == "a part") else None)
    if carrier == "a PUT":
        topic = node.create_topic("archived", config=ARCHIVED)
        send(node, topic, ["one"])
        assert values(wait_for_archived(bucket, topic, 1)) == ["one"]
        # The write was repeated at once.
        assert [line for line in node.brokers[1].log_lines() if "denies access" in line] == []
    else:
        tier_and_read_a_segment(node, "interrupted")
    wait_for_line(node, f"{USES_SHA} the store has refused an upload with CRC64NVME (HTTP 403 AccessDenied)")

    puts = record_puts(bucket)
    tier_and_read_a_segment(node)
    assert ways(puts) == {(SHA, False)}
    wait_for(lambda: status(node)["problems"] == [], 60, lambda: status(node))


def test_a_store_that_resets_uploads_with_the_crc_gets_sha256_for_now(start_node, minio, tls, trust):
    bucket = minio.bucket(tls=tls)
    node = start_node(bucket.settings() | TIERING, **trust)
    wait_for_line(node, USES_CRC)

    puts = record_puts(bucket, lambda request: (0, "") if CRC in request.headers else None)
    topic = node.create_topic("archived", config=ARCHIVED)
    send(node, topic, ["one"])
    assert values(wait_for_archived(bucket, topic, 1)) == ["one"]
    assert ways(puts) == {(SHA, False)}
    wait_for_line(node, "use SHA-256 for now")


def test_an_archive_with_object_lock_gets_the_crc(start_node, minio, tls, trust):
    bucket = minio.bucket(tls=tls)
    locked = minio.bucket(prefix="", create=False)
    assert minio.request("PUT", f"/{locked.name}", headers={"x-amz-bucket-object-lock-enabled": "true"})[0] == 200
    rule = "<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>"
    lock = f"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>{rule}</ObjectLockConfiguration>".encode()
    digest = base64.b64encode(hashlib.md5(lock).digest()).decode()
    assert minio.request("PUT", f"/{locked.name}?object-lock", lock, {"content-md5": digest})[0] == 200

    # As AWS does with Object Lock.
    puts = record_puts(bucket, lambda request: (400, "InvalidRequest") if request.method == "PUT" and not request.has_checksum else None)
    node = start_node(bucket.settings() | NOT_CONTINUOUS | {"hanzo.archive.url": locked.url}, **trust)
    topic = node.create_topic("audit", config=ARCHIVED)
    send(node, topic, ["one"])
    wait_for_archived(locked, topic, 1, prefix="")
    wait_for_line(node, f"uploads to {locked.url} {USES_CRC}")

    send(node, topic, ["two"])
    assert values(wait_for_archived(locked, topic, 2, prefix="")) == ["one", "two"]
    last = [put for put in puts if put.path.endswith(".jsonl.gz")][-1]
    assert ways([last]) == {(CRC, True)}
    assert b"COMPLIANCE" in minio.request("GET", f"{last.path}?retention")[1]
