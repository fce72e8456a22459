//! How long the offsets of an idle group last.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_embedded::{Cluster, eventually, never, on_virtual_host, retry};
use stream_types::ErrorCode;

use crate::repair::one_node;
use crate::standby::commit;

const DAY: Duration = Duration::from_secs(24 * 3600);
const FREQUENT_CHECKS: &str = "offsets.retention.check.interval.ms=200";
const MONTH: &str = "retention.ms=2592000000";

async fn restart_on_day(cluster: &Cluster, day: u32) {
    cluster.stop(&[1]).await;
    cluster.skip_ahead(DAY * day);
    cluster.start(&[1]).await;
}

/// The topics in which the group has an offset.
async fn topics_of(cluster: &Cluster, group: &str) -> Vec<String> {
    let offsets = retry("the offsets are fetched", async || cluster.client.committed_offsets(group).await).await;
    offsets.into_keys().map(|(topic, _)| topic).collect()
}

/// Commits for one new group after another, until one is rejected.
async fn fill_with_groups(cluster: &Cluster) {
    let offsets = BTreeMap::from([(("month".to_owned(), 0), 0)]);
    for number in 0..1000 {
        let group = format!("{number:04000}");
        if let Err(error) = cluster.client.set_committed_offsets(&group, &offsets).await {
            assert_eq!(error.code(), Some(ErrorCode::InvalidCommitOffsetSize));
            return;
        }
    }
    panic!("no group is rejected");
}

#[test]
fn an_offset_lasts_as_long_as_its_topic_keeps_records_unless_the_retention_is_set() {
    on_virtual_host(async || {
        let cluster = one_node(FREQUENT_CHECKS).await;
        for (topic, config) in [("month", MONTH), ("table", "cleanup.policy=compact"), ("week", "")] {
            cluster.create_topic(topic, &[&[1]], config).await;
            commit(&cluster, "billing", topic, 0).await;
        }

        for (day, kept) in [(8, &["month", "table"][..]), (31, &["table"][..])] {
            restart_on_day(&cluster, day).await;
            eventually("one more offset expires", async || topics_of(&cluster, "billing").await == kept).await;
        }

        cluster.change_settings("offsets.retention.minutes=10080");
        restart_on_day(&cluster, 32).await;
        eventually("the last offset expires", async || topics_of(&cluster, "billing").await.is_empty()).await;
    });
}

#[test]
fn the_longest_idle_groups_make_room_at_the_memory_limit() {
    on_virtual_host(async || {
        let cluster = one_node(&format!("{FREQUENT_CHECKS} hanzo.memory.bytes=16777216")).await;
        cluster.create_topic("month", &[&[1]], MONTH).await;
        cluster.create_topic("held", &[&[1]], "hanzo.retention.groups=archiver").await;
        commit(&cluster, "archiver", "held", 0).await;
        commit(&cluster, "oldest", "month", 0).await;
        restart_on_day(&cluster, 1).await;
        commit(&cluster, "recent", "month", 0).await;
        fill_with_groups(&cluster).await;

        restart_on_day(&cluster, 6).await;
        commit(&cluster, "recent", "month", 0).await;
        never("an eviction within seven days", cluster.wait_for_line("idle days")).await;

        restart_on_day(&cluster, 9).await;
        commit(&cluster, &"new".repeat(2000), "month", 0).await;
        cluster.wait_for_line("group oldest and its offsets are deleted after 9 idle days").await;
        assert!(topics_of(&cluster, "oldest").await.is_empty());
        assert_eq!(topics_of(&cluster, "archiver").await, ["held"]);
        assert_eq!(topics_of(&cluster, "recent").await, ["month"]);

        let groups = retry("the groups are listed", async || cluster.client.list_groups().await).await;
        assert!(groups.len() > 300, "no more groups than necessary are deleted, but {} are left", groups.len());
    });
}
