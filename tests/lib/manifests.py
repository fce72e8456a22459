"""The Kubernetes manifests of deploy/, put together by kustomize as `kubectl apply -k` would."""

import re
import shutil
import subprocess
import textwrap
from pathlib import Path

import yaml

from lib.broker import REPOSITORY, TOOLS

DEPLOY = REPOSITORY / "deploy"
KUBERNETES = DEPLOY / "kubernetes"


def render(directory: Path) -> list[dict]:
    """What `kustomize build` makes of a directory, object by object."""
    built = subprocess.run([TOOLS / "kubernetes/bin/kustomize", "build", directory], capture_output=True, text=True, timeout=60)
    assert built.returncode == 0, built.stderr
    assert not built.stderr, built.stderr
    return list(yaml.safe_load_all(built.stdout))


def render_secured(scratch: Path, passwords: dict[str, str], overlay: str = "secured") -> list[dict]:
    """The overlay `secured`, or one built on it, in a copy, with the files that an operator puts beside it."""
    copy = scratch / "kubernetes"
    shutil.copytree(KUBERNETES, copy)
    secured = copy / "overlays" / "secured"
    shutil.copy(REPOSITORY / "config" / "topics.yaml", secured)
    (secured / "passwords.env").write_text("".join(f"{name}={value}\n" for name, value in passwords.items()))
    shutil.copytree(REPOSITORY / "config" / "schemas", secured / "schemas")
    return render(secured.parent / overlay)


def only(objects: list[dict], kind: str, name: str = "") -> dict:
    """The one object of that kind whose name begins so."""
    [found] = [item for item in objects if item["kind"] == kind and item["metadata"]["name"].startswith(name)]
    return found


def container(objects: list[dict], kind: str = "StatefulSet") -> dict:
    """The broker's container, or that of another kind of workload."""
    [found] = only(objects, kind)["spec"]["template"]["spec"]["containers"]
    return found


def environment(objects: list[dict]) -> dict[str, str]:
    """The variables with their values in the manifest; those that come from elsewhere are left out."""
    return {entry["name"]: entry["value"] for entry in container(objects)["env"] if "value" in entry}


def documented(heading: str, page: str = "kubernetes") -> list[str]:
    """The commands in the code blocks of a section of the manual."""
    section = (REPOSITORY / f"docs/{page}.md").read_text().split(f"# {heading}\n")[1].split("\n#")[0]
    commands = re.findall(r"^ {4,}(\S.*)$", section.replace("\\\n", ""), re.MULTILINE)
    assert commands, heading
    return commands


def _blocks(page: str, language: str) -> list[str]:
    text = (REPOSITORY / f"docs/{page}.md").read_text()
    return [textwrap.dedent(block) for block in re.findall(rf"```{language}\n(.*?) *```", text, re.DOTALL)]


def transcript(page: str) -> list[tuple[str, str]]:
    """The commands in a page's console blocks, each with the output that the page shows."""
    steps = re.findall(r"^\$ (.*)\n((?:[^$].*\n)*)", "".join(_blocks(page, "console")).replace("\\\n", ""), re.MULTILINE)
    assert steps, page
    return steps


def manual_values(page: str) -> str:
    """The page's values file."""
    [values] = _blocks(page, "yaml")
    return values
