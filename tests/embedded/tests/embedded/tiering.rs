//! The status of a tiered partition names the problems that it has, and no others.

use std::time::Duration;

use stream_client::{ConfigResource, OffsetSpec};
use stream_embedded::{Cluster, Scratch, eventually, fetch_request, on_virtual_host, within};
use stream_scheduler::{FileFault, set_file_fault};

use crate::backup::TIERING;
use crate::recovery::damage_epoch;
use crate::repair::{one_node, write_segments};

const NO_SCRUB: &str = "hanzo.scrub.bytes.per.second=0";

async fn wait_for_offset(cluster: &Cluster, spec: OffsetSpec, offset: i64) {
    let list = async || cluster.client.list_offsets("orders", &[(0, spec)]).await;
    eventually("the offset is listed", async || list().await.is_ok_and(|found| found[&0].offset == offset)).await;
}

#[test]
fn a_read_that_nobody_retries_does_not_keep_the_store_unavailable() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{TIERING} {} {NO_SCRUB}", scratch.store("store"))).await;
        write_segments(&cluster, &[1], "remote.storage.enable=true local.retention.bytes=1").await;
        wait_for_offset(&cluster, OffsetSpec::EarliestLocal, 12).await;

        // The periodic check reads another object, so it never fails.
        let tier = scratch.path("store/tier");
        set_file_fault(&tier, Some(FileFault::Fails { one_in: 1 }));
        eventually("the failed read is a problem", async || {
            cluster.fetch_from(1, &fetch_request("orders", 0, 0)).await;
            cluster.problems().await.iter().any(|problem| problem.contains("store-unavailable"))
        })
        .await;

        set_file_fault(&tier, None);
        within(Duration::from_secs(60), "the problem ends", cluster.wait_until_healthy()).await;
    });
}

#[test]
fn a_missing_segment_that_had_expired_is_no_loss() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let settings = format!("{TIERING} {} {NO_SCRUB}", scratch.store("store"));
        let cluster = one_node(&format!("{settings} log.retention.check.interval.ms=3600000")).await;
        write_segments(&cluster, &[1], "remote.storage.enable=true").await;
        wait_for_offset(&cluster, OffsetSpec::LatestTiered, 11).await;

        // The tier has deleted them, and local retention has not run yet.
        cluster.alter_config(&ConfigResource::topic("orders"), "retention.bytes=1").await;
        wait_for_offset(&cluster, OffsetSpec::LatestTiered, -1).await;
        cluster.stop(&[1]).await;
        assert!(cluster.remove_segment(1, "orders-0", 0));

        cluster.start(&[1]).await;
        wait_for_offset(&cluster, OffsetSpec::Earliest, 4).await;
        assert_eq!(cluster.logged("are lost"), [""; 0]);
        cluster.wait_until_healthy().await;
    });
}

#[test]
fn a_batch_with_a_damaged_leader_epoch_is_not_uploaded() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let cluster = one_node(&format!("{TIERING} {} {NO_SCRUB}", scratch.store("store"))).await;
        write_segments(&cluster, &[1], "").await;
        cluster.stop(&[1]).await;
        damage_epoch(&cluster, 1, 1);

        cluster.start(&[1]).await;
        cluster.alter_config(&ConfigResource::topic("orders"), "remote.storage.enable=true").await;
        tokio::select! {
            () = cluster.wait_for_problem(&["the batch at offset 1 has the leader epoch"]) => {}
            () = wait_for_offset(&cluster, OffsetSpec::LatestTiered, 11) => panic!("the damaged batch is uploaded"),
        }
    });
}
