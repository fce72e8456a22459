//! The backup is the second replica of a partition that has no other.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use stream_client::{ConfigResource, OffsetSpec};
use stream_codec::batch::{BatchBuilder, BatchIter};
use stream_disk::Disk;
use stream_disk::memory::Loss;
use stream_embedded::{Cluster, Operation, Scratch, eventually, never, on_virtual_host, record, retry};
use stream_types::{ProducerEpoch, ProducerId, Sequence};
use tokio::time::Instant;

use crate::backup::{CONTINUOUS, TIERING, set_store_down};
use crate::repair::{Producer, SEGMENT_STEP_MS, batch_at, one_node, write_segments};

const LOG: &str = "orders-0";
const REPAIRED: &str = "the damaged log is repaired";

type Values = BTreeMap<i64, String>;

/// What happens to the active segment after a crash.
#[derive(Clone, Copy, Debug)]
enum Harm {
    Removed,
    Emptied,
    ZeroedBlock,
    /// Nothing in the files shows it.
    CutBetweenBatches,
}

/// One broker with 40 records, which its backup has too. The checkpoints know only the first 16.
async fn crashed(scratch: &Scratch, harm: Harm) -> (Cluster, Values) {
    let settings = format!("{CONTINUOUS} {} log.flush.offset.checkpoint.interval.ms=3600000", scratch.store("store"));
    let cluster = one_node(&settings).await;
    let mut values = write_segments(&cluster, &[1], "").await;
    cluster.stop(&[1]).await;
    cluster.start(&[1]).await;
    for number in 16..40 {
        let value = format!("{number:0100}");
        values.insert(cluster.produce("orders", 0, &value).await, value);
    }
    cluster.wait_for_tail(&[1]).await;
    cluster.kill(&[1]).await;
    let (disk, segment) = (cluster.disk(1), cluster.segments(1, LOG).pop().expect("a log has a segment"));
    let last_batches = 10 * record(None, Some(&values[&39])).len();
    match harm {
        Harm::Removed => assert!(cluster.remove_segment(1, LOG, 39)),
        Harm::Emptied => disk.damage(&segment, Vec::clear).expect("it is there"),
        Harm::ZeroedBlock => disk.damage(&segment, |content| content[4096..4608].fill(0)).expect("it is there"),
        Harm::CutBetweenBatches => {
            disk.damage(&segment, |content| content.truncate(content.len() - last_batches)).expect("it is there")
        }
    }
    (cluster, values)
}

#[test]
fn a_crash_that_takes_the_end_of_the_log_loses_nothing() {
    on_virtual_host(async || {
        for harm in [Harm::Removed, Harm::Emptied, Harm::ZeroedBlock, Harm::CutBetweenBatches] {
            let scratch = Scratch::create();
            let (cluster, mut values) = crashed(&scratch, harm).await;
            cluster.start(&[1]).await;
            assert_eq!(cluster.produce("orders", 0, "next").await, 40, "offsets are reused after {harm:?}");
            values.insert(40, "next".to_owned());
            cluster.wait_for_line(REPAIRED).await;
            for _ in 0..2 {
                assert_eq!(cluster.read("orders", 0).await, values, "after {harm:?}");
                cluster.wait_until_healthy().await;
                cluster.kill(&[1]).await;
                cluster.start(&[1]).await;
            }
        }
    });
}

#[test]
fn a_log_that_opens_late_is_compared_with_its_backup_before_it_serves() {
    on_virtual_host(async || {
        for (harm, is_store_down) in [(Harm::CutBetweenBatches, false), (Harm::ZeroedBlock, true)] {
            let scratch = Scratch::create();
            let (cluster, mut values) = crashed(&scratch, harm).await;
            if is_store_down {
                set_store_down(&scratch, "store", true);
            }
            cluster.deny_file(1, Some(&cluster.partition_dir(1, LOG).join("partition.metadata")));
            cluster.start(&[1]).await;
            cluster.wait_for_problem(&["partition.metadata"]).await;
            let problems = cluster.problems().await;
            assert!(!format!("{problems:?}").contains("accept-loss"), "no backup would open the log: {problems:?}");

            cluster.deny_file(1, None);
            if is_store_down {
                cluster.wait_for_problem(&["awaited-backup"]).await;
                set_store_down(&scratch, "store", false);
            }
            assert_eq!(cluster.produce("orders", 0, "next").await, 40, "offsets are reused after {harm:?}");
            values.insert(40, "next".to_owned());
            cluster.wait_until_healthy().await;
            assert_eq!(cluster.read("orders", 0).await, values);
        }
    });
}

#[test]
fn records_that_an_interrupted_recovery_has_set_aside_are_a_problem() {
    on_virtual_host(async || {
        let cluster = one_node("hanzo.journal.bytes=0 log.flush.offset.checkpoint.interval.ms=3600000").await;
        cluster.create_topic("orders", &[&[1]], "").await;
        for number in 0..40 {
            cluster.produce("orders", 0, &format!("{number:0100}")).await;
        }
        cluster.kill(&[1]).await;
        let segment = cluster.segments(1, LOG).pop().expect("a log has a segment");
        cluster.disk(1).damage(&segment, |content| content[4096..4608].fill(0)).expect("it is there");

        // The next start finds a log that looks whole.
        let truncated =
            cluster.pause_disk(1, move |operation, path, _| operation == Operation::Sync && path == segment);
        cluster.launch(&[1]);
        truncated.reached().await;
        cluster.kill(&[1]).await;
        cluster.start(&[1]).await;

        assert!(cluster.read("orders", 0).await.len() < 40);
        cluster.wait_for_problem(&["records-set-aside"]).await;
    });
}

#[test]
fn without_the_store_a_log_that_looks_whole_serves_and_the_overlap_is_reported_later() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (cluster, values) = crashed(&scratch, Harm::CutBetweenBatches).await;
        set_store_down(&scratch, "store", true);
        let began = Instant::now();
        cluster.start(&[1]).await;
        assert_eq!(cluster.produce("orders", 0, "next").await, 30);
        assert!(began.elapsed() < Duration::from_secs(3), "in virtual time, the start took {:?}", began.elapsed());
        // The stored tail outlives another start.
        cluster.stop(&[1]).await;
        cluster.start(&[1]).await;
        set_store_down(&scratch, "store", false);
        cluster.wait_for_problem(&["records-set-aside"]).await;
        let anywhere = cluster.stored_anywhere(1, LOG);
        assert!(values.into_iter().all(|record| anywhere.contains(&record)), "{anywhere:?}");
        cluster.wait_for_problem(&["store-owner"]).await;
        cluster.take_over_store().await;
        cluster.back_up(&[1]).await;
    });
}

#[test]
fn a_late_answer_still_restores_a_log_that_has_not_grown() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (cluster, values) = crashed(&scratch, Harm::CutBetweenBatches).await;
        set_store_down(&scratch, "store", true);
        cluster.start(&[1]).await;
        assert_eq!(cluster.read("orders", 0).await.len(), 30);
        set_store_down(&scratch, "store", false);
        cluster.wait_for_line(REPAIRED).await;
        assert_eq!(cluster.read("orders", 0).await, values);
        cluster.wait_until_healthy().await;
    });
}

#[test]
fn after_a_crash_an_empty_mount_is_not_taken_for_a_new_store() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (cluster, values) = crashed(&scratch, Harm::CutBetweenBatches).await;
        let (store, unmounted) = (scratch.path("store"), scratch.path("unmounted"));
        std::fs::rename(&store, &unmounted).and_then(|()| std::fs::create_dir(&store)).expect("it is writable");
        cluster.start(&[1]).await;
        cluster.wait_for_problem(&["has lost its"]).await;
        std::fs::remove_dir(&store).and_then(|()| std::fs::rename(&unmounted, &store)).expect("it is still empty");
        cluster.wait_for_line(REPAIRED).await;
        assert_eq!(cluster.read("orders", 0).await, values);
    });
}

#[test]
fn proven_damage_waits_for_the_store_or_for_the_operator() {
    on_virtual_host(async || {
        for (harm, is_forced) in [(Harm::ZeroedBlock, false), (Harm::Emptied, false), (Harm::ZeroedBlock, true)] {
            let scratch = Scratch::create();
            let (cluster, values) = crashed(&scratch, harm).await;
            // An empty mount is no answer either.
            let (store, unmounted) = (scratch.path("store"), scratch.path("unmounted"));
            std::fs::rename(&store, &unmounted).and_then(|()| std::fs::create_dir(&store)).expect("it is writable");
            cluster.start(&[1]).await;
            cluster.wait_for_problem(&["accept-loss orders-0 --force"]).await;
            assert!(cluster.accept_loss("orders", 0, false).await.refusal.is_some(), "after {harm:?}");
            never("the damaged log takes a record", cluster.produce("orders", 0, "early")).await;
            if is_forced {
                cluster.force_loss(1, "orders").await;
                assert!(cluster.produce("orders", 0, "next").await < 40);
            }
            std::fs::remove_dir(&store).and_then(|()| std::fs::rename(&unmounted, &store)).expect("it is still empty");
            if is_forced {
                cluster.wait_for_problem(&["records-set-aside"]).await;
                assert_eq!(cluster.logged(REPAIRED), [""; 0]);
            } else {
                assert_eq!(cluster.read("orders", 0).await, values, "after {harm:?}");
                cluster.wait_until_healthy().await;
            }
        }
    });
}

/// Brokers 1 and 2, and the controller 3. Only broker 2 has `orders-1`, and only broker 1 the transaction log.
async fn two_brokers(scratch: &Scratch) -> Cluster {
    let internal = "transaction.state.log.replication.factor=1 transaction.state.log.min.isr=1 transaction.state.log.num.partitions=1";
    let cluster = Cluster::new(&[1, 2], &[3], &format!("{CONTINUOUS} {} {internal}", scratch.store("store")));
    cluster.start_all().await;
    cluster.create_topic("orders", &[&[1], &[2]], "segment.bytes=1048576").await;
    cluster
}

#[test]
fn a_transaction_that_was_committed_while_a_broker_was_gone_is_whole_after_its_disk_is_replaced() {
    on_virtual_host(async || {
        for ends_while_away in [Some(true), Some(false), None] {
            let scratch = Scratch::create();
            let cluster = two_brokers(&scratch).await;
            let mut producer = Producer::new(&cluster, "billing").await;
            cluster.reassign("__transaction_state", 0, &[1]).await;
            cluster.wait_for_partition("__transaction_state", 0, |partition| partition.replicas == [1]).await;
            producer.begin_in(1, 0, "debit").await;
            producer.begin_in(2, 1, "credit").await;
            cluster.wait_for_tail(&[1, 2]).await;
            cluster.kill(&[2]).await;
            if let Some(is_commit) = ends_while_away {
                producer.end(is_commit, 1).await;
            }
            cluster.replace_disk(2);
            cluster.start(&[2]).await;
            cluster.wait_for_line("the lost log is restored from its backup").await;
            if ends_while_away.is_none() {
                producer.end(true, 1).await;
            }
            let count = usize::from(ends_while_away != Some(false));
            let counts = (cluster.read("orders", 0).await.len(), cluster.read("orders", 1).await.len());
            assert_eq!(counts, (count, count), "half a transaction, which ended with {ends_while_away:?}");
        }
    });
}

#[test]
fn the_restore_of_a_lost_disk_goes_on_after_a_crash() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (cluster, mut values) = (two_brokers(&scratch).await, Values::new());
        // More than one read of the backup returns, so that a second segment is staged.
        for number in 0..20 {
            let value = format!("{number:02}").repeat(150_000);
            values.insert(cluster.produce("orders", 1, &value).await, value);
            cluster.wait_for_tail(&[2]).await;
        }
        cluster.kill(&[2]).await;
        cluster.replace_disk(2);
        let mut staged = 0;
        let second_segment = cluster.pause_disk(2, move |operation, path, is_done| {
            staged +=
                usize::from(operation == Operation::Create && is_done && path.to_string_lossy().ends_with(".repaired"));
            staged == 2
        });
        cluster.launch(&[2]);
        second_segment.reached().await;
        cluster.lose_power(2).await;
        drop(second_segment);
        assert!((1..20).contains(&cluster.stored(2, "orders-1").len()));
        cluster.start(&[2]).await;
        assert!(cluster.read("orders", 1).await == values, "records are missing");
        cluster.wait_until_healthy().await;
    });
}

#[test]
fn a_compacted_log_is_healed_from_a_backup_that_still_has_deleted_keys() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{CONTINUOUS} {}", scratch.store("store"))).await;
        let config = "cleanup.policy=compact min.cleanable.dirty.ratio=0.01 delete.retention.ms=1 segment.ms=300000";
        cluster.create_topic("orders", &[&[1]], &format!("{config} min.compaction.lag.ms=36000000")).await;
        let start = stream_client::wall_millis() - 10 * SEGMENT_STEP_MS;
        let writes = [("deleted", Some("old")), ("kept", Some("one")), ("other", Some("two")), ("deleted", None)];
        for (number, (key, value)) in (0..).zip(writes) {
            let mut batch = BatchBuilder::new();
            batch.push(start + number * SEGMENT_STEP_MS, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
            cluster.produce_batch("orders", 0, &batch.build().expect("it is small")).await;
        }
        cluster.produce_batch("orders", 0, &record(Some("last"), Some("three"))).await;
        cluster.wait_for_tail(&[1]).await;
        cluster.alter_config(&ConfigResource::topic("orders"), "min.compaction.lag.ms=0").await;
        cluster.wait_for_line("compacted 4 segments").await;
        // The next compaction removes the tombstone.
        let next_segment = batch_at(BatchBuilder::new(), start + 11 * SEGMENT_STEP_MS, "next", "four");
        cluster.produce_batch("orders", 0, &next_segment).await;
        cluster.wait_for_tail(&[1]).await;
        let left = [(1, "one"), (2, "two"), (4, "three"), (5, "four")];
        let left = Values::from(left.map(|(offset, value)| (offset, value.to_owned())));
        let horizon = cluster.partition_dir(1, LOG).join("hanzo-tombstone-horizon");
        let is_compacted = async || cluster.disk(1).file_len(&horizon).is_ok() && cluster.stored(1, LOG) == left;
        eventually("the tombstone is removed", is_compacted).await;
        // A clean stop would back up the compacted log.
        cluster.kill(&[1]).await;
        assert!(cluster.flip_bit(1, LOG, 1));
        cluster.start(&[1]).await;
        cluster.read("orders", 0).await;
        cluster.wait_for_line(REPAIRED).await;
        assert_eq!(cluster.logged("offsets 0 to 4 are restored from the object store").len(), 1);
        let read = cluster.client.read_batches("orders", 0, 0..5, 1 << 20).await.expect("the log is whole");
        let records = read.batches.iter().flat_map(|it| it.batch.records(1 << 20).expect("it is intact")).flatten();
        let state: BTreeMap<_, _> = records.map(|record| (record.key, record.value)).collect();
        assert_eq!(Vec::from_iter(state.into_values().flatten()), ["one", "three", "two"], "a deleted key is back");
        cluster.wait_until_healthy().await;
    });
}

#[test]
fn committed_offsets_survive_damage_in_the_compacted_part_of_their_log() {
    const OFFSETS: &str = "__consumer_offsets";
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let settings = format!("{CONTINUOUS} offsets.topic.num.partitions=1 {}", scratch.store("store"));
        let (cluster, log) = (one_node(&settings).await, format!("{OFFSETS}-0"));
        cluster.create_topic("orders", &[&[1]], "").await;
        let commit = async |group: &str, offset| {
            let offsets = BTreeMap::from([(("orders".to_owned(), 0), offset)]);
            retry("the offset is committed", async || cluster.client.set_committed_offsets(group, &offsets).await).await
        };
        commit("busy", 0).await;
        commit("idle", 7).await;
        cluster.alter_config(&ConfigResource::topic(OFFSETS), "segment.ms=1000 min.cleanable.dirty.ratio=0.01").await;
        let mut last = 0;
        eventually("the first commit is compacted away", async || {
            last += 1;
            commit("busy", last).await;
            let first = cluster.disk(1).read_ignoring_errors(&cluster.segments(1, &log)[0]);
            let mut batches = BatchIter::new(first.into()).flatten();
            batches.next().is_some_and(|batch| batch.header().base_offset.get() > 0 || batch.header().record_count == 0)
        })
        .await;
        cluster.stop(&[1]).await;
        assert!(cluster.flip_bit(1, &log, 1));
        cluster.start(&[1]).await;
        for (group, offset) in [("idle", 7), ("busy", last)] {
            let offsets = retry("the offsets are served", async || cluster.client.committed_offsets(group).await).await;
            assert_eq!(Vec::from_iter(offsets.values().map(|committed| committed.offset)), [offset]);
        }
        cluster.wait_for_line(REPAIRED).await;
        cluster.wait_until_healthy().await;
    });
}

/// Returns an idempotent producer's batch, once it is only in the tier.
async fn write_tiered_batch(cluster: &Cluster) -> Bytes {
    cluster
        .create_topic("orders", &[&[1]], "remote.storage.enable=true local.retention.bytes=1 segment.ms=300000")
        .await;
    let (builder, now) =
        (BatchBuilder::new().producer(ProducerId(7), ProducerEpoch(0), Sequence(0)), stream_client::wall_millis());
    let batch = batch_at(builder, now, "key", "once");
    cluster.produce_batch("orders", 0, &batch).await;
    cluster.produce_batch("orders", 0, &batch_at(BatchBuilder::new(), now + SEGMENT_STEP_MS, "key", "later")).await;
    eventually("the batch is only in the tier", async || {
        let found = cluster.client.list_offsets("orders", &[(0, OffsetSpec::EarliestLocal)]).await;
        found.is_ok_and(|found| found[&0].offset == 1)
    })
    .await;
    batch
}

#[test]
fn a_tiered_log_that_has_lost_its_snapshots_still_knows_its_producers() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{TIERING} {}", scratch.store("store"))).await;
        let batch = write_tiered_batch(&cluster).await;

        for lost in [&[".snapshot"][..], &[".snapshot", "leader-epoch-checkpoint"]] {
            cluster.stop(&[1]).await;
            lost.iter().for_each(|suffix| crate::recovery::remove_files(&cluster, 1, suffix));
            cluster.start(&[1]).await;
            assert_eq!(cluster.produce_batch("orders", 0, &batch).await, 0, "the retry is stored twice: {lost:?}");
        }
    });
}

#[test]
fn a_tiered_log_that_opens_late_still_knows_its_producers() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{TIERING} {CONTINUOUS} {}", scratch.store("store"))).await;
        let batch = write_tiered_batch(&cluster).await;

        // This log opens only after the start, once its damage has become a hole.
        cluster.back_up(&[1]).await;
        cluster.stop(&[1]).await;
        for suffix in [".snapshot", "leader-epoch-checkpoint"] {
            crate::recovery::remove_files(&cluster, 1, suffix);
        }
        cluster.disk(1).damage(&cluster.segments(1, "orders-0")[0], |content| content.fill(0)).expect("it is there");
        cluster.start(&[1]).await;
        cluster.wait_for_line("the damaged log is repaired").await;
        assert_eq!(cluster.produce_batch("orders", 0, &batch).await, 0, "the retry is stored twice after a repair");
    });
}

#[test]
fn a_stop_is_clean_if_a_sync_ends_while_the_worker_has_the_log() {
    on_virtual_host(async || {
        // The scheduler decides which of the two goes on first.
        for _ in 0..8 {
            let cluster = one_node("hanzo.journal.bytes=0 hanzo.disk.timeout.ms=0").await;
            cluster.create_topic("orders", &[&[1]], "").await;
            // After a slow sync, the worker leaves syncs to other threads.
            cluster.set_sync_latency(1, Duration::from_millis(200));
            for value in ["a", "b", "c"] {
                cluster.produce("orders", 0, value).await;
            }

            let mut is_syncing = false;
            let pause = cluster.pause_disk(1, move |operation, path, is_done| {
                let is_segment = path.ends_with("orders-0/00000000000000000000.log");
                is_syncing |= is_segment && operation == Operation::Sync && is_done;
                is_syncing && path.parent().is_some_and(|dir| dir.ends_with(LOG))
            });
            cluster.append(1, "orders", &record(None, Some("d"))).await;
            pause.reached().await;
            // The worker looks for event ids. A request would hold the stop back, and this does not.
            cluster.alter_config(&ConfigResource::topic("orders"), "hanzo.dedup.id=key").await;

            let mut stop = Box::pin(cluster.stop(&[1]));
            never("the stop", &mut stop).await;
            drop(pause);
            stop.await;
            cluster.wait_for_line("INFO stopped").await;
        }
    });
}

#[test]
fn crashes_right_after_the_registration_are_not_taken_for_a_lost_disk() {
    on_virtual_host(async || {
        let cluster = crate::acks::with_orders("", &[1], "").await;
        cluster.kill(&[1]).await;

        for _ in 0..2 {
            let pause = cluster.pause_disk(1, |operation, path, _| {
                let is_read = matches!(operation, Operation::Open | Operation::Read);
                !is_read && path.to_string_lossy().contains("hanzo-broker-epoch")
            });
            tokio::select! {
                () = cluster.start(&[1]) => panic!("it is ready without its run marker"),
                () = pause.reached() => cluster.lose_power(1).await,
            }
        }

        cluster.start(&[1]).await;
        assert_eq!(cluster.produce("orders", 0, "second").await, 1);
        assert_eq!(cluster.logged("no complete replica"), Vec::<String>::new());
    });
}

#[test]
fn the_journal_keeps_its_entries_while_a_failed_fsync_is_not_reported_yet() {
    on_virtual_host(async || {
        const SEGMENT: &str = "orders-0/00000000000000000000.log";
        let cluster = Cluster::new(&[1], &[1], "");
        cluster.start_all().await;
        cluster.create_topic("orders", &[&[1]], "segment.ms=300000").await;

        // The journal is created after the first writes, and has the later ones.
        for value in ["a", "b", "c", "d", "e", "f"] {
            cluster.produce("orders", 0, value).await;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let mut expected = cluster.read("orders", 0).await;

        // A roll makes the log sync the segment itself. That fails, and its thread stalls before it can say so.
        cluster.fail_next_sync(1, SEGMENT);
        let mut is_first = true;
        let pause = cluster.pause_disk(1, move |operation, path, is_done| {
            operation == Operation::Sync && is_done && path.ends_with(SEGMENT) && std::mem::take(&mut is_first)
        });
        let later = batch_at(BatchBuilder::new(), stream_client::wall_millis() + SEGMENT_STEP_MS, "key", "later");
        expected.insert(cluster.append(1, "orders", &later).await, "later".to_owned());
        pause.reached().await;

        // For the journal's periodic checkpoint.
        tokio::time::sleep(Duration::from_secs(30)).await;
        cluster.lose_power_on(&[1], Loss::Everything).await;
        cluster.start(&[1]).await;
        assert_eq!(cluster.read("orders", 0).await, expected);
    });
}

#[test]
fn a_damaged_epoch_of_tiered_records_does_not_keep_the_backup_from_filling_the_rest() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{TIERING} {CONTINUOUS} {}", scratch.store("store"))).await;
        let values = write_segments(&cluster, &[1], "remote.storage.enable=true local.retention.bytes=1").await;
        cluster.wait_for_line("on this disk at 12").await;
        cluster.back_up(&[1]).await;
        cluster.stop(&[1]).await;

        // Epoch 0 becomes 1, and no local batch is left to contradict it.
        let (disk, epochs) = (cluster.disk(1), cluster.partition_dir(1, "orders-0").join("leader-epoch-checkpoint"));
        disk.damage(&epochs, |content| *content = b"0\n1\n1 0\n".to_vec()).expect("it is there");
        disk.damage(&cluster.segments(1, "orders-0")[0], |content| content.fill(0)).expect("it is there");

        cluster.start(&[1]).await;
        cluster.wait_until_healthy().await;
        assert_eq!(cluster.read("orders", 0).await, values);
    });
}
