//! What a cluster has right after a restore: a backup of the chosen history, and its deduplication window.

use std::path::PathBuf;
use std::time::Duration;

use stream_client::wall_millis;
use stream_codec::batch::BatchBuilder;
use stream_embedded::{Cluster, Scratch, eventually, on_virtual_host};
use stream_types::WallMillis;
use tokio::time::sleep;

use crate::backup::{CONTINUOUS, at, lose_volume, set_store_down, values};
use crate::repair::{batch_at, one_node};

#[test]
fn the_chosen_history_is_the_newest_before_the_restored_node_has_reached_the_store() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.produce("orders", 0, "chosen").await;
        cluster.wait_for_tail(&[1]).await;
        let chosen = WallMillis(wall_millis());
        sleep(Duration::from_secs(1)).await;
        cluster.produce("orders", 0, "abandoned").await;
        cluster.wait_for_tail(&[1]).await;
        cluster.kill(&[1]).await;
        cluster.restore_disk(&scratch, false, Some(chosen)).await;
        set_store_down(&scratch, "store", true);
        cluster.start_all().await;
        cluster.kill(&[1]).await;
        set_store_down(&scratch, "store", false);
        cluster.start_from_store(&scratch).await;
        assert_eq!(values(&cluster, "orders").await, at(&[(0, "chosen")]), "the abandoned history returns");
        let notes = cluster.status(&["notes"]).await;
        assert!(notes.iter().any(|note| note.contains("broker 1 was restored at 20")), "{notes:?}");
    });
}

#[test]
fn inherited_objects_are_not_copied_and_outlive_their_generation() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let timing = "hanzo.backup.interval.ms=1000 hanzo.backup.retention.ms=3000";
        let settings = format!("{CONTINUOUS} {timing} hanzo.scrub.bytes.per.second=0 {}", scratch.store("store"));
        let of_generation = |dir: &str| -> Vec<PathBuf> { scratch.files(&format!("store/backup/{dir}")) };
        let bytes = |dir| of_generation(dir).iter().filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>();
        let (first, large) = (one_node(&settings).await, "large".repeat(100_000));
        first.create_topic("orders", &[&[1]], "").await;
        first.produce("orders", 0, &large).await;
        first.back_up(&[1]).await;
        first.kill(&[1]).await;

        // Broker 2 inherits nothing, and expires the earlier generation too.
        let grown = Cluster::new(&[1, 2], &[1], &settings);
        grown.start_from_store(&scratch).await;
        grown.produce("orders", 0, "new").await;
        grown.wait_for_tail(&[1]).await;
        assert!(bytes("data/1") < 50_000, "{} bytes were copied", bytes("data/1"));
        eventually("the first generation expires", async || of_generation("manifests/0").is_empty()).await;
        sleep(Duration::from_secs(10)).await;
        grown.kill(&[1, 2]).await;

        let last = Cluster::new(&[1], &[1], &settings);
        last.start_from_store(&scratch).await;
        assert_eq!(values(&last, "orders").await, at(&[(0, &large), (1, "new")]));
        last.client.delete_topic("orders").await.expect("the topic exists");
        // The first sweep of a process follows its first backup.
        sleep(Duration::from_secs(10)).await;
        last.stop(&[1]).await;
        last.start(&[1]).await;
        eventually("nothing names the first generation", async || of_generation("data/0").is_empty()).await;
    });
}

#[test]
fn repeats_are_found_after_a_restore_but_only_within_the_window_and_of_restored_records() {
    on_virtual_host(async || {
        for is_only_the_partition_lost in [false, true] {
            let scratch = Scratch::create();
            let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
            cluster.create_topic("orders", &[&[1]], "hanzo.dedup.id=key hanzo.dedup.window.ms=60000").await;
            let send = async |id| {
                cluster.produce_batch("orders", 0, &batch_at(BatchBuilder::new(), wall_millis(), id, id)).await
            };
            send("expired").await;
            sleep(Duration::from_secs(55)).await;
            send("in a checkpoint").await;
            cluster.back_up(&[1]).await;
            sleep(Duration::from_secs(7)).await;
            send("in the tail").await;
            cluster.wait_for_tail(&[1]).await;
            set_store_down(&scratch, "store", true);
            send("lost").await;
            cluster.kill(&[1]).await;
            set_store_down(&scratch, "store", false);
            if is_only_the_partition_lost {
                cluster.remove_partition(1, "orders-0");
                cluster.start(&[1]).await;
            } else {
                cluster.start_from_store(&scratch).await;
                lose_volume(&cluster, &scratch).await;
            }
            for id in ["expired", "in a checkpoint", "in the tail", "lost"] {
                send(id).await;
            }
            let again: Vec<String> = cluster.read("orders", 0).await.into_values().skip(3).collect();
            assert_eq!(again, ["expired", "lost"], "repeats");
        }
    });
}
