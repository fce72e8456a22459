"""Commands as people run them: at a terminal, with keys pressed while they run."""

import fcntl
import os
import pty
import re
import select
import struct
import subprocess
import termios
import time
from collections.abc import Callable
from pathlib import Path

from lib.broker import release_binary

_CONTROL = re.compile(r"\x1b(\[[0-9;?]*[ -/]*[@-~]|\][^\x07\x1b]*(\x07|\x1b\\)|[=>()][0-9A-Z]?)")


class Terminal:
    """A command at a terminal of this width; what it shows is read as text, without colours and movements."""

    def __init__(self, command: list[str | Path], columns: int = 80, environment: dict[str, str] | None = None):
        self.screen, inside = pty.openpty()
        fcntl.ioctl(inside, termios.TIOCSWINSZ, struct.pack("HHHH", 50, columns, 0, 0))
        # A session of its own, whose terminal this is: Ctrl-C then reaches the command.
        self.process = subprocess.Popen(
            ["setsid", "--ctty", "--wait", *command], stdin=inside, stdout=inside, stderr=inside, env={**os.environ, "TERM": "xterm", **(environment or {})}
        )  # fmt: skip
        os.close(inside)
        self.shown = ""

    def type(self, text: str) -> None:
        os.write(self.screen, text.encode())

    def read(self, seconds: float) -> bool:
        """Reads what there is; False when the command has closed the terminal."""
        if select.select([self.screen], [], [], seconds)[0]:
            try:
                data = os.read(self.screen, 65536)
            except OSError:
                return False
            self.shown = _CONTROL.sub("", self.shown + data.decode(errors="replace")).replace("\r\n", "\n")
            return bool(data)
        return True

    def wait_for(self, text: str, seconds: float = 60) -> None:
        end = time.monotonic() + seconds
        while text not in self.shown:
            assert time.monotonic() < end and self.read(0.1), f"{text!r} is not in\n{self.shown}"

    def finish(self, seconds: float = 60) -> int:
        """Reads to the end; the exit status."""
        end = time.monotonic() + seconds
        while self.read(0.1):
            assert time.monotonic() < end, f"it goes on:\n{self.shown}"
        os.close(self.screen)
        return self.process.wait(seconds)


def asked_again(deployment, command: list, meanwhile: Callable[[], object]) -> Terminal:
    """Confirms a preview after `meanwhile` has outdated it. The terminal then shows only the second one."""
    terminal = Terminal([release_binary(), *command, *deployment.flags()], columns=300)
    terminal.wait_for("[y/N]")
    meanwhile()
    terminal.shown = ""
    terminal.type("y\n")
    terminal.wait_for("[y/N]")
    assert "the preview is out of date" in terminal.shown, terminal.shown
    return terminal
