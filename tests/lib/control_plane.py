"""Kubernetes' API server and controller manager in a sandbox. Every namespace enforces the Pod Security level "restricted"."""

import json

from lib.sandbox import ADDRESS, Sandbox

SERVER, TOKEN = f"https://{ADDRESS}:6443", "token-of-the-tests"
INSTALL = "helm install orders deploy/helm/hanzo-stream"
UPGRADE = "helm upgrade orders deploy/helm/hanzo-stream --reset-then-reuse-values"


def resource(version: str, kind: str, name: str, labels: dict[str, str] | None = None, **fields) -> dict:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, "labels": labels or {}}, **fields}


def _prometheus_crd(kind: str) -> dict:
    """A stand-in that accepts any content."""
    group, plural = "monitoring.coreos.com", f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": versions}
    return resource("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{plural}.{group}", spec=spec)


class ControlPlane(Sandbox):
    def boot(self, *controllers: str) -> None:
        """With the controllers for StatefulSets and orphans, and these."""
        self.kubeconfig = self.environment["KUBECONFIG"] = str(self.directory / "kubeconfig")
        self._select("default")
        self.output(f"openssl ecparam -name prime256v1 -genkey -noout -out /run/key; echo {TOKEN},admin,1,system:masters >/run/tokens")
        self.start("etcd", "etcd", "--data-dir=/run/etcd")
        flags = f"""
            --etcd-servers=http://127.0.0.1:2379 --advertise-address={ADDRESS} --cert-dir=/run/certificates --token-auth-file=/run/tokens
            --service-account-key-file=/run/key --service-account-signing-key-file=/run/key --service-account-issuer={SERVER}
            --service-cluster-ip-range=10.96.0.0/16 --disable-admission-plugins=TaintNodesByCondition --enable-priority-and-fairness=false
            --feature-gates=PodTopologyLabelsAdmission=true
        """
        server = self.start("api-server", "kube-apiserver", *flags.split())
        probe = f"curl -q --fail --insecure --max-time 30 --oauth2-bearer {TOKEN} {SERVER}/readyz"
        server.wait_until(lambda: self.run(probe).returncode == 0, 300, "the API server is ready")
        self.create(*map(_prometheus_crd, ("ServiceMonitor", "PrometheusRule")))
        server.wait_until(lambda: self.run("kubectl get servicemonitors,prometheusrules").returncode == 0, 120, "the CRDs are served")
        self.start_component("kube-controller-manager", f"--controllers={','.join(['statefulset', 'garbagecollector', *controllers])}")

    def start_component(self, program: str, *flags: str) -> None:
        self.start(program, program, f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0", *flags)

    def use_namespace(self, name: str) -> None:
        """Creates it, as the default of kubectl and Helm."""
        self._select(name)
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        self.create(resource("v1", "Namespace", name, labels), resource("v1", "ServiceAccount", "default"))

    def _select(self, namespace: str) -> None:
        self.namespace = namespace
        config = {
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "insecure-skip-tls-verify": True}}],
            "users": [{"name": "test", "user": {"token": TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": namespace}}],
            "current-context": "test",
        }
        (self.directory / "kubeconfig.new").write_text(json.dumps(config))
        (self.directory / "kubeconfig.new").replace(self.kubeconfig)

    def create(self, *objects: dict, flags: str = "") -> None:
        self.output(f"kubectl create {flags} -f -", "\n".join(map(json.dumps, objects)))

    def get(self, what: str) -> dict:
        """Empty if it does not exist."""
        return json.loads(self.output(f"kubectl get {what} --ignore-not-found -o json") or "{}")
