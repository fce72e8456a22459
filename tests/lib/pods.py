"""Rendered manifests, run without Kubernetes: each pod is the image of lib/image.py in its own network namespace, clients in another.

Variables, arguments, mounts, probes and DNS names come from the manifests. NetworkPolicies are evaluated, not enforced.
A pod gets a new address at each start, which the other pods learn late.
"""

import base64
import itertools
import os
import re
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lib import secrets
from lib.broker import wait_for
from lib.certificates import Authority
from lib.hosts import Hosts
from lib.image import Pod, entry_point
from lib.manifests import container, only

CLIENT = 4
DNS_LAG_SECONDS = 1
_host_numbers = itertools.cycle(range(101, 255))


def secret(name: str, data: dict[str, bytes]) -> dict:
    """A Secret that the operator creates."""
    return {"kind": "Secret", "metadata": {"name": name}, "data": {key: base64.b64encode(text).decode() for key, text in data.items()}}


def tls_secret(authority: Authority, name: str, *names: str) -> dict:
    identity = authority.issue(name, hosts=names)
    return secret(name, {"tls-combined.pem": identity.key_pem + identity.chain_pem, "ca.crt": authority.pem_file.read_bytes()})


def content(objects: list[dict], kind: str, name: str) -> dict[str, str]:
    """The keys and texts of a Secret or ConfigMap."""
    [data] = [item["data"] for item in objects if (item["kind"], item["metadata"]["name"]) == (kind, name)]
    return {key: base64.b64decode(text).decode() if kind == "Secret" else text for key, text in data.items()}


def admitted_ports(objects: list[dict], labels: dict[str, str], policy: str = "") -> set[int]:
    """What the NetworkPolicy opens to a pod of the same namespace."""

    def selects(source: dict) -> bool:
        return "podSelector" in source and source["podSelector"].get("matchLabels", {}).items() <= labels.items()

    rules = only(objects, "NetworkPolicy", policy)["spec"]["ingress"]
    return {port["port"] for rule in rules if not rule.get("from") or any(map(selects, rule["from"])) for port in rule["ports"]}


def pod_labels(objects: list[dict]) -> list[dict[str, str]]:
    """The labels of the StatefulSet's pods, by ordinal."""
    stateful_set = only(objects, "StatefulSet")
    name, spec = stateful_set["metadata"]["name"], stateful_set["spec"]
    labels = spec["template"]["metadata"]["labels"]
    return [labels | {"statefulset.kubernetes.io/pod-name": f"{name}-{ordinal}"} for ordinal in range(spec["replicas"])]


def _variables(objects: list[dict], name: str, ordinal: int, kind: str = "StatefulSet", init: dict | None = None) -> dict[str, str]:
    fields = {
        "metadata.name": name,
        "metadata.labels['apps.kubernetes.io/pod-index']": str(ordinal),
        "metadata.labels['topology.kubernetes.io/zone']": f"zone-{ordinal}",
    }
    variables: dict[str, str] = {}
    for source in (init or container(objects, kind)).get("envFrom", []):
        variables |= content(objects, "Secret", source["secretRef"]["name"])
    for entry in (init or container(objects, kind))["env"]:
        if "valueFrom" not in entry:
            text = re.sub(r"\$\((\w+)\)", lambda found: variables[found.group(1)], entry["value"])
        elif key := entry["valueFrom"].get("secretKeyRef"):
            texts = content(objects, "Secret", key["name"])
            if key.get("optional") and key["key"] not in texts:
                continue
            text = texts[key["key"]]
        else:
            text = fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
        variables[entry["name"]] = text
    return variables


def _mount(objects: list[dict], root: Path, kind: str = "StatefulSet") -> None:
    places = {mount["name"]: root / mount["mountPath"].lstrip("/") for mount in container(objects, kind).get("volumeMounts", [])}
    for volume in only(objects, kind)["spec"]["template"]["spec"].get("volumes", []):
        source = ("Secret", volume["secret"]["secretName"]) if "secret" in volume else ("ConfigMap", volume["configMap"]["name"])
        places[volume["name"]].mkdir(parents=True, exist_ok=True)
        texts = content(objects, *source)
        for item in volume.get("secret", {}).get("items") or [{"key": key, "path": key} for key in texts]:
            (places[volume["name"]] / item["path"]).write_text(texts[item["key"]])


class NetworkedPod(Pod):
    def launch(self, namespace: str, arguments: list[str] | None) -> None:
        program, *default = entry_point()
        volume = self.root / "bitnami/kafka"
        script = f'hostname {self.name} && mount --rbind {volume} {volume} && mount -t proc proc {self.root}/proc && exec "$@"'
        isolated = ["nsenter", f"--net=/run/netns/{namespace}", "unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child"]
        command = [*isolated, "sh", "-c", script, "sh", *self._in_root, program, *(arguments or default)]
        with self.log_file.open("ab") as log:
            self._unshare = subprocess.Popen(command, env=self._environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def is_alive(self) -> bool:
        return self._unshare.poll() is None


class PodNetwork:
    """Up to three pods, by ordinal, and a client. `image` is an assembled root; a pod that is started again keeps its volume."""

    def __init__(self, directory: Path, image: Path, hosts: Hosts):
        self.directory, self.image, self.hosts = directory, image, hosts
        self.pods: dict[int, NetworkedPod] = {}
        self._names = directory / "hosts"
        self._addresses: dict[int, str] = {}
        self._reserved: dict[int, str] = {}
        self._own_entries: dict[Path, str] = {}
        self._dns_lock = threading.RLock()
        self._updates: list[threading.Timer] = []
        self._is_stale = False
        self.publish({})

    def close(self) -> None:
        for update in self._updates:
            update.cancel()
        for pod in self.pods.values():
            pod.kill()
        assert not secrets.leaks(self.logs().splitlines())
        assert "panicked" not in self.logs(), self.logs()

    def logs(self) -> str:
        return "\n".join(f"--- {pod.name}\n{pod.log()}" for pod in self.pods.values())

    def address(self, ordinal: int) -> str:
        return self._addresses[ordinal]

    def publish(self, names: dict[str, int]) -> None:
        """Replaces the names in DNS, without a lag."""
        self._records = names
        self._names.write_text(self._zone())
        self._update_pods()

    @contextmanager
    def stale_names(self) -> Iterator[None]:
        """Pods get the old answers until the block ends."""
        self._is_stale = True
        yield
        self._is_stale = False
        self._update_pods()

    def swap_addresses(self, one: int, other: int) -> None:
        """These stopped pods get each other's address at their next start."""
        self._reserved = {one: self.address(other), other: self.address(one)}
        for ordinal, address in self._reserved.items():
            self.hosts.readdress(ordinal + 1, address)

    def _zone(self) -> str:
        lines = [f"{self.address(ordinal)} {name}\n" for name, ordinal in self._records.items() if ordinal in self._addresses]
        return "".join(["127.0.0.1 localhost\n", *lines])

    def _update_pods(self) -> None:
        with self._dns_lock:
            if not self._is_stale:
                self._cached_zone = self._zone()
            for root in self._own_entries:
                self._write_hosts(root)

    def _write_hosts(self, root: Path) -> None:
        (root / "etc/hosts.new").write_text(self._own_entries[root] + self._cached_zone)
        (root / "etc/hosts.new").replace(root / "etc/hosts")

    def run(self, ordinal: int, name: str, variables: dict[str, str], arguments: list[str] | None = None) -> NetworkedPod:
        """Starts a container under its full name, in place of the one with that ordinal."""
        if (old := self.pods.get(ordinal)) and old.is_alive():
            assert old.stop() == 0, old.log()
        secrets.plant({}, variables)
        self.pods[ordinal] = pod = NetworkedPod(self._root(ordinal), variables, name.partition(".")[0])
        address = self._reserved.pop(ordinal, None) or f"{self.hosts.net}.{next(_host_numbers)}"
        self.hosts.readdress(ordinal + 1, address)
        with self._dns_lock:
            self._addresses[ordinal] = address
            self._own_entries[pod.root] = f"{address} {name} {pod.name}\n"
            self._write_hosts(pod.root)
        self._names.write_text(self._zone())
        pod.launch(self.hosts.host(ordinal + 1), arguments)
        self._updates.append(threading.Timer(DNS_LAG_SECONDS, self._update_pods))
        self._updates[-1].start()
        return pod

    def apply(self, objects: list[dict], *ordinals: int, arguments: list[str] | None = None) -> None:
        """Starts these pods of the StatefulSet, or all, in namespace hanzo. A Service leads to the last pod that it selects.

        With `arguments`, they run that command instead of the server.
        """
        stateful_set = only(objects, "StatefulSet")
        name, spec = stateful_set["metadata"]["name"], stateful_set["spec"]
        names = {f"{name}-{ordinal}.{spec['serviceName']}": ordinal for ordinal in range(spec["replicas"])}
        ports = {port["name"]: port["containerPort"] for port in container(objects)["ports"]}
        for service in (item for item in objects if item["kind"] == "Service"):
            selector = service["spec"]["selector"].items()
            selected = [ordinal for ordinal, labels in enumerate(pod_labels(objects)) if selector <= labels.items()]
            assert selected, service
            assert all(ports[port["targetPort"]] == port["port"] for port in service["spec"]["ports"])
            names[service["metadata"]["name"]] = selected[-1]
        self._records = {f"{short}.hanzo.svc{end}": ordinal for short, ordinal in names.items() for end in ("", ".cluster.local")}
        for ordinal in ordinals or range(spec["replicas"]):
            _mount(objects, self._root(ordinal))
            full_name = f"{name}-{ordinal}.{spec['serviceName']}.hanzo.svc.cluster.local"
            for init in spec["template"]["spec"].get("initContainers", []):
                assert (init["image"], init["volumeMounts"]) == (container(objects)["image"], container(objects)["volumeMounts"])
                variables = _variables(objects, f"{name}-{ordinal}", ordinal, init=init)
                assert self.run(ordinal, full_name, variables, init["args"]).wait(120) == 0, self.logs()
            self.run(ordinal, full_name, _variables(objects, f"{name}-{ordinal}", ordinal), arguments or container(objects).get("args"))

    def apply_deployment(self, objects: list[dict], ordinal: int) -> NetworkedPod:
        """Starts one pod of the Deployment, on the host with that ordinal."""
        kind, name = "Deployment", only(objects, "Deployment")["metadata"]["name"]
        _mount(objects, self._root(ordinal), kind)
        return self.run(ordinal, name, _variables(objects, name, ordinal, kind), container(objects, kind)["args"])

    def wait_until_ready(self, scheme: str = "http", *ordinals: int) -> None:
        """Until DNS is current and these pods, or all, are ready. A kubelet checks no certificate."""

        def is_ready(ordinal: int) -> bool:
            assert self.pods[ordinal].is_alive(), self.logs()
            return self.curl(f"{scheme}://{self.address(ordinal)}:8080/readyz", "--insecure")[0] == 200

        while self._updates:
            self._updates.pop().join()
        wait_for(lambda: all(map(is_ready, ordinals or self.pods)), 120, self.logs, every=0.1)

    def client(self, *command: str | Path, stdin: str = "", pod: int | None = None) -> subprocess.CompletedProcess[str]:
        """Runs a program of this machine in the client's namespace, or in a pod's, where a port-forward ends."""
        namespace = self.hosts.host(CLIENT if pod is None else pod + 1)
        script = f'mount --bind {self._names} /etc/hosts && exec "$@"'
        words = ["nsenter", f"--net=/run/netns/{namespace}", "unshare", "--mount", "sh", "-c", script, "sh", *command]
        return subprocess.run(words, check=False, env={"PATH": os.environ["PATH"]}, input=stdin, capture_output=True, text=True, timeout=90)

    def curl(self, url: str, *options: str | Path, pod: int | None = None) -> tuple[int, str]:
        """Status and body; status 0 without a response."""
        done = self.client("curl", "-q", "-sS", "--max-time", "60", "--write-out", "%{http_code}", *options, url, pod=pod)
        return int(done.stdout[-3:]), done.stdout[:-3] + done.stderr

    def _root(self, ordinal: int) -> Path:
        root = self.directory / f"root-{ordinal}"
        if not root.exists():
            subprocess.run(["cp", "--archive", "--link", self.image, root], check=True)
        return root
