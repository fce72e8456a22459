"""Takes the place of the kubelets of all nodes, inside a sandbox: runs each scheduled pod with runc, probes it, and reports its status.

    python -m rollouts.kubelet DIRECTORY

DIRECTORY has the image as `root` and `image.json`. A pod gets the free address that has been unused longest, out of four.
Not done: liveness probes, resource limits, seccomp, and volumes other than claims.
"""

import base64
import json
import os
import ssl
import subprocess
import sys
import threading
import time
import urllib.request
from collections import deque
from contextlib import suppress
from pathlib import Path

from lib.control_plane import SERVER, TOKEN
from lib.sandbox import ADDRESS

RUNC = ["runc", "--root=/run/runc", "--rootless=true"]
RESTART_BACKOFF_SECONDS = 3
_tls = ssl._create_unverified_context()
_free_addresses = deque(f"{ADDRESS}{digit}" for digit in range(4))


def api(path: str, method: str = "GET", body: dict | None = None) -> dict:
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind}
    request = urllib.request.Request(f"{SERVER}/api/v1/{path}", body and json.dumps(body).encode(), headers, method=method)
    with urllib.request.urlopen(request, timeout=60, context=_tls) as response:
        return json.load(response)


def ip(*commands: str) -> None:
    for command in commands:
        subprocess.run(["ip", *command.split()], check=True)


class Pod(threading.Thread):
    def __init__(self, directory: Path, pod: dict):
        super().__init__(name=pod["metadata"]["name"])
        self.directory, self.metadata, self.spec = directory, pod["metadata"], pod["spec"]
        [self.container] = self.spec["containers"]
        self.namespace, self.link = self.metadata["namespace"], f"p{self.metadata['uid'][:8]}"
        self.path = f"namespaces/{self.namespace}/pods/{self.name}"
        self.bundle = directory / self.link
        self.deleted = threading.Event()
        self.address = _free_addresses.popleft()

    def run(self) -> None:
        self.connect()
        self.write_bundle()
        while not self.deleted.is_set():
            self.run_container()
            self.deleted.wait(RESTART_BACKOFF_SECONDS)
        ip(f"link delete {self.link}", f"netns delete {self.link}")
        _free_addresses.append(self.address)
        api(self.path, "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}})

    def connect(self) -> None:
        """An IP address keeps its MAC address, so no ARP cache is stale."""
        ip(
            f"netns add {self.link}",
            f"link add {self.link} type veth peer name eth0 address 02:00:00:00:00:{self.address[-2:]} netns {self.link}",
            f"link set {self.link} master pods up",
            f"-n {self.link} address add {self.address}/24 dev eth0",
            f"-n {self.link} link set eth0 up",
            f"-n {self.link} link set lo up",
        )

    def value(self, variable: dict) -> str:
        if "valueFrom" not in variable:
            return variable.get("value", "")
        if key := variable["valueFrom"].get("secretKeyRef"):
            return base64.b64decode(api(f"namespaces/{self.namespace}/secrets/{key['name']}")["data"][key["key"]]).decode()
        fields = {f"metadata.labels['{label}']": text for label, text in self.metadata["labels"].items()}
        return fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]

    def mounts(self) -> list[dict]:
        domain = f"{self.namespace}.svc.cluster.local"
        full_name = f"{self.name}.{self.spec['subdomain']}.{domain}" if "subdomain" in self.spec else ""
        (self.bundle / "hosts").write_text(f"127.0.0.1 localhost\n{self.address} {full_name} {self.name}\n")
        search = f"{domain} svc.cluster.local cluster.local"
        (self.bundle / "resolv.conf").write_text(f"nameserver {ADDRESS}\nsearch {search}\noptions ndots:5\n")
        sources = {f"/etc/{name}": self.bundle / name for name in ("hosts", "resolv.conf")}
        claims = {volume["name"]: volume["persistentVolumeClaim"]["claimName"] for volume in self.spec.get("volumes", [])}
        for mount in self.container.get("volumeMounts", []):
            sources[mount["mountPath"]] = volume = self.directory / f"{self.namespace}-{claims[mount['name']]}"
            volume.mkdir(exist_ok=True)
            os.chown(volume, 0, self.spec["securityContext"]["fsGroup"])
            volume.chmod(0o2775)
        mounts = [{"destination": place, "type": kind, "source": kind} for place, kind in (("/proc", "proc"), ("/dev", "tmpfs"))]
        return mounts + [{"destination": place, "source": str(source), "options": ["bind"]} for place, source in sources.items()]

    def write_bundle(self) -> None:
        self.bundle.mkdir()
        image, ids = json.loads((self.directory / "image.json").read_text()), self.spec["securityContext"]
        namespaces = [{"type": kind} for kind in ("pid", "mount", "uts", "ipc")]
        config = {
            "ociVersion": "1.0.2",
            "hostname": self.name,
            "root": {"path": str(self.directory / "root"), "readonly": self.container["securityContext"]["readOnlyRootFilesystem"]},
            "process": {
                "args": image["Entrypoint"] + self.container.get("args", image["Cmd"]),
                "env": image["Env"] + [f"{variable['name']}={self.value(variable)}" for variable in self.container["env"]],
                "cwd": image["WorkingDir"],
                "user": {"uid": ids["runAsUser"], "gid": ids["runAsGroup"], "additionalGids": [ids.get("fsGroup", 0)]},
                "noNewPrivileges": True,
                "capabilities": {},
            },
            "mounts": self.mounts(),
            "linux": {"namespaces": [*namespaces, {"type": "network", "path": f"/run/netns/{self.link}"}]},
        }
        (self.bundle / "config.json").write_text(json.dumps(config))

    def run_container(self) -> None:
        """Until it exits or the pod is deleted."""
        with (self.directory / f"{self.namespace}-{self.name}.log").open("ab") as log:
            command = [*RUNC, "run", "--no-new-keyring", "--bundle", self.bundle, self.name]
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        probe, is_ready, failures = self.container["readinessProbe"], False, 0
        self.report(is_ready)
        while not self.deleted.wait(probe["periodSeconds"] if is_ready else 1) and process.poll() is None:
            failures = 0 if self.passes(probe) else failures + 1
            if failures == (probe["failureThreshold"] if is_ready else 0):
                is_ready = not is_ready
                self.report(is_ready)
        if process.poll() is None:
            self.terminate(process)
        self.report(False)

    def passes(self, probe: dict) -> bool:
        [port] = [port["containerPort"] for port in self.container["ports"] if port["name"] == probe["httpGet"]["port"]]
        url = f"http://{self.address}:{port}{probe['httpGet']['path']}"
        with suppress(OSError), urllib.request.urlopen(url, timeout=probe["timeoutSeconds"]):
            return True
        return False

    def terminate(self, process: subprocess.Popen) -> None:
        if hook := self.container.get("lifecycle", {}).get("preStop"):
            subprocess.run([*RUNC, "exec", self.name, *hook["exec"]["command"]], check=False)
        for signal in ("TERM", "KILL"):
            subprocess.run([*RUNC, "kill", self.name, signal], check=False)
            with suppress(subprocess.TimeoutExpired):
                process.wait(self.spec["terminationGracePeriodSeconds"])
                return

    def report(self, is_ready: bool) -> None:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        conditions = [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}]
        status = {"phase": "Running", "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": conditions}
        api(f"{self.path}/status", "PATCH", {"status": status})
        print(now, self.path, self.address, "ready" if is_ready else "not ready", flush=True)


def main(directory: Path) -> None:
    pods: dict[str, Pod] = {}
    while True:
        for pod in api("pods?fieldSelector=spec.nodeName!=")["items"]:
            uid = pod["metadata"]["uid"]
            if uid not in pods:
                pods[uid] = Pod(directory, pod)
                pods[uid].start()
            if "deletionTimestamp" in pod["metadata"]:
                pods[uid].deleted.set()
        time.sleep(0.5)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
