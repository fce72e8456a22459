"""The systemd service honours a release's record of its directory, and never comes back empty. record_service.py recorded it."""

import json
from pathlib import Path

import pytest

from lib.broker import REPOSITORY
from lib.service import RECORD, STATE, Service, installed_service
from released.record_service import DISK, ON_DISK, SETTINGS, cluster_id
from released.test_restart import for_each_recording


@pytest.fixture
def service(tmp_path_factory):
    with installed_service(tmp_path_factory.mktemp("unit")) as service:
        yield service


def load(service: Service, recording: Path) -> str:
    """Unpacks the recording inside the sandbox, and returns its cluster id."""
    service.output(f"tar --extract --file {recording.with_suffix('.tar.xz').relative_to(REPOSITORY)} -C /")
    return json.loads(recording.with_suffix(".json").read_text())["cluster_id"]


@for_each_recording("service-state")
def test_the_service_founds_no_cluster_in_place_of_its_state_directory(service, recording):
    recorded = f"this service has run cluster {load(service, recording)} in {STATE}:"
    service.configure(*SETTINGS)
    service.output(f"mv {STATE} /media/away")
    assert f"{STATE} is empty, but {recorded}" in service.failure()

    service.output(f"rm -r {STATE}; mv /media/away {STATE}")
    service.up()
    service.assert_kept()


@for_each_recording("service-state")
def test_the_service_refuses_another_cluster(service, recording):
    service.configure(*SETTINGS)
    service.up()
    service.down()
    other = cluster_id(service, STATE)
    service.output(f"mv {STATE} /media/other")

    recorded = f"this service has run cluster {load(service, recording)} in {STATE}:"
    service.output(f"rm -r {STATE}; mv /media/other {STATE}")
    assert f"{STATE} holds cluster {other}, but {recorded}" in service.failure()


@for_each_recording("service-log-dirs")
def test_the_service_starts_only_with_the_disk_of_its_log_dirs(service, recording):
    recorded = f"this service has run cluster {load(service, recording)} in {DISK}/kafka:"
    service.configure(*ON_DISK)
    service.output(f"mv {DISK} /media/away")
    assert f"{DISK}/kafka is empty, but {recorded}" in service.failure()

    service.output(f"mv /media/away {DISK}")
    service.up()
    service.assert_kept()


@for_each_recording("service-log-dirs")
def test_its_mark_keeps_the_service_from_the_state_directory_until_the_record_is_deleted(service, recording):
    recorded_id = load(service, recording)
    service.configure(*SETTINGS)
    assert f"{STATE} is empty, but this service has run cluster {recorded_id} in {DISK}/kafka:" in service.failure()

    # The installation's own cluster comes back from below the mark.
    service.output(f"rm {RECORD}")
    service.up()
    assert cluster_id(service, STATE) not in ("", recorded_id)
