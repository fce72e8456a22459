"""`init.py USER COMMAND...` is process 1 of a container: it runs COMMAND with Docker's default restrictions, and reaps no orphan.

Its last line is the peak memory of all processes, without the page cache. With WITHOUT_IPV6, the kernel seems to have no IPv6.
"""

import ctypes
import errno
import os
import re
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

CAPABILITIES = "audit_write chown dac_override fowner fsetid kill mknod net_bind_service net_raw setfcap setgid setpcap setuid sys_chroot"
REFUSED_CALLS = """
    acct add_key bpf clock_settime delete_module finit_module fsconfig fsmount fsopen get_mempolicy init_module io_uring_enter
    io_uring_register io_uring_setup kcmp kexec_load keyctl mbind mount move_mount move_pages open_by_handle_at open_tree perf_event_open
    pidfd_getfd pivot_root process_madvise quotactl reboot request_key set_mempolicy setdomainname sethostname setns settimeofday swapoff
    swapon syslog umount2 unshare userfaultfd
"""
ADDR_NO_RANDOMIZE = 0x0004_0000
CLONE_NEWUSER = 0x1000_0000
# From seccomp.h.
ACTION_ALLOW = 0x7FFF_0000
ACTION_ERRNO = 0x0005_0000
COMPARE_MASKED = 7


class Comparison(ctypes.Structure):
    _fields_ = [("argument", ctypes.c_uint), ("operator", ctypes.c_int), ("mask", ctypes.c_uint64), ("value", ctypes.c_uint64)]


def restrict_system_calls() -> None:
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    context = ctypes.c_void_p(library.seccomp_init(ACTION_ALLOW))

    def refuse(call: str, error: int = errno.EPERM, mask: int = 0, value: int = 0) -> None:
        """With a mask, only if those bits of the first argument have this value."""
        number = library.seccomp_syscall_resolve_name(call.encode())
        comparison = ctypes.byref(Comparison(0, COMPARE_MASKED, mask, value))
        assert library.seccomp_rule_add_array(context, ACTION_ERRNO | error, number, int(mask != 0), comparison) == 0, call

    for call in REFUSED_CALLS.split():
        refuse(call)
    refuse("clone3", errno.ENOSYS)
    refuse("clone", mask=CLONE_NEWUSER, value=CLONE_NEWUSER)
    # A query has all bits set, and is allowed.
    refuse("personality", mask=1 << 31 | ADDR_NO_RANDOMIZE, value=ADDR_NO_RANDOMIZE)
    if "WITHOUT_IPV6" in os.environ:
        refuse("socket", errno.EAFNOSUPPORT, mask=0xFFFF, value=socket.AF_INET6)
    assert library.seccomp_load(context) == 0


def memory_bytes() -> int:
    """A page that processes share counts once."""
    kibibytes = 0
    for path in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            kibibytes += sum(map(int, re.findall(r"^Pss: +(\d+)", (path / "smaps_rollup").read_text(), re.M)))
    return kibibytes * 1024


def main() -> None:
    user, *command = sys.argv[1:]
    restrict_system_calls()
    capabilities = ",+".join(["-all", *CAPABILITIES.split()])
    identity = [f"--reuid={user}", f"--regid={user}", "--clear-groups", "--inh-caps=-all", f"--bounding-set={capabilities}"]
    child = subprocess.Popen(["setpriv", *identity, *command])

    peak = 0
    while child.poll() is None:
        peak = max(peak, memory_bytes())
        time.sleep(0.5)
    print(f"peak memory: {peak / 1e9:.1f} GB")
    sys.exit(child.returncode)


if __name__ == "__main__":
    main()
