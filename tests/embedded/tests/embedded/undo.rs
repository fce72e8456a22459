//! `topics restore` undoes a deletion, a purge or a lowered retention.

use std::path::Path;
use std::time::Duration;

use stream_client::{ConfigResource, OffsetSpec};
use stream_disk::Disk;
use stream_embedded::{
    Cluster, Operation, Scratch, eventually, fetch_request, never, on_virtual_host, produce_request, record, retry,
};

use crate::backup::{CONTINUOUS, TIERING, at, commit, committed, config, set_store_down, values};
use crate::repair::{Producer, one_node, write_segments};

/// No backup is taken unless a change asks for one.
const RARELY: &str = "hanzo.backup.interval.ms=3600000000";

pub(crate) async fn delete(cluster: &Cluster) {
    cluster.client.delete_topic("orders").await.expect("the topic exists");
}

async fn offset(cluster: &Cluster, topic: &str, spec: OffsetSpec) -> i64 {
    retry("the offset is listed", async || cluster.client.list_offsets(topic, &[(0, spec)]).await).await[&0].offset
}

#[test]
fn a_deleted_topic_returns_with_its_last_records_and_commits() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{TIERING} {RARELY} {}", scratch.store("store"))).await;
        cluster.create_topic("orders", &[&[1]], "remote.storage.enable=true retention.ms=86400000").await;
        let old_id = cluster.client.topic("orders").await.expect("it exists").id;
        let mut producer = Producer::new(&cluster, "writer").await;
        cluster.produce("orders", 0, "first").await;
        commit(&cluster, 1).await;
        cluster.back_up(&[1]).await;
        for (value, is_committed, marker) in [("aborted", false, 2), ("committed", true, 4)] {
            producer.begin(value).await;
            producer.end(is_committed, marker).await;
        }
        producer.begin("open").await;
        commit(&cluster, 4).await;
        assert!(cluster.begin_restore("orders", "orders").await.is_err_and(|refusal| refusal.contains("--as")));
        delete(&cluster).await;
        // Ordinary backups are thinned out to one for each hour.
        for minutes in [0, 1, 2, 70, 140, 141] {
            cluster.skip_ahead(Duration::from_secs(minutes * 60));
            cluster.create_topic(&format!("later-{minutes}"), &[&[1]], "").await;
            cluster.back_up(&[1]).await;
        }
        let report = cluster.restore_topic("orders", "orders").await;
        assert_eq!(values(&cluster, "orders").await, at(&[(0, "first"), (3, "committed")]), "the last records");
        assert_eq!(committed(&cluster, "orders").await, Some(4), "the last commit");
        assert_ne!(cluster.client.topic("orders").await.expect("it exists").id, old_id);
        assert_eq!(config(&cluster, "orders", "retention.ms").await.as_deref(), Some("-1"));
        assert!(report.retention_command.is_some_and(|command| command.contains("retention.ms=86400000")));
        assert_eq!(cluster.produce("orders", 0, "after the abort marker").await, 7);
    });
}

#[test]
fn a_commit_by_a_clock_that_was_ahead_returns_too() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{CONTINUOUS} {RARELY} {}", scratch.store("store"))).await;
        write_segments(&cluster, &[1], "").await;
        commit(&cluster, 1).await;
        cluster.set_clock_lead(1, Duration::from_secs(7200));
        commit(&cluster, 2).await;
        cluster.set_clock_lead(1, Duration::ZERO);

        delete(&cluster).await;
        cluster.restore_topic("orders", "orders").await;
        assert_eq!(committed(&cluster, "orders").await, Some(2));
    });
}

#[test]
fn a_purge_and_a_lowered_retention_are_undone_under_another_name() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{TIERING} {RARELY} {}", scratch.store("store"))).await;
        let all = write_segments(&cluster, &[1], "remote.storage.enable=true local.retention.bytes=1").await;
        eventually("three segments are only in the tier", async || {
            offset(&cluster, "orders", OffsetSpec::EarliestLocal).await == 12
        })
        .await;
        commit(&cluster, 3).await;
        cluster.client.delete_records("orders", 0, 6).await.expect("the offset exists");
        cluster.restore_topic("orders", "unpurged").await;
        assert_eq!(cluster.read("unpurged", 0).await, all);
        assert_eq!((committed(&cluster, "unpurged").await, committed(&cluster, "orders").await), (Some(3), Some(3)));
        cluster.alter_config(&ConfigResource::topic("orders"), "retention.bytes=1").await;
        eventually("retention deletes", async || offset(&cluster, "orders", OffsetSpec::Earliest).await >= 12).await;
        let report = cluster.restore_topic("orders", "retained").await;
        assert_eq!((report.partitions[0].start_offset, report.other_changes.len()), (6, 1));
        assert_eq!(offset(&cluster, "retained", OffsetSpec::Earliest).await, 6);
        assert_eq!(cluster.stored(1, "retained-0").last_key_value(), all.last_key_value());
    });
}

#[test]
fn a_lowered_retention_is_undone_with_what_was_written_and_has_expired_since() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{CONTINUOUS} hanzo.backup.interval.ms=7000 {}", scratch.store("store"))).await;
        cluster.create_topic("orders", &[&[1]], "").await;
        let mut all = vec![(cluster.produce("orders", 0, "before").await, "before".to_owned())];
        cluster.alter_config(&ConfigResource::topic("orders"), "retention.ms=2000").await;
        for number in 0..40 {
            let value = format!("since {number}");
            all.push((cluster.produce("orders", 0, &value).await, value));
            tokio::time::sleep(Duration::from_secs(1)).await;
            if number == 20 {
                cluster.stop(&[1]).await;
                cluster.start(&[1]).await;
            }
        }
        eventually("retention deletes", async || offset(&cluster, "orders", OffsetSpec::Earliest).await > 40).await;
        cluster.wait_for_tail(&[1]).await;
        assert_eq!(cluster.restore_topic("orders", "retained").await.warnings, [""; 0]);
        assert_eq!(values(&cluster, "retained").await, all);
    });
}

#[test]
fn a_deletion_does_not_wait_for_the_store_and_its_records_survive_a_crash() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
        cluster.wait_for_tail(&[1]).await;
        set_store_down(&scratch, "store", true);
        let all = write_segments(&cluster, &[1], "").await;
        commit(&cluster, 9).await;
        delete(&cluster).await;
        eventually("the log is gone", async || cluster.segments(1, "orders-0").is_empty()).await;
        cluster.lose_power(1).await;
        cluster.start(&[1]).await;
        // One request throughout: the broker would also serve an abandoned one when the store returns.
        let mut restore = Box::pin(cluster.begin_restore("orders", "orders"));
        never("a restore begins without its records", &mut restore).await;
        set_store_down(&scratch, "store", false);
        restore.await.expect("the topic can be restored");
        cluster.wait_for_restore("orders").await;
        assert_eq!(cluster.read("orders", 0).await, all);
        assert_eq!(committed(&cluster, "orders").await, Some(9));
        assert_eq!(cluster.stored_anywhere(1, "hanzo-undo"), [], "the links stay");
    });
}

#[test]
fn a_start_that_cannot_read_the_description_of_a_deletion_keeps_its_records() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
        cluster.wait_for_tail(&[1]).await;
        set_store_down(&scratch, "store", true);
        let all = write_segments(&cluster, &[1], "").await;
        delete(&cluster).await;
        eventually("the log is gone", async || cluster.segments(1, "orders-0").is_empty()).await;
        cluster.kill(&[1]).await;

        let links = Path::new("/in-memory/hanzo-undo");
        let deletion = cluster.disk(1).list(links).expect("the records are kept").remove(0).name;
        cluster.deny_file(1, Some(&links.join(deletion).join("undo.json.gz")));
        cluster.start(&[1]).await;
        cluster.wait_until_serving(&[1]).await;
        cluster.kill(&[1]).await;
        assert_eq!(cluster.stored_anywhere(1, "hanzo-undo").len(), all.len());

        cluster.deny_file(1, None);
        set_store_down(&scratch, "store", false);
        cluster.start(&[1]).await;
        cluster.restore_topic("orders", "orders").await;
        assert_eq!(cluster.read("orders", 0).await, all);
    });
}

#[test]
fn commits_return_although_their_coordinator_saw_the_deletion_first() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = Cluster::with_controller(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.produce("orders", 0, "record").await;
        commit(&cluster, 1).await;
        cluster.elect("__consumer_offsets", 0, 2).await;
        cluster.cut(&[4], &[1]);
        // The response is held back if broker 1 forwards the request.
        let _ = cluster.client.delete_topic("orders").await;
        eventually("the commit is deleted", async || committed(&cluster, "orders").await.is_none()).await;
        cluster.back_up(&[2]).await;
        cluster.heal_network();
        cluster.restore_topic("orders", "orders").await;
        assert_eq!(committed(&cluster, "orders").await, Some(1));
    });
}

#[test]
fn clients_cannot_use_a_topic_until_another_leader_has_completed_it() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = Cluster::with_controller(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
        let all = write_segments(&cluster, &[1, 2, 3], "").await;
        commit(&cluster, 16).await;
        delete(&cluster).await;
        let is_filling = |operation, path: &std::path::Path, _| {
            operation == Operation::Write
                && path.to_string_lossy().contains("orders-0/")
                && path.extension() == Some("log".as_ref())
        };
        let pauses = [1, 2, 3].map(|node| cluster.pause_disk(node, is_filling));
        cluster.begin_restore("orders", "orders").await.expect("it can be restored");
        eventually("the leader writes", async || pauses.iter().any(stream_embedded::Pause::is_reached)).await;
        let leader = 1 + pauses.iter().position(stream_embedded::Pause::is_reached).expect("one is") as i32;
        assert!(cluster.client.topic("orders").await.is_err(), "Metadata lists it");
        assert_ne!(cluster.fetch_from(leader, &fetch_request("orders", 0, 0)).await.error_code, 0);
        let early = produce_request("orders", 0, &record(None, Some("early")));
        assert!(cluster.try_to_produce(leader, 12, &early).await.is_err());
        cluster.kill(&[leader]).await;
        drop(pauses);
        cluster.wait_for_restore("orders").await;
        assert_eq!(cluster.read("orders", 0).await, all);
        assert_eq!(committed(&cluster, "orders").await, Some(16));
        cluster.start(&[leader]).await;
        cluster.elect("orders", 0, leader).await;
        assert_eq!(cluster.read("orders", 0).await, all);
    });
}
