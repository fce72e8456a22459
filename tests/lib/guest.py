"""A Debian guest under QEMU, with real systemd. It needs no KVM, and its root shell is on a serial port. Assert no timings."""

import base64
import os
import re
import socket
import subprocess
from pathlib import Path
from typing import Self

from lib.broker import REPOSITORY, TOOLS
from lib.process import Process
from lib.sandbox import Sandbox

IMAGE = TOOLS / "guest"


def build_package(binary: Path, directory: Path, commit: str | None = None) -> Path:
    """With the `deploy/release` of this checkout, or of a commit."""
    directory.mkdir(parents=True)
    if commit:
        archive = subprocess.run(["git", "-C", REPOSITORY, "archive", commit], check=True, capture_output=True).stdout
        subprocess.run(["tar", "--extract", "-C", directory], input=archive, check=True)

    subprocess.run(["strip", "-o", directory / "stripped", binary], check=True)
    variables = {"HANZO_STREAM_BINARY": str(directory / "stripped"), "CARGO_TARGET_DIR": str(directory), "SOURCE_DATE_EPOCH": "1"}
    subprocess.run([(directory if commit else REPOSITORY) / "deploy/release"], env=os.environ | variables, check=True)
    [package] = directory.glob("release-files/*.deb")
    return package


class Guest:
    """`/dev/vdb` is an empty data disk, and `/dev/vdc` has the content of `files`. With `sandbox`, it is on that one's bridge."""

    def __init__(self, directory: Path, files: Path | None = None, sandbox: Sandbox | None = None, number: int = 1):
        self.directory, self.sandbox, self.number = directory, sandbox, number
        directory.mkdir(parents=True)
        subprocess.run(["cp", "--sparse=always", IMAGE / "root.img", directory], check=True)
        subprocess.run(["mke2fs", "-qt", "ext4", directory / "data.img", "1G"], check=True)
        subprocess.run(["mke2fs", "-qt", "ext4", *(["-d", files] if files else []), directory / "files.img", "1G"], check=True)

    def __enter__(self) -> Self:
        self.launch()
        return self

    def __exit__(self, *_) -> None:
        self._power_off()
        for image in self.directory.glob("*.img"):
            image.unlink()

    def launch(self) -> None:
        port = self.directory / "shell"
        port.unlink(missing_ok=True)
        command = ["qemu-system-x86_64", "-accel", "tcg", "-cpu", "max", "-m", "2G", "-display", "none"]
        command += ["-kernel", IMAGE / "kernel", "-initrd", IMAGE / "initrd"]
        command += ["-append", "root=/dev/vda rw console=ttyS0 quiet net.ifnames=0 mitigations=off"]
        command += ["-serial", f"file:{self.directory}/console.log", "-serial", f"unix:{port},server=on"]
        for disk in ("root", "data", "files"):
            command += ["-drive", f"file={self.directory}/{disk}.img,format=raw,if=virtio,cache=unsafe"]

        if self.sandbox:
            tap = f"tap{self.number}"
            self.sandbox.output(f"ip tuntap add {tap} mode tap; ip link set {tap} master pods up")
            nic = f"tap,ifname={tap},script=no,downscript=no,model=virtio-net-pci,mac=02:00:00:00:01:0{self.number}"
            self._qemu = self.sandbox.start(f"guest-{self.number}", *command, "-nic", nic)
        else:
            self._qemu = Process([*command, "-nic", "none"], self.directory / "qemu.log")

        self._shell = socket.socket(socket.AF_UNIX)
        self._qemu.wait_until(lambda: self._shell.connect_ex(str(port)) == 0, 60, "QEMU listens")
        self._shell.settimeout(900)
        self._has_booted = False

    def reset(self) -> None:
        """Loses the guest's page cache."""
        self._power_off()
        self.launch()

    def run(self, script: str) -> tuple[int, str]:
        """The exit status and the output of a script of `bash -e`."""
        if not self._has_booted:
            self._read_until(rb"SHELL-READY\n")
            self._has_booted = True

        encoded = base64.b64encode(script.encode())
        self._shell.sendall(b'bash -eo pipefail -c "$(base64 -d <<<%s)" </dev/null 2>&1 | cat; echo END-$PIPESTATUS.\n' % encoded)
        found = self._read_until(rb"END-(\d+)\.\n")
        return int(found[1]), found.string[: found.start()].decode(errors="replace")

    def output(self, script: str) -> str:
        status, output = self.run(script)
        assert status == 0, f"{script}\n{output}\n{self.journal()}"
        return output

    def refusal(self, script: str) -> str:
        status, output = self.run(script)
        assert status != 0, f"{script}\n{output}\n{self.journal()}"
        return output

    def journal(self) -> str:
        return self.run("journalctl --sync; journalctl --unit hanzo-stream --lines 30 --output cat")[1]

    def _read_until(self, pattern: bytes) -> re.Match[bytes]:
        received = b""
        while not (found := re.search(pattern, received)):
            piece = self._shell.recv(65536)
            assert piece, f"the guest has stopped: {self._qemu.tail()}"
            received += piece
        return found

    def _power_off(self) -> None:
        self._shell.close()
        # In a sandbox, QEMU ends with the namespace.
        if not self.sandbox:
            self._qemu.kill()
