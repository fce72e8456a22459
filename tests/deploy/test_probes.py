"""A broker that copies its partitions is not ready for a long time, and Kubernetes must not kill it for that."""

import re

from lib.broker import REPOSITORY


def test_only_readiness_probes_use_readyz():
    manifests = "\n".join(path.read_text() for path in (REPOSITORY / "deploy").rglob("*.yaml"))
    probes = re.findall(r"(\w+)Probe:\s+httpGet: \{path: (/\w+)", manifests)
    assert {path for probe, path in probes if probe == "startup"} == {"/healthz"}
    assert {probe for probe, path in probes if path == "/readyz"} == {"readiness"}
