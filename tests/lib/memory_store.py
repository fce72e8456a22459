"""The part of S3 that a broker uses, in memory. It takes little CPU from a benchmark.

It verifies no signature, and of all checksums only the CRC64NVME of small bodies. That is enough for a broker to choose it, as with S3.
"""

import base64
import itertools
import ssl
import threading
import time
from contextlib import suppress
from dataclasses import dataclass, field
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote
from xml.sax.saxutils import escape

from lib.object_store import Minio

VERIFIED_BYTES_MAX = 128
_numbers = itertools.count(1)


@dataclass
class Stored:
    # Joining the parts of an upload would copy them.
    parts: list[bytes]
    modified: float = field(default_factory=time.time)
    etag: str = field(default_factory=lambda: f'"{next(_numbers)}"')

    @property
    def size(self) -> int:
        return sum(map(len, self.parts))

    def slices(self, start: int, end: int) -> list[memoryview]:
        positions = itertools.accumulate(map(len, self.parts), initial=0)
        return [memoryview(part)[max(start - at, 0) : max(end - at, 0)] for part, at in zip(self.parts, positions, strict=False)]


def xml(root: str, *children: str, **texts: object) -> str:
    return f"<{root}>{''.join(f'<{name}>{escape(str(text))}</{name}>' for name, text in texts.items())}{''.join(children)}</{root}>"


def crc64nvme(body: bytes) -> str:
    """As in S3's header."""
    crc = ones = (1 << 64) - 1
    for byte in body:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x9A6C9329AC4BC9B5 if crc & 1 else 0)
    return base64.b64encode((crc ^ ones).to_bytes(8, "big")).decode()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    CREATE_HEADER = ("if-none-match", "*")
    COPY_HEADER = "x-amz-copy-source"

    def handle(self) -> None:
        # Brokers are killed.
        with suppress(OSError):
            super().handle()

    def serve(self) -> None:
        size = int(self.headers.get("content-length", 0))
        self.body = self.rfile.read(size)
        if len(self.body) < size:
            return

        path, _, query = self.path.partition("?")
        self.bucket, _, self.key = unquote(path)[1:].partition("/")
        self.query = dict(parse_qsl(query, keep_blank_values=True))
        self.objects = self.server.buckets.get(self.bucket)
        self.route()

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve

    def route(self) -> None:
        crc = self.headers.get("x-amz-checksum-crc64nvme")
        if crc and len(self.body) <= VERIFIED_BYTES_MAX and crc != crc64nvme(self.body):
            self.refuse(400, "BadDigest")
        elif self.command == "PUT" and not self.key:
            self.server.buckets[self.bucket] = {}
            self.respond(200)
        elif self.objects is None:
            self.refuse(404, "NoSuchBucket")
        elif not self.key:
            self.list_objects()
        elif "uploads" in self.query or "uploadId" in self.query:
            self.multipart()
        else:
            {"PUT": self.put, "DELETE": self.delete}.get(self.command, self.get)()

    def put(self) -> None:
        stored = Stored([self.body])
        if source := self.headers.get(self.COPY_HEADER):
            if not (original := self.objects.get(unquote(source).lstrip("/").partition("/")[2])):
                return self.refuse(404, "NoSuchKey")
            stored = Stored(original.parts)

        name, value = self.CREATE_HEADER
        if self.headers.get(name) != value:
            self.objects[self.key] = stored
        elif self.objects.setdefault(self.key, stored) is not stored:
            return self.refuse(412, "PreconditionFailed")
        return self.respond(200, xml("CopyObjectResult", ETag=stored.etag) if source else "", etag=stored.etag)

    def delete(self) -> None:
        self.objects.pop(self.key, None)
        self.respond(204)

    def get(self) -> None:
        if not (stored := self.objects.get(self.key)):
            return self.refuse(404, "NoSuchKey")
        headers = {"etag": stored.etag, "last-modified": formatdate(stored.modified, usegmt=True)}
        if "range" not in self.headers:
            return self.respond(200, stored.parts, **headers)

        first, last = self.headers["range"].removeprefix("bytes=").split("-")
        start = int(first) if first else max(stored.size - int(last), 0)
        end = min(int(last) + 1, stored.size) if first and last else stored.size
        if start >= end:
            return self.refuse(416, "InvalidRange")
        return self.respond(206, stored.slices(start, end), **headers | {"content-range": f"bytes {start}-{end - 1}/{stored.size}"})

    def list_objects(self) -> None:
        after = self.query.get("continuation-token") or self.query.get("start-after", "")
        found = sorted(item for item in self.objects.copy().items() if item[0].startswith(self.query.get("prefix", "")) and item[0] > after)
        page = found[: int(self.query.get("max-keys", 1000))]

        entries = [
            xml("Contents", Key=key, Size=stored.size, LastModified=time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(stored.modified)))
            for key, stored in page
        ]
        more = {"IsTruncated": "true", "NextContinuationToken": page[-1][0]} if len(page) < len(found) else {"IsTruncated": "false"}
        self.respond(200, xml("ListBucketResult", *entries, **more))

    def multipart(self) -> None:
        uploads = self.server.uploads
        upload = self.query.get("uploadId") or str(next(_numbers))
        if "uploads" in self.query:
            uploads[upload] = {}
            self.respond(200, xml("InitiateMultipartUploadResult", UploadId=upload))
        elif upload not in uploads:
            self.refuse(404, "NoSuchUpload")
        elif self.command == "PUT":
            uploads[upload][int(self.query["partNumber"])] = self.body
            self.respond(200, etag=f'"{next(_numbers)}"')
        elif self.command == "POST":
            stored = self.objects[self.key] = Stored([part for _, part in sorted(uploads.pop(upload).items())])
            self.respond(200, xml("CompleteMultipartUploadResult", ETag=stored.etag))
        else:
            del uploads[upload]
            self.respond(204)

    def refuse(self, status: int, code: str) -> None:
        self.respond(status, xml("Error", Code=code))

    def respond(self, status: int, content: str | list = "", **headers: str) -> None:
        parts = [content.encode()] if isinstance(content, str) else content
        self.send_response_only(status)
        for name, text in (headers | {"content-length": str(sum(map(len, parts)))}).items():
            self.send_header(name, text)
        self.end_headers()
        if self.command != "HEAD":
            for part in filter(None, parts):
                self.wfile.write(part)

    def log_message(self, *_) -> None:
        pass


class _Server(ThreadingHTTPServer):
    request_queue_size = 128


class MemoryStore(Minio):
    """In MinIO's place, on threads of this process."""

    handler = Handler

    def start(self) -> None:
        self.server = _Server(("127.0.0.1", self.port), self.handler)
        if self.pem:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(self.pem)
            self.server.socket = context.wrap_socket(self.server.socket, server_side=True, do_handshake_on_connect=False)
        self.server.buckets = {}
        self.server.uploads = {}
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()

    def stop(self) -> None:
        self.server.shutdown()
        self.server.server_close()
        self.server.buckets.clear()
