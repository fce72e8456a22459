"""The table of transaction scenarios: every request in every state, and scripts for what that product leaves out.

A script is steps separated by commas. A step is a verb of `transaction_steps.py`, a request version, and options:

    epoch=-1     the epoch before the producer's own (also -2 and +1)
    pid=other    a producer id that was never assigned
    to=NAME      another partition than the case's own: `spare` exists, `no-topic` and `no-partition` do not

Every case has its own transactional id, partition and group.
"""

from typing import NamedTuple


class Case(NamedTuple):
    section: str
    # Steps that have to succeed, and are not recorded.
    setup: str
    script: str


# Three times, so that epochs -1 and -2 exist.
INIT = "init v5, init v5, init v5"
OLD, NEW = f"{INIT}, add v3, produce v11", f"{INIT}, produce v12"
# Long enough for the steps of one case on a busy machine.
TIMED = "init v5, init v5, init v5 timeout=10000"

STATES = {
    "empty": INIT,
    "epoch bumped by its producer": f"{INIT}, resume v5",
    "ongoing (old protocol)": OLD,
    "committed (old protocol)": f"{OLD}, commit v3",
    "aborted (old protocol)": f"{OLD}, abort v3",
    "ongoing (version 2)": NEW,
    "committed (version 2)": f"{NEW}, commit v5",
    "aborted (version 2)": f"{NEW}, abort v5",
    "ongoing after a commit (version 2)": f"{NEW}, commit v5, produce v12",
    "fenced by a new producer": f"{OLD}, fence v5",
    "timed out (old protocol)": f"{TIMED}, add v3, produce v11",
    "timed out (version 2)": f"{TIMED}, produce v12",
}

# With every wrong identity.
REQUESTS = ("resume v5", "add v3", "add-offsets v3", "produce v11", "produce v12", "offset v4", "offset v5")
REQUESTS += ("commit v3", "abort v3", "commit v5", "abort v5")
IDENTITIES = ("", " epoch=-1", " epoch=-2", " epoch=+1", " pid=other")
# Versions that differ only in the error codes that they know, or that brokers send.
OTHER_VERSIONS = ("init v5", "resume v3", "resume v3 epoch=-2", "add v1 epoch=-1", "add v5", "verify v4", "verify v5", "verify v5 epoch=-1")
OTHER_VERSIONS += ("add-offsets v1 epoch=-1", "produce v9", "offset v3", "offset v3 epoch=-1", "commit v1 epoch=-1", "commit v4")

SCRIPTS = {
    "every version": [
        *(("", f"init v{version}") for version in range(6)),
        *((INIT, f"add v{version}, produce v11, commit v3") for version in range(6)),
        *((INIT, f"add-offsets v{version}, offset v{version}, commit v{version}") for version in range(5)),
        *((INIT, f"offset v{version}, commit v5") for version in (5, 6)),
        *((f"{INIT}, add v3", f"produce v{version}, abort v3") for version in range(3, 14)),
        *((NEW, f"list-ids v{version}") for version in range(3)),
    ],
    "unknown transactional id": [
        ("", f"{request} pid=other epoch=+1") for request in (*REQUESTS, "verify v5", "add v5")
    ],
    "odd ids and timeouts": [
        *(("", f"init v5 timeout={timeout}") for timeout in (-1, 0, 1, 900_000, 900_001, 2**31 - 1)),
        (INIT, "init v5 timeout=900001"),
        (INIT, "resume v5 timeout=0"),
        (INIT, "init v5 timeout=700000, produce v12"),
        *(("", f"name {name}, find v4, init v5, produce v12, commit v5") for name in ("path", "unicode", "nul", "spaces", "1000-bytes")),
        ("", "name empty, find v4, init v5"),
        *(("", f"name empty, {request} pid=other epoch=+1") for request in REQUESTS[1:]),
        ("", "name null, init v5 timeout=-1, produce v12"),
        ("", "name null, init v5, produce v11"),
        (INIT, "resume v5 pid=none"),
        (INIT, "resume v5 epoch=-3"),
        (INIT, "resume v5 epoch=+32765"),
        *((NEW, f"{request} pid=none") for request in REQUESTS[1:]),
        *((NEW, f"{request} epoch=-3") for request in REQUESTS[1:]),
        *((NEW, f"{request} epoch=+32765") for request in REQUESTS[1:]),
    ],
    "partitions": [
        (INIT, "add v3 to=no-topic"),
        (INIT, "add v3 to=no-partition"),
        (INIT, "add v3 to=own+no-topic"),
        (INIT, "add v5 to=own+no-topic"),
        (INIT, "add v3 to=own+own"),
        (INIT, "add v3 to=nothing"),
        (INIT, "add v3 to=own+spare, add v3, commit v3"),
        (INIT, "add v3 to=spare, produce v9, produce v11, verify v4, verify v5 to=own+spare, commit v3"),
        (INIT, "produce v12 to=no-topic, produce v12 to=no-partition"),
        (INIT, "produce v12 to=offsets"),
        (INIT, "produce v12 to=transactions"),
    ],
    "batches": [
        (INIT, "produce v12 sequence=5"),
        (INIT, "add v3, produce v11 sequence=5"),
        (NEW, "produce v12 sequence=0, commit v5"),
        (NEW, "produce v12 sequence=5"),
        (NEW, "produce v12 sequence=-1"),
        (NEW, "commit v5, produce v12 sequence=1"),
        (NEW, "commit v5, produce v12 epoch=-1 sequence=0"),
        (OLD, "commit v3, produce v11 sequence=0"),
        (OLD, "commit v3, add v3, produce v11 sequence=0"),
        (OLD, "commit v3, add v3, produce v11, abort v3, add v3, produce v11, commit v3"),
        (NEW, "produce v12 batch=plain"),
        (OLD, "produce v11 batch=plain"),
        (OLD, "commit v3, produce v11 batch=plain"),
        (NEW, "produce v12 batch=control"),
        (INIT, "produce v12 acks=1, commit v5"),
    ],
    "mixed protocols and retries": [
        (NEW, "commit v4, commit v4, abort v4"),
        (NEW, "commit v4, produce v12, commit v5"),
        (NEW, "commit v5, commit v5 epoch=-1, commit v5 epoch=-1, produce v12, commit v5"),
        (NEW, "commit v5, add v3, produce v11, abort v3"),
        (OLD, "commit v5, commit v4 epoch=-1"),
        (INIT, "abort v5, abort v5 epoch=-1, commit v5 epoch=-1, abort v5, produce v12, commit v5"),
        (NEW, "commit v5, abort v5, commit v5 epoch=-1, abort v5 epoch=-1"),
        (INIT, "resume v5, resume v5 epoch=-1, resume v5, resume v5 epoch=-2"),
        (NEW, "resume v5, produce v12, commit v5"),
        (NEW, "init v5, produce v12, commit v5"),
    ],
    "offsets": [
        (INIT, "offset v5, fetch-offset v7, fetch-offset v7 stable=no, commit v5"),
        (INIT, "offset v5, abort v5"),
        (INIT, "add-offsets v3, offset v3, abort v3"),
        (INIT, "add-offsets v3, commit v3"),
        (INIT, "plain-offset v8 at=3, offset v5, fetch-offset v7, fetch-offset v7 stable=no, abort v5"),
        (INIT, "offset v5 at=3, plain-offset v8 at=11, fetch-offset v7, fetch-offset v7 stable=no, commit v5"),
        (INIT, "plain-offset v8 at=11, offset v5 at=3, commit v5"),
        (INIT, "offset v5 at=3, offset v5 at=4, produce v12, commit v5"),
        (INIT, "offset v5, fence v5"),
        (INIT, "offset v5 metadata=5000, fetch-offset v7, commit v5"),
        (INIT, "offset v5 to=no-topic, offset v5 to=no-partition, offset v6 to=no-topic, offset v6 to=no-partition"),
        *((INIT, f"offset v{version} member=unknown generation=1") for version in (5, 6)),
        (INIT, "plain-offset v8, offset v5 member=unknown generation=1, offset v6 member=unknown generation=1"),
        (INIT, "join v5, offset v5 member=own, commit v5"),
        (INIT, "join v5, offset v5 member=own generation=7, offset v6 member=own generation=7, offset v5 member=unknown, offset v5"),
        (INIT, "join v5, offset v5 member=unknown instance=own, offset v5 member=own instance=own"),
        (INIT, "offset v5, delete-group v2, commit v5"),
        (INIT, "offset v5, delete-offset v0, commit v5"),
    ],
    "markers": [
        *((OLD, f"marker v1 result={result}{identity}") for result in ("abort", "commit") for identity in IDENTITIES),
        *((NEW, f"marker v2 level=2{identity}") for identity in IDENTITIES),
        (NEW, "marker v2 level=1"),
        (NEW, "marker v2 level=2 epoch=+1, marker v2 level=2 epoch=+1"),
        (OLD, "marker v1, marker v1"),
        (OLD, "marker v1 coordinator=1000, marker v1 coordinator=999, marker v1 coordinator=-1, producers v0"),
        (OLD, "marker v1 coordinator=-1"),
        (OLD, "marker v1 to=no-topic, marker v1 to=no-partition"),
        (INIT, "marker v1, producers v0"),
        (OLD, "producers v0, commit v3, producers v0"),
        (NEW, "producers v0, commit v5, producers v0"),
    ],
    "listing": [
        (NEW, "list-ids v0 states=Ongoing, list-ids v0 states=Empty+CompleteCommit"),
        (NEW, "list-ids v0 states=Nonsense, list-ids v0 states=Ongoing+ongoing"),
        (NEW, "list-ids v0 pid=other, list-ids v1 duration=3600000, commit v5, list-ids v0 states=CompleteCommit"),
        (NEW, "list-ids v2 pattern=case-.*, list-ids v2 pattern=case, list-ids v2 pattern=, list-ids v2 pattern=("),
    ],
}  # fmt: skip


def sections() -> dict[str, list[Case]]:
    requests = [request + identity for request in REQUESTS for identity in IDENTITIES] + list(OTHER_VERSIONS)
    table = {name: [Case(name, setup, script) for setup, script in scripts] for name, scripts in SCRIPTS.items()}
    return table | {name: [Case(name, setup, request) for request in requests] for name, setup in STATES.items()}
