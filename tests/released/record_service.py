"""Records what the systemd service keeps about its directories, which came with 0.8.0. test_service.py opens it. It needs root.

    cd tests && ../.tools/python/bin/python -m released.record_service COMMIT

The archives have the service's own paths, which exist only in the sandbox.
"""

import tempfile
from pathlib import Path

from lib import released
from lib.broker import wait_for
from lib.router import SECONDS
from lib.service import RECORD, STATE, WRITE, Service, installed_service

DISK = "/media/disk"
# The default is this machine's name.
SETTINGS = ["advertised.listeners=PLAINTEXT://localhost:9092", "log.retention.ms=-1"]
ON_DISK = [*SETTINGS, f"log.dirs={DISK}/kafka"]


def cluster_id(service: Service, log_dir: str) -> str:
    return service.output(f"sed -n 's/^cluster.id=//p' {log_dir}/meta.properties").strip()


def use_and_save(service: Service, recording: Path, log_dir: str, directories: list[str]) -> None:
    service.up()
    service.output(WRITE)
    wait_for(lambda: service.run(f"grep -qx log.dirs={log_dir} {RECORD}").returncode == 0, SECONDS, "the cluster is recorded")
    service.down()

    service.output(f"cd /; mkdir ~/root; cp -a --parents {' '.join(directories)} ~/root")
    members = [directory.removeprefix("/") for directory in directories]
    released.save(recording, service.directory / "root", members, {"cluster_id": cluster_id(service, log_dir)})


def record_state_directory(service: Service, release: Path) -> None:
    service.configure(*SETTINGS)
    use_and_save(service, release / "service-state", STATE, [STATE, f"{STATE}-service"])


def record_log_dirs(service: Service, release: Path) -> None:
    """The installation's own cluster has yielded to `log.dirs`. Up to 0.9.0, the state directory then has a mark."""
    service.configure(*SETTINGS)
    service.up()
    service.down()

    service.configure(*ON_DISK)
    use_and_save(service, release / "service-log-dirs", f"{DISK}/kafka", [STATE, f"{STATE}-service", DISK])


def main() -> None:
    release = released.select_for_recording()
    for record in (record_state_directory, record_log_dirs):
        with tempfile.TemporaryDirectory() as directory, installed_service(Path(directory)) as service:
            record(service, release)


if __name__ == "__main__":
    main()
