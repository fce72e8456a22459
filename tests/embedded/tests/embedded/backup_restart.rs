//! After a start, a continuous backup builds on what is stored: it neither waits for a checkpoint, nor replaces it by damaged records.

use std::time::Duration;

use stream_client::ConfigResource;
use stream_embedded::{Cluster, Operation, Pause, Scratch, on_virtual_host};
use tokio::time::sleep;

use crate::backup::{CONTINUOUS, at, lose_volume, set_store_down, values};
use crate::repair::{one_node, write_segments};

/// A round of the tail, and its upload.
const ABOUT_A_SECOND: Duration = Duration::from_millis(1_500);

/// One broker whose topic `orders` is only in the tail.
async fn with_tail(scratch: &Scratch) -> Cluster {
    let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
    cluster.back_up(&[1]).await;
    write_segments(&cluster, &[1], "").await;
    cluster.wait_for_tail(&[1]).await;
    cluster
}

/// The store is down when this is called. The new process's first checkpoint stops at the oldest segment of `orders`.
async fn restart_without_checkpoint(cluster: &Cluster, scratch: &Scratch) -> Pause {
    cluster.kill(&[1]).await;
    cluster.start(&[1]).await;

    let oldest = cluster.segments(1, "orders-0").remove(0);
    let checkpoint = cluster.pause_disk(1, move |operation, path, _| operation == Operation::Read && path == oldest);
    set_store_down(scratch, "store", false);
    checkpoint.reached().await;
    checkpoint
}

#[test]
fn a_second_is_lost_while_no_process_completes_a_checkpoint() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = with_tail(&scratch).await;
        let mut expected = values(&cluster, "orders").await;
        let mut checkpoints = Vec::new();

        for _ in 0..2 {
            set_store_down(&scratch, "store", true);
            expected.push((cluster.produce("orders", 0, "before").await, "before".to_owned()));
            checkpoints.push(restart_without_checkpoint(&cluster, &scratch).await);
            expected.push((cluster.produce("orders", 0, "after").await, "after".to_owned()));
            sleep(ABOUT_A_SECOND).await;
        }

        lose_volume(&cluster, &scratch).await;
        assert_eq!(values(&cluster, "orders").await, expected);
    });
}

#[test]
fn a_log_that_has_to_wait_for_the_checkpoint_delays_no_other() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = with_tail(&scratch).await;
        cluster.create_topic("large", &[&[1]], "hanzo.backup.enable=false").await;
        for _ in 0..3 {
            cluster.produce("large", 0, &"x".repeat(300_000)).await;
        }
        cluster.wait_for_tail(&[1]).await;

        set_store_down(&scratch, "store", true);
        cluster.alter_config(&ConfigResource::topic("large"), "hanzo.backup.enable=true").await;
        cluster.create_topic("new", &[&[1]], "").await;
        let _checkpoint = restart_without_checkpoint(&cluster, &scratch).await;
        for topic in ["large", "new"] {
            cluster.produce(topic, 0, "after").await;
        }
        sleep(ABOUT_A_SECOND).await;
        let status = cluster.status(&["notes", "problems"]).await;
        assert!(status.iter().any(|line| line.contains("not known to be in the object store")), "{status:?}");

        lose_volume(&cluster, &scratch).await;
        assert_eq!(values(&cluster, "new").await, at(&[(0, "after")]));
        assert_eq!(values(&cluster, "large").await, [], "new records were appended to an entry without the old ones");
    });
}

#[test]
fn a_checkpoint_starts_the_repair_of_a_damaged_batch_and_keeps_its_copy() {
    on_virtual_host(async || {
        // In the base offset, the leader epoch, and the records.
        for position in [6, 14, 66] {
            let scratch = Scratch::create();
            let cluster = with_tail(&scratch).await;
            let expected = values(&cluster, "orders").await;
            set_store_down(&scratch, "store", true);
            let checkpoint = restart_without_checkpoint(&cluster, &scratch).await;

            let segment = cluster.segments(1, "orders-0").remove(1);
            cluster.disk(1).damage(&segment, |content| content[position] ^= 1).expect("it is there");
            drop(checkpoint);
            cluster.wait_for_line("the damaged log is repaired").await;

            cluster.back_up(&[1]).await;
            lose_volume(&cluster, &scratch).await;
            assert_eq!(values(&cluster, "orders").await, expected, "after damage at byte {position}");
        }
    });
}
