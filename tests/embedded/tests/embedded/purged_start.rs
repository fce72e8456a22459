//! Damage around a log start that DeleteRecords has left inside a segment.

use std::collections::BTreeMap;

use stream_client::OffsetSpec;
use stream_codec::batch::BatchBuilder;
use stream_embedded::{Cluster, Scratch, eventually, on_virtual_host, retry};

use crate::backup::{CONTINUOUS, set_store_down};
use crate::repair::one_node;

const LOG: &str = "orders-0";
const NO_CHECKPOINTS: &str = "log.flush.offset.checkpoint.interval.ms=3600000 hanzo.journal.bytes=0";
const NO_SCRUB: &str = "hanzo.scrub.bytes.per.second=0";
/// Within the third batch.
const LOG_START: i64 = 5;
const BATCHES: usize = 6;
const MAGIC_AT: usize = 16;

/// One broker with equal batches of two records. Also returns the records from the log start on.
async fn purged(settings: &str, config: &str) -> (Cluster, BTreeMap<i64, String>) {
    let cluster = one_node(&format!("{NO_CHECKPOINTS} {NO_SCRUB} {settings}")).await;
    cluster.create_topic("orders", &[&[1]], config).await;

    let mut batch = BatchBuilder::new();
    for value in [b"a", b"b"] {
        batch.push(stream_client::wall_millis(), None, Some(value), &[]);
    }
    let batch = batch.build().expect("it has records");
    for _ in 0..BATCHES {
        cluster.produce_batch("orders", 0, &batch).await;
    }

    retry("records are deleted", async || cluster.client.delete_records("orders", 0, LOG_START).await).await;
    let values = cluster.read("orders", 0).await;
    (cluster, values)
}

fn damage_header(cluster: &Cluster, batch: usize) {
    let damage = |content: &mut Vec<u8>| {
        let position = content.len() / BATCHES * batch;
        content[position + MAGIC_AT] = 3;
    };
    cluster.disk(1).damage(&cluster.segments(1, LOG)[0], damage).expect("it is there");
}

#[test]
fn a_damaged_batch_that_was_deleted_costs_no_later_record_after_a_crash() {
    on_virtual_host(async || {
        for batch in [0, 1] {
            let (cluster, values) = purged("", "").await;
            cluster.kill(&[1]).await;
            damage_header(&cluster, batch);

            cluster.start(&[1]).await;
            assert_eq!(cluster.read("orders", 0).await, values);
            cluster.wait_until_healthy().await;
        }
    });
}

#[test]
fn the_backup_refills_a_log_from_the_batch_that_has_its_start() {
    on_virtual_host(async || {
        for is_emptied in [true, false] {
            let scratch = Scratch::create();
            let (cluster, values) = purged(&format!("{CONTINUOUS} {}", scratch.store("store")), "").await;
            cluster.back_up(&[1]).await;
            cluster.kill(&[1]).await;
            if is_emptied {
                cluster.disk(1).damage(&cluster.segments(1, LOG)[0], Vec::clear).expect("it is there");
            } else {
                damage_header(&cluster, 2);
            }

            for _ in 0..2 {
                cluster.start(&[1]).await;
                cluster.wait_until_healthy().await;
                assert_eq!(cluster.read("orders", 0).await, values);
                cluster.lose_power(1).await;
            }
        }
    });
}

#[test]
fn a_lookup_by_time_gets_past_a_damaged_batch_that_was_deleted() {
    on_virtual_host(async || {
        // Without an index entry in between, only a repair gets past it.
        for config in ["index.interval.bytes=0", ""] {
            let (cluster, _) = purged("", config).await;
            damage_header(&cluster, 0);

            let list = async || cluster.client.list_offsets("orders", &[(0, OffsetSpec::At(0))]).await;
            assert_eq!(retry("the offset is listed", list).await[&0].offset, LOG_START);
        }
    });
}

#[test]
fn an_undo_gets_past_a_damaged_batch_that_was_deleted() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let settings = format!("{CONTINUOUS} {}", scratch.store("store"));
        let (cluster, mut values) = purged(&settings, "index.interval.bytes=0").await;
        cluster.back_up(&[1]).await;
        damage_header(&cluster, 0);

        set_store_down(&scratch, "store", true);
        values.insert(cluster.produce("orders", 0, "last").await, "last".to_owned());
        crate::undo::delete(&cluster).await;
        eventually("the log is gone", async || cluster.segments(1, LOG).is_empty()).await;
        cluster.lose_power(1).await;
        set_store_down(&scratch, "store", false);
        cluster.start(&[1]).await;

        cluster.begin_restore("orders", "orders").await.expect("the topic can be restored");
        cluster.wait_for_restore("orders").await;
        assert_eq!(cluster.read("orders", 0).await, values);
    });
}
