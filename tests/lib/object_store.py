"""Object stores for brokers under test: buckets of a MinIO on loopback with static keys, and directories."""

import http.client
import itertools
import os
import re
import shutil
import ssl
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from urllib.parse import quote
from xml.etree import ElementTree

from lib.broker import TOOLS
from lib.ports import free_port
from lib.process import Process
from lib.s3_gateway import Error, Gateway, Link, Listings, Profile, Request, exchange, signed_headers
from lib.secrets import STORE_ACCESS_KEY, STORE_ENVIRONMENT, STORE_SECRET_KEY

ACCESS_KEY, SECRET_KEY, ENVIRONMENT = STORE_ACCESS_KEY, STORE_SECRET_KEY, STORE_ENVIRONMENT


class Minio:
    """`with Minio(directory) as minio:` runs the server. Its data and port stay the same over restarts.

    With `pem`, a file with a key and its chain up to the CA, it speaks HTTPS, and brokers reach it only directly.
    """

    def __init__(self, directory: Path, pem: Path | None = None):
        directory.mkdir(parents=True, exist_ok=True)
        self.directory, self.port, self.pem = directory, free_port(), pem
        self.endpoint = f"{'https' if pem else 'http'}://127.0.0.1:{self.port}"
        self._tls = ssl.create_default_context(cafile=pem) if pem else None
        self.process: Process | None = None
        self._buckets: list[Bucket] = []
        self._numbers = itertools.count(1)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        for bucket in self._buckets:
            bucket.stop()
        self.stop()

    def start(self) -> None:
        environment = {
            "MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY, "MINIO_UPDATE": "off", "MINIO_CALLHOME_ENABLE": "off",
            "MINIO_BROWSER": "off", "HOME": str(self.directory),
        }  # fmt: skip
        if self.pem:
            key, begin, chain = self.pem.read_text().partition("-----BEGIN CERTIFICATE-----")
            (self.directory / "certs").mkdir(exist_ok=True)
            (self.directory / "certs/private.key").write_text(key)
            (self.directory / "certs/public.crt").write_text(begin + chain)
        flags = ["--quiet", "--certs-dir", self.directory / "certs", "--address", f"127.0.0.1:{self.port}", self.directory / "data"]
        self.process = Process([TOOLS / "minio/bin/minio", "server", *flags], self.directory / "minio.log", environment)
        try:
            self.process.wait_until(self._serves, 120, "MinIO serves")
        except BaseException:
            self.stop()
            raise

    def stop(self) -> None:
        if self.process is not None:
            self.process.kill()

    def _serves(self) -> bool:
        with suppress(OSError, http.client.HTTPException):
            # The health check also covers the subsystems that MinIO loads in the background.
            return self.request("GET", "/")[0] == exchange(self.port, "GET", "/minio/health/cluster", {}, b"", self._tls)[0].status == 200
        return False

    def request(self, method: str, target: str, body: bytes = b"", headers: dict[str, str] | None = None) -> tuple[int, bytes]:
        response, content = exchange(self.port, method, target, signed_headers(method, self.port, target, headers), body, self._tls)
        return response.status, content

    def bucket(self, prefix: str = "stream", create: bool = True, tls: ssl.SSLContext | None = None) -> Bucket:
        """A new bucket. With `tls`, its gateway speaks HTTPS."""
        bucket = Bucket(self, f"bucket-{next(self._numbers)}", prefix, tls)
        self._buckets.append(bucket)
        if create:
            bucket.create()
        return bucket


class ObjectStore:
    """What `hanzo.store.url` names. Keys are below that URL. The methods work during a fault too."""

    url: str

    def settings(self) -> dict[str, str]:
        return {"hanzo.store.url": self.url}

    def sizes(self, prefix: str = "") -> dict[str, int]:
        raise NotImplementedError

    def keys(self, prefix: str = "") -> list[str]:
        return sorted(self.sizes(prefix))

    def read(self, key: str) -> bytes:
        """Raises FileNotFoundError if there is no such object."""
        raise NotImplementedError

    def write(self, key: str, data: bytes) -> None:
        raise NotImplementedError

    def delete(self, key: str) -> None:
        raise NotImplementedError

    def damage(self, key: str, position: int | None = None) -> None:
        """Inverts one byte, by default in the middle."""
        data = bytearray(self.read(key))
        data[len(data) // 2 if position is None else position] ^= 0xFF
        self.write(key, bytes(data))

    def stop(self) -> None:
        """Takes the store away from the brokers."""
        raise NotImplementedError

    def start(self) -> None:
        """Ends every fault."""
        raise NotImplementedError


class Bucket(ObjectStore):
    """Brokers reach it through a gateway of its own, so its faults do not affect other buckets."""

    def __init__(self, minio: Minio, name: str, prefix: str, tls: ssl.SSLContext | None):
        self.minio, self.name, self.prefix = minio, name, prefix
        self.url = f"s3://{name}/{prefix}".rstrip("/")
        self._below = f"{prefix}/" if prefix else ""
        self._gateway = Gateway(minio.port, tls)
        self._gateway.start()
        self.requests = self._gateway.requests
        self.accepted = self._gateway.accepted
        self.downloads = self._gateway.downloads
        self.endpoint = f"{'https' if tls else 'http'}://127.0.0.1:{self._gateway.port}"
        self.direct_endpoint = minio.endpoint

    def settings(self, direct: bool = False) -> dict[str, str]:
        return super().settings() | {"hanzo.store.endpoint": self.direct_endpoint if direct else self.endpoint}

    def create(self) -> None:
        self._request("PUT", "")

    def _request(self, method: str, target: str, body: bytes = b"") -> bytes:
        status, content = self.minio.request(method, f"/{self.name}{target}", body)
        if status == 404:
            raise FileNotFoundError(f"{self.name}{target}")
        assert status in (200, 204), f"{method} {target}: {status} {content!r}"
        return content

    def sizes(self, prefix: str = "") -> dict[str, int]:
        sizes, page = {}, ""
        while True:
            listing = ElementTree.fromstring(self._request("GET", f"?list-type=2&prefix={quote(self._below + prefix, safe='')}{page}"))
            for entry in listing.iterfind("{*}Contents"):
                sizes[entry.findtext("{*}Key").removeprefix(self._below)] = int(entry.findtext("{*}Size"))
            if not (token := listing.findtext("{*}NextContinuationToken")):
                return sizes
            page = f"&continuation-token={quote(token, safe='')}"

    def read(self, key: str) -> bytes:
        return self._request("GET", quote(f"/{self._below}{key}"))

    def write(self, key: str, data: bytes) -> None:
        self._request("PUT", quote(f"/{self._below}{key}"), data)

    def delete(self, key: str) -> None:
        self._request("DELETE", quote(f"/{self._below}{key}"))

    def stop(self) -> None:
        """Refuses connections."""
        self._gateway.stop()

    def start(self) -> None:
        self._gateway.start()

    def respond_like(self, profile: Profile | None) -> None:
        self._gateway.profile = profile

    def share_link(self, bytes_per_second: float | None) -> tuple[Link | None, Link | None]:
        """Limits the sum of all requests in each direction. Returns the link to the store, and the one from it."""
        links = (Link(bytes_per_second), Link(bytes_per_second)) if bytes_per_second else (None, None)
        self._gateway.uplink, self._gateway.downlink = links
        return links

    def segment_bytes(self) -> tuple[int, int]:
        """What `downloads` has of tiered segments: in all, and with each byte counted once."""
        total, distinct, ends = 0, 0, {}
        for one in sorted((one for one in self.downloads if one.path.endswith(".log")), key=lambda one: one.start):
            covered = max(ends.get(one.path, 0), one.start)
            ends[one.path] = max(covered, one.start + one.size)
            total += one.size
            distinct += ends[one.path] - covered
        return total, distinct

    def hang(self) -> None:
        """Accepts requests and never responds."""
        self._gateway.hangs = True

    def hang_after_storing(self, containing: str) -> None:
        """Works until a PUT whose path contains the text is stored, and hangs before it responds to that."""
        self._gateway.start(hangs_after=containing)

    def ignore_if_none_match(self) -> None:
        """Lets every create replace the object."""
        self._gateway.ignores_if_none_match = True

    def refuse(self, rule: Callable[[Request], Error | None]) -> None:
        """Responds with the error that the rule returns for a request, if any."""
        self._gateway.refusal = rule

    def drop_headers(self, rule: Callable[[Request], set[str]]) -> None:
        """Makes a server that ignores them."""
        self._gateway.dropped_headers = rule

    def truncate_listings(self, listings: Listings) -> None:
        self._gateway.listings = listings

    def fail_after_storing(self, count: int = 1, containing: str = "") -> None:
        """Stores the next PUTs whose path contains the text, and responds with 500."""
        self._gateway.false_failures.extend([containing] * count)


class Directory(ObjectStore):
    def __init__(self, path: Path):
        path.mkdir(parents=True, exist_ok=True)
        self.path, self.url = path, f"file://{path}"
        self._root = path

    def sizes(self, prefix: str = "") -> dict[str, int]:
        sizes = {}
        # Not rglob, which fails when a broker removes a directory meanwhile.
        for file in (Path(parent, name) for parent, _, names in os.walk(self._root) for name in names):
            key = str(file.relative_to(self._root))
            # An unfinished upload ends in #1. The broker may delete a file at any time.
            with suppress(FileNotFoundError):
                if key.startswith(prefix) and not re.search(r"#\d+$", key) and file.is_file():
                    sizes[key] = file.stat().st_size
        return sizes

    def read(self, key: str) -> bytes:
        return (self._root / key).read_bytes()

    def write(self, key: str, data: bytes) -> None:
        staged = self._root / f"{key}#0"
        staged.parent.mkdir(parents=True, exist_ok=True)
        staged.write_bytes(data)
        staged.replace(self._root / key)

    def delete(self, key: str) -> None:
        (self._root / key).unlink(missing_ok=True)

    def stop(self) -> None:
        """Moves the directory away."""
        self._root = self._root.rename(self.path.with_name(f"{self.path.name}.away"))

    def start(self) -> None:
        if self._root != self.path:
            # A write that was in flight during `stop` may have created the path again.
            shutil.rmtree(self.path, ignore_errors=True)
            self._root = self._root.rename(self.path)
