"""A stand-in for a stranger's container: this machine's files, in namespaces of its own and under init.py."""

import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from lib import environment
from lib.broker import TOOLS

# Inside, the container's directory is /mnt. The manual has paths below it, which tidy must not take for this machine's.
# A container's /tmp is on an overlay, which lacks some of a disk's file calls.
_MOUNTS = """
mkdir -p newest rust tmp/lower tmp/upper tmp/work
chmod 1777 tmp/upper
mount --bind "$1" newest
mount --bind "$2" rust
mount --rbind . /mnt
mount -t overlay -o lowerdir=tmp/lower,upperdir=tmp/upper,workdir=tmp/work none /tmp
mount -t tmpfs -o size=64m none /dev/shm
ulimit -n 1024
shift 2
"""
_LOOPBACK = """
echo 1 >/proc/sys/net/ipv6/conf/lo/disable_ipv6
ip link set lo up
"""
_DEAD_PROXY = dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "http_proxy", "https_proxy"), "http://127.0.0.1:9")
_DOWNLOAD_SUFFIXES = ("_PROXY", "_CERT_FILE", "_CERT_DIR")


@dataclass
class Container:
    directory: Path
    # Its name in the directory.
    checkout: str
    user: int
    cpus: int
    # The directory of its python3.
    python: str
    variables: dict[str, str]

    def run(self, script: str, downloads: bool = False) -> str:
        """Runs a script in the checkout, and returns its output. Unless it downloads, it has only IPv4 on loopback, and a dead proxy."""
        variables = {"PATH": f"/mnt/rust/bin:{self.python}:/usr/sbin:/usr/bin:/sbin:/bin", "CARGO_HOME": "/mnt/cargo", **self.variables}
        command = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        setup = _MOUNTS
        if downloads:
            variables |= {name: text for name, text in environment.for_downloads().items() if name.upper().endswith(_DOWNLOAD_SUFFIXES)}
        else:
            variables |= _DEAD_PROXY
            command.append("--net")
            setup += _LOOPBACK

        # Its text, because the mounts may hide this checkout.
        init = [os.path.realpath(sys.executable), "-c", Path(__file__).with_name("init.py").read_text(), str(self.user)]
        cpus = ",".join(map(str, sorted(os.sched_getaffinity(0))[: self.cpus]))
        rust = subprocess.check_output(["rustc", "--print=sysroot"], text=True).strip()
        command += ["sh", "-ec", f'{setup} exec "$@"', "sh", str(TOOLS / "newest"), rust, *init]
        command += ["taskset", "--cpu-list", cpus, "env", f"--chdir=/mnt/{self.checkout}", "bash", "-ec", script]

        log = self.directory / "output.log"
        with log.open("w") as file:
            status = subprocess.call(command, cwd=self.directory, env=variables, stdin=subprocess.DEVNULL, stdout=file, stderr=file)
        output = log.read_text(errors="replace")
        assert status == 0, f"{script}\nexited with {status}; {log} ends with\n{output[-10_000:]}"
        return output

    def disk_bytes(self) -> int:
        return int(subprocess.check_output(["du", "--summarize", "--block-size=1", self.directory]).split()[0])
