"""Namespaces for mounts, network and processes, in which Kubernetes and container tools neither reach nor change this machine."""

import os
import subprocess
from pathlib import Path
from typing import Self

from lib.broker import REPOSITORY, TOOLS
from lib.process import Process

ADDRESS = "10.244.0.1"
# Process 1. When its input closes it ends, and with it every process inside.
_INIT = f"""
for place in /run /dev/shm; do mount -t tmpfs none $place; done
for place in $(findmnt -ln -t cgroup,cgroup2 -o TARGET); do mount -o remount,bind,ro $place; done
ip link set lo up
ip link add pods address 02:00:00:00:00:01 type bridge
ip address add {ADDRESS}/24 dev pods
ip link set pods up
echo ready
cat
exit
"""


class Sandbox:
    def __init__(self, directory: Path):
        self.directory = directory
        tools = [str(TOOLS / name / "bin") for name in ("kubernetes", "control-plane", "containers")]
        self.environment = {"PATH": ":".join([*tools, os.environ["PATH"]]), "HOME": str(directory), "TMPDIR": str(directory)}
        self._processes: list[Process] = []

    def __enter__(self) -> Self:
        command = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-ec", _INIT]
        self._unshare = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self._unshare.stdout.readline() == "ready\n"
        [init] = Path(f"/proc/{self._unshare.pid}/task/{self._unshare.pid}/children").read_text().split()
        self._enter = ["nsenter", "--target", init, "--mount", "--net", "--pid", "env", f"--chdir={REPOSITORY}"]
        return self

    def __exit__(self, *_) -> None:
        self._unshare.communicate(timeout=120)
        for process in self._processes:
            process.child.wait(60)

    def start(self, name: str, *command: str | Path) -> Process:
        self._processes.append(Process([*self._enter, *command], self.directory / f"{name}.log", self.environment))
        return self._processes[-1]

    def run(self, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a shell command in the root of the repository."""
        command = [*self._enter, "bash", "-eo", "pipefail", "-c", script]
        return subprocess.run(command, check=False, env=self.environment, input=stdin, capture_output=True, text=True, timeout=400)

    def output(self, script: str, stdin: str = "") -> str:
        done = self.run(script, stdin)
        assert done.returncode == 0 and "violate PodSecurity" not in done.stderr, f"{script}\n{done.stdout}{done.stderr}"
        return done.stdout

    def refusal(self, script: str, stdin: str = "") -> str:
        done = self.run(script, stdin)
        assert done.returncode != 0, f"{script}\n{done.stdout}"
        return done.stderr
