//! Previews as a kind: a change is previewed and made, and what happened is compared with what was said.
//!
//! The topics are generated from seeds. `STREAM_PREVIEW_SEEDS=100..200` runs others.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use stream_admin::loss::{Loss, LossCounter};
use stream_admin::loss_schedule::LossSchedule;
use stream_admin::offset_reset::{Destination, IfOffline, OffsetReset};
use stream_admin::purge::purge;
use stream_admin::retention::Retention;
use stream_admin::validation::find_missing_schemas;
use stream_client::{ConfigResource, OffsetSpec, wall_millis};
use stream_codec::batch::BatchBuilder;
use stream_embedded::{Cluster, on_virtual_host, produce_request, record, retry, seeds_in};
use stream_sim::random::{Random, Stream};
use tokio::time::{Instant, sleep, sleep_until};

use crate::repair::one_node;
use crate::transactions::Producer;

const ORDERS: &str = "orders";
const GROUP: &str = "billing";
/// Records are written and previews made at multiples of this time, and segments expire halfway between. So none expires
/// between a preview and the retention check that follows it.
const STEP: Duration = Duration::from_secs(6);
const STEPS: u32 = 9;
/// Several retention checks.
const CHECKS: Duration = Duration::from_secs(1);

async fn offset(cluster: &Cluster, spec: OffsetSpec) -> i64 {
    retry("the offset is listed", async || cluster.client.list_offsets(ORDERS, &[(0, spec)]).await).await[&0].offset
}

async fn commit(cluster: &Cluster, offset: i64) {
    let offsets = BTreeMap::from([((ORDERS.to_owned(), 0), offset)]);
    retry("the offset is committed", async || cluster.client.set_committed_offsets(GROUP, &offsets).await).await;
}

async fn committed(cluster: &Cluster) -> i64 {
    let offsets = retry("the offsets are read", async || cluster.client.committed_offsets(GROUP).await).await;
    offsets[&(ORDERS.to_owned(), 0)].offset
}

/// The offsets at which a `read_committed` consumer gets a record.
async fn records(cluster: &Cluster) -> BTreeSet<i64> {
    let start = offset(cluster, OffsetSpec::Earliest).await;
    cluster.read(ORDERS, 0).await.into_keys().filter(|offset| *offset >= start).collect()
}

fn count(records: &BTreeSet<i64>, offsets: Range<i64>) -> i64 {
    records.iter().filter(|offset| offsets.contains(*offset)).count() as i64
}

async fn alter(cluster: &Cluster, config: &str) {
    cluster.alter_config(&ConfigResource::topic(ORDERS), config).await;
}

async fn preview(cluster: &Cluster, after: Retention) -> Loss {
    let topic = cluster.client.topic(ORDERS).await.expect("it exists");
    let mut counter = LossCounter::new(&cluster.client);
    let estimate = Box::pin(counter.of(&topic, Retention::default(), after)).await.expect("the broker responds");

    assert_eq!(estimate.caveats(), [""; 0]);
    assert_eq!(estimate.is_loss(), estimate.loss.records > 0);
    estimate.loss
}

/// Fills a topic with plain records and transactions. It may be compacted and lose its first records, and a group has committed
/// somewhere. Returns at a multiple of [`STEP`].
async fn generate(cluster: &Cluster, random: &mut Random) {
    let policy = *random.pick(&["delete", "delete", "compact,delete"]);
    let segment_ms = *random.pick(&[3_000, 9_000, 21_000]);
    let config =
        format!("cleanup.policy={policy} segment.ms={segment_ms} retention.ms=-1 min.cleanable.dirty.ratio=0.01");
    cluster.create_topic(ORDERS, &[&[1]], &config).await;
    let mut producer = Producer::alone(cluster).await;
    commit(cluster, 0).await;

    let began = Instant::now();
    for step in 0..STEPS {
        sleep_until(began + STEP * step).await;
        for _ in 0..random.between(1, 3) {
            let key = format!("key-{}", random.below(3));
            let value = "x".repeat(*random.pick(&[1, 1, 2000]));
            cluster.produce_batch(ORDERS, 0, &record(Some(&key), Some(&value))).await;
        }
        if random.chance(600) {
            producer.produce(0, &format!("in-transaction-{step}")).await;
            if random.chance(500) {
                producer.abort().await;
            } else {
                retry("the transaction is committed", async || producer.commit(&cluster.client).await).await;
            }
        }
    }

    // From here on, only the previewed change removes records.
    sleep(CHECKS).await;
    alter(cluster, "cleanup.policy=delete").await;
    let end = offset(cluster, OffsetSpec::Latest).await.unsigned_abs();
    commit(cluster, random.below(end).cast_signed()).await;
    if random.chance(500) {
        let start = random.below(end / 2).cast_signed();
        retry("records are deleted", async || cluster.client.delete_records(ORDERS, 0, start).await).await;
    }
    sleep_until(began + STEP * STEPS).await;
}

/// A reset moves the group where it said, and over no more records than it said. It counts no offset outside of the log.
async fn check_reset(cluster: &Cluster, random: &mut Random) {
    let (start, end) = (offset(cluster, OffsetSpec::Earliest).await, offset(cluster, OffsetSpec::Latest).await);
    let anywhere = random.below(end.unsigned_abs()).cast_signed();
    let destinations =
        [Destination::Earliest, Destination::Latest, Destination::Offset(anywhere), Destination::Shift(-anywhere)];
    let reset = OffsetReset {
        group: GROUP,
        is_share: false,
        partitions: BTreeSet::from([(ORDERS.to_owned(), 0)]),
        destination: *random.pick(&destinations),
        wanted: BTreeMap::new(),
    };

    let before = committed(cluster).await;
    let positions = cluster.client.committed_offsets(GROUP).await.expect("the coordinator responds");
    let plan = Box::pin(reset.plan(&cluster.client, &positions, IfOffline::Fail)).await.expect("the leader responds");
    reset.commit(&cluster.client, &plan).await.expect("the group has no members");
    let after = committed(cluster).await;

    let (planned, passed) = (&plan.planned[0], before.min(after)..before.max(after));
    assert_eq!(planned.offset, after);
    assert!(count(&records(cluster).await, passed.clone()) <= planned.skipped().abs(), "{planned:?}");
    assert_eq!(planned.skipped().abs(), count(&BTreeSet::from_iter(start..end), passed), "{planned:?}");
    assert!(planned.skipped() * (after - before) >= 0, "the direction of {planned:?}");
}

/// Previews a change and makes it. What was to go now has gone and no more, and the rest goes at the time that was given.
async fn check_deletion(cluster: &Cluster, after: Retention) {
    let (start, before) = (offset(cluster, OffsetSpec::Earliest).await, records(cluster).await);
    let read_to = committed(cluster).await;
    let loss = preview(cluster, after).await;
    cluster.note(format_args!("{after:?} from offset {start}: {loss:?}"));

    if after == Retention::NOTHING {
        let topic = cluster.client.topic(ORDERS).await.expect("it exists");
        Box::pin(purge(&cluster.client, &topic, None)).await.expect("the topic is purged");
    } else {
        let (millis, bytes) = (after.millis.unwrap_or(-1), after.bytes.unwrap_or(-1));
        alter(cluster, &format!("retention.ms={millis} retention.bytes={bytes}")).await;
    }
    sleep(CHECKS).await;

    let (records_now, rest_at) = match loss.schedule {
        LossSchedule::NotByRetention | LossSchedule::Now => (loss.records, None),
        LossSchedule::Later(later) => (later.records_now, later.rest_at),
        LossSchedule::Unknown => panic!("the leader tells when records go"),
    };
    assert_eq!(offset(cluster, OffsetSpec::Earliest).await, start + records_now, "{loss:?}");
    let gone: BTreeSet<i64> = before.difference(&records(cluster).await).copied().collect();
    assert!(count(&gone, 0..i64::MAX) <= records_now, "{gone:?} of {loss:?}");
    let unread: i64 = loss.unread.iter().map(|(_, records)| records).sum();
    assert!(count(&gone, read_to..i64::MAX) <= unread, "{gone:?} of {loss:?}");

    let Some(rest_at) = rest_at else { return };
    sleep(Duration::from_millis((rest_at - wall_millis() - 500).max(0).unsigned_abs())).await;
    assert!(offset(cluster, OffsetSpec::Earliest).await < start + loss.records, "too early for {loss:?}");
    sleep(CHECKS * 2).await;
    assert!(offset(cluster, OffsetSpec::Earliest).await >= start + loss.records, "too late for {loss:?}");
}

#[test]
fn changes_do_what_their_previews_said() {
    let seeds = seeds_in("STREAM_PREVIEW_SEEDS").unwrap_or(0..12);
    on_virtual_host(async move || {
        for seed in seeds {
            let mut random = Random::new(seed, Stream::Workload);
            let cluster = one_node("").await;
            cluster.note(format_args!("seed {seed}"));
            Box::pin(generate(&cluster, &mut random)).await;

            let steps = random.between(1, u64::from(STEPS) - 1).cast_signed();
            let millis = Some(STEP.as_millis() as i64 * (2 * steps + 1) / 2);
            let bytes = Some(random.between(100, 12_000).cast_signed());
            let after = match seed % 4 {
                0 => Retention { millis, ..Retention::default() },
                1 => Retention { bytes, ..Retention::default() },
                2 => Retention { millis, bytes, ..Retention::default() },
                _ => Retention::NOTHING,
            };
            Box::pin(check_reset(&cluster, &mut random)).await;
            Box::pin(check_deletion(&cluster, after)).await;
        }
    });
}

#[test]
fn old_records_stay_until_the_newest_of_their_segment_expires() {
    on_virtual_host(async || {
        let cluster = one_node("").await;
        cluster.create_topic(ORDERS, &[&[1]], "retention.ms=-1").await;
        commit(&cluster, 0).await;
        cluster.produce(ORDERS, 0, "old").await;
        sleep(STEP * 2).await;
        cluster.produce(ORDERS, 0, "new").await;

        let after = Retention { millis: Some(STEP.as_millis() as i64), ..Retention::default() };
        let text = preview(&cluster, after).await.text();
        assert!(text.starts_with("up to 1 record "), "{text}");
        assert!(text.contains(": none now, because only whole segments are deleted, and all at about "), "{text}");
        Box::pin(check_deletion(&cluster, after)).await;
    });
}

#[test]
fn a_record_that_arrived_expired_stays_for_its_new_grace_period() {
    on_virtual_host(async || {
        let cluster = one_node("").await;
        cluster.create_topic(ORDERS, &[&[1]], "retention.ms=3600000").await;
        commit(&cluster, 0).await;
        let mut backfill = BatchBuilder::new();
        backfill.push(wall_millis() - 7_200_000, None, Some(b"two hours old"), &[]);
        cluster.produce_batch(ORDERS, 0, &backfill.build().expect("it is a batch")).await;

        let after = Retention { millis: Some(STEP.as_millis() as i64), ..Retention::default() };
        let loss = preview(&cluster, after).await;
        assert!(matches!(loss.schedule, LossSchedule::Later(later) if later.records_now == 0), "{loss:?}");
        Box::pin(check_deletion(&cluster, after)).await;
    });
}

#[test]
fn validation_without_a_schema_rejects_as_its_warning_says() {
    on_virtual_host(async || {
        let cluster = one_node("").await;
        cluster.create_topic(ORDERS, &[&[1]], "hanzo.validation=dead_letter").await;

        let topics = [(ORDERS.to_owned(), "orders-value".to_owned())];
        let missing = Box::pin(find_missing_schemas(&cluster.client, &topics)).await;
        assert!(missing[0].is_certain, "{missing:?}");
        assert!(missing[0].text.contains("topic orders rejects all records"), "{missing:?}");

        let request = produce_request(ORDERS, 0, &record(None, Some("{}")));
        retry("the record is rejected", async || match cluster.try_to_produce(1, 12, &request).await {
            Ok(offset) => panic!("the record was acknowledged at offset {offset}"),
            Err(error) if error.to_string().contains("no registered schema") => Ok(()),
            Err(error) => Err(error),
        })
        .await;
    });
}
