"""Faults that the kernel gives a running process: `strace` answers its system calls late, or with an error."""

import os
import shutil
import signal
import subprocess
import time
from contextlib import suppress
from pathlib import Path

from lib.broker import wait_for

# How this broker and the libraries below it write and sync.
STORAGE_CALLS = "pwrite64,pwritev,pwritev2,fallocate,ftruncate,fdatasync,fsync,syncfs,rename,renameat,renameat2,unlink,unlinkat,mkdir"


def why_not(directory: Path) -> str | None:
    """Why no process can be traced here, if so."""
    if shutil.which("strace") is None:
        return "strace is not installed"
    probe = subprocess.run(
        ["strace", "-f", "-o", directory / "probe", "-e", "trace=fdatasync", "-e", "inject=fdatasync:error=EIO", "true"],
        capture_output=True, stdin=subprocess.DEVNULL,
    )  # fmt: skip
    return None if probe.returncode == 0 else f"strace cannot trace here: {probe.stderr.decode(errors='replace').strip()}"


class Injected:
    """While the block runs, every thread of `pid` gets the faults.

    `Injected(pid, directory, "fdatasync:delay_enter=500000", "pwritev:error=EIO")`; no fault at all only traces, which is what a
    comparison of times has to start from. With `path`, only calls on these files get them.
    """

    def __init__(self, pid: int, directory: Path, *faults: str, calls: str = STORAGE_CALLS, path: Path | list[Path] = ()):
        self._pid = pid
        self._log = directory / f"strace-{time.monotonic_ns()}"
        self._messages = self._log.with_suffix(".stderr")
        paths = [path] if isinstance(path, Path) else path
        only = [word for path in paths for word in ("-P", str(path))]
        injections = [word for fault in faults for word in ("-e", f"inject={fault}")]
        self._command = ["strace", "-f", "-o", self._log, "-e", f"trace={calls}", *only, *injections, "-p", str(pid)]
        self._process: subprocess.Popen | None = None

    def __enter__(self) -> "Injected":
        with self._messages.open("wb") as messages:
            self._process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=messages)
        wait_for(self._is_attached, 60, "strace to trace every thread")
        return self

    def _is_attached(self) -> bool:
        if self._process.poll() is not None:
            # A fault may hit background work and end the process at once.
            assert self.injected(), self._messages.read_text(errors="replace")
            return True
        # A thread has a tracer a moment before its calls are intercepted. strace prints this line once it has interrupted them all.
        if f"Process {self._pid} attached" not in self._messages.read_text(errors="replace"):
            return False
        with suppress(FileNotFoundError, ProcessLookupError):  # a thread has just ended
            return all("TracerPid:\t0\n" not in (task / "status").read_text() for task in Path(f"/proc/{self._pid}/task").iterdir())
        return False

    def __exit__(self, *_) -> None:
        self.stop()

    def share_one_cpu(self) -> None:
        """For tests that measure latency: moves strace and the process, for the rest of its life, to one CPU.

        They wake each other four times for every system call, and waking an idle virtual CPU takes milliseconds on a busy host.
        """
        cpu = {min(os.sched_getaffinity(self._pid))}
        for thread in (self._process.pid, *map(int, os.listdir(f"/proc/{self._pid}/task"))):
            with suppress(ProcessLookupError):  # it has just ended
                os.sched_setaffinity(thread, cpu)

    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def stop(self) -> None:
        if self.is_running():
            self._process.send_signal(signal.SIGINT)
            try:
                self._process.wait(5)
            except subprocess.TimeoutExpired:
                # A process that ends while it is traced can leave a thread for which strace waits in vain.
                self._process.kill()
                self._process.wait(5)

    def injected(self) -> int:
        """How many calls were answered by strace; known for certain after the block."""
        return sum(line.rstrip().endswith("(INJECTED)") or "(DELAYED)" in line for line in self._log.read_text(errors="replace").splitlines())

    def lines(self) -> list[str]:
        """Every call that was traced; known for certain after the block."""
        return self._log.read_text(errors="replace").splitlines()
