"""Refuses single uploads of a backup, so that the later ones of a round pass them."""

import gzip
import json

from lib import archive, old_topic
from lib.broker import wait_for
from lib.old_topic import BATCH_BYTES, BATCH_RECORDS, MIB

SLOW_DOWN = (503, "SlowDown")
# Not 503, after which the broker would send fewer at a time.
REFUSAL = (500, "InternalError")
SEAL = b"hanzo-stream restore has ended this chain.\n"
HEARTBEAT = "backup/manifests/0/1/heartbeat.json.gz"


class Uploads:
    """Refuses some of the numbered data objects: those of the tail, or else those of checkpoints."""

    def __init__(self, bucket, of_tail: bool):
        self.bucket, self.of_tail = bucket, of_tail
        self.attempts: list[int] = []
        self.is_refused = lambda _: True
        bucket.refuse(self._rule)

    def _rule(self, request):
        if request.method != "PUT" or "/backup/data/" not in request.path or ("if-none-match" in request.headers) != self.of_tail:
            return None
        self.name, _, number = request.path[request.path.index("backup/data/") :].rpartition("-")
        self.attempts.append(int(number))
        return REFUSAL if self.is_refused(int(number)) else None

    def key(self, number: int) -> str:
        return f"{self.name}-{number}"

    def stored_after(self, number: int) -> list[int]:
        return sorted(found for key in self.bucket.keys(self.name) if (found := int(key.rpartition("-")[2])) > number)

    def wait_for_retries(self, number: int) -> None:
        """By then the broker has sent whatever it sends beside this object."""
        wanted = max(self.attempts.count(number) + 1, 5)
        wait_for(lambda: self.attempts.count(number) >= wanted, 60, f"object {number} is retried")


def append_events(node, mebibytes: float) -> None:
    old_topic.append(node, "events", range(int(mebibytes * MIB) // BATCH_BYTES * BATCH_RECORDS))


def round_with_a_hole(node, bucket, mebibytes: int) -> tuple[Uploads, int]:
    """The store refuses the second object of a round of this size."""
    uploads = Uploads(bucket, of_tail=True)
    archive.send(node, "billing", [b"second"])
    hole = wait_for(lambda: uploads.attempts, 60, "the round before it is stuck")[0] + 2
    append_events(node, mebibytes)
    uploads.is_refused = lambda number: number == hole
    return uploads, hole


def heartbeat(bucket) -> dict:
    return json.loads(gzip.decompress(bucket.read(HEARTBEAT)))
