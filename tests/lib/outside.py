"""A network outside the cluster of lib/pods.py. Its client has neither a route to the pods nor their DNS names.

TCP proxies stand in for load balancers and node ports. Each takes its pod and port from a Service, and obeys the NetworkPolicy.
"""

import ipaddress
import os
import socket
import subprocess
import threading
from contextlib import suppress
from typing import Self

from lib.hosts import Hosts
from lib.manifests import container, only
from lib.pods import PodNetwork, pod_labels


def admitted_from(objects: list[dict], address: str) -> set[int]:
    """The ports that the NetworkPolicy opens to an address that is no pod's."""

    def admits(source: dict) -> bool:
        return "ipBlock" in source and ipaddress.ip_address(address) in ipaddress.ip_network(source["ipBlock"]["cidr"])

    rules = only(objects, "NetworkPolicy")["spec"]["ingress"]
    return {port["port"] for rule in rules if not rule.get("from") or any(map(admits, rule["from"])) for port in rule["ports"]}


def external_services(objects: list[dict]) -> list[dict]:
    return [item for item in objects if item["kind"] == "Service" and item["spec"].get("type") in ("LoadBalancer", "NodePort")]


def _copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


class Outside:
    def __init__(self, network: PodNetwork):
        self._network = network
        self._hosts = Hosts(1)
        self._names = network.directory / "outside-hosts"
        self._listeners: list[socket.socket] = []

    def __enter__(self) -> Self:
        self._hosts.__enter__()
        return self

    def __exit__(self, *_) -> None:
        for listener in self._listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()
        self._hosts.__exit__()

    def expose(self, objects: list[dict], names: dict[str, str]) -> None:
        """Gives each Service an address, and the DNS name that `names` has for it. Services with one name share the address."""
        addresses = {name: self._hosts.add_own_address(101 + index) for index, name in enumerate(sorted(set(names.values())))}
        self._names.write_text("".join(f"{address} {name}\n" for name, address in addresses.items()))
        ports = {port["name"]: port["containerPort"] for port in container(objects)["ports"]}
        for service in external_services(objects):
            spec = service["spec"]
            [ordinal] = [ordinal for ordinal, labels in enumerate(pod_labels(objects)) if spec["selector"].items() <= labels.items()]
            [port] = spec["ports"]
            target = ports[port["targetPort"]]
            if target in admitted_from(objects, self._hosts.address(1)):
                address = (addresses[names[service["metadata"]["name"]]], port["nodePort" if spec["type"] == "NodePort" else "port"])
                self._listeners.append(socket.create_server(address))
                threading.Thread(target=self._accept, args=(self._listeners[-1], ordinal, target), daemon=True).start()

    def run(self, script: str) -> subprocess.CompletedProcess[str]:
        """Runs a shell command on the client, in the test's directory."""
        enter = ["nsenter", f"--net=/run/netns/{self._hosts.host(1)}", "unshare", "--mount"]
        command = [*enter, "sh", "-ec", f"mount --bind {self._names} /etc/hosts; {script}"]
        environment = {"PATH": os.environ["PATH"]}
        directory = self._network.directory
        return subprocess.run(command, cwd=directory, env=environment, input="", capture_output=True, text=True, timeout=90)

    def _accept(self, listener: socket.socket, ordinal: int, port: int) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._forward, args=(listener.accept()[0], ordinal, port), daemon=True).start()

    def _forward(self, client: socket.socket, ordinal: int, port: int) -> None:
        with suppress(OSError), client, socket.create_connection((self._network.address(ordinal), port)) as pod:
            responses = threading.Thread(target=_copy, args=(pod, client), daemon=True)
            responses.start()
            _copy(client, pod)
            responses.join()
