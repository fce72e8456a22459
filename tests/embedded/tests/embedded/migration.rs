//! What a mirror copies beside the records, and what it reports before a promotion.

use std::collections::BTreeMap;

use stream_client::{Acl, ConfigResource};
use stream_codec::batch::BatchBuilder;
use stream_embedded::{Cluster, Scratch, eventually, never, on_virtual_host, retry};
use stream_mirror::api::{Change, ChangeRequest, StartOptions, Status};
use stream_security::acl::{Operation, Permission, ResourceType};

use crate::standby::{AUTHORIZER, ORDERS, SUPER_USER, allow, commit, committed, read, revoke, topic_acl, users, write};

/// Both are started, and the source has the topic `orders` on all its brokers.
pub(crate) async fn source_and_target(
    scratch: &Scratch,
    source: (&[i32], &str),
    target: (&[i32], &str),
) -> (Cluster, Cluster) {
    let source = Cluster::new(source.0, &[1], source.1);
    let target = Cluster::new(target.0, &[1], &format!("{} {}", scratch.source_file("target"), target.1));
    scratch.set_source("target", &source);
    tokio::join!(source.start_all(), target.start_all());
    source.create_topic(ORDERS, &[source.brokers()], "").await;
    (source, target)
}

fn start(skip: &[&str]) -> Change {
    Change::Start(StartOptions { skip: skip.iter().map(ToString::to_string).collect(), ..Default::default() })
}

async fn refusal(cluster: &Cluster, change: Change) -> String {
    cluster.try_to_change_mirrors(&ChangeRequest::new(None, change)).await.expect_err("it is refused")
}

async fn create(cluster: &Cluster, acl: Acl) {
    retry("the ACL is created", async || cluster.client.create_acls(std::slice::from_ref(&acl)).await).await;
}

fn differences(status: &Status) -> String {
    status.differences.iter().map(|it| format!("{}: {}\n", it.kind, it.message)).collect()
}

#[test]
fn a_write_denial_in_the_source_does_not_lock_producers_out_here() {
    on_virtual_host(async || {
        let (scratch, secured) = (Scratch::create(), format!("{AUTHORIZER} {SUPER_USER}"));
        let (source, target) = source_and_target(&scratch, (&[1], &secured), (&[1], &secured)).await;
        let deny = async |user| create(&source, topic_acl(user, Operation::Write, Permission::Deny)).await;
        source.create_topic("later", &[&[1]], "").await;
        allow(&source, "reader").await;
        deny("copied").await;
        target.change_mirrors(start(&[])).await;
        target.catch_up().await;
        target.change_mirrors(Change::Skip { items: vec!["write-denials".to_owned()], undo: false }).await;
        deny("skipped").await;
        target.catch_up().await;
        assert_eq!(users(&target).await, "copied reader");

        let promoted =
            target.try_to_change_mirrors(&ChangeRequest::new(Some(vec![ORDERS.to_owned()]), Change::Force)).await;
        assert!(
            promoted.expect("it is forced").warnings.concat().contains("deny Write on topic orders to User:copied")
        );
        target.wait_for_mirrors("it is promoted", |it| it.topics[1].state == "Promoted").await;
        target.change_mirrors(Change::Skip { items: vec!["write-denials".to_owned()], undo: true }).await;
        revoke(&target, "copied").await;
        revoke(&source, "reader").await;
        target.catch_up().await;
        let found = differences(&target.catch_up().await);
        assert!(found.contains("User:skipped (only there)") && found.contains("User:reader (only here)"), "{found}");
        assert_eq!(users(&target).await, "reader");
    });
}

#[test]
fn acls_are_not_copied_to_a_cluster_without_an_authorizer() {
    on_virtual_host(async || {
        let (scratch, secured) = (Scratch::create(), format!("{AUTHORIZER} {SUPER_USER}"));
        let (source, target) = source_and_target(&scratch, (&[1], &secured), (&[1], "")).await;
        target.change_mirrors(start(&[])).await;
        allow(&source, "reader").await;
        assert!(target.wait_for_mirror_problem("mirror-incomplete").await.contains("authorizer.class.name"));
        assert!(refusal(&target, start(&[])).await.contains("authorizer.class.name"));
        target.stop(&[1]).await;
        target.start(&[1]).await;
        target.change_mirrors(start(&["acls"])).await;
        target.catch_up().await;
        assert_eq!(target.catch_up().await.problems, []);
    });
}

#[test]
fn an_acl_of_the_cluster_does_not_lock_the_operator_out() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (secured, open) =
            (format!("{AUTHORIZER} {SUPER_USER}"), format!("{AUTHORIZER} allow.everyone.if.no.acl.found=true"));
        let (source, target) = source_and_target(&scratch, (&[1], &secured), (&[1], &open)).await;
        let of_cluster = |user| Acl {
            resource_type: ResourceType::Cluster,
            name: "kafka-cluster".to_owned(),
            ..topic_acl(user, Operation::All, Permission::Allow)
        };
        target.change_mirrors(start(&[])).await;
        create(&source, of_cluster("admin")).await;
        assert!(target.wait_for_mirror_problem("mirror-incomplete").await.contains("allow.everyone.if.no.acl.found"));
        assert!(refusal(&target, start(&[])).await.contains("would deny User:ANONYMOUS Alter"));
        create(&source, of_cluster("ANONYMOUS")).await;
        target.change_mirrors(start(&[])).await;
        assert_eq!(users(&target).await, "ANONYMOUS admin");
    });
}

#[test]
fn replicas_follow_the_source_and_an_offline_partition_stops_only_its_own_topic() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (source, target) = source_and_target(&scratch, (&[1, 2, 3], ""), (&[1, 2], "")).await;
        source.create_topic("offline", &[&[3]], "").await;
        source.produce("offline", 0, "x").await;
        write(&source, "abc").await;
        commit(&source, "billing", ORDERS, 1).await;
        let plan = target.change_mirrors(start(&[])).await.plan;
        assert!(plan.differences[0].message.ends_with("orders (2 of 3)"), "{plan:?}");
        assert_eq!(target.wait_for_partition(ORDERS, 0, |_| true).await.replicas.len(), 2);
        assert_eq!(target.catch_up().await.differences, plan.differences);
        target.change_mirrors(Change::Skip { items: vec!["replicas".to_owned()], undo: false }).await;
        target.wait_for_mirrors("it is left out", |it| it.differences.is_empty()).await;

        target.stop(&[2]).await;
        target.stop(&[1]).await;
        source.create_topic("unmirrored", &[&[3]], "").await;
        source.stop(&[3]).await;
        commit(&source, "billing", ORDERS, 2).await;
        target.start_all().await;
        eventually("other offsets are copied", async || committed(&target, "billing").await == Some(2)).await;
        let names = |it: &Status| it.problems.iter().map(|it| it.name.clone()).collect::<Vec<_>>();
        target.wait_for_mirrors("both are named", |it| names(it) == ["offline", "unmirrored"]).await;
    });
}

#[test]
fn groups_and_topics_that_a_switch_would_harm_are_named() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (source, target) = source_and_target(&scratch, (&[1], ""), (&[1], "")).await;
        write(&source, "abc").await;
        commit(&source, "behind", ORDERS, 1).await;
        let from_timestamp = Some(stream_client::wall_millis() + 1);
        target.change_mirrors(Change::Start(StartOptions { from_timestamp, ..Default::default() })).await;
        target.catch_up().await;
        let status = target.catch_up().await;
        assert_eq!((status.groups[0].offsets_equal, status.groups[0].skipped_records), (false, 2));
        assert!(differences(&status).contains("'behind' (2 offsets)"));

        write(&source, "de").await;
        target.catch_up().await;
        commit(&target, "drill", ORDERS, 4).await;
        commit(&source, "drill", ORDERS, 5).await;
        assert!(target.wait_for_mirror_problem("mirror-group-split").await.contains("mirror resume drill"));

        source.client.delete_topic(ORDERS).await.expect("it exists");
        source.create_topic(ORDERS, &[&[1]], "").await;
        write(&source, "xy").await;
        assert!(target.wait_for_mirror_problem("mirror-failed").await.contains("'mirror start orders'"));
        let force = ChangeRequest { is_dry_run: true, ..ChangeRequest::new(None, Change::Force) };
        assert!(
            target.try_to_change_mirrors(&force).await.expect("it could").warnings[0].contains("with its old records")
        );
        never("the old records go", eventually("they differ", async || read(&target).await != "de")).await;
        target
            .try_to_change_mirrors(&ChangeRequest::new(Some(vec![ORDERS.to_owned()]), start(&[])))
            .await
            .expect("it is replaced");
        target.catch_up().await;
        assert_eq!(read(&target).await, "xy");
        assert!(target.stored_anywhere(1, "orders-0").iter().any(|(_, value)| value == "d"));
    });
}

#[test]
fn throttled_partitions_advance_together() {
    const BATCHES: i64 = 120;
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (source, target) = source_and_target(&scratch, (&[1], ""), (&[1], "")).await;
        source.create_topic("short", &[&[1]], "retention.ms=86400000").await;
        let first = stream_client::wall_millis() - 1_000_000;
        for number in 0..BATCHES {
            for (topic, bytes) in [(ORDERS, 2_000), ("short", 500)] {
                let mut batch = BatchBuilder::new();
                batch.push(first + number * 1_000, None, Some(&vec![b'x'; bytes]), &[]);
                source.produce_batch(topic, 0, &batch.build().expect("one record makes a batch")).await;
            }
        }
        let brokers = ConfigResource { name: String::new(), ..ConfigResource::broker(1) };
        target.alter_config(&brokers, "hanzo.mirror.bytes.per.second=20000").await;
        target.change_mirrors(start(&[])).await;
        let ends = |it: &Status| {
            BTreeMap::from_iter(
                it.topics.iter().map(|it| (it.name.clone(), it.partitions[0].copied_offset.unwrap_or(0))),
            )
        };
        let status = target.wait_for_mirrors("half is copied", |it| ends(it)[ORDERS] >= BATCHES / 2).await;
        let (orders, short) = (ends(&status)[ORDERS], ends(&status)["short"]);
        assert!((orders - short).abs() <= 6, "{orders} and {short}");
        assert_eq!(status.complete_timestamp, Some(first + (orders.min(short) - 1) * 1_000));
    });
}
