//! Only `log::delete` removes, truncates or replaces segment data, and it takes a cause.

use crate::repository::{Offence, Repository};
use crate::source::line_of;

/// The crates that work in log directories.
const CRATES: [&str; 6] =
    ["crates/broker/", "crates/log/", "crates/partition/", "crates/store-logic/", "crates/server/", "crates/store/"];

const CALLS: [&str; 9] = [
    ".set_len(",
    ".deallocate(",
    "remove_dir_all(",
    "remove_file(",
    "fs::rename(",
    "disk.remove(",
    "disk().remove(",
    "disk.rename(",
    "disk().rename(",
];

/// Where they may stand, and why no segment is at stake there.
const EXEMPT: [(&str, &str); 14] = [
    ("crates/broker/src/features/share/handover/file.rs", "that file"),
    ("crates/log/src/delete/", "the module itself"),
    ("crates/log/src/journal/", "the journal's own file"),
    ("crates/log/src/sync/mod.rs", "renames the epoch checkpoint"),
    (
        "crates/log/src/files/staged_files.rs",
        "temporary files; one becomes the empty segment of a log that has none left",
    ),
    ("crates/log/src/files/move_log.rs", "gives a complete copy the partition's name"),
    ("crates/partition/src/dirs/notes.rs", "renames a damaged checkpoint"),
    ("crates/partition/src/dirs/spare.rs", "the spare files of hanzo-extents and hanzo-broker-starts"),
    ("crates/server/src/adopt/", "metadata logs and checkpoints"),
    ("crates/server/src/ephemeral.rs", "the temporary directory of --ephemeral"),
    ("crates/server/src/offline/from_store/target.rs", "what an unfinished restore has written"),
    ("crates/server/src/service/record.rs", "the record of the cluster in use, and meta.properties"),
    ("crates/server/src/service/state_dir.rs", "meta.properties, and a dangling link"),
    ("crates/server/src/verify_archive/digests.rs", "the digest file, and its temporary copy"),
];

/// Calls that overwrite a file, or empty one that exists.
const WRITES: [&str; 5] = [".write_at(", ".write_vectored_at(", "disk.create(", "disk().create(", "dir.create("];

/// Where these may stand too.
const WRITERS: [(&str, &str); 15] = [
    ("crates/broker/src/storage/data_dir/boot_id.rs", "that file"),
    ("crates/log/src/append/write.rs", "appends at the end of the active segment"),
    ("crates/log/src/segment/mod.rs", "begins a segment"),
    ("crates/log/src/compact/run.rs", "a .cleaned file"),
    ("crates/log/src/compact/swap.rs", "its indexes"),
    ("crates/log/src/repair/", "temporary files"),
    ("crates/log/src/files/held_dir.rs", "a temporary file"),
    ("crates/log/src/segment_checkpoint/write.rs", "a temporary file"),
    ("crates/log/src/set_aside/write.rs", "the copy"),
    ("crates/log/src/dedup/sample_file.rs", "that file"),
    ("crates/log/src/index/", "indexes"),
    ("crates/log/src/transaction/index_file.rs", "indexes"),
    ("crates/log/src/append/roll.rs", "producer snapshots"),
    ("crates/log/src/open/recover.rs", "producer snapshots"),
    ("crates/log/src/files/partition_metadata.rs", "that file"),
];

/// Calls in production code that could delete records without a cause.
pub fn check(repository: &Repository) -> Vec<Offence> {
    let mut offences = Vec::new();
    for (file, rust) in repository.rust() {
        let is_in = |prefix: &str| file.path.starts_with(prefix);
        if !CRATES.into_iter().any(is_in) || !file.path.contains("/src/") || EXEMPT.iter().any(|(path, _)| is_in(path))
        {
            continue;
        }
        let writes = WRITES.iter().filter(|_| !WRITERS.iter().any(|(path, _)| is_in(path)));
        for (position, call) in CALLS.iter().chain(writes).flat_map(|call| rust.production.match_indices(call)) {
            let message = format!("{call}..): use stream_log::delete, with the cause that permits it");
            offences.push(Offence::new(&file.path, line_of(&rust.production, position), message));
        }
    }
    offences
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_or_an_overwrite_fails_outside_the_module() {
        let text = "fn f() {\n    self.disk.remove(&path);\n    file.write_at(b, 0);\n}";
        let files = [("crates/log/src/retention/mod.rs", text), ("crates/log/src/delete/mod.rs", text)];
        let offences = check(&Repository::of(&files));
        assert_eq!(offences.iter().map(|offence| offence.line).collect::<Vec<_>>(), [2, 3]);
    }
}
