//! A replay sends each dead letter once, and the stamps on them count from the upgrade to `hanzo.version` 7.
//! tests/security/test_validation_access.py has the forgeries.

use bytes::Bytes;
use stream_admin::dead_letters::{LettersToReplay, Replayed, replay_letters};
use stream_client::ConfigResource;
use stream_codec::batch::{BatchBuilder, RecordHeader};
use stream_embedded::{Cluster, eventually, on_virtual_host, retry};

use crate::standby::{AUTHORIZER, SUPER_USER};

const BROKERS: [i32; 3] = [1, 2, 3];

async fn write_letter(cluster: &Cluster, error: &'static str) {
    let header = |key: &'static str, value: &'static str| RecordHeader {
        key: Bytes::from(key),
        value: Some(Bytes::from(value)),
    };
    let headers = [header("dead_letter.topic", "bills"), header("dead_letter.error", error)];

    let mut builder = BatchBuilder::new();
    builder.push(stream_client::wall_millis(), None, Some(b"{}"), &headers);
    cluster.produce_batch("letters", 0, &builder.build().expect("it is a batch")).await;
}

async fn preview(cluster: &Cluster, trusted: &[String]) -> Replayed {
    let client = cluster.new_client();
    let wanted = LettersToReplay {
        letters: "letters",
        topic: None,
        reason: None,
        again: false,
        force: false,
        trusted,
        ends: None,
    };
    retry("the replay is planned", async || Box::pin(replay_letters(&client, wanted, false, || {})).await).await
}

fn reasons(preview: &Replayed) -> Vec<&str> {
    preview.due.iter().map(|count| count.reason.as_str()).collect()
}

#[test]
fn a_dead_letter_from_before_the_upgrade_has_no_known_writer() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&BROKERS, &[4], &format!("{AUTHORIZER} {SUPER_USER}"));
        cluster.start_at_level_6().await;
        cluster.create_topic("bills", &[&BROKERS], "").await;
        cluster.create_topic("letters", &[&BROKERS], "").await;
        write_letter(&cluster, "earlier").await;

        // After the restart, every broker has applied the upgrade.
        cluster.upgrade().await;
        cluster.stop(&cluster.nodes()).await;
        cluster.start_all().await;
        write_letter(&cluster, "later").await;

        let untrusting = preview(&cluster, &[]).await;
        assert_eq!(reasons(&untrusting), ["later"]);
        assert_eq!(untrusting.untrusted.len(), 1);
        assert!(untrusting.untrusted[0].contains("no stamp shows who wrote them for bills"), "{untrusting:?}");

        let trusting = preview(&cluster, &["unknown".to_owned()]).await;
        assert_eq!(reasons(&trusting), ["earlier", "later"]);
    });
}

const EVERYTHING: LettersToReplay<'static> = LettersToReplay {
    letters: "letters",
    topic: None,
    reason: None,
    again: false,
    force: false,
    trusted: &[],
    ends: None,
};

/// Writes a letter for each value, for the partitions of `bills` in turn.
async fn write_letters(cluster: &Cluster, values: &[String], partitions: usize) {
    let header = |key: &'static str, value: String| RecordHeader { key: Bytes::from(key), value: Some(value.into()) };
    let mut builder = BatchBuilder::new();
    for (index, value) in values.iter().enumerate() {
        let partition = header("dead_letter.partition", (index % partitions).to_string());
        let headers = [header("dead_letter.topic", "bills".to_owned()), partition];
        builder.push(stream_client::wall_millis(), None, Some(value.as_bytes()), &headers);
    }
    cluster.produce_batch("letters", 0, &builder.build().expect("it is a batch")).await;
}

async fn replay(cluster: &Cluster) -> Replayed {
    let client = cluster.new_client();
    retry("the replay ends", async || Box::pin(replay_letters(&client, EVERYTHING, true, || {})).await).await
}

async fn values_of(cluster: &Cluster, partition: i32) -> Vec<String> {
    cluster.read("bills", partition).await.into_values().collect()
}

#[test]
fn an_interrupted_replay_sends_each_letter_once() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&BROKERS, &[4], "");
        cluster.start_all().await;
        cluster.create_topic("bills", &[&[1], &[2]], "").await;
        cluster.create_topic("letters", &[&[1]], "").await;
        let values: Vec<String> = (0..1100).map(|number| number.to_string()).collect();
        write_letters(&cluster, &values, 2).await;

        // A preview creates the offsets topic, while all brokers are there for it.
        preview(&cluster, &[]).await;

        // The replay is dropped when one batch of its first wave is stored, and the other waits for its leader.
        cluster.stop(&[2]).await;
        let one_is_stored = eventually("a batch is stored", async || !values_of(&cluster, 0).await.is_empty());
        tokio::select! {
            replayed = Box::pin(replay(&cluster)) => panic!("a partition is offline: {replayed:?}"),
            () = Box::pin(one_is_stored) => {}
        }

        // The leader has to know the producer after a restart too.
        cluster.stop(&[1]).await;
        cluster.start(&[1, 2]).await;
        replay(&cluster).await;
        for partition in 0..2 {
            let expected: Vec<String> = values.iter().skip(partition as usize).step_by(2).cloned().collect();
            assert_eq!(values_of(&cluster, partition).await, expected);
        }
    });
}

#[test]
fn a_replay_stops_at_the_101st_rejection_and_repeats_nothing() {
    on_virtual_host(async || {
        let cluster = Cluster::new(&[1], &[1], "");
        cluster.start_all().await;
        cluster.create_topic("bills", &[&[1]], "max.message.bytes=300").await;
        cluster.create_topic("letters", &[&[1]], "").await;

        // Every other one is too large, also when it is compressed.
        let noise = |number: u64| format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29));
        let large = |number: u64| (1..64).map(|part| noise(number * 64 + part)).collect::<String>();
        let mut values: Vec<String> = (0..120_u64).flat_map(|number| [number.to_string(), large(number)]).collect();
        write_letters(&cluster, &values, 1).await;

        for sent in [101, 0] {
            let replayed = replay(&cluster).await;
            assert_eq!(replayed.sent, sent);
            let refusal = replayed.refusal.expect("letters are rejected");
            assert!(refusal.starts_with("101 of "), "{refusal}");
        }

        cluster.alter_config(&ConfigResource::topic("bills"), "max.message.bytes=1000000").await;
        eventually("the rest is sent", async || replay(&cluster).await.refusal.is_none()).await;
        let mut stored = values_of(&cluster, 0).await;
        stored.sort();
        values.sort();
        assert_eq!(stored, values);
    });
}
