"""The systemd unit's commands, as their users and on their paths, in a sandbox. It needs root."""

import re
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lib.broker import REPOSITORY, release_binary
from lib.sandbox import Sandbox

CONFIG = "/etc/hanzo-stream/server.properties"
STATE = "/var/lib/hanzo-stream"
RECORD = "/var/lib/hanzo-stream-service/in-use"
WRITE = "hanzo-stream topics create orders; echo kept | hanzo-stream produce orders"
INSTALL = f"""
    mkdir -p /run/bin /run/etc /run/work /run/sockets
    mount --bind ~/sockets /run/sockets
    mount -t overlay none -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work /etc
    for place in /var/lib /media; do mount -t tmpfs -o mode=755 none $place; done
    rm -rf /etc/hanzo-stream; install -D -m 644 /dev/null {CONFIG}; install -m 600 /dev/null /etc/hanzo-stream/environment
    install -d -o daemon -g daemon {STATE}-service
"""


class Service(Sandbox):
    """Takes the place of systemd, with the user `daemon`."""

    def install(self) -> None:
        (self.directory / "sockets").mkdir()
        (self.directory / "sockets").chmod(0o755)
        self.environment["PATH"] = f"/run/bin:{self.environment['PATH']}"
        self.output(f"umask 022; {INSTALL} cp {release_binary()} /run/bin/hanzo-stream")

        self.notifications = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.notifications.bind(str(self.directory / "sockets/n"))
        self.notifications.settimeout(120)
        (self.directory / "sockets/n").chmod(0o666)

    def configure(self, *lines: str) -> None:
        self.output(f"cat >{CONFIG}", "\n".join(lines))

    def launch(self) -> str:
        """Returns the first notification."""
        unit = (REPOSITORY / "deploy/systemd/hanzo-stream.service").read_text().replace("/usr/local/bin/", "").replace("%S", "/var/lib")
        prepare, start = re.findall(r"^ExecStart(?:Pre)?=\+?(.*)", unit, re.MULTILINE)
        script = f"""
            cd /; umask 077; set -a; . /etc/hanzo-stream/environment; CREDENTIALS_DIRECTORY=/etc/hanzo-stream NOTIFY_SOCKET=/run/sockets/n
            {prepare}; echo $$ >/run/pid; exec setpriv --reuid daemon --regid daemon --clear-groups {start}
        """
        self.broker = self.start(f"broker-{len(self._processes)}", "bash", "-ec", script)
        return self.notifications.recv(4096).decode()

    def up(self) -> None:
        assert self.launch().startswith("READY=1"), self.broker.tail()

    def down(self) -> None:
        self.output("kill $(cat /run/pid)")
        assert self.broker.child.wait(90) == 0, self.broker.tail()

    def failure(self) -> str:
        status = self.launch()
        assert status.startswith("STATUS=")
        assert self.broker.child.wait(60) == 2
        return status

    def follow(self, advice: str) -> None:
        self.output("systemctl() { :; }; " + re.findall(", run: (.*)", advice)[-1])

    def assert_kept(self) -> None:
        assert self.output("hanzo-stream consume orders --from-beginning -n 1") == "kept\n"


@contextmanager
def installed_service(directory: Path) -> Iterator[Service]:
    """The directory needs a short path, because it holds a socket."""
    with Service(directory) as service:
        service.install()
        with service.notifications:
            yield service
