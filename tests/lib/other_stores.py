"""Stores other than MinIO, on loopback: SeaweedFS, Azurite, and a mock of Google Cloud Storage."""

import base64
import hmac
import http.client
import itertools
import json
import threading
import time
from contextlib import suppress
from email.utils import formatdate
from pathlib import Path
from urllib.parse import parse_qsl, quote
from xml.etree import ElementTree

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from lib import memory_store
from lib.broker import TOOLS
from lib.object_store import ACCESS_KEY, SECRET_KEY, Minio, ObjectStore
from lib.ports import free_port
from lib.process import Process
from lib.s3_gateway import exchange

AZURE_ACCOUNT = "streamtests"
AZURE_KEY = base64.b64encode(SECRET_KEY.encode()).decode()
PLATFORM_TOKEN = "token-of-the-platform"
_numbers = itertools.count(1)


class SeaweedFs(Minio):
    def start(self) -> None:
        ports = [f"-{part}.port{kind}={free_port()}" for part in ("master", "volume", "filer") for kind in ("", ".grpc")]
        s3 = ["-s3", f"-s3.port={self.port}", f"-s3.port.grpc={free_port()}", "-s3.port.iceberg=0"]
        local = ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none", f"-dir={self.directory}"]
        volumes = ["-volume.max=100", "-master.volumeSizeLimitMB=64", "-volume.minFreeSpace=0"]
        environment = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY, "HOME": str(self.directory)}
        command = [TOOLS / "seaweedfs/bin/weed", f"-logdir={self.directory}", "server", *ports, *s3, *local, *volumes]
        self.process = Process(command, self.directory / "seaweedfs.log", environment)
        try:
            self.process.wait_until(self._serves, 180, "SeaweedFS serves")
        except BaseException:
            self.stop()
            raise

    def _serves(self) -> bool:
        with suppress(OSError, http.client.HTTPException):
            self.request("PUT", "/ready")
            return self.request("PUT", "/ready/object", bytes(100_000))[0] == 200
        return False


class Azurite:
    """`with Azurite(directory) as server:` runs its blob service."""

    def __init__(self, directory: Path):
        self.directory, self.port = directory, free_port()

    def __enter__(self):
        flags = ["--blobHost", "127.0.0.1", "--blobPort", str(self.port), "--inMemoryPersistence", "--disableTelemetry", "--silent"]
        environment = {"AZURITE_ACCOUNTS": f"{AZURE_ACCOUNT}:{AZURE_KEY}", "HOME": str(self.directory)}
        self.process = Process([TOOLS / "azurite/node_modules/.bin/azurite-blob", *flags], self.directory / "azurite.log", environment)
        try:
            self.process.wait_until(lambda: "successfully listens" in self.process.output(), 180, "Azurite serves")
        except BaseException:
            self.process.kill()
            raise
        return self

    def __exit__(self, *_):
        self.process.kill()

    def bucket(self) -> Container:
        return Container(self.port)


class CloudBucket(ObjectStore):
    port: int
    # The broker's credentials.
    variables: dict[str, str]

    def settings(self) -> dict[str, str]:
        return super().settings() | {"hanzo.store.endpoint": f"http://127.0.0.1:{self.port}"}

    def remove(self) -> None:
        """Deletes the bucket itself."""
        raise NotImplementedError


class Container(CloudBucket):
    def __init__(self, port: int):
        self.port, self.name = port, f"container-{next(_numbers)}"
        self.url = f"az://{self.name}/stream"
        self.variables = {"AZURE_STORAGE_ACCOUNT_NAME": AZURE_ACCOUNT, "AZURE_STORAGE_ACCOUNT_KEY": AZURE_KEY}
        self._request("PUT", "?restype=container")

    def _request(self, method: str, target: str) -> bytes:
        """Without a body, and signed with the account's key."""
        target = f"/{AZURE_ACCOUNT}/{self.name}{target}"
        path, _, query = target.partition("?")
        headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        lines = [method, *[""] * 11, *map(":".join, headers.items()), f"/{AZURE_ACCOUNT}{path}", *map(":".join, sorted(parse_qsl(query)))]
        signature = base64.b64encode(hmac.digest(base64.b64decode(AZURE_KEY), "\n".join(lines).encode(), "sha256")).decode()

        response, content = exchange(self.port, method, target, headers | {"authorization": f"SharedKey {AZURE_ACCOUNT}:{signature}"}, b"")
        if response.status == 404:
            raise FileNotFoundError(target)
        assert response.status < 300, f"{method} {target}: {response.status} {content!r}"
        return content

    def sizes(self, prefix: str = "") -> dict[str, int]:
        listing = ElementTree.fromstring(self._request("GET", f"?restype=container&comp=list&prefix={quote(f'stream/{prefix}', safe='')}"))
        assert not listing.findtext("NextMarker")
        return {blob.findtext("Name").removeprefix("stream/"): int(blob.findtext("*/Content-Length")) for blob in listing.iter("Blob")}

    def read(self, key: str) -> bytes:
        return self._request("GET", quote(f"/stream/{key}"))

    def delete(self, key: str) -> None:
        self._request("DELETE", quote(f"/stream/{key}"))

    def remove(self) -> None:
        self._request("DELETE", "?restype=container")


class _GoogleHandler(memory_store.Handler):
    """Where Google's XML API differs from S3's: tokens, the headers of a condition and a copy, deletions, and the rate of writes."""

    CREATE_HEADER = ("x-goog-if-generation-match", "0")
    COPY_HEADER = "x-goog-copy-source"

    def route(self) -> None:
        if not self.has_valid_token():
            self.refuse(401, "AuthenticationRequired")
        elif any(name.lower().startswith("x-amz-") for name in self.headers):
            self.refuse(400, "InvalidArgument")
        elif self.command in ("PUT", "POST") and "content-length" not in self.headers:
            self.refuse(411, "MissingContentLength")
        else:
            super().route()

    def has_valid_token(self) -> bool:
        token = self.headers.get("authorization", "").removeprefix("Bearer ")
        signed, _, signature = token.rpartition(".")
        with suppress(InvalidSignature, ValueError):
            self.server.public_key.verify(base64.urlsafe_b64decode(f"{signature}=="), signed.encode(), padding.PKCS1v15(), hashes.SHA256())
            return True
        return token == PLATFORM_TOKEN

    def put(self) -> None:
        with self.server.writing:
            previous = self.objects.get(self.key)
            if previous and time.time() < previous.modified + 1:
                self.refuse(429, "SlowDown")
            else:
                super().put()

    def delete(self) -> None:
        if self.key in self.objects:
            super().delete()
        else:
            self.refuse(404, "NoSuchKey")


class GoogleMock(memory_store.MemoryStore):
    handler = _GoogleHandler

    def start(self) -> None:
        key = rsa.generate_private_key(65537, 2048)
        pem = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode()
        account = {"type": "service_account", "private_key": pem, "private_key_id": "1", "client_email": "broker@example.invalid"}
        self.key_file = self.directory / "service-account.json"
        self.key_file.write_text(json.dumps(account, indent=2))

        super().start()
        self.server.public_key = key.public_key()
        self.server.writing = threading.Lock()

    def bucket(self) -> GoogleBucket:
        return GoogleBucket(self)


class GoogleBucket(CloudBucket):
    def __init__(self, mock: GoogleMock):
        self.port, self.name = mock.port, f"bucket-{next(_numbers)}"
        self.url = f"gs://{self.name}/stream"
        self.variables = {"GOOGLE_APPLICATION_CREDENTIALS": str(mock.key_file)}
        self._buckets = mock.server.buckets
        self._objects = self._buckets[self.name] = {}

    def sizes(self, prefix: str = "") -> dict[str, int]:
        return {key.removeprefix("stream/"): one.size for key, one in self._objects.copy().items() if key.startswith(f"stream/{prefix}")}

    def read(self, key: str) -> bytes:
        return b"".join(self._objects[f"stream/{key}"].parts)

    def delete(self, key: str) -> None:
        del self._objects[f"stream/{key}"]

    def remove(self) -> None:
        del self._buckets[self.name]
