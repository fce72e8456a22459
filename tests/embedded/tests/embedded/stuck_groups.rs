//! When a group begins and ceases to be stuck. tests/console/test_stuck.py has what is shown of it.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_client::{ClientError, GroupBacklog, Target, wall_millis};
use stream_codec::batch::BatchBuilder;
use stream_embedded::{Cluster, on_virtual_host, retry};
use stream_wire::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use tokio::time::sleep;

use crate::repair::one_node;

const GROUP: &str = "billing";
/// A second more than `hanzo.group.stuck.ms`.
const BEYOND_THE_LIMIT: Duration = Duration::from_secs(6);
const JOIN: i32 = 0;
const LEAVE: i32 = -1;

async fn heartbeat(cluster: &Cluster, member_epoch: i32) {
    let request = ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "worker".into(),
        member_epoch,
        rebalance_timeout_ms: if member_epoch == JOIN { 60_000 } else { -1 },
        subscribed_topic_names: (member_epoch == JOIN).then(|| vec!["orders".into()]),
        topic_partitions: (member_epoch == JOIN).then(Vec::new),
        ..Default::default()
    };
    let response = cluster.client.call(Target::Node(1), &request).await.expect("the coordinator responds");
    ClientError::check("heartbeat", response.error_code, response.error_message.as_deref()).expect("it is valid");
}

async fn backlog(cluster: &Cluster) -> GroupBacklog {
    retry("the unread record is found", async || match cluster.client.group_backlogs(GROUP, 1).await {
        Ok(backlogs) if backlogs.first().is_some_and(|first| first.age_seconds > Some(0.0)) => Ok(backlogs[0].clone()),
        other => Err(other),
    })
    .await
}

#[test]
fn a_group_is_stuck_from_the_arrival_of_a_record_until_it_has_long_had_no_member() {
    on_virtual_host(async || {
        let cluster = one_node("hanzo.group.stuck.ms=5000").await;
        cluster.create_topic("orders", &[&[1]], "").await;
        cluster.produce("orders", 0, "read").await;
        let offsets = BTreeMap::from([(("orders".to_owned(), 0), 1)]);
        retry("the offset is committed", async || cluster.client.set_committed_offsets(GROUP, &offsets).await).await;
        heartbeat(&cluster, JOIN).await;
        sleep(BEYOND_THE_LIMIT).await;

        let mut batch = BatchBuilder::new();
        batch.push(wall_millis() - 3_600_000, None, Some(b"an hour old"), &[]);
        cluster.produce_batch("orders", 0, &batch.build().expect("it is a batch")).await;
        let idle = backlog(&cluster).await;
        assert!(idle.standstill.is_some_and(|standstill| standstill.seconds() > 5.0), "{idle:?}");
        assert_eq!(idle.stuck, None, "the record has only just arrived");

        sleep(BEYOND_THE_LIMIT).await;
        assert_eq!(backlog(&cluster).await.stuck.map(|record| record.offset), Some(1));

        // A crash loop, or a consumer that was stopped for the skip.
        heartbeat(&cluster, LEAVE).await;
        sleep(Duration::from_secs(2)).await;
        assert!(backlog(&cluster).await.stuck.is_some_and(|record| record.no_skip_reason.is_none()));

        sleep(BEYOND_THE_LIMIT).await;
        assert_eq!(backlog(&cluster).await.stuck, None);
    });
}
