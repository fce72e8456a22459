"""The disk of the power loss tests does not depend on the tests that run beside them."""

import os
import subprocess

import pytest

from lib import power


@pytest.mark.skipif(not power.is_possible(), reason="needs root, loop devices and ext4")
def test_the_power_returns_while_another_mount_namespace_has_the_disk(tmp_path):
    disk = power.PowerCutDisk(tmp_path, megabytes=32)
    command = ["unshare", "--mount", "sh", "-c", "echo ready; cat"]
    try:
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
            assert other.stdout.readline() == b"ready\n"
            with open(disk.mountpoint / "file", "wb", buffering=0) as file:
                file.write(b"synced")
                os.fsync(file.fileno())
            disk.cut()
            disk.power_on()
            assert (disk.mountpoint / "file").read_bytes() == b"synced"
    finally:
        disk.remove()
