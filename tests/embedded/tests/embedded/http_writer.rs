//! A REST request for several partitions sends nothing while one of them is down, so that its retries multiply no record.

use std::sync::Arc;
use std::time::Duration;

use stream_capture::{HttpMemory, Outcome, WriteError, Writer};
use stream_client::ProducerRecord;
use stream_embedded::{Cluster, eventually, on_virtual_host, retry};
use tokio::time::Instant;

/// Writes the value to both partitions of `logs`.
async fn write(writer: &Writer, value: &'static str) -> Vec<Outcome> {
    let charge = Arc::new(HttpMemory::new(1 << 20, 1, |_| {}).charge());
    let record =
        |index| ProducerRecord { partition: Some(index), value: Some(value.into()), ..ProducerRecord::default() };

    // After an error nothing was sent.
    retry("the topic is known", async || {
        let deadline = Instant::now() + Duration::from_secs(30);
        Box::pin(writer.write("logs", vec![record(0), record(1)], &charge, deadline)).await
    })
    .await
}

async fn write_until_stored(writer: &Writer, value: &'static str) {
    eventually("both records are stored", async || write(writer, value).await.iter().all(Result::is_ok)).await;
}

#[test]
fn retries_multiply_no_record_while_one_partition_is_down() {
    on_virtual_host(async || {
        let cluster = Cluster::with_controller("").await;
        cluster.create_topic("logs", &[&[1], &[2]], "").await;
        let writer = Writer::new(cluster.new_client(), Duration::ZERO);
        write_until_stored(&writer, "before").await;

        // The writer's metadata still names the stopped leader at first.
        cluster.stop(&[2]).await;
        for _ in 0..3 {
            let outcomes = write(&writer, "retried").await;
            assert!(
                matches!(outcomes.as_slice(), [Err(WriteError::NotSent(_)), Err(WriteError::NotSent(_))]),
                "{outcomes:?}"
            );
        }

        cluster.start(&[2]).await;
        write_until_stored(&writer, "retried").await;
        for partition in 0..2 {
            let values: Vec<String> = cluster.read("logs", partition).await.into_values().collect();
            assert_eq!(values, ["before", "retried"]);
        }
    });
}
