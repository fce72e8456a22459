"""Machines of a small network, each a network namespace: their links are cut as a switch or a router would cut them."""

import atexit
import fcntl
import ipaddress
import itertools
import os
import struct
import subprocess
import sys
from pathlib import Path
from typing import Self

_networks = itertools.count(1)
_TUNSETIFF, _IFF_TAP, _IFF_NO_PI = 0x400454CA, 0x2, 0x1000


def _run(*command: str) -> None:
    subprocess.run(command, check=True, capture_output=True, text=True)


def _ip(*words: str) -> None:
    _run("ip", *words)


class Hosts:
    """`count` hosts on a switch of their own. The test itself has a link there too."""

    def __init__(self, count: int):
        number = next(_networks)
        # Test runs beside this one have other process ids.
        self.name = f"hs{os.getpid() % 100_000}-{number}"
        self.net = f"10.{64 + os.getpid() % 64}.{number}"
        self.switch = f"{self.name}-sw"
        self.numbers = range(1, count + 1)
        self._own_link = f"{self.name}"[:15]

    def __enter__(self) -> Self:
        # A client that outlives this network reconnects. It must not take the default route out of the machine then.
        dead_end = ["unreachable", f"{self.net}.0/24", "metric", str(os.getpid())]
        _ip("route", "replace", *dead_end)
        atexit.register(subprocess.run, ["ip", "route", "delete", *dead_end], check=False, capture_output=True)
        try:
            self._begin()
        except BaseException:
            self.__exit__()
            raise
        return self

    def _begin(self) -> None:
        _ip("netns", "add", self.switch)
        _ip("-n", self.switch, "link", "add", "bridge", "type", "bridge")
        _ip("-n", self.switch, "link", "set", "bridge", "up")
        self._connect(self._own_link, "client", None, f"{self.net}.100")
        for number in self.numbers:
            _ip("netns", "add", self.host(number))
            _ip("-n", self.host(number), "link", "set", "lo", "up")
            self._connect("eth0", f"port{number}", self.host(number), self.address(number))

    def _connect(self, link: str, port: str, host: str | None, address: str) -> None:
        inside = ["-n", host] if host else []
        _ip("-n", self.switch, "link", "add", port, "type", "veth", "peer", "name", link, "netns", host or str(os.getpid()))
        _ip("-n", self.switch, "link", "set", port, "master", "bridge", "up")
        _ip(*inside, "address", "add", f"{address}/24", "dev", link)
        _ip(*inside, "link", "set", link, "up")

    def __exit__(self, *_) -> None:
        for name in [self.switch, *map(self.host, self.numbers)]:
            subprocess.run(["ip", "netns", "del", name], check=False, capture_output=True)

    def host(self, number: int) -> str:
        return f"{self.name}-{number}"

    def address(self, number: int) -> str:
        return f"{self.net}.{number}"

    def add_own_address(self, number: int) -> str:
        """Gives the test's link another address, and returns it."""
        _ip("address", "add", f"{self.address(number)}/24", "dev", self._own_link)
        return self.address(number)

    def readdress(self, number: int, address: str) -> None:
        """Replaces the host's address, also with one that another host had."""
        _ip("-n", self.host(number), "-4", "address", "flush", "dev", "eth0")
        _ip("-n", self.host(number), "address", "add", f"{address}/24", "dev", "eth0")
        for other in self.numbers:
            _ip("-n", self.host(other), "neighbour", "flush", "to", address)

    def unplug(self, number: int) -> None:
        """Nobody reaches the host, and it reaches nobody."""
        _ip("-n", self.switch, "link", "set", f"port{number}", "down")

    def plug_in(self, number: int) -> None:
        _ip("-n", self.switch, "link", "set", f"port{number}", "up")

    def cut(self, number: int, *others: int) -> None:
        """What the host sends to these others does not arrive; the test still reaches it, and it hears them."""
        for other in others:
            _ip("-n", self.host(number), "route", "add", "blackhole", f"{self.address(other)}/32")

    def mend(self, number: int, *others: int) -> None:
        for other in others:
            _ip("-n", self.host(number), "route", "del", "blackhole", f"{self.address(other)}/32")

    def deafen(self, number: int, *others: int) -> None:
        """What these others send to the host does not arrive; they hear it, and the test is heard."""
        # Looks at the source address of each packet, which follows 14 bytes of Ethernet and 12 of IP. 2 drops the packet, 0 lets it in.
        sources = [int(ipaddress.IPv4Address(self.address(other))) for other in others]
        compare = [f"21 {len(sources) - 1 - index} {int(index == len(sources) - 1)} {source}" for index, source in enumerate(sources)]
        program = ["32 0 0 26", *compare, "6 0 0 2", "6 0 0 0"]
        inside = ["tc", "-n", self.host(number)]
        _run(*inside, "qdisc", "add", "dev", "eth0", "ingress")
        words = ["filter", "add", "dev", "eth0", "ingress", "protocol", "ip", "bpf", "da", "bytecode"]
        _run(*inside, *words, ",".join([str(len(program)), *program]))

    def undeafen(self, number: int, *_: int) -> None:
        _run("tc", "-n", self.host(number), "qdisc", "del", "dev", "eth0", "ingress")


class DistantHosts(Hosts):
    """Hosts behind long and bad cables: each frame takes `delay_ms`, and some are lost."""

    def __init__(self, count: int, delay_ms: float, loss_percent: float, seed: int):
        super().__init__(count)
        self._quality = (delay_ms, loss_percent, seed)
        self._cables: list[int] = []
        self._switching: subprocess.Popen | None = None

    def _begin(self) -> None:
        self._plug(None, f"{self.net}.100")
        for number in self.numbers:
            _ip("netns", "add", self.host(number))
            _ip("-n", self.host(number), "link", "set", "lo", "up")
            self._plug(self.host(number), self.address(number))
        script = Path(__file__).with_name("switch.py")
        command = [sys.executable, script, *map(str, (*self._quality, *self._cables))]
        self._switching = subprocess.Popen(command, pass_fds=self._cables, stdin=subprocess.DEVNULL)

    def _plug(self, host: str | None, address: str) -> None:
        """A device whose cable is an open file."""
        link = self._own_link if host is None else f"t{os.getpid() % 100_000}-{len(self._cables)}"
        cable = os.open("/dev/net/tun", os.O_RDWR)
        self._cables.append(cable)
        fcntl.ioctl(cable, _TUNSETIFF, struct.pack("16sH22x", link.encode(), _IFF_TAP | _IFF_NO_PI))
        inside = []
        if host is not None:
            _ip("link", "set", link, "netns", host)
            inside = ["-n", host]
        _ip(*inside, "address", "add", f"{address}/24", "dev", link)
        _ip(*inside, "link", "set", link, "up")

    def __exit__(self, *_) -> None:
        if self._switching is not None:
            self._switching.kill()
            self._switching.wait(10)
        for cable in self._cables:
            os.close(cable)
        super().__exit__()
