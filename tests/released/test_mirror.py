"""A mirror topic and a promoted topic of a release go on. record_features.py recorded them with their source cluster."""

import pytest

from lib import mirror, released
from lib.broker import wait_for
from lib.console_cluster import append, commit
from released.record_cluster import ENDINGS
from released.record_features import source_and_target

RECORDINGS = [recording for ending in ENDINGS for recording in released.having(f"mirror-{ending}")]


@pytest.fixture(params=RECORDINGS, ids=lambda recording: f"{recording.parent.name}-{recording.name}")
def recorded(request, tmp_path) -> dict:
    return released.load(request.param, tmp_path)


def test_its_mirror_topic_follows_the_source_until_it_is_promoted(recorded, tmp_path):
    with source_and_target(tmp_path) as (source, target):
        assert mirror.states(target)["mirrored"] == recorded["states"]["mirrored"]
        assert mirror.write(target, "mirrored", ["refused"], **{"enable.idempotence": False}) == ["POLICY_VIOLATION"]
        append(source, "mirrored", 0, [b"new"])
        commit(source, "billing", "mirrored", {0: 5})
        mirror.catch_up(target)
        mirror.mirror(target, "verify", "mirrored")
        wait_for(lambda: mirror.committed(target, "billing", "mirrored") == 5, mirror.SECONDS, "the group's offset is copied")
        assert target.unexpected_complaints() == []

        # Without --force, it would wait until the source has been idle for ten seconds.
        mirror.mirror(target, "promote", "mirrored", "--force")
        append(target, "mirrored", 0, [b"own"])
        assert mirror.values(target, "mirrored") == [*recorded["values"]["mirrored"], "new", "own"]


def test_its_promoted_topic_is_writable_and_the_source_rejoins_at_the_promotion_offset(recorded, tmp_path):
    with source_and_target(tmp_path) as (source, target):
        append(source, "promoted", 0, [b"late"])
        append(target, "promoted", 0, [b"new"])
        mirror.mirror(source, "start", "promoted", "--rejoin")
        mirror.catch_up(source)
        assert mirror.values(source, "promoted") == mirror.values(target, "promoted") == [*recorded["values"]["promoted"], "new"]
