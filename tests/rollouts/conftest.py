import sys

import pytest

from lib.broker import release_binary
from lib.control_plane import ControlPlane, resource
from lib.sandbox import ADDRESS

COREFILE = """. {
    kubernetes cluster.local {
        kubeconfig %s test
        ttl 5
    }
    cache
}"""


@pytest.fixture(scope="module")
def cluster(request, tmp_path_factory):
    """A module's `NODES` names the nodes and their zones."""
    nodes = getattr(request.module, "NODES", {name: name for name in "abc"})
    with ControlPlane(tmp_path_factory.mktemp("kubernetes")) as kube:
        kube.output(f"unshare --mount tests/rollouts/build-image {release_binary()} {kube.directory}")
        kube.boot("endpointslice", "persistentvolume-binder", "deployment", "replicaset")
        kube.start_component("kube-scheduler")
        labels = {name: {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone} for name, zone in nodes.items()}
        node = {"capacity": {"cpu": "8", "memory": "16Gi", "pods": "10"}}
        volume = {"capacity": {"storage": "100Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}
        kube.create(*(resource("v1", "Node", name, labels[name], status=node) for name in nodes))
        kube.create(*(resource("v1", "PersistentVolume", f"volume-{number}", spec=volume) for number in range(10)))
        kube.output("cat >/run/Corefile", COREFILE % kube.kubeconfig)
        kube.start("coredns", "coredns", "-conf", "/run/Corefile")
        kube.output(f"echo nameserver {ADDRESS} >/run/resolv.conf; mount --bind /run/resolv.conf /etc/resolv.conf")
        kube.start("kubelet", "env", "PYTHONPATH=tests", sys.executable, "-m", "rollouts.kubelet", kube.directory, str(len(nodes) + 1))
        yield kube
