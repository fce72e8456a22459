//! More logs than files may be open. Alone in its process, because the limit is the process's.

use std::sync::Arc;

use stream_disk::file::FileDisk;
use stream_disk::{Disk, limit_descriptors};
use stream_log::LogConfig;

use crate::own_process::in_own_process;
use crate::support::*;

const LOGS: usize = 100;
const DESCRIPTORS: usize = 80;

fn open_files() -> usize {
    std::fs::read_dir("/proc/self/fd").expect("Linux").count()
}

#[test]
fn logs_take_turns_where_descriptors_are_few() {
    in_own_process(append_to_many_logs);
}

fn append_to_many_logs() {
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let scratch = Scratch::new();
    let small = LogConfig { segment_bytes_max: 1_000, index_interval_bytes: 100, tail_cache_bytes_max: 0, ..config() };
    let before = open_files();
    limit_descriptors(DESCRIPTORS);
    let mut logs: Vec<_> =
        (0..LOGS).map(|number| create(&disk, &scratch.path().join(format!("t-{number}")), small.clone())).collect();
    for round in 0..12 {
        for (number, log) in logs.iter_mut().enumerate() {
            append(log, records(&format!("{number}.{round}"), 2, 1000));
            // What is closed and not synced is held until then, whoever needs descriptors.
            log.sync_now().expect("syncs");
        }
        assert!(open_files() <= before + DESCRIPTORS / 2, "{} in round {round}", open_files() - before);
    }
    for (number, log) in logs.into_iter().enumerate() {
        let found = values(&log.reader(), 0);
        assert_eq!(found.len(), 24);
        assert_eq!(found[23].1, format!("{number}.11-1"));
        log.close().expect("closes");
    }
    assert!(open_files() <= before + DESCRIPTORS / 2);
}
