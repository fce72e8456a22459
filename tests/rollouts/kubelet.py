"""Takes the place of the kubelets of all nodes, inside a sandbox: runs each scheduled pod with runc, probes it, and reports its status.

    python -m rollouts.kubelet DIRECTORY ADDRESSES

DIRECTORY has the image as `root` and `image.json`. A pod gets the free address that has been unused longest, out of ADDRESSES.
Not done: liveness probes, resource limits, seccomp, and volumes other than claims, Secrets and ConfigMaps.
"""

import base64
import json
import os
import re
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
_free_addresses = deque()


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
        fields["metadata.name"] = self.name
        return fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]

    def environment(self) -> dict[str, str]:
        variables: dict[str, str] = {}
        for variable in self.container["env"]:
            variables[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda found: variables.get(found[1], found[0]), self.value(variable))
        return variables

    def project(self, volume: dict) -> Path:
        """The keys of a Secret or a ConfigMap as files. Later calls update those that have changed."""
        if "secret" in volume:
            encoded = api(f"namespaces/{self.namespace}/secrets/{volume['secret']['secretName']}")["data"]
            files = {name: base64.b64decode(content).decode() for name, content in encoded.items()}
        else:
            files = api(f"namespaces/{self.namespace}/configmaps/{volume['configMap']['name']}")["data"]
        directory = self.bundle / volume["name"]
        directory.mkdir(exist_ok=True)
        for name, content in files.items():
            if not (directory / name).exists() or (directory / name).read_text() != content:
                (directory / ".new").write_text(content)
                (directory / ".new").replace(directory / name)
        return directory

    def mounts(self) -> list[dict]:
        domain = f"{self.namespace}.svc.cluster.local"
        full_name = f"{self.name}.{self.spec['subdomain']}.{domain}" if "subdomain" in self.spec else ""
        (self.bundle / "hosts").write_text(f"127.0.0.1 localhost\n{self.address} {full_name} {self.name}\n")
        search = f"{domain} svc.cluster.local cluster.local"
        (self.bundle / "resolv.conf").write_text(f"nameserver {ADDRESS}\nsearch {search}\noptions ndots:5\n")
        sources = {f"/etc/{name}": self.bundle / name for name in ("hosts", "resolv.conf")}
        volumes = {volume["name"]: volume for volume in self.spec.get("volumes", [])}
        for mount in self.container.get("volumeMounts", []):
            if not (claim := volumes[mount["name"]].get("persistentVolumeClaim")):
                sources[mount["mountPath"]] = self.project(volumes[mount["name"]])
                continue
            sources[mount["mountPath"]] = volume = self.directory / f"{self.namespace}-{claim['claimName']}"
            volume.mkdir(exist_ok=True)
            os.chown(volume, 0, self.spec["securityContext"]["fsGroup"])
            volume.chmod(0o2775)
        mounts = [{"destination": place, "type": kind, "source": kind} for place, kind in (("/proc", "proc"), ("/dev", "tmpfs"))]
        return mounts + [{"destination": place, "source": str(source), "options": ["bind"]} for place, source in sources.items()]

    def write_bundle(self) -> None:
        self.bundle.mkdir()
        image, ids = json.loads((self.directory / "image.json").read_text()), self.spec["securityContext"]
        default_arguments = [] if "command" in self.container else image["Cmd"]
        namespaces = [{"type": kind} for kind in ("pid", "mount", "uts", "ipc")]
        config = {
            "ociVersion": "1.0.2",
            "hostname": self.name,
            "root": {"path": str(self.directory / "root"), "readonly": self.container["securityContext"]["readOnlyRootFilesystem"]},
            "process": {
                "args": self.container.get("command", image["Entrypoint"]) + self.container.get("args", default_arguments),
                "env": image["Env"] + [f"{name}={value}" for name, value in self.environment().items()],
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
        probe, is_ready, failures = self.container.get("readinessProbe", {"periodSeconds": 1, "failureThreshold": 1}), False, 0
        self.report(is_ready)
        while not self.deleted.wait(probe["periodSeconds"] if is_ready else 1) and process.poll() is None:
            for volume in self.spec.get("volumes", []):
                if "secret" in volume:
                    with suppress(OSError):
                        self.project(volume)
            failures = 0 if self.passes(probe) else failures + 1
            if failures == (probe["failureThreshold"] if is_ready else 0):
                is_ready = not is_ready
                self.report(is_ready)
        if process.poll() is None:
            self.terminate(process)
        self.report(False)

    def passes(self, probe: dict) -> bool:
        if "httpGet" not in probe:
            return True
        [port] = [port["containerPort"] for port in self.container["ports"] if port["name"] == probe["httpGet"]["port"]]
        url = f"{probe['httpGet']['scheme'].lower()}://{self.address}:{port}{probe['httpGet']['path']}"
        with suppress(OSError), urllib.request.urlopen(url, timeout=probe["timeoutSeconds"], context=_tls):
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
    _free_addresses.extend(f"{ADDRESS}{digit}" for digit in range(int(sys.argv[2])))
    main(Path(sys.argv[1]))
