"""A PostgreSQL server of its own, on a socket in a directory."""

import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

import psycopg


def _binaries() -> Path:
    """Debian has a directory for each version; conda and others have them in the path."""
    versions = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: int(path.parts[4]))
    found = versions[-1] if versions else shutil.which("initdb")
    assert found, "PostgreSQL is missing: `tests/setup/debian postgresql` installs it"
    return Path(found).parent


class Postgres:
    """`with Postgres() as connect: connect()`; its data is gone afterwards."""

    def __init__(self, replication_port: int | None = None):
        """With a port, it also serves logical replication on loopback."""
        self.replication_port = replication_port
        # A socket's path may have 107 bytes.
        self.directory = Path(tempfile.mkdtemp(prefix="postgres-"))
        self.process: subprocess.Popen | None = None

    def _as_somebody(self, *command: str | Path) -> list[str]:
        """The server does not run as root."""
        words = [str(word) for word in command]
        return ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", *words] if os.geteuid() == 0 else words

    def __enter__(self):
        if os.geteuid() == 0:
            shutil.chown(self.directory, "nobody", "nogroup")
        data, binaries = self.directory / "data", _binaries()
        initdb = self._as_somebody(binaries / "initdb", "-D", data, "-U", "test", "--auth=trust", "--no-sync", "--encoding=UTF8", "--no-locale")
        subprocess.run(initdb, check=True, stdout=subprocess.DEVNULL, cwd=self.directory)
        server = self._as_somebody(binaries / "postgres", "-D", data, "-k", self.directory, "-c", "listen_addresses=", "-c", "fsync=off")
        if self.replication_port:
            server += ["-p", str(self.replication_port), "-c", "listen_addresses=127.0.0.1", "-c", "wal_level=logical"]
        with open(self.directory / "log", "w") as log:
            self.process = subprocess.Popen(server, stdout=log, stderr=log, cwd=self.directory)
        return self.connect

    def connect(self) -> psycopg.Connection:
        for _ in range(600):
            try:
                return psycopg.connect(host=str(self.directory), port=self.replication_port, user="test", dbname="postgres")
            except psycopg.OperationalError:
                subprocess.run(["sleep", "0.1"], check=True)
        raise TimeoutError((self.directory / "log").read_text())

    def __exit__(self, *_):
        # At once, whoever is still connected.
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait(20)
        shutil.rmtree(self.directory, ignore_errors=True)
