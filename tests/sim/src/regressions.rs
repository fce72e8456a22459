//! Seeds that found something once, with what it was. They run first, and for ever: whoever repairs a failure adds the
//! seed here in the same change.

/// A seed that failed.
#[derive(Clone, Copy, Debug)]
pub struct Regression {
    /// The scenario's name.
    pub scenario: &'static str,
    /// The seed.
    pub seed: u64,
    /// What it found.
    pub found: &'static str,
}

/// Every one.
pub const REGRESSIONS: &[Regression] = &[
    Regression {
        scenario: "mirror",
        seed: 11,
        found: "a mirror skipped to the high watermark of a new leader in the source, which was in the middle of a batch",
    },
    Regression {
        scenario: "elections",
        seed: 119,
        found: "an append of an earlier term that came late was called impossible: its entry had been replaced since",
    },
    Regression {
        scenario: "replication",
        seed: 325,
        found: "a change of the in-sync replicas was carried out, its answer lost, and its repetition refused: the leader went by the old ones",
    },
    Regression {
        scenario: "replication",
        seed: 3,
        found: "a change of the in-sync replicas was refused, and its repetition carried out when the leader no longer counted with it",
    },
    Regression {
        scenario: "replication",
        seed: 853,
        found: "a broker had caught up, lost its power and with it records, and was then put in sync by the request of before",
    },
    Regression {
        scenario: "replication",
        seed: 1857,
        found: "a log forgot with its second crash which epochs its closed segments have, and cut off what was committed",
    },
    Regression {
        scenario: "broker",
        seed: 334,
        found: "of two directories with a topic's name both were another's: the new log began among the files of the second one",
    },
    Regression {
        scenario: "replication",
        seed: 4,
        found: "a truncation removed the files of a finished compaction, which then deleted the old segments",
    },
    Regression {
        scenario: "replication",
        seed: 61,
        found: "a replica that was removed and added again kept its old recovery point",
    },
    Regression {
        scenario: "replication",
        seed: 226,
        found: "a leader that had copied a compacted log lacked leader epochs, and a follower truncated committed records",
    },
    Regression {
        scenario: "replication",
        seed: 30,
        found: "a delayed fetch put a damaged replica back into the ISR after its log was discarded",
    },
    Regression {
        scenario: "replication",
        seed: 147,
        found: "segments that recovery had removed came back with a power loss",
    },
    Regression {
        scenario: "replication",
        seed: 417,
        found: "an election did not await an offline replica that had reported a later log start",
    },
    Regression {
        scenario: "replication",
        seed: 833,
        found: "a compaction that was planned before a log was emptied replaced newer segments after a crash",
    },
    Regression {
        scenario: "replication",
        seed: 1135,
        found: "an empty follower that fetched beyond the leader's log end counted as caught up",
    },
    Regression {
        scenario: "replication",
        seed: 59,
        found: "partition.metadata was never synced after a kill, so journal replay skipped the log after a power loss",
    },
    Regression {
        scenario: "replication",
        seed: 648,
        found: "batches that got NOT_ENOUGH_REPLICAS_AFTER_APPEND were truncated, and the next batch was out of order",
    },
    Regression {
        scenario: "tier",
        seed: 358,
        found: "DeleteRecords passed the end of an uncommitted upload, and the objects in between were never deleted",
    },
];
