//! Recovery does not guess: what a damaged replica claims is compared with its batches and the metadata, and every way back reads a
//! damaged backup alike.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_client::Partition;
use stream_codec::batch::{BatchBuilder, BatchIter, EPOCH_AT};
use stream_disk::Disk;
use stream_embedded::{Cluster, Scratch, fetch_request, on_virtual_host, record, retry, within};
use stream_types::ErrorCode;
use tokio::time::sleep;

use crate::backup::{CONTINUOUS, TIERING};
use crate::repair::{Producer, SEGMENT_STEP_MS, batch_at, one_node, write_segments};

const ALL: [i32; 3] = [1, 2, 3];
const LOG: &str = "orders-0";
/// Without a journal, whose replay would repair recent damage.
const REPLICATED: &str = "hanzo.journal.bytes=0 min.insync.replicas=2";
const SEGMENTED: &str = "segment.ms=300000";
const EPOCHS: &str = "leader-epoch-checkpoint";

type Values = BTreeMap<i64, String>;

/// Adds two records to the segment of this number.
async fn write(cluster: &Cluster, segment: i64, values: &mut Values) {
    for _ in 0..2 {
        let (timestamp, value) = (stream_client::wall_millis() + segment * SEGMENT_STEP_MS, values.len().to_string());
        let batch = batch_at(BatchBuilder::new(), timestamp, "key", &value);
        values.insert(cluster.produce_batch("orders", 0, &batch).await, value);
    }
}

pub(crate) fn remove_files(cluster: &Cluster, node: i32, suffix: &str) {
    let (disk, dir) = (cluster.disk(node), cluster.partition_dir(node, LOG));
    let mut files = disk.list(&dir).expect("the replica is there");
    files.retain(|file| file.name.ends_with(suffix));
    assert!(!files.is_empty(), "no file ends with {suffix}");
    files.iter().for_each(|file| disk.remove(&dir.join(&file.name)).expect("it was just listed"));
    disk.sync_dir(&dir).expect("the disk has power");
}

async fn restart(cluster: &Cluster, nodes: &[i32]) {
    cluster.stop(nodes).await;
    cluster.start(nodes).await;
}

/// Elects each replica in turn, and compares its records.
pub(crate) async fn assert_nothing_is_lost(cluster: &Cluster, values: &Values) {
    for node in ALL {
        cluster.elect("orders", 0, node).await;
        assert_eq!(&cluster.read("orders", 0).await, values, "records are lost on {node}");
        cluster.wait_until_healthy().await;
    }
}

#[test]
fn a_replica_that_has_lost_its_oldest_files_truncates_no_other() {
    on_virtual_host(async || {
        let (cluster, mut values) = (Cluster::with_controller(REPLICATED).await, Values::new());
        cluster.create_topic("orders", &[&ALL], SEGMENTED).await;
        write(&cluster, 0, &mut values).await;
        cluster.elect("orders", 0, 2).await;
        write(&cluster, 1, &mut values).await;
        write(&cluster, 2, &mut values).await;
        cluster.stop(&[3]).await;
        assert!(cluster.remove_segment(3, LOG, 0));
        remove_files(&cluster, 3, EPOCHS);
        cluster.start(&[3]).await;
        cluster.wait_for_line("offsets 0 to 1 are restored").await;
        cluster.elect("orders", 0, 3).await;
        restart(&cluster, &ALL).await;
        assert_nothing_is_lost(&cluster, &values).await;
    });
}

#[test]
fn the_backup_fills_a_hole_whose_leader_epochs_are_lost_too() {
    on_virtual_host(async || {
        for lost_segment in [0, 1] {
            let (scratch, mut values) = (Scratch::create(), Values::new());
            let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
            cluster.create_topic("orders", &[&[1]], SEGMENTED).await;
            // Each start begins an epoch, so every segment has one that no other has.
            for segment in [0, 0, 1, 1, 2, 2] {
                write(&cluster, segment, &mut values).await;
                restart(&cluster, &[1]).await;
            }
            cluster.back_up(&[1]).await;
            cluster.stop(&[1]).await;
            assert!(cluster.remove_segment(1, LOG, 4 * lost_segment));
            remove_files(&cluster, 1, EPOCHS);
            // The second start has to remember that the epochs are lost.
            for _ in 0..2 {
                cluster.start(&[1]).await;
                cluster.stop(&[1]).await;
            }
            cluster.start(&[1]).await;
            assert_eq!(cluster.read("orders", 0).await, values);
            cluster.wait_until_healthy().await;
        }
    });
}

#[test]
fn aborted_records_stay_hidden_beside_a_hole_without_any_index() {
    on_virtual_host(async || {
        let (cluster, mut values) = (one_node("").await, Values::new());
        cluster.create_topic("orders", &[&[1]], SEGMENTED).await;
        let (mut before, mut across) =
            (Producer::new(&cluster, "before").await, Producer::new(&cluster, "across").await);
        assert_eq!([before.begin("aborted").await, across.begin("aborted behind the hole").await], [0, 1]);
        before.end(false, 2).await;
        write(&cluster, 1, &mut Values::new()).await;
        write(&cluster, 2, &mut values).await;
        across.end(false, 7).await;
        write(&cluster, 3, &mut values).await;
        cluster.stop(&[1]).await;
        assert!(cluster.remove_segment(1, LOG, 3));
        remove_files(&cluster, 1, "index");
        cluster.start(&[1]).await;
        let mut read_committed = fetch_request("orders", 0, 0);
        read_committed.isolation_level = 1;
        let fetched = cluster.fetch_from(1, &read_committed).await;
        let aborted: Vec<i64> = fetched.aborted_transactions.iter().flatten().map(|it| it.first_offset).collect();
        assert_eq!((fetched.error_code, aborted), (0, vec![0, 1]), "an aborted record is served as committed");
        cluster.accept_loss("orders", 0, false).await;
        assert_eq!(cluster.read("orders", 0).await, values);
    });
}

#[test]
fn a_transaction_that_an_accepted_loss_has_aborted_stays_so_without_its_index() {
    on_virtual_host(async || {
        let cluster = one_node("hanzo.journal.bytes=0 log.flush.offset.checkpoint.interval.ms=3600000").await;
        cluster.create_topic("orders", &[&[1]], SEGMENTED).await;
        let mut producer = Producer::new(&cluster, "writer").await;
        producer.begin("loses its marker").await;
        write(&cluster, 1, &mut Values::new()).await;
        write(&cluster, 2, &mut Values::new()).await;
        producer.end(true, 5).await;
        write(&cluster, 3, &mut Values::new()).await;
        cluster.stop(&[1]).await;
        assert!(cluster.flip_bit(1, LOG, 5));
        cluster.start(&[1]).await;
        cluster.fetch_from(1, &fetch_request("orders", 0, 5)).await;
        cluster.wait_for_problem(&["damaged-log"]).await;
        cluster.accept_loss("orders", 0, false).await;

        // A segment that is missing would explain why the others differ from those of the last checkpoint.
        cluster.kill(&[1]).await;
        remove_files(&cluster, 1, ".txnindex");
        assert!(cluster.remove_segment(1, LOG, 1));
        cluster.start(&[1]).await;
        let mut read_committed = fetch_request("orders", 0, 0);
        read_committed.isolation_level = 1;
        let fetched = cluster.fetch_from(1, &read_committed).await;
        let aborted: Vec<i64> = fetched.aborted_transactions.iter().flatten().map(|it| it.first_offset).collect();
        assert_eq!((fetched.error_code, aborted), (0, vec![0]), "an aborted record is served as committed");
    });
}

#[test]
fn a_transaction_that_began_in_a_hole_is_aborted_although_an_older_one_ended_first() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(REPLICATED).await;
        cluster.create_topic("orders", &[&ALL], SEGMENTED).await;
        let (mut older, mut newer) = (Producer::new(&cluster, "older").await, Producer::new(&cluster, "newer").await);
        let mut values = Values::new();
        assert_eq!(older.begin("purged").await, 0);
        write(&cluster, 1, &mut values).await;
        assert_eq!(newer.begin("aborted").await, 3);
        older.end(false, 4).await;
        newer.end(false, 5).await;
        write(&cluster, 2, &mut values).await;

        // Broker 1 loses the second segment, and at first gets all of it but offset 3.
        cluster.stop(&[1]).await;
        cluster.stop(&[3]).await;
        assert!(cluster.remove_segment(1, LOG, 1));
        assert!(cluster.flip_bit(2, LOG, 3));
        cluster.start(&[1]).await;
        cluster.wait_for_line("offsets 4 to 5 are restored").await;

        // Without the first segment, no replay sees where the older transaction began.
        retry("records are deleted", async || cluster.client.delete_records("orders", 0, 1).await).await;
        cluster.wait_for_line("node 1 INFO deleted 1 segments").await;
        cluster.start(&[3]).await;
        cluster.wait_until_healthy().await;
        assert_nothing_is_lost(&cluster, &values).await;
    });
}

/// Raises the leader epoch of a batch by 65,536.
pub(crate) fn damage_epoch(cluster: &Cluster, node: i32, offset: i64) {
    let damage = |content: &mut Vec<u8>| {
        let before =
            BatchIter::new(content.clone().into()).flatten().take_while(|it| it.header().base_offset.0 < offset);
        let position: usize = before.map(|batch| batch.bytes().len()).sum();
        content[position + EPOCH_AT + 1] ^= 1;
    };
    cluster.disk(node).damage(&cluster.segments(node, LOG)[0], damage).expect("the segment is there");
}

async fn damage_epoch_after_a_crash(offset: i64, has_extents: bool) {
    let (cluster, mut values) = (Cluster::with_controller(REPLICATED).await, Values::new());
    cluster.create_topic("orders", &[&ALL], "").await;
    write(&cluster, 0, &mut values).await;
    write(&cluster, 0, &mut values).await;
    cluster.kill(&cluster.nodes()).await;
    damage_epoch(&cluster, 2, offset);
    if !has_extents {
        let extents = cluster.partition_dir(2, LOG).with_file_name("hanzo-extents");
        cluster.disk(2).remove(&extents).expect("the broker has written it");
    }
    cluster.start(&cluster.nodes()).await;
    let is_decided = |partition: &Partition| partition.isr.len() == 3 || partition.leader_epoch >= 1 << 16;
    let elected = cluster.wait_for_partition("orders", 0, is_decided).await;
    assert!(elected.leader_epoch < 1 << 16, "the damaged epoch has won the election");
    write(&cluster, 0, &mut values).await;
    assert_nothing_is_lost(&cluster, &values).await;
}

#[test]
fn a_leader_epoch_that_was_never_issued_is_damage() {
    on_virtual_host(async || damage_epoch_after_a_crash(3, true).await);
}

/// A full disk removes that file.
#[test]
fn a_leader_epoch_that_was_never_issued_is_damage_without_hanzo_extents_too() {
    on_virtual_host(async || damage_epoch_after_a_crash(3, false).await);
}

#[test]
fn a_leader_epoch_that_later_batches_contradict_is_damage() {
    on_virtual_host(async || damage_epoch_after_a_crash(1, true).await);
}

#[test]
fn a_leader_epoch_that_was_never_issued_is_damage_in_a_log_that_opens_late() {
    on_virtual_host(async || {
        let (cluster, mut values) = (one_node("").await, Values::new());
        cluster.create_topic("orders", &[&[1]], "").await;
        write(&cluster, 0, &mut values).await;
        write(&cluster, 0, &mut values).await;
        cluster.kill(&[1]).await;
        damage_epoch(&cluster, 1, 3);

        cluster.deny_file(1, Some(&cluster.partition_dir(1, LOG).join("partition.metadata")));
        cluster.start(&[1]).await;
        cluster.wait_for_line("its partition is offline").await;
        cluster.deny_file(1, None);

        cluster.wait_for_line("which was never issued").await;
        cluster.wait_until_healthy().await;
        assert_eq!(cluster.read("orders", 0).await, values);
    });
}

#[test]
fn a_sole_replica_corrects_a_leader_epoch_that_was_never_issued() {
    on_virtual_host(async || {
        let (cluster, mut values) = (one_node("").await, Values::new());
        cluster.create_topic("orders", &[&[1]], "").await;
        write(&cluster, 0, &mut values).await;
        cluster.kill(&[1]).await;
        damage_epoch(&cluster, 1, 1);
        cluster.start(&[1]).await;
        write(&cluster, 0, &mut values).await;
        for _ in 0..2 {
            assert_eq!(cluster.read("orders", 0).await, values);
            cluster.wait_until_healthy().await;
            restart(&cluster, &[1]).await;
        }
    });
}

#[test]
fn a_segment_that_is_cut_within_its_first_batch_is_healed() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller(REPLICATED).await;
        let values = write_segments(&cluster, &ALL, "").await;
        cluster.stop(&[3]).await;
        let segment = &cluster.segments(3, LOG)[1];
        cluster.disk(3).damage(segment, |content| content.truncate(20)).expect("the segment is there");
        cluster.start(&[3]).await;
        retry("it is healed", async || match cluster.stored(3, LOG) == values {
            true => Ok(()),
            false => Err(cluster.problems().await),
        })
        .await;
        assert_nothing_is_lost(&cluster, &values).await;
    });
}

#[test]
fn an_event_that_damage_has_taken_is_stored_when_it_is_sent_again() {
    on_virtual_host(async || {
        let cluster = one_node("hanzo.scrub.bytes.per.second=0").await;
        cluster.create_topic("orders", &[&[1]], "hanzo.dedup.id=key").await;
        // So many that a clean stop saves them, and the next start does not read their records.
        let mut many = BatchBuilder::new();
        for id in 0..10_000 {
            many.push(stream_client::wall_millis(), Some(id.to_string().as_bytes()), Some(b"other"), &[]);
        }
        cluster.produce_batch("orders", 0, &many.build().expect("it is not too large")).await;
        let event = |id| batch_at(BatchBuilder::new(), stream_client::wall_millis(), id, id);
        let lost = cluster.produce_batch("orders", 0, &event("lost")).await;
        cluster.produce_batch("orders", 0, &event("kept")).await;
        cluster.stop(&[1]).await;
        assert!(cluster.flip_bit(1, LOG, lost));
        cluster.start(&[1]).await;
        let fetched = cluster.fetch_from(1, &fetch_request("orders", 0, lost)).await;
        assert_eq!(fetched.error_code, ErrorCode::KafkaStorageError.code());
        cluster.accept_loss("orders", 0, false).await;
        for id in ["lost", "kept"] {
            cluster.produce_batch("orders", 0, &event(id)).await;
        }
        let events = cluster.read("orders", 0).await.split_off(&lost);
        assert_eq!(events.into_values().collect::<Vec<_>>(), ["kept", "lost"], "it was acknowledged and dropped");
    });
}

/// How the records of `orders` come back from the store.
#[derive(Clone, Copy, Debug)]
enum Way {
    Restore,
    TopicRestore,
    LostDisk,
    Repair,
    /// The only segment is gone after a crash.
    Comparison,
}

/// What happens to the object that has them.
#[derive(Clone, Copy, Debug)]
enum Harm {
    FlippedRecord,
    /// No batch's checksum covers it.
    FlippedOffset,
    Truncated,
    Removed,
}

const WAYS: [Way; 5] = [Way::Restore, Way::TopicRestore, Way::LostDisk, Way::Repair, Way::Comparison];
const HARMS: [Harm; 4] = [Harm::FlippedRecord, Harm::FlippedOffset, Harm::Truncated, Harm::Removed];
const MARKED: &str = "the marked record";

/// Damages the batch of [`MARKED`] in the newest object that has it.
fn harm_backup(scratch: &Scratch, harm: Harm) {
    let find = |path: std::path::PathBuf| {
        let content = std::fs::read(&path).ok()?;
        let position = content.windows(MARKED.len()).position(|bytes| bytes == MARKED.as_bytes())?;
        Some((path, content, position))
    };
    let (path, mut content, position) =
        scratch.files("store").into_iter().rev().find_map(find).expect("the record is backed up");
    let batch_size = batch_at(BatchBuilder::new(), 0, "key", MARKED).len();
    // One byte follows the value: the number of headers.
    let batch_start = position + MARKED.len() + 1 - batch_size;
    match harm {
        Harm::FlippedRecord => content[position] ^= 1,
        Harm::FlippedOffset => content[batch_start + 7] ^= 4,
        Harm::Truncated => content.truncate(position),
        Harm::Removed => return std::fs::remove_file(path).expect("the store is writable"),
    }
    std::fs::write(path, content).expect("the store is writable");
}

/// Which objects have the records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Copies {
    Checkpoint,
    /// Each record is in an object of its own.
    Tail,
    /// A checkpoint, and the tail of the one before it.
    Both,
}

/// Five records on broker 1, and in the store.
async fn backed_up(way: Way, copies: Copies, scratch: &Scratch) -> (Cluster, Values) {
    let has_tail = copies != Copies::Checkpoint;
    let store = format!("hanzo.journal.bytes=0 hanzo.scrub.bytes.per.second=0 {}", scratch.store("store"));
    let settings = if has_tail { CONTINUOUS } else { crate::backup::TIERING };
    // A lost disk is filled only while the metadata survives elsewhere.
    let cluster =
        Cluster::new(&[1], if matches!(way, Way::LostDisk) { &[2] } else { &[1] }, &format!("{settings} {store}"));
    cluster.start_all().await;
    // Without a continuous backup, only compacted and tiered topics have their records backed up.
    let config = if has_tail { "" } else { "cleanup.policy=compact min.compaction.lag.ms=36000000" };
    cluster.create_topic("orders", &[&[1]], config).await;
    cluster.back_up(&[1]).await;
    let mut values = Values::new();
    for value in ["first", "second", MARKED, "fourth", "fifth"] {
        let batch = batch_at(BatchBuilder::new(), stream_client::wall_millis(), "key", value);
        values.insert(cluster.produce_batch("orders", 0, &batch).await, value.to_owned());
        if has_tail {
            cluster.wait_for_tail(&[1]).await;
        }
    }
    if copies == Copies::Tail {
        return (cluster, values);
    }
    // The second shares the object with the first, so the previous backup is no way around it.
    for _ in 0..2 {
        cluster.back_up(&[1]).await;
        cluster.create_topic(&format!("other-{}", stream_client::wall_millis()), &[&[1]], "").await;
    }
    (cluster, values)
}

async fn bring_back(way: Way, cluster: &Cluster, scratch: &Scratch) -> Values {
    match way {
        Way::Restore => {
            cluster.kill(&[1]).await;
            cluster.start_from_store_skipping_damage(scratch).await;
        }
        Way::TopicRestore => {
            cluster.begin_restore("orders", "restored").await.expect("the topic can be restored");
            tokio::select! {
                () = cluster.wait_for_restore("restored") => return cluster.read("restored", 0).await,
                line = cluster.wait_for_line("the restore is stalled") => panic!("records are missing: {line}"),
            }
        }
        Way::LostDisk => {
            cluster.kill(&[1]).await;
            cluster.replace_disk(1);
            cluster.start(&[1]).await;
        }
        Way::Repair | Way::Comparison => {
            if matches!(way, Way::Repair) {
                cluster.stop(&[1]).await
            } else {
                cluster.kill(&[1]).await
            }
            assert!(cluster.remove_segment(1, LOG, 0));
            cluster.start(&[1]).await;
            cluster.wait_for_line("are restored from the object store").await;
            cluster.accept_loss("orders", 0, false).await;
        }
    }
    cluster.read("orders", 0).await
}

#[test]
fn every_way_back_reads_around_a_damaged_object() {
    on_virtual_host(async || {
        for (way, harm) in WAYS.into_iter().flat_map(|way| HARMS.map(|harm| (way, harm))) {
            let scratch = Scratch::create();
            let (cluster, values) = backed_up(way, Copies::Both, &scratch).await;
            harm_backup(&scratch, harm);
            let found = Box::pin(bring_back(way, &cluster, &scratch)).await;
            assert_eq!(found, values, "records are missing after {way:?} with {harm:?}");
        }
    });
}

#[test]
fn every_way_back_rolls_segments_by_their_records_times() {
    const DAY_MS: i64 = 24 * 3_600_000;
    on_virtual_host(async || {
        for way in [Way::Restore, Way::TopicRestore, Way::LostDisk] {
            let scratch = Scratch::create();
            let voter = if matches!(way, Way::LostDisk) { 2 } else { 1 };
            let cluster = Cluster::new(&[1], &[voter], &format!("{CONTINUOUS} {}", scratch.store("store")));
            cluster.start_all().await;
            cluster.create_topic("orders", &[&[1]], "retention.ms=-1").await;
            for days_ago in [33, 32, 25, 24, 17, 16, 9, 8, 1, 0] {
                let batch =
                    batch_at(BatchBuilder::new(), stream_client::wall_millis() - days_ago * DAY_MS, "key", "old");
                cluster.produce_batch("orders", 0, &batch).await;
            }
            cluster.back_up(&[1]).await;

            assert_eq!(Box::pin(bring_back(way, &cluster, &scratch)).await.len(), 10, "after {way:?}");
            let log = if matches!(way, Way::TopicRestore) { "restored-0" } else { LOG };
            let segments = cluster.segments(1, log);
            for base_offset in [0, 2, 4, 6, 8] {
                let name = format!("{base_offset:020}.log");
                assert!(segments.iter().any(|path| path.ends_with(&name)), "after {way:?}: {segments:?}");
            }
        }
    });
}

#[test]
fn a_damaged_batch_without_another_copy_costs_no_other() {
    on_virtual_host(async || {
        for way in WAYS {
            let scratch = Scratch::create();
            let (cluster, mut values) = backed_up(way, Copies::Checkpoint, &scratch).await;
            harm_backup(&scratch, Harm::FlippedRecord);
            values.retain(|_, value| value != MARKED);
            assert_eq!(Box::pin(bring_back(way, &cluster, &scratch)).await, values, "after {way:?}");
            if matches!(way, Way::LostDisk | Way::TopicRestore) {
                cluster.wait_for_problem(&["has lost its records at offsets 2 to 2"]).await;
            }
        }
    });
}

#[test]
fn a_damaged_object_of_the_tail_costs_only_its_own_records() {
    on_virtual_host(async || {
        // `topics restore` and a clean stop take a checkpoint first.
        let ways = [Way::Restore, Way::LostDisk, Way::Comparison];
        for (way, harm) in ways.into_iter().flat_map(|way| HARMS.map(|harm| (way, harm))) {
            let scratch = Scratch::create();
            let (cluster, mut values) = backed_up(way, Copies::Tail, &scratch).await;
            harm_backup(&scratch, harm);
            values.retain(|_, value| value != MARKED);
            assert_eq!(Box::pin(bring_back(way, &cluster, &scratch)).await, values, "after {way:?} with {harm:?}");
        }
    });
}

#[test]
fn a_deduplicating_follower_catches_up_with_a_leader_that_tiers_quickly() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let settings = format!("{TIERING} log.retention.check.interval.ms=100 {}", scratch.store("store"));
        let config = "remote.storage.enable=true local.retention.bytes=1500 segment.ms=1 hanzo.dedup.id=key";
        let cluster = crate::acks::with_orders(&settings, &[1, 2], config).await;
        cluster.stop(&[2]).await;

        let load = async {
            for key in 0..=u32::MAX {
                cluster.produce_batch("orders", 0, &record(Some(&key.to_string()), Some("value"))).await;
                sleep(Duration::from_millis(100)).await;
            }
        };
        let rejoin = async {
            sleep(Duration::from_secs(6)).await;
            // A restart of its log takes longer than the leader needs for a segment.
            cluster.set_sync_latency(2, Duration::from_millis(20));
            cluster.start(&[2]).await;
            cluster.wait_for_partition("orders", 0, |state| state.isr.len() == 2).await;
        };
        tokio::select! {
            () = load => unreachable!("the load has no end"),
            () = within(Duration::from_secs(20), "the follower is in sync", rejoin) => {}
        }
    });
}
