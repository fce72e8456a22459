//! The stamps on dead letters count from the upgrade to `hanzo.version` 7. tests/security/test_validation_access.py has the forgeries.

use bytes::Bytes;
use stream_admin::dead_letters::{LettersToReplay, Replayed, replay_letters};
use stream_codec::batch::{BatchBuilder, RecordHeader};
use stream_embedded::{Cluster, on_virtual_host, retry};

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
    let wanted = LettersToReplay { letters: "letters", topic: None, reason: None, again: false, trusted, ends: None };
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
