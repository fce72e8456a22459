"""Every command of the README and of docs/install.md runs as it stands, in order, on a copy of this machine that is gone afterwards.

The copy is an overlay over the machine's root, with processes and a network of its own: ports, home directory and installed packages are
those of a new user, and what cargo has compiled is there already.
"""

import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest

from lib.broker import REPOSITORY, TOOLS, release_binary

# What is not run, by how it begins, and why. Each has to be in the README.
LEFT_OUT = {
    "cargo run --locked": "compiles another profile; the next line runs the same command, and the check smoke an unoptimised broker",
    "tests/run": "starts tests",
    "docker ": "needs a container engine",
    "deploy/release aarch64-": "needs a compiler for another processor",
    "cargo install --locked --git URL": "compiles everything anew",
}


def commands(text: str) -> list[tuple[str, list[str]]]:
    """The commands of the blocks, in order, each with the lines that it prints where these are shown."""
    found = []
    for block in re.findall(r"(?:^    .*\n)+", text, re.MULTILINE):
        lines = [line[4:] for line in block.splitlines()]
        is_session = any(line.startswith("$ ") for line in lines)
        for line in lines:
            if not is_session:
                found.append((re.sub(r"\s{2,}# .*", "", line), []))
            elif line.startswith("$ "):
                found.append((line[2:], []))
            else:
                found[-1][1].append(line)
    return found


def in_tables(text: str) -> list[str]:
    """Commands that stand in the table of installations."""
    table = text[text.index("\n## Install\n") :]
    return re.findall(r"`((?:cargo|deploy/release|docker|dpkg) [^`]*|deploy/release)`", table)


def is_left_out(command: str) -> bool:
    return any(command.startswith(beginning) for beginning in LEFT_OUT)


def script(run: list[tuple[str, list[str]]]) -> str:
    """One shell for all, as a reader has it; what serves until it is stopped runs beside the others."""
    lines = ["set -eu -o pipefail", "shopt -s expand_aliases"]
    for number, (command, _) in enumerate(run):
        lines.append(f"echo '--- {number}'; echo {shlex.quote(command)} >&2")
        if " server" in command and "--check" not in command:
            lines.append(f"{command} >server-{number} & server=$!")
            if "--ephemeral" in command:
                lines.append(f"until grep : server-{number}; do sleep 0.1; done; kill $server; wait $server")
            else:
                lines.append("until curl --silent --fail localhost:8080/readyz; do kill -0 $server; sleep 0.1; done")
        else:
            lines.append(command)
    return "\n".join([*lines, "echo '--- end'"])


@pytest.fixture
def readme() -> str:
    return (REPOSITORY / "README.md").read_text() + (REPOSITORY / "docs/install.md").read_text()


def test_what_is_left_out_is_there(readme):
    written = [command for command, _ in commands(readme)] + in_tables(readme)
    for beginning in LEFT_OUT:
        assert any(command.startswith(beginning) for command in written), f"{beginning} is not in the README any more"


def test_the_table_of_installations_has_the_commands_that_are_run(readme):
    run = {command for command, _ in commands(readme)}
    assert [command for command in in_tables(readme) if command not in run and not is_left_out(command)] == []


@pytest.mark.timeout(600)
def test_every_command_runs_as_it_stands(readme, tmp_path):
    run = [(command, shown) for command, shown in commands(readme) if not is_left_out(command)]
    assert len(run) > 8
    (tmp_path / "script").write_text(script(run))
    root = tmp_path / "root"
    for directory in ("changes", "root"):
        (tmp_path / directory).mkdir()
    home = Path.home()
    inside = {
        "HOME": str(home), "CARGO_NET_OFFLINE": "true", "HANZO_STREAM_BINARY": str(release_binary()), "LC_ALL": "C.UTF-8",
        "PATH": f"{home}/.cargo/bin:{TOOLS}/kafka/bin:{os.environ['PATH']}",
        **{name: value for name, value in os.environ.items() if name.startswith(("CARGO_", "RUSTUP_", "JAVA_"))},
    }  # fmt: skip
    sources = REPOSITORY
    # An ordinary build would take a quarter of an hour. `tests/run --ordinary` has one, and runs the commands in the checkout.
    if cached_build := os.environ.get("STREAM_CACHED_BUILD"):
        sources = Path(cached_build)
        inside |= {"CARGO_INCREMENTAL": "1", "CARGO_TARGET_DIR": str(sources / "target"), "GIT_DIR": str(REPOSITORY / ".git")}
    # The copy has to be on another file system than what it is a copy of.
    outside = f"""
        set -e
        mount -t tmpfs none {tmp_path}/changes && mkdir {tmp_path}/changes/new {tmp_path}/changes/work
        cp {tmp_path}/script {tmp_path}/changes/new/script-of-readme
        mount -t overlay none -o lowerdir=/,upperdir={tmp_path}/changes/new,workdir={tmp_path}/changes/work {root}
        mount -t proc none {root}/proc && mount --rbind /dev {root}/dev && ip link set lo up
        exec chroot {root} sh -c 'cd "$1" && exec bash /script-of-readme' sh {sources}
    """
    done = subprocess.run(
        ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "bash", "-c", outside],
        env=inside, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=580,
    )  # fmt: skip
    assert done.returncode == 0 and done.stdout.endswith("--- end\n"), f"{done.stdout[-3000:]}\n{done.stderr[-6000:]}"
    printed = re.split(r"^--- \w+\n", done.stdout, flags=re.MULTILINE)[1:]
    for (command, shown), output in zip(run, printed, strict=False):
        missing = [line for line in shown if line not in output.splitlines()]
        assert not missing, f"{command}\n{output}"
    assert "Compiling stream-" not in done.stderr, "the commands compile nothing but the binary, which is there"
