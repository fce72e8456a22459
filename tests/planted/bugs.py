"""The bugs that are planted in the broker's own code, and the test that has to find each.

They calibrate the suites, and tests/tidy holds the total of their sites. Do not add one for a regression test: see the test fail
before its fix, or revert the fix once. To see one of these found:

    cd tests && ../.tools/python/bin/pytest planted -k name
"""

from dataclasses import dataclass


@dataclass(frozen=True)
class Bug:
    name: str
    """What the code asks for."""
    test: str
    """The test that has to fail, as pytest names it, from tests/."""
    says: str
    """A regular expression that is found in what the failed test prints: it has to fail for this reason."""
    always: bool = False
    """Looked for in every run; the others only with `--long`."""


POWER = "kill/test_power_loss.py::test_batches_in_flight_survive_power_loss"
LOST = r"records are lost|below the recovery point|but was synced up to"

BUGS = (
    # What is written while a sync runs counts as synced by it: acknowledged before it is on the disk.
    Bug("written-during-a-sync", POWER, LOST, always=True),
    # The checkpoint notes the log's end instead of the offset up to which the log is synced.
    Bug("checkpoint-of-the-log-end", POWER, LOST, always=True),
    Bug("acknowledged-before-journal-sync", "kill/test_journal.py::test_an_offline_command_completes_the_segments", LOST, always=True),
    Bug("journal-reused-before-segment-sync", "kill/test_journal.py::test_records_survive_after_their_journal_space_is_reused", LOST, always=True),
    Bug("journal-replayed-across-truncation", "kill/test_journal.py::test_replay_does_not_revive_truncated_records", "truncated records are back", always=True),
    # A compressed batch is taken for what its header says.
    Bug("headers-are-believed", "faults/test_bad_batches.py::test_a_compressed_batch_that_lies_is_refused_for_good", r"0 == 87", always=True),
    # What is noted of a log counts for the next topic of its name.
    Bug("notes-go-by-name", "kill/test_deleted_topics.py::test_killed_while_a_topic_is_deleted", "but was synced up to", always=True),
    # A repeat is answered by its original, which may yet fail.
    Bug(
        "a-repeat-is-answered-first", "faults/test_slow_disk.py::test_no_space_is_refused_and_forgotten_when_there_is_some",
        r"answered as its original: \[56, 0\]", always=True,
    ),
    # DeleteRecords moves a log's start, and then finds that it cannot be noted.
    Bug("records-go-before-it-is-noted", "faults/test_full_disk.py::test_records_stay_if_their_deletion_cannot_be_noted", r"5 == 0", always=True),
    # `min.compaction.lag.ms` is not looked at. Its test takes half a minute.
    Bug(
        "young-records-are-compacted", "faults/test_compaction.py::test_records_are_compacted_neither_too_early_nor_too_late",
        r"assert \d+ == 30",
    ),
    # A system call that a signal has interrupted counts as failed.
    Bug("interrupted-calls-have-failed", "faults/test_operating_system.py::test_a_signal_interrupts_a_write", r"assert 56 == 0|closed after 0 of 4 bytes", always=True),
    # Pruning passes the only snapshot of a share partition that has not changed.
    Bug("idle-share-state-is-pruned", "cluster/test_share_groups.py::test_members_and_idle_state_survive_pruning_and_crashes[one_node]", "idle state is lost"),
    # The log refuses one group's record, and with it what others commit.
    Bug("groups-write-what-does-not-fit", "faults/test_group_offsets.py::test_a_record_that_does_not_fit_is_refused_alone", "RECORD_LIST_TOO_LARGE", always=True),
)
