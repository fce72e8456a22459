//! A dead record leaves the journal, and the backups even if it shares its object with a live one. The times are a broker's own.

use std::path::PathBuf;
use std::time::Duration;

use stream_disk::memory::Loss;
use stream_embedded::{Cluster, Scratch, eventually, on_virtual_host, record, values_of, within};

use crate::backup::{at, lose_volume, values};
use crate::deletion::delete_records;
use crate::repair::one_node;

const HOUR: Duration = Duration::from_secs(3_600);
const WEEK_HOURS: u32 = 7 * 24;
const SETTINGS: &str = "hanzo.cluster.id=one hanzo.backup.continuous=true log.retention.ms=-1";
/// The default of `hanzo.backup.interval.ms`.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);
/// The manual's limit.
const IN_JOURNAL_MAX: Duration = Duration::from_secs(60);
const PERSON: &str = "ada lovelace";

/// A broker whose backup has one object with a schema, and with the records of two people.
async fn with_shared_object(scratch: &Scratch) -> (Cluster, PathBuf) {
    let cluster = one_node(&format!("{SETTINGS} {}", scratch.store("store"))).await;
    cluster.create_topic("schemas", &[&[1]], "cleanup.policy=compact").await;
    cluster.create_topic("people", &[&[1]], "").await;
    cluster.back_up(&[1]).await;

    cluster.produce_batch("schemas", 0, &record(Some("key"), Some("schema"))).await;
    cluster.produce("people", 0, "ada").await;
    cluster.produce("people", 0, "bob").await;
    cluster.back_up(&[1]).await;

    // The tail's objects have an older id.
    let shared = objects_with(scratch, "schema").pop().expect("the schema is backed up");
    assert!(objects_with(scratch, "ada").contains(&shared), "the records share an object");
    (cluster, shared)
}

fn objects_with(scratch: &Scratch, value: &str) -> Vec<PathBuf> {
    let mut batches = scratch.backed_up_batches("store");
    batches.retain(|(_, batch)| values_of(batch).values().any(|it| it == value));
    batches.into_iter().map(|(path, _)| path).collect()
}

/// Lets the idle broker take its checkpoints so many hours after the start.
async fn idle_at(cluster: &Cluster, hours: u32) {
    cluster.skip_ahead(hours * HOUR);
    tokio::time::sleep(2 * CHECKPOINT_INTERVAL).await;
}

#[test]
fn a_deleted_topic_leaves_the_backups_of_an_idle_broker_after_eight_days() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (cluster, shared) = with_shared_object(&scratch).await;
        cluster.client.delete_topic("people").await.expect("the topic exists");
        cluster.back_up(&[1]).await;

        idle_at(&cluster, 25).await;
        idle_at(&cluster, WEEK_HOURS - 1).await;
        assert_eq!(objects_with(&scratch, "schema"), std::slice::from_ref(&shared), "a young object is not rewritten");

        // The new process does not know what the object once had.
        cluster.stop(&[1]).await;
        cluster.start(&[1]).await;
        idle_at(&cluster, WEEK_HOURS + 1).await;
        assert!(shared.exists(), "the backups within the retention still name it");

        idle_at(&cluster, WEEK_HOURS + 26).await;
        assert_eq!(objects_with(&scratch, "ada"), [] as [PathBuf; 0]);

        let before = scratch.files("store/backup");
        idle_at(&cluster, 3 * WEEK_HOURS).await;
        assert_eq!(scratch.files("store/backup"), before, "objects without dead records stay as they are");

        lose_volume(&cluster, &scratch).await;
        assert_eq!(values(&cluster, "schemas").await, at(&[(0, "schema")]));
    });
}

#[test]
fn purged_records_leave_an_object_that_a_restore_has_inherited() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (cluster, _) = with_shared_object(&scratch).await;
        lose_volume(&cluster, &scratch).await;
        delete_records(&cluster, 1, "people", 1).await;
        cluster.back_up(&[1]).await;

        idle_at(&cluster, WEEK_HOURS + 1).await;
        idle_at(&cluster, WEEK_HOURS + 26).await;
        assert_eq!(objects_with(&scratch, "ada"), [] as [PathBuf; 0]);

        lose_volume(&cluster, &scratch).await;
        assert_eq!(values(&cluster, "people").await, at(&[(1, "bob")]));
        assert_eq!(values(&cluster, "schemas").await, at(&[(0, "schema")]));
    });
}

#[test]
fn a_damaged_object_is_replaced_from_the_logs_instead_of_being_copied() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (cluster, shared) = with_shared_object(&scratch).await;
        cluster.change_settings("hanzo.scrub.bytes.per.second=0");
        cluster.stop(&[1]).await;
        cluster.start(&[1]).await;
        cluster.client.delete_topic("people").await.expect("the topic exists");
        cluster.back_up(&[1]).await;

        let mut content = std::fs::read(&shared).expect("the object exists");
        let position = content.windows(6).position(|bytes| bytes == b"schema").expect("it has the schema");
        content[position] ^= 1;
        std::fs::write(&shared, content).expect("the store is writable");

        idle_at(&cluster, WEEK_HOURS + 1).await;
        idle_at(&cluster, WEEK_HOURS + 26).await;
        eventually("the object is deleted", async || !shared.exists()).await;

        lose_volume(&cluster, &scratch).await;
        assert_eq!(values(&cluster, "schemas").await, at(&[(0, "schema")]));
    });
}

/// An application's own tombstone. An idle log keeps the tombstone itself.
#[test]
fn a_tombstone_erases_its_key_from_the_backups_of_an_idle_broker() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{SETTINGS} {}", scratch.store("store"))).await;
        cluster.create_topic("people", &[&[1]], "cleanup.policy=compact max.compaction.lag.ms=86400000").await;
        for (key, value) in [("1", Some("ada")), ("2", Some("bob")), ("1", None)] {
            cluster.produce_batch("people", 0, &record(Some(key), value)).await;
            cluster.back_up(&[1]).await;
        }

        for hours in [25, WEEK_HOURS + 25, WEEK_HOURS + 50] {
            idle_at(&cluster, hours).await;
        }
        assert_eq!(objects_with(&scratch, "ada"), [] as [PathBuf; 0]);

        lose_volume(&cluster, &scratch).await;
        assert_eq!(values(&cluster, "people").await, at(&[(1, "bob"), (2, "")]));
    });
}

/// Those of the brokers whose journal has this value. Each has a replica of `kept`.
fn journals_with(cluster: &Cluster, value: &str) -> usize {
    let has_value = |broker: &&i32| {
        let path = cluster.partition_dir(**broker, "kept-0").with_file_name("hanzo-journal");
        let content = cluster.disk(**broker).read_ignoring_errors(&path);
        content.windows(value.len()).any(|bytes| bytes == value.as_bytes())
    };
    cluster.brokers().iter().filter(has_value).count()
}

/// Gets a person's record into every journal, and deletes its topic.
async fn delete_journaled_person(cluster: &Cluster) {
    for topic in ["kept", "people"] {
        cluster.create_topic(topic, &[cluster.brokers()], "").await;
    }
    cluster.produce("kept", 0, "before").await;

    // A journal is created after the first writes.
    eventually("the journals have the record", async || {
        cluster.produce("people", 0, PERSON).await;
        journals_with(cluster, PERSON) == cluster.brokers().len()
    })
    .await;
    cluster.client.delete_topic("people").await.expect("the topic exists");
}

#[test]
fn a_deleted_record_leaves_the_journals_of_idle_brokers_within_a_minute() {
    on_virtual_host(async || {
        let cluster = Cluster::of_three("").await;
        delete_journaled_person(&cluster).await;

        let erased = eventually("the record is erased", async || journals_with(&cluster, PERSON) == 0);
        within(IN_JOURNAL_MAX, "the erasure", erased).await;
    });
}

#[test]
fn a_deleted_record_leaves_a_journal_that_is_in_use_and_a_power_loss_takes_no_other() {
    on_virtual_host(async || {
        // This ring is too large to be reused in that time.
        let cluster = Cluster::new(&[1], &[1], "hanzo.journal.bytes=67108864");
        cluster.start_all().await;
        delete_journaled_person(&cluster).await;

        let erased = async {
            while journals_with(&cluster, PERSON) > 0 {
                cluster.produce("kept", 0, "meanwhile").await;
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        };
        within(IN_JOURNAL_MAX, "the erasure", erased).await;
        cluster.produce("kept", 0, "after").await;
        let acknowledged = cluster.read("kept", 0).await;

        cluster.lose_power_on(&[1], Loss::Everything).await;
        cluster.start(&[1]).await;
        assert_eq!(cluster.read("kept", 0).await, acknowledged);
        assert_eq!(cluster.logged("could not be replayed"), Vec::<String>::new());
    });
}
