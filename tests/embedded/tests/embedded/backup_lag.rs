//! What the status says of a continuous backup is true at its transitions too, and the backup never follows a volume that went back.

use std::os::unix::fs::symlink;
use std::time::{Duration, Instant};

use stream_embedded::{Cluster, Operation, Scratch, never, on_virtual_host, retry};
use tokio::time::sleep;

use crate::backup::{CONTINUOUS, TIERING, at, lose_volume, set_store_down, values};
use crate::repair::one_node;

async fn wait_for_note(cluster: &Cluster, text: &str) {
    retry(&format!("the status has a note with: {text}"), async || {
        let notes = cluster.status(&["notes"]).await;
        if notes.iter().any(|note| note.contains(text)) { Ok(()) } else { Err(notes) }
    })
    .await;
}

#[test]
fn a_checkpoint_without_the_records_does_not_count_when_the_backup_becomes_continuous() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{TIERING} {}", scratch.store("store"))).await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.produce("orders", 0, "old").await;
        cluster.stop(&[1]).await;
        cluster.change_settings(CONTINUOUS);
        cluster.start(&[1]).await;
        cluster.wait_for_tail(&[1]).await;
        lose_volume(&cluster, &scratch).await;
        assert_eq!(values(&cluster, "orders").await, at(&[(0, "old")]));
    });
}

#[test]
fn an_emptied_store_is_filled_again_at_once() {
    on_virtual_host(async || {
        for interval in ["3600000000", "1000"] {
            let scratch = Scratch::create();
            let settings = format!("{CONTINUOUS} hanzo.backup.interval.ms={interval} {}", scratch.store("store"));
            let cluster = one_node(&settings).await;
            cluster.create_topic("orders", &[&[1]], "").await;
            let large = "old".repeat(10_000);
            cluster.produce("orders", 0, &large).await;
            cluster.back_up(&[1]).await;
            for dir in ["backup", "claims"] {
                std::fs::remove_dir_all(scratch.path("store").join(dir)).expect("it is writable");
            }
            let emptied = Instant::now();
            cluster.produce("orders", 0, "new").await;
            sleep(Duration::from_secs(11)).await;
            cluster.wait_for_tail(&[1]).await;
            assert!(emptied.elapsed() < Duration::from_secs(15), "in virtual time, it took {:?}", emptied.elapsed());
            lose_volume(&cluster, &scratch).await;
            assert_eq!(values(&cluster, "orders").await, at(&[(0, &large), (1, "new")]));
        }
    });
}

#[test]
fn a_store_without_its_owner_has_no_lag_until_it_is_filled_again() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.produce("orders", 0, "old").await;
        cluster.wait_for_tail(&[1]).await;
        let (store, owner) = (scratch.path("store"), scratch.path("store/cluster"));
        let content = std::fs::read(&owner).expect("the store has an owner");
        std::fs::remove_dir_all(&store).and_then(|()| std::fs::create_dir(&store)).expect("it is writable");
        wait_for_note(&cluster, "not known to be in the object store: orders-0").await;
        std::fs::write(&owner, content).expect("it is writable");
        cluster.wait_for_tail(&[1]).await;
        lose_volume(&cluster, &scratch).await;
        assert_eq!(values(&cluster, "orders").await, at(&[(0, "old")]));
    });
}

#[test]
fn a_new_leader_does_not_vouch_for_the_uploads_of_the_former() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let store = scratch.store("store");
        for node in [1, 2] {
            symlink(scratch.path("store"), scratch.path(&format!("store{node}"))).expect("it is writable");
        }
        let cluster = Cluster::new(&[1, 2], &[1], &format!("{CONTINUOUS} {store}{{id}}"));
        cluster.start_all().await;
        cluster.create_topic("orders", &[&[2, 1]], "").await;
        cluster.stop(&[2]).await;
        set_store_down(&scratch, "store2", true);
        cluster.start(&[2]).await;
        cluster.elect("orders", 0, 2).await;
        let value = "in no backup".repeat(25_000);
        for _ in 0..3 {
            cluster.produce("orders", 0, &value).await;
        }
        sleep(Duration::from_secs(20)).await;
        cluster.wait_for_tail(&[1]).await;
        let upload = cluster.pause_disk(1, |operation, path, _| {
            operation == Operation::Read && path.to_string_lossy().contains("orders-0")
        });
        cluster.kill(&[2]).await;
        wait_for_note(&cluster, "not known to be in the object store: orders-0; 0 B of at most 1.8 MB").await;
        drop(upload);
        cluster.wait_for_tail(&[1]).await;
        cluster.kill(&[1]).await;
        let restored = Cluster::new(&[1], &[1], &format!("{CONTINUOUS} {store}"));
        restored.start_from_store(&scratch).await;
        assert_eq!(restored.read("orders", 0).await.len(), 3);
    });
}

/// What happens between a snapshot of the volume and the return to it. No checkpoint is taken meanwhile.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Rollback {
    Records,
    RecordsAndTopic,
    /// The snapshot gets `restore --in-place`.
    Prepared,
    /// The store is down at first, and the offsets are used again.
    Diverging,
}

async fn roll_back(scratch: &Scratch, rollback: Rollback) -> Cluster {
    let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
    cluster.create_topic("orders", &[&[1]], "").await;
    cluster.produce("orders", 0, "before").await;
    cluster.back_up(&[1]).await;
    let snapshot = cluster.copy_files(1);
    if rollback == Rollback::RecordsAndTopic {
        cluster.create_topic("later", &[&[1]], "").await;
    }
    cluster.produce("orders", 0, "after").await;
    cluster.wait_for_tail(&[1]).await;
    cluster.kill(&[1]).await;
    cluster.restore_files(1, &snapshot);
    match rollback {
        Rollback::Prepared => cluster.restore_in_place(scratch).await,
        Rollback::Diverging => set_store_down(scratch, "store", true),
        _ => {}
    }
    cluster.start(&[1]).await;
    if rollback == Rollback::Diverging {
        assert_eq!(cluster.produce("orders", 0, "other").await, 1);
        set_store_down(scratch, "store", false);
    }
    cluster
}

#[test]
fn a_volume_that_went_back_to_a_prefix_is_repaired() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = roll_back(&scratch, Rollback::Records).await;
        assert_eq!(values(&cluster, "orders").await, at(&[(0, "before"), (1, "after")]));
        cluster.wait_for_tail(&[1]).await;
        cluster.wait_until_healthy().await;
    });
}

#[test]
fn the_backup_follows_any_other_rollback_only_after_a_takeover() {
    on_virtual_host(async || {
        for rollback in [Rollback::RecordsAndTopic, Rollback::Prepared, Rollback::Diverging] {
            for takes_over in [false, true] {
                let scratch = Scratch::create();
                let cluster = roll_back(&scratch, rollback).await;
                let mut expected = at(&[(0, "before"), (1, "after")]);
                if takes_over {
                    cluster.take_over_store().await;
                    cluster.wait_for_tail(&[1]).await;
                    expected = values(&cluster, "orders").await;
                } else {
                    cluster.wait_for_problem(&["store-owner"]).await;
                    cluster.stop(&[1]).await;
                    cluster.start(&[1]).await;
                    cluster.wait_for_problem(&["store-owner"]).await;
                    never("the status has a lag", cluster.backed_up_until(&[1])).await;
                }
                lose_volume(&cluster, &scratch).await;
                assert_eq!(values(&cluster, "orders").await, expected, "after {rollback:?}");
            }
        }
    });
}

#[test]
fn only_a_checkpoint_that_nothing_waits_for_is_spread_out() {
    on_virtual_host(async || {
        for (settings, is_requested, is_spread) in
            [(CONTINUOUS, false, true), (CONTINUOUS, true, false), (TIERING, false, false)]
        {
            let scratch = Scratch::create();
            let cluster =
                one_node(&format!("{settings} hanzo.backup.interval.ms=20000 {}", scratch.store("store"))).await;
            cluster
                .create_topic("orders", &[&[1]], if settings == TIERING { "remote.storage.enable=true" } else { "" })
                .await;
            let until_checkpoint = || Duration::from_millis(20_000 - stream_client::wall_millis() as u64 % 20_000);
            sleep(until_checkpoint() + Duration::from_secs(1)).await;
            for _ in 0..20 {
                cluster.produce("orders", 0, &"x".repeat(500_000)).await;
            }

            let manifests = || {
                scratch
                    .files("store/backup/manifests")
                    .iter()
                    .filter(|path| path.to_string_lossy().ends_with(".gz"))
                    .count()
            };
            let before = manifests();
            sleep(until_checkpoint() + Duration::from_millis(100)).await;
            let request = async {
                if is_requested {
                    cluster.back_up(&[1]).await;
                }
            };
            let watch = async {
                sleep(Duration::from_millis(800)).await;
                assert_eq!(manifests() == before, is_spread, "{settings}, requested: {is_requested}");
                sleep(Duration::from_secs(16)).await;
                assert!(manifests() > before, "the checkpoint ends within its interval");
            };
            tokio::join!(request, watch);
        }
    });
}
