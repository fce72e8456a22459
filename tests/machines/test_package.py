"""The Debian package and the image in a guest with real systemd and Docker. deploy/test_service.py has the rarer choices of directories."""

import re
import shutil
import subprocess

import pytest

from lib import released
from lib.broker import REPOSITORY, TOOLS
from lib.guest import Guest, build_package

pytestmark = pytest.mark.timeout(1800)

CONFIG = "/etc/hanzo-stream/server.properties"
STATE = "/var/lib/hanzo-stream"
PRIVATE = "/var/lib/private/hanzo-stream"
INSTALL = "dpkg -i /media/new.deb"
INSTALL_OLD = "dpkg -i /media/old.deb"
START, STOP, RESTART = (f"systemctl {verb} hanzo-stream" for verb in ("start", "stop", "restart"))
WAIT = "hanzo-stream cluster status --wait 3m --timeout 60s >/dev/null"
WRITE = f"{WAIT}; hanzo-stream topics create orders --timeout 60s; echo kept | hanzo-stream produce orders --timeout 60s"
CLEAN = f"""
    {STOP} || true
    umount --quiet --all-targets /dev/vdb || true
    dpkg --purge hanzo-stream
    userdel _hanzo-stream || true
    rm -rf {STATE}* {PRIVATE} /etc/hanzo-stream /mnt/* /srv/*
    : >/etc/fstab; mke2fs -qFt ext4 /dev/vdb
    mountpoint -q /media || mount -r /dev/vdc /media
"""


@pytest.fixture(scope="module")
def booted(package, tmp_path_factory):
    directory = tmp_path_factory.mktemp("guest")
    files = directory / "files"
    shutil.copytree(REPOSITORY / "deploy", files / "deploy")
    shutil.copy(package, files / "new.deb")
    shutil.copy(build_package(released.binary("7283db2"), directory / "old", "7283db2"), files / "old.deb")

    # The image's files, and this machine's BusyBox in the place of its base.
    binary = package.parents[1] / "stripped"
    script = rf"""
        {REPOSITORY}/deploy/image/assemble {binary} {TOOLS}/containers/debian/bin/bash-static files/image
        install -D "$(command -v busybox)" base/bin/busybox
        for applet in $(busybox --list | grep -vx busybox); do ln -s busybox base/bin/$applet; done
        ldd {binary} base/bin/busybox | grep -oP '/\S+(?= \(0x)' | sort -u | xargs cp --parents -t base /etc/ld.so.cache
    """
    subprocess.run(["bash", "-ec", script], cwd=files, check=True)

    with Guest(directory / "vm", files) as guest:
        yield guest


@pytest.fixture
def guest(booted):
    booted.output(CLEAN)
    return booted


def assert_kept(guest: Guest) -> None:
    assert guest.output(f"{WAIT}; hanzo-stream consume orders --from-beginning -n 1 --timeout 60s") == "kept\n"


def mount_at(place: str) -> str:
    return f"echo '/dev/vdb {place} ext4 nofail 0 0' >/etc/fstab; systemctl daemon-reload; mount --mkdir {place}"


def test_the_service_comes_back_after_a_failed_start_a_hangup_and_a_reinstallation(guest):
    guest.output(f"{INSTALL}; {WRITE}; {STOP}")
    guest.output("systemd-run --unit squatter socat TCP-LISTEN:9092,reuseaddr - ; until ss -ltn | grep :9092; do sleep 1; done")
    guest.refusal(START)
    assert "9092" in guest.run("systemctl status hanzo-stream")[1]
    assert "num.partitions" not in guest.output("journalctl --unit hanzo-stream")
    guest.output("systemctl stop squatter")
    assert_kept(guest)

    guest.output("pid=$(systemctl show -P MainPID hanzo-stream); kill -HUP $pid; tail --pid $pid -f /dev/null")
    assert_kept(guest)

    assert guest.output(f"dpkg --remove hanzo-stream; {INSTALL}; systemctl is-enabled hanzo-stream").endswith("enabled\n")
    assert_kept(guest)


def test_a_data_disk_in_log_dirs_with_a_private_key_a_store_and_a_restore(guest):
    guest.output(f"""
        {INSTALL}; mount --mkdir /dev/vdb /mnt/data; mkdir /srv/store; cd /etc/hanzo-stream
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 99 -subj /CN=localhost -keyout key.pem -out key.pem
        chown _hanzo-stream key.pem; chmod 600 key.pem
        printf '%s\\n' log.dirs=/mnt/data hanzo.backup.continuous=true hanzo.backup.interval.ms=2000 >>{CONFIG}
        printf '%s\\n' hanzo.http.listener=https://localhost:8080 ssl.keystore.type=PEM ssl.keystore.location=$PWD/key.pem >>{CONFIG}
        install -m 600 <(echo 'KAFKA_CFG_HANZO_STORE_URL="file:///srv/store"') environment
        {RESTART}; {WRITE}; test -d /mnt/data/orders-0; hanzo-stream backup now --timeout 2m
    """)

    guest.output(f"{STOP}; umount /mnt/data")
    guest.refusal(START)
    assert "/mnt/data is empty, but this service has run cluster" in guest.journal()

    report = guest.output(f"{STOP}; mke2fs -qFt ext4 /dev/vdb; {mount_at('/mnt/data')}; hanzo-stream restore --config {CONFIG}")
    assert "with the data in /mnt/data" in report
    assert guest.output("find /mnt/data /srv/store -user root") == ""
    guest.output(f"{START}; hanzo-stream backup now --timeout 2m")
    assert_kept(guest)


def test_a_disk_at_the_state_directory_survives_a_hard_reset(guest):
    guest.output(f"{INSTALL}; {STOP}; {mount_at(STATE)}; {START}; sync; {WRITE}")
    guest.reset()
    assert_kept(guest)

    guest.output(f"{STOP}; umount {STATE}; {START}; mountpoint {STATE}")
    assert_kept(guest)


@pytest.mark.parametrize("layout", ["ignored log.dirs", "disk in private"])
def test_an_upgrade_keeps_the_data(guest, layout):
    if layout == "disk in private":
        guest.output(f"install -dm 700 /var/lib/private; {mount_at(PRIVATE)}")
    guest.output(f"{INSTALL_OLD}; {WRITE}")
    if layout == "ignored log.dirs":
        guest.output(f"echo log.dirs=/mnt/data >>{CONFIG}")

    guest.output(INSTALL)
    assert guest.output("ps -o user:20= -p $(systemctl show -P MainPID hanzo-stream)").strip() == "_hanzo-stream"
    assert_kept(guest)


@pytest.mark.parametrize("directory", ["/mnt/data", STATE])
def test_the_data_of_the_dynamic_user_moves_to_a_disk(guest, directory):
    guest.output(f"{INSTALL_OLD}; {WRITE}; {INSTALL}")
    if directory == STATE:
        guest.output(f"{STOP}; rm {STATE}; {mount_at(STATE)}; cp -a {PRIVATE}/. {STATE}; rm -r {PRIVATE}; {START}")
    else:
        guest.output(f"{mount_at(directory)}; echo log.dirs={directory} >>{CONFIG}; {RESTART}")
        guest.output(re.findall("to move it, run: (.*)", guest.journal())[-1])
    guest.output(f"test -d {directory}/orders-0")
    assert_kept(guest)


def test_the_image_runs_under_docker(guest):
    compose = "docker-compose -f /media/deploy/compose.yaml"
    inside = "docker exec -i deploy_kafka_1 hanzo-stream"
    guest.output(f"""
        systemctl start docker; cd /media; export COMPOSE_HTTP_TIMEOUT=600
        tar -C base -c . | docker import - busybox:1.37-glibc
        tar -C files -c . | docker import - files
        sed -n '/^FROM busybox/,$p' deploy/Dockerfile | docker build -t $(sed -n 's/^ *image: //p' deploy/compose.yaml) -
        {compose} up --no-build --detach
        {WRITE.replace("hanzo-stream", inside)}
        {compose} up --no-build --detach --force-recreate
        {inside} cluster status --wait 3m
    """)
    assert guest.output(f"{inside} consume orders --from-beginning -n 1 --timeout 60s") == "kept\n"
    guest.output(f"{compose} down")
