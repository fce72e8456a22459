"""The workflows and the release scripts. `docker` and `gh` are stand-ins that keep what they are given."""

import hashlib
import os
import subprocess
import tarfile
import tomllib

import pytest
import yaml

from lib.broker import REPOSITORY, TOOLS, release_binary

VERSION = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"]
STAND_IN = """#!/bin/sh
echo "${0##*/} $*" >>"$CARGO_TARGET_DIR/calls"
for word; do case $word in binary=*) cp -r "${word#*=}" "$CARGO_TARGET_DIR/context" ;; esac; done
"""
# Quicker to pack than the broker itself.
BINARY = f'#!/bin/sh\nexec "{release_binary()}" "$@"\n'


@pytest.fixture
def publish(tmp_path):
    (tmp_path / "bin").mkdir()
    for name in ("docker", "gh"):
        (tmp_path / "bin" / name).write_text(STAND_IN)
        (tmp_path / "bin" / name).chmod(0o755)
    (tmp_path / "binary").write_text(BINARY)

    def run(tag: str, registry: str = "registry.example") -> subprocess.CompletedProcess[str]:
        path = f"{tmp_path / 'bin'}:{TOOLS / 'kubernetes/bin'}:{os.environ['PATH']}"
        own = {"PATH": path, "CARGO_TARGET_DIR": str(tmp_path), "HANZO_STREAM_BINARY": str(tmp_path / "binary"), "IMAGE_REGISTRY": registry}
        command = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", REPOSITORY / "deploy/publish", tag]
        return subprocess.run(command, env=os.environ | own, capture_output=True, text=True, timeout=120, check=False)

    return run


@pytest.mark.parametrize("name", ["release", "pull-request", "hunt"])
def test_actionlint_accepts_the_workflow(name):
    workflow = REPOSITORY / f".github/workflows/{name}.yaml"
    checked = subprocess.run([TOOLS / "containers/bin/actionlint", workflow], capture_output=True, text=True, timeout=60, check=False)
    assert checked.returncode == 0, checked.stdout


@pytest.mark.parametrize("name", ["pull-request", "hunt"])
def test_a_job_sets_python_up_before_it_runs_the_tests(name):
    """A runner's own Python is older than `tests/run` accepts."""
    jobs = yaml.safe_load((REPOSITORY / f".github/workflows/{name}.yaml").read_text())["jobs"]
    runs = 0
    for job_name, job in jobs.items():
        has_python = False
        for step in job["steps"]:
            has_python |= step.get("with", {}).get("python-version-file") == ".python-version"
            if "tests/run" in step.get("run", ""):
                assert has_python, job_name
                runs += 1
    assert runs > 0


def check_notices(path):
    with tarfile.open(path) as archive:
        members = [member for member in archive if "/third-party-licenses/" in member.name]
        notices = {os.path.basename(member.name): archive.extractfile(member).read() for member in members}
    assert b"GNU LESSER GENERAL PUBLIC LICENSE" in notices["glibc.txt"]
    assert b"The Rust Project" in notices["rust-standard-library.html"]

    crates = {section.split()[0]: section for section in notices["crates.txt"].split(b"\n======== ")[1:]}
    assert b"Tokio Contributors" in crates[b"tokio"]
    assert b"Meta Platforms" in crates[b"zstd-sys"], "the notice of the bundled C library"
    assert b"The TiKV Project Developers" in crates[b"raft-proto"], "the authors of a crate without a licence file"
    assert not {b"stream-log", b"kafka-protocol"} & crates.keys()


def test_a_tag_publishes_both_processors_the_chart_and_an_image_of_the_same_binary(publish, tmp_path):
    files = tmp_path / "release-files"
    files.mkdir()
    (files / "hanzo-stream-0.0.1-x86_64-linux.tar.gz").touch()
    done = publish(f"v{VERSION}")
    assert done.returncode == 0, done.stderr

    docker, gh = (tmp_path / "calls").read_text().splitlines()
    assert f"--tag registry.example/hanzoai/stream:{VERSION} --push" in docker
    assert [(tmp_path / "context" / name / "hanzo-stream").read_text() for name in ("amd64", "arm64")] == [BINARY] * 2
    attached = {word.removeprefix(f"{files}/") for word in gh.split() if word.startswith(str(files))}
    sums = {name: digest for digest, name in (line.split() for line in (files / "SHA256SUMS").read_text().splitlines())}
    archives = {f"hanzo-stream-{VERSION}-{name}-linux.tar.gz" for name in ("x86_64", "aarch64")}
    packages = {f"hanzo-stream_{VERSION}_{name}.deb" for name in ("amd64", "arm64")}
    assert attached - {"SHA256SUMS"} == sums.keys() == {*archives, *packages, f"hanzo-stream-{VERSION}.tgz"}
    assert all(hashlib.sha256((files / name).read_bytes()).hexdigest() == digest for name, digest in sums.items())

    for archive in archives:
        check_notices(files / archive)
    for package in packages:
        assert b"/third-party-licenses/crates.txt" in subprocess.check_output(["dpkg-deb", "--contents", files / package])

    rendered = subprocess.check_output([TOOLS / "kubernetes/bin/helm", "template", files / f"hanzo-stream-{VERSION}.tgz"], text=True)
    [stateful_set] = [each for each in yaml.safe_load_all(rendered) if each and each["kind"] == "StatefulSet"]
    assert stateful_set["spec"]["template"]["spec"]["containers"][0]["image"] == f"registry.example/hanzoai/stream:{VERSION}"


def test_nothing_is_published_if_the_last_binary_does_not_start(publish, tmp_path):
    (tmp_path / "binary").write_text(BINARY.replace("exec ", "case $0 in */arm64/*) exit 1 ;; esac\nexec "))
    done = publish(f"v{VERSION}")
    assert done.returncode == 1
    assert "arm64/hanzo-stream did not start" in done.stderr
    assert not (tmp_path / "calls").exists()


def test_nothing_is_published_for_another_version_or_without_a_registry(publish, tmp_path):
    for done, said in ((publish("v0.0.1"), f"the tag must be v{VERSION}"), (publish(f"v{VERSION}", ""), "set IMAGE_REGISTRY")):
        assert done.returncode == 2 and said in done.stderr, done
    assert not (tmp_path / "calls").exists()
