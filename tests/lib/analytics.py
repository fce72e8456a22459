"""DuckDB and ClickHouse, each in a process of its own environment (tests/setup/analytics)."""

import json
import subprocess
import tempfile
from pathlib import Path

from lib.broker import TOOLS
from lib.object_store import ACCESS_KEY, SECRET_KEY, Bucket, ObjectStore

PYTHON = TOOLS / "analytics/bin/python"
# Nothing is inherited: no proxy, no home directory with credentials.
ENVIRONMENT = {"AWS_EC2_METADATA_DISABLED": "true", "AWS_REGION": "us-east-1", "HOME": "/nonexistent", "TZ": "UTC"}

_DUCKDB = """
import duckdb, json, sys
database = duckdb.connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False, "threads": 2})
# After two seconds it would be drawn on stdout.
database.execute("SET enable_progress_bar = false")
print(json.dumps(database.sql(sys.argv[1]).fetchall(), default=str))
"""
_CLICKHOUSE = """
import chdb, json, sys
print(json.dumps([json.loads(row) for row in chdb.query(sys.argv[1], "JSONCompactEachRow").bytes().splitlines()]))
"""


def duckdb(store: ObjectStore, sql: str) -> list[list]:
    """Runs a query in a copy of the store's archive: reading S3 needs an extension that DuckDB would download."""
    with tempfile.TemporaryDirectory() as directory:
        for key in store.keys("archive/"):
            path = Path(directory, key)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(store.read(key))
        return _run(_DUCKDB, sql, directory)


def duckdb_in(directory: Path, sql: str) -> list[list]:
    """Runs statements on the files of a directory, and returns the rows of the last."""
    return _run(_DUCKDB, sql, str(directory))


def duckdb_source(topic: str) -> str:
    return f"read_json('archive/{topic}/*/*.jsonl.gz')"


def clickhouse(sql: str) -> list[list]:
    with tempfile.TemporaryDirectory() as directory:
        return _run(_CLICKHOUSE, sql, directory)


def clickhouse_source(store: ObjectStore, topic: str) -> str:
    objects = f"archive/{topic}/*/*.jsonl.gz"
    if isinstance(store, Bucket):
        return f"s3('{store.direct_endpoint}/{store.name}/{store.prefix}/{objects}', '{ACCESS_KEY}', '{SECRET_KEY}')"
    return f"file('{store.path}/{objects}')"


def _run(script: str, sql: str, directory: str) -> list[list]:
    done = subprocess.run(
        [PYTHON, "-c", script, sql], check=False, capture_output=True, text=True, timeout=180, cwd=directory, env=ENVIRONMENT
    )
    assert done.returncode == 0, f"{sql}\n{done.stderr}"
    return json.loads(done.stdout)
