//! What a named group has read, and which segments go when a hold gives way.

use std::path::Path;
use std::sync::Arc;

use stream_disk::memory::MemoryDisk;
use stream_log::group_holds::{ExpiredSegment, GroupPosition, forced_end, release_oldest};
use stream_types::Offset;

use crate::support::transactional::{end, write};
use crate::support::{config, create};

/// Of 10 offsets and 100 bytes each.
fn segments(timestamps: &[i64]) -> Vec<ExpiredSegment> {
    let segment =
        |(base, &timestamp)| ExpiredSegment { base: Offset(base), end: Offset(base + 10), bytes: 100, timestamp };
    (0..).step_by(10).zip(timestamps).map(segment).collect()
}

#[test]
fn markers_and_aborted_records_count_as_read_and_open_ones_do_not() {
    let mut log = create(&(Arc::new(MemoryDisk::new(1)) as _), Path::new("/data/t-0"), config());
    for is_commit in [true, false] {
        write(&mut log, 1, "k", Some("v")).and_then(|_| end(&mut log, 1, is_commit)).expect("appended");
    }
    write(&mut log, 1, "k", Some("open")).expect("appended");
    let reader = log.reader();
    reader.set_high_watermark(Offset(5));
    assert_eq!([0, 1, 4, 5, 6].map(|offset| reader.read_by(GroupPosition::At(Offset(offset))).get()), [0, 4, 4, 5, 0]);
    assert_eq!(
        [GroupPosition::NoOffset, GroupPosition::Unavailable].map(|position| reader.read_by(position).get()),
        [0, 0]
    );
}

#[test]
fn only_as_many_segments_go_as_a_limit_needs() {
    let expired = segments(&[1, 2, 3]);
    let limits = [None, Some(300), Some(299), Some(100), Some(0)];
    assert_eq!(limits.map(|limit| forced_end(&expired, limit, Offset::ZERO).get()), [0, 0, 10, 20, 30]);
    assert_eq!([10, 11, 99].map(|released| forced_end(&expired, None, Offset(released)).get()), [10, 20, 30]);
}

#[test]
fn a_disk_gives_up_read_segments_and_then_the_oldest() {
    let (one, other) = (segments(&[1, 7, 2]), segments(&[9, 5, 8]));
    let partitions = [(&one[..], Offset(0)), (&other[..], Offset(15))];
    for (bytes, ends) in [(100, [0, 0]), (101, [10, 0]), (300, [10, 20]), (400, [20, 20]), (999, [30, 30])] {
        assert_eq!(release_oldest(&partitions, bytes), ends.map(Offset), "{bytes}");
    }
}
