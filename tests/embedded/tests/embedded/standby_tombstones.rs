//! A mirror of a compacted topic keeps no key whose tombstone the source has removed (issue 138).

use stream_client::ConfigResource;
use stream_codec::batch::BatchIter;
use stream_embedded::{Cluster, Scratch, eventually, fetch_request, on_virtual_host, record};
use stream_mirror::api::{Change, ChangeRequest, StartOptions, Status};

use crate::migration::source_and_target;
use crate::standby::ORDERS;

/// About one record in two seconds.
const THROTTLED: &str = "hanzo.mirror.bytes.per.second=40";
const COMPACT_AT_ONCE: &str = "segment.ms=100 min.cleanable.dirty.ratio=0";
/// Longer than the interval of a mirror's checkpoints.
const CHECKPOINT_MILLIS: i64 = 40_000;

async fn configure(source: &Cluster, config: &str) {
    source.alter_config(&ConfigResource::topic(ORDERS), config).await;
}

async fn put(source: &Cluster, key: &str, value: Option<&str>) -> i64 {
    source.produce_batch(ORDERS, 0, &record(Some(key), value)).await
}

/// Each has a key of its own, so compaction leaves no gap among them.
async fn put_many(source: &Cluster, count: usize) {
    for index in 0..count {
        put(source, &format!("key-{index}"), Some("value")).await;
    }
}

/// Writes new keys, which roll segments and give the cleaner work, until it has removed the record at `offset`.
async fn compact_away(source: &Cluster, leader: i32, offset: i64) {
    let mut last = offset;
    eventually("the source removes the record", async || {
        last = put(source, &format!("after-{last}"), Some("value")).await;

        let records = source.fetch_from(leader, &fetch_request(ORDERS, 0, offset)).await.records;
        let batches = BatchIter::new(records.and_then(|records| records.to_bytes()).unwrap_or_default());
        let first = batches.flatten().find(|batch| batch.header().record_count > 0);
        first.is_some_and(|batch| batch.header().base_offset.get() > offset)
    })
    .await;
}

async fn begin_copy(mirror: &Cluster) {
    mirror.change_mirrors(Change::Start(StartOptions::default())).await;
    let copied = |status: &Status| status.topics.first()?.partitions.first()?.copied_offset;
    mirror.wait_for_mirrors("the first record is copied", |status| copied(status) > Some(0)).await;
}

async fn finish_copy(mirror: &Cluster) {
    let brokers = ConfigResource { name: String::new(), ..ConfigResource::broker(1) };
    mirror.alter_config(&brokers, "hanzo.mirror.bytes.per.second=0").await;
    mirror.catch_up().await;
}

/// As after fetching from a former leader that was cut off: by its clock, the mirror was not behind for long enough.
#[test]
fn the_sources_horizon_shows_a_missed_tombstone_however_recently_the_mirror_was_complete() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (source, mirror) = source_and_target(&scratch, (&[1], ""), (&[1], "")).await;
        configure(&source, &format!("cleanup.policy=compact {COMPACT_AT_ONCE}")).await;
        let deleted = put(&source, "deleted", Some("value")).await;
        begin_copy(&mirror).await;
        mirror.catch_up().await;
        let kept = put(&source, "kept", Some("value")).await;
        mirror.catch_up().await;

        // The mirror never sees the short retention.
        mirror.stop(&[1]).await;
        configure(&source, "delete.retention.ms=100").await;
        let tombstone = put(&source, "deleted", None).await;
        compact_away(&source, 1, tombstone).await;
        configure(&source, "delete.retention.ms=86400000").await;

        mirror.start(&[1]).await;
        mirror.catch_up().await;
        let values = mirror.read(ORDERS, 0).await;
        assert!(!values.contains_key(&deleted), "the deleted key has remained");
        assert!(values.contains_key(&kept));

        let consumed = source.fetch_from(1, &fetch_request(ORDERS, 0, 0)).await;
        assert_eq!(consumed.tombstone_horizon, 0, "a consumer that does not ask gets no private field");
    });
}

#[test]
fn a_first_copy_starts_again_if_the_source_removes_an_older_tombstone_meanwhile() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (source, mirror) = source_and_target(&scratch, (&[1], ""), (&[1], THROTTLED)).await;
        configure(&source, "cleanup.policy=compact delete.retention.ms=1000").await;
        let deleted = put(&source, "deleted", Some("value")).await;
        put_many(&source, 50).await;
        let tombstone = put(&source, "deleted", None).await;
        let kept = put(&source, "kept", Some("value")).await;

        // This takes less than the ten seconds that every copy gets for the records that existed when it began.
        begin_copy(&mirror).await;
        configure(&source, COMPACT_AT_ONCE).await;
        compact_away(&source, 1, tombstone).await;
        finish_copy(&mirror).await;

        let values = mirror.read(ORDERS, 0).await;
        assert!(!values.contains_key(&deleted), "the deleted key has remained");
        assert!(values.contains_key(&kept));
    });
}

#[test]
fn a_first_copy_starts_again_after_the_leaders_of_both_clusters_have_changed() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (source, mirror) = source_and_target(&scratch, (&[1, 2], ""), (&[1], THROTTLED)).await;
        configure(&source, &format!("cleanup.policy=compact {COMPACT_AT_ONCE}")).await;
        put_many(&source, 100).await;
        begin_copy(&mirror).await;

        // The mirror cannot tell this gap from that of a tombstone which only the new leader has removed.
        source.elect(ORDERS, 0, 2).await;
        let replaced = put(&source, "replaced", Some("old")).await;
        put(&source, "replaced", Some("new")).await;
        compact_away(&source, 2, replaced).await;

        // The mirror's next leader knows only the last checkpoint.
        let elected_at = mirror.wait_for_mirrors("the status is reported", |_| true).await.timestamp;
        let seen_at = |status: &Status| status.topics.first()?.partitions.first()?.source_timestamp;
        let has_checkpoint = |status: &Status| seen_at(status) > Some(elected_at + CHECKPOINT_MILLIS);
        mirror.wait_for_mirrors("a checkpoint follows the election", has_checkpoint).await;
        mirror.stop(&[1]).await;
        mirror.start(&[1]).await;
        finish_copy(&mirror).await;

        let copies = mirror.stored_anywhere(1, "orders-0").iter().filter(|(offset, _)| *offset == 0).count();
        assert!(copies > 1, "the first attempt is set aside");
    });
}

#[test]
fn a_forced_promotion_says_that_it_cannot_verify_a_compacted_topic() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (source, mirror) = source_and_target(&scratch, (&[1], ""), (&[1], "")).await;
        configure(&source, "cleanup.policy=compact").await;
        put(&source, "kept", Some("value")).await;
        begin_copy(&mirror).await;
        assert!(mirror.catch_up().await.topics[0].is_compacted);

        let preview = ChangeRequest { is_dry_run: true, ..ChangeRequest::new(None, Change::Force) };
        let warnings = mirror.try_to_change_mirrors(&preview).await.expect("it could be forced").warnings.concat();
        assert!(warnings.contains("cannot verify the keys of orders;"), "{warnings}");
    });
}
