"""A static binary resolves names without the host's name-service modules, which can crash it.

Linking the broker statically would compile every crate again, so a small program is linked with the broker's build script.
"""

import os
import platform
import shutil
import subprocess

import pytest

from lib.broker import REPOSITORY, TOOLS

PROGRAM = """
fn main() {
    let name = std::env::args().nth(1).unwrap();
    match std::net::ToSocketAddrs::to_socket_addrs(&(name, 0)) {
        Ok(mut addresses) => print!("{}", addresses.next().unwrap().ip()),
        Err(_) => print!("unknown"),
    }
}
"""
FILES = {
    "Cargo.toml": '[workspace]\n[package]\nname = "resolve"\nedition = "2024"\n',
    "src/main.rs": PROGRAM,
    "etc/nsswitch.conf": "hosts: files myhostname resolve [!UNAVAIL=return] dns\n",
    "etc/hosts": "127.0.0.2 in-hosts.test\n",
    "etc/resolv.conf": "nameserver 127.0.0.1\n",
    "Corefile": ". {\n bind 127.0.0.1\n hosts /dev/null {\n  127.0.0.3 in-dns.test\n }\n}\n",
}
# Runs in namespaces of its own. Its arguments are the name server and the command.
HOST = """
    ip link set lo up
    hostname laptop
    mount --bind etc /etc
    "$1" -quiet >/dev/null &
    until ss -Hlun | grep -q :53; do kill -0 $!; sleep 0.05; done
    shift
    "$@"
"""
TARGET = f"{platform.machine()}-unknown-linux-gnu"


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    directory = tmp_path_factory.mktemp("static")
    for name, text in FILES.items():
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(text)
    for name in ("build.rs", "static_glibc.c"):
        shutil.copy(REPOSITORY / "crates/server" / name, directory)

    command = ["cargo", "build", "--offline", "--target", TARGET, "--target-dir", "target"]
    subprocess.run(command, cwd=directory, env=os.environ | {"RUSTFLAGS": "-C target-feature=+crt-static"}, timeout=300, check=True)
    return directory


def run_with_myhostname(package, *command: str) -> str:
    module = next((TOOLS / "myhostname").rglob("libnss_myhostname.so.2"))
    isolated = ["unshare", "--mount", "--uts", "--net", "--pid", "--fork", "--kill-child", "sh", "-ec", HOST, "sh"]
    arguments = [TOOLS / "containers/bin/coredns", "env", f"LD_LIBRARY_PATH={module.parent}", *command]
    return subprocess.check_output([*isolated, *arguments], cwd=package, text=True, timeout=120)


def test_a_dynamic_program_loads_the_module(package):
    assert run_with_myhostname(package, "getent", "hosts", "laptop")


@pytest.mark.parametrize(("name", "result"), [("laptop", "unknown"), ("in-hosts.test", "127.0.0.2"), ("in-dns.test", "127.0.0.3")])
def test_a_static_program_uses_only_the_hosts_file_and_dns(package, name, result):
    assert run_with_myhostname(package, f"target/{TARGET}/debug/resolve", name) == result
