//! An uncompacted log whose last batch follows a gap. After a crash, that must not look like a damaged base offset.

use stream_client::ConfigResource;
use stream_embedded::{Cluster, Scratch, on_virtual_host, record, retry};
use stream_mirror::api::Change;

use crate::repair::one_node;
use crate::standby::{ORDERS, pair, read, write};

const NO_CHECKPOINTS: &str = "log.flush.offset.checkpoint.interval.ms=3600000";

/// A mirror that was down while its source got `values`, and deleted the records below `log_start`. It is promoted.
async fn promote_behind_gap(scratch: &Scratch, values: &str, log_start: i64) -> Cluster {
    let (source, mirror) = pair(scratch, NO_CHECKPOINTS, "").await;
    write(&source, "a").await;
    mirror.catch_up().await;

    mirror.stop(&[1]).await;
    write(&source, values).await;
    retry("records are deleted", async || source.client.delete_records(ORDERS, 0, log_start).await).await;
    mirror.start(&[1]).await;
    mirror.catch_up().await;
    mirror.promote(Change::Force).await;
    mirror
}

#[test]
fn a_promoted_mirror_keeps_its_last_batch_behind_a_gap() {
    on_virtual_host(async || {
        // Without a record behind the gap, the last batch is a placeholder.
        for (log_start, kept) in [(3, "d"), (4, "")] {
            let scratch = Scratch::create();
            let cluster = promote_behind_gap(&scratch, "bcd", log_start).await;

            cluster.lose_power(1).await;
            cluster.start(&[1]).await;
            assert_eq!(cluster.logged("are set aside"), [""; 0]);
            assert_eq!(read(&cluster).await, kept);
            assert_eq!(cluster.produce(ORDERS, 0, "e").await, 4, "no offset is assigned twice");
        }
    });
}

#[test]
fn a_gap_that_was_copied_into_a_compacted_topic_outlives_that_policy() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (source, mirror) = pair(&scratch, NO_CHECKPOINTS, "cleanup.policy=compact,delete").await;
        let write = async |key| source.produce_batch(ORDERS, 0, &record(Some(key), Some(key))).await;
        write("a").await;
        mirror.catch_up().await;

        mirror.stop(&[1]).await;
        for key in ["b", "c", "d"] {
            write(key).await;
        }
        retry("records are deleted", async || source.client.delete_records(ORDERS, 0, 3).await).await;
        mirror.start(&[1]).await;
        mirror.catch_up().await;
        mirror.promote(Change::Force).await;

        mirror.alter_config(&ConfigResource::topic(ORDERS), "cleanup.policy=delete").await;
        mirror.lose_power(1).await;
        mirror.start(&[1]).await;
        assert_eq!(read(&mirror).await, "d");
    });
}

#[test]
fn a_last_batch_with_a_damaged_base_offset_is_set_aside() {
    on_virtual_host(async || {
        let cluster = one_node(&format!("{NO_CHECKPOINTS} hanzo.journal.bytes=0")).await;
        cluster.create_topic(ORDERS, &[&[1]], "").await;
        write(&cluster, "ab").await;
        cluster.kill(&[1]).await;

        // The low byte of the second batch's base offset.
        let damage = |content: &mut Vec<u8>| {
            let position = content.len() / 2 + 7;
            content[position] ^= 0x10;
        };
        cluster.disk(1).damage(&cluster.segments(1, "orders-0")[0], damage).expect("it is there");
        cluster.start(&[1]).await;
        cluster.wait_for_line("beyond the end of the log").await;
        assert_eq!(read(&cluster).await, "a");
    });
}
