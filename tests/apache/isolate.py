"""`isolate.py DIRECTORY COMMAND...`, inside new namespaces: brings up loopback, and runs the command in a bounded tmpfs."""

import fcntl
import os
import socket
import struct
import subprocess
import sys

SIOCSIFFLAGS, IFF_UP = 0x8914, 1

if __name__ == "__main__":
    with socket.socket() as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
    socket.sethostname("localhost")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", sys.argv[1]], check=True)
    os.chdir(sys.argv[1])
    os.execvp(sys.argv[2], sys.argv[2:])
