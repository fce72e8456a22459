//! Two of our clusters: restores on either side, failovers, and the way back. `a` is the first primary, and `b` its standby.

use std::collections::BTreeMap;

use stream_client::{Acl, AclFilter, ConfigChange, ConfigOperation, ConfigResource, OffsetSpec, ResourceType};
use stream_embedded::{Cluster, PROMOTE, Scratch, eventually, never, on_virtual_host, retry};
use stream_mirror::api::{Change, ChangeRequest, StartOptions};
use stream_mirror::peer::Role;
use stream_security::acl::{self, Operation, PatternType, Permission};
use stream_types::ErrorCode;

use crate::transactions::Producer;

pub(crate) const ORDERS: &str = "orders";
pub(crate) const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
pub(crate) const SUPER_USER: &str = "super.users=User:ANONYMOUS";

/// Two single nodes, each with a store and a source file. `a` has the topic `orders`, which `b` mirrors.
pub(crate) async fn pair(scratch: &Scratch, settings: &str, config: &str) -> (Cluster, Cluster) {
    let node = |name: &str| {
        let (store, source) = (scratch.store(name), scratch.source_file(name));
        let tiering = "remote.log.storage.system.enable=true hanzo.backup.continuous=false";
        Cluster::new(&[1], &[1], &format!("{tiering} {store} {source} {AUTHORIZER} {SUPER_USER} {settings}"))
    };
    let (a, b) = (node("a"), node("b"));
    scratch.set_source("a", &b);
    scratch.set_source("b", &a);
    tokio::join!(a.start_all(), b.start_all());
    a.create_topic(ORDERS, &[&[1]], config).await;
    b.change_mirrors(Change::Start(StartOptions::default())).await;
    (a, b)
}

pub(crate) async fn write(cluster: &Cluster, values: &str) {
    for value in values.chars() {
        cluster.produce(ORDERS, 0, &value.to_string()).await;
    }
}

pub(crate) async fn read(cluster: &Cluster) -> String {
    cluster.read(ORDERS, 0).await.into_values().collect()
}

pub(crate) async fn commit(cluster: &Cluster, group: &str, topic: &str, offset: i64) {
    let offsets = BTreeMap::from([((topic.to_owned(), 0), offset)]);
    retry("the offset is committed", async || cluster.client.set_committed_offsets(group, &offsets).await).await;
}

pub(crate) async fn committed(cluster: &Cluster, group: &str) -> Option<i64> {
    let offsets = retry("the offsets are fetched", async || cluster.client.committed_offsets(group).await).await;
    offsets.get(&(ORDERS.to_owned(), 0)).map(|it| it.offset)
}

pub(crate) fn topic_acl(user: &str, operation: Operation, permission: Permission) -> Acl {
    let (name, principal, host) = (ORDERS.to_owned(), format!("User:{user}"), "*".to_owned());
    Acl {
        resource_type: acl::ResourceType::Topic,
        name,
        pattern_type: PatternType::Literal,
        principal,
        host,
        operation,
        permission,
    }
}

pub(crate) async fn allow(cluster: &Cluster, user: &str) {
    let acl = [topic_acl(user, Operation::Read, Permission::Allow)];
    retry("the ACL is created", async || cluster.client.create_acls(&acl).await).await;
}

pub(crate) async fn revoke(cluster: &Cluster, user: &str) {
    let filter = [AclFilter { principal: Some(format!("User:{user}")), ..AclFilter::ALL }];
    retry("the ACL is deleted", async || cluster.client.delete_acls(&filter).await).await;
}

/// Those with an ACL, sorted.
pub(crate) async fn users(cluster: &Cluster) -> String {
    let acls = retry("the ACLs are listed", async || cluster.client.describe_acls(&AclFilter::ALL).await).await;
    let mut users: Vec<_> = acls.iter().map(|acl| &acl.principal["User:".len()..]).collect();
    users.sort_unstable();
    users.join(" ")
}

async fn own_value(cluster: &Cluster, resource: &ConfigResource, key: &str) -> Option<String> {
    let entries = retry("it is described", async || cluster.client.describe_configs(resource, false).await).await;
    entries.into_iter().find(|entry| entry.name == key && entry.source.is_own())?.value
}

pub(crate) async fn unset(cluster: &Cluster, resource: &ConfigResource, key: &str) {
    let change = [ConfigChange { name: key.to_owned(), operation: ConfigOperation::Delete, value: None }];
    retry("the key is removed", async || cluster.client.alter_configs(resource, &change, false).await).await;
}

/// Its topics return empty, at their last offset.
pub(crate) async fn lose_disk_and_restore(cluster: &Cluster, scratch: &Scratch) {
    cluster.replace_disk(1);
    cluster.start_from_store_at_once(scratch).await;
}

pub(crate) async fn switch(from: &Cluster, to: &Cluster) {
    from.change_mirrors(Change::Demote).await;
    to.promote(PROMOTE).await;
    from.rejoin().await;
    from.catch_up().await;
}

pub(crate) fn is_on_disk(cluster: &Cluster, partition: &str, value: &str) -> bool {
    cluster.stored_anywhere(1, partition).iter().any(|(_, stored)| stored == value)
}

#[test]
fn a_restored_source_stops_the_standby_which_keeps_everything() {
    on_virtual_host(async || {
        let (scratch, topic) = (Scratch::create(), ConfigResource::topic(ORDERS));
        let (a, b) = pair(&scratch, "hanzo.backup.interval.ms=3600000", "").await;
        write(&a, "abc").await;
        commit(&a, "billing", ORDERS, 1).await;
        a.back_up(&[1]).await;
        commit(&a, "billing", ORDERS, 3).await;
        allow(&a, "alice").await;
        a.alter_config(&topic, "retention.ms=987654321").await;
        b.catch_up().await;
        a.kill(&[1]).await;
        lose_disk_and_restore(&a, &scratch).await;
        assert_eq!((read(&a).await.as_str(), committed(&a, "billing").await), ("", Some(1)));

        let problem = b.wait_for_mirror_problem("mirror-failed").await;
        assert!(problem.contains("restored") && problem.contains("promote --all --force"), "{problem}");
        let is_whole = async || {
            read(&b).await == "abc"
                && committed(&b, "billing").await == Some(3)
                && users(&b).await == "alice"
                && own_value(&b, &topic, "retention.ms").await.is_some()
        };
        never("the standby loses something", eventually("it differs", async || !is_whole().await)).await;
        let resumed = b.try_to_change_mirrors(&ChangeRequest::new(None, Change::Start(StartOptions::default()))).await;
        assert!(resumed.is_err_and(|reason| reason.contains("lacks the last record")));
        b.promote(Change::Force).await;
        a.rejoin().await;
        a.catch_up().await;
        assert_eq!((read(&a).await.as_str(), committed(&a, "billing").await), ("abc", Some(3)));
    });
}

#[test]
fn a_restored_source_that_has_lost_nothing_is_mirrored_again() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "hanzo.backup.continuous=true", "").await;
        write(&a, "abc").await;
        tokio::join!(b.catch_up(), a.wait_for_tail(&[1]));
        a.kill(&[1]).await;
        lose_disk_and_restore(&a, &scratch).await;
        b.wait_for_mirror_problem("mirror-failed").await;
        b.change_mirrors(Change::Start(StartOptions::default())).await;
        write(&a, "d").await;
        assert_eq!(b.catch_up().await.problems, []);
        assert_eq!(read(&b).await, "abcd");
    });
}

#[test]
fn a_restored_primary_gets_its_records_back_before_it_leads_again() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "").await;
        write(&a, "abc").await;
        tokio::join!(b.catch_up(), a.back_up(&[1]));
        a.kill(&[1]).await;
        b.promote(Change::Force).await;
        write(&b, "d").await;
        lose_disk_and_restore(&a, &scratch).await;
        a.rejoin().await;
        switch(&b, &a).await;
        assert_eq!([read(&a).await, read(&b).await], ["abcd", "abcd"], "nothing is lost");
        let statuses = [a.mirror_status().await, b.mirror_status().await].map(|it| it.map(|it| (it.role, it.epoch)));
        assert_eq!(statuses, [Ok((Role::Primary, 2)), Ok((Role::Standby, 2))]);
    });
}

#[test]
fn a_restored_standby_copies_its_beginning_again_or_is_not_promoted() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "").await;
        // A hold keeps a mirror from starting over.
        a.create_topic("held", &[&[1]], "hanzo.retention.groups=billing").await;
        a.produce("held", 0, "x").await;
        write(&a, "abc").await;
        b.catch_up().await;
        b.back_up(&[1]).await;
        b.kill(&[1]).await;
        lose_disk_and_restore(&b, &scratch).await;
        let is_refused = |obstacle: &String| obstacle.contains("lacks the source's offsets 0 to 0");
        let status = b.wait_for_mirrors("it is refused", |it| it.topics[0].obstacles.iter().any(is_refused)).await;
        assert_eq!(status.topics[0].lag_records, Some(1));
        b.wait_for_mirrors("it is copied", |it| it.topics[1].lag_records == Some(0)).await;
        assert_eq!(read(&b).await, "abc");
    });
}

#[test]
fn a_former_primary_keeps_the_records_that_the_new_one_never_had() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "hanzo.retention.groups=billing").await;
        write(&a, "abc").await;
        commit(&a, "billing", ORDERS, 3).await;
        b.catch_up().await;
        b.back_up(&[1]).await;
        b.kill(&[1]).await;
        lose_disk_and_restore(&b, &scratch).await;
        write(&a, "d").await;
        b.catch_up().await;
        b.promote(Change::Force).await;
        unset(&b, &ConfigResource::topic(ORDERS), "hanzo.retention.groups").await;
        write(&b, "ef").await;
        a.rejoin().await;
        a.catch_up().await;
        never("it follows that log start", eventually("it differs", async || read(&a).await != "abcdef")).await;
        retry("records are deleted", async || b.client.delete_records(ORDERS, 0, 5).await).await;
        eventually("it follows a deletion", async || read(&a).await == "f").await;
    });
}

#[test]
fn a_rejoin_fences_the_producer_of_an_open_transaction() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "").await;
        let mut producer = Producer::alone(&a).await;
        producer.produce(0, "open").await;
        b.catch_up().await;
        let topic = b.client.topic(ORDERS).await.expect("it is mirrored");
        let open = b.client.describe_producers(&topic.name, 0, None).await.expect("it leads").swap_remove(0);
        assert_eq!(
            b.client.write_abort_marker(&open).await.map_err(|it| it.code()),
            Err(Some(ErrorCode::PolicyViolation))
        );
        b.promote(Change::Force).await;
        a.wait_for_mirror_problem("mirror-peer-promoted").await;
        producer.produce(1, "still writable").await;
        a.rejoin().await;
        let error = producer.commit(&a.client).await.expect_err("the commit fails");
        assert!(matches!(error.code(), Some(ErrorCode::ProducerFenced | ErrorCode::InvalidTxnState)), "{error}");
        assert_eq!(a.catch_up().await.problems, []);
    });
}

#[test]
fn a_rejoin_looks_past_repeats_and_a_standby_remembers_event_ids() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "hanzo.backup.interval.ms=3600000", "hanzo.dedup.id=header:id").await;
        a.back_up(&[1]).await;
        write(&a, "abb").await;
        b.catch_up().await;
        a.kill(&[1]).await;
        b.promote(Change::Force).await;
        write(&b, "ac").await;
        assert_eq!(read(&b).await, "abc");
        lose_disk_and_restore(&a, &scratch).await;
        write(&a, "xyy").await;
        assert_eq!(a.rejoin().await.plan.topics[0].set_aside_records, 3);
        a.catch_up().await;
        assert_eq!(a.read(ORDERS, 0).await, b.read(ORDERS, 0).await);
        assert!(is_on_disk(&a, "orders-0", "x"));
    });
}

#[test]
fn what_the_new_primary_has_removed_stays_removed() {
    on_virtual_host(async || {
        let (scratch, topic) = (Scratch::create(), ConfigResource::topic(ORDERS));
        let workers = ConfigResource { resource_type: ResourceType::Group, name: "workers".to_owned() };
        let (a, b) = pair(&scratch, "", "hanzo.dedup.id=key").await;
        a.create_topic("old", &[&[1]], "").await;
        a.produce("old", 0, "kept on the disk").await;
        a.create_topic("protected", &[&[1]], "hanzo.deletion.protection=true").await;
        a.alter_config(&workers, "share.auto.offset.reset=earliest share.isolation.level=read_committed").await;
        tokio::join!(allow(&a, "alice"), allow(&a, "bob"));
        b.catch_up().await;
        assert_eq!(own_value(&b, &workers, "share.isolation.level").await.as_deref(), Some("read_committed"));
        let change = [ConfigChange {
            name: "retention.ms".to_owned(),
            operation: ConfigOperation::Set,
            value: Some("1".to_owned()),
        }];
        assert_eq!(
            b.client.alter_configs(&topic, &change, false).await.map_err(|it| it.code()),
            Err(Some(ErrorCode::PolicyViolation))
        );

        b.promote(Change::Force).await;
        allow(&a, "unknown-to-b").await;
        revoke(&b, "bob").await;
        unset(&b, &topic, "hanzo.dedup.id").await;
        unset(&b, &workers, "share.isolation.level").await;
        unset(&b, &ConfigResource::topic("protected"), "hanzo.deletion.protection").await;
        for name in ["old", "protected"] {
            b.client.delete_topic(name).await.expect("it is promoted");
        }
        let rejoin = ChangeRequest::new(None, Change::Start(StartOptions { rejoin: true, ..Default::default() }));
        let preview =
            a.try_to_change_mirrors(&ChangeRequest { is_dry_run: true, ..rejoin }).await.expect("it can rejoin");
        let removed = [
            "topic old, whose records are set aside",
            "hanzo.dedup.id of topic orders",
            "the ACL allow Read on topic orders to User:bob",
            "share.isolation.level of group workers",
        ];
        assert_eq!(preview.plan.removed, removed);
        assert_eq!(a.rejoin().await.plan.removed, removed);
        a.catch_up().await;
        switch(&b, &a).await;
        for cluster in [&a, &b] {
            assert_eq!(users(cluster).await, "alice unknown-to-b");
            assert_eq!(own_value(cluster, &topic, "hanzo.dedup.id").await, None);
            assert_eq!(own_value(cluster, &workers, "share.isolation.level").await, None);
            assert!(own_value(cluster, &workers, "share.auto.offset.reset").await.is_some());
            assert!(cluster.client.topic("old").await.is_err() && cluster.client.topic("protected").await.is_ok());
        }
        a.stop(&[1]).await;
        a.start(&[1]).await;
        assert!(is_on_disk(&a, "old-0", "kept on the disk"));
    });
}

#[test]
fn a_primary_that_has_archived_and_tiered_its_tail_rejoins_without_deleting_an_object() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let tiering =
            "remote.log.storage.system.enable=true remote.log.manager.task.interval.ms=200 hanzo.backup.interval.ms=0";
        let config = "hanzo.archive=jsonl hanzo.archive.interval.ms=1000 remote.storage.enable=true segment.ms=1000 local.retention.ms=1 \
            hanzo.deletion.protection=true";
        let (a, b) = pair(&scratch, tiering, config).await;
        let wait_until_stored = async |end| {
            eventually("it is archived and only in the tier", async || {
                let local = a.client.list_offsets(ORDERS, &[(0, OffsetSpec::EarliestLocal)]).await;
                local.is_ok_and(|found| found[&0].offset == end) && committed(&a, "hanzo-archive").await == Some(end)
            })
            .await;
        };
        write(&a, "ab").await;
        wait_until_stored(2).await;
        let kinds: Vec<_> = b.catch_up().await.differences.into_iter().map(|it| it.kind).collect();
        assert_eq!(kinds, ["tiering", "archive", "acls"]);
        // After a planned switch the newest records are compared in the tier, and nothing is copied again.
        a.change_mirrors(Change::Demote).await;
        b.promote(PROMOTE).await;
        let plan = a.rejoin().await.plan.topics.swap_remove(0);
        assert_eq!((plan.replaced, plan.records, plan.set_aside_records), (None, 0, 0));
        switch(&b, &a).await;

        b.promote(Change::Force).await;
        write(&a, "xy").await;
        wait_until_stored(4).await;
        write(&b, "cde").await;
        let is_data = |path: &std::path::PathBuf| path.extension().is_some_and(|it| it == "log" || it == "gz");
        let objects: Vec<_> = scratch.files("a").into_iter().filter(is_data).collect();
        assert!(a.rejoin().await.plan.topics[0].replaced.is_some());
        a.catch_up().await;
        wait_until_stored(5).await;
        assert_eq!(read(&a).await, "abcde");
        a.wait_until_healthy().await;
        never("an object is deleted", eventually("it is gone", async || !objects.iter().all(|it| it.exists()))).await;
        let archived = scratch.files("a").into_iter().filter(|it| it.to_string_lossy().ends_with("00000.jsonl.gz"));
        assert_eq!(archived.count(), 1, "the common records are archived once");
    });
}

#[test]
fn a_demoted_source_is_not_waited_for() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "", "").await;
        write(&a, "abc").await;
        let promote = ChangeRequest { quiet_ms: Some(3_600_000), ..ChangeRequest::new(None, PROMOTE) };
        b.try_to_change_mirrors(&promote).await.expect("it begins");
        b.catch_up().await;
        b.wait_for_mirrors("it waits", |it| it.topics[0].obstacles.concat().contains("stood still for 3600 s")).await;
        a.change_mirrors(Change::Demote).await;
        b.wait_for_mirrors("it is promoted", |it| it.topics[0].state == "Promoted").await;
        assert_eq!(b.produce(ORDERS, 0, "d").await, 3);
    });
}

#[test]
fn promoting_all_topics_includes_one_that_no_round_has_seen() {
    on_virtual_host(async || {
        let scratch = Scratch::create();
        let (a, b) = pair(&scratch, "hanzo.mirror.sync.interval.ms=3600000", "").await;
        write(&a, "abc").await;
        b.catch_up().await;
        // The last round is over, and the next one an hour away.
        tokio::time::sleep(std::time::Duration::from_secs(5)).await;
        b.client.delete_topic(ORDERS).await.expect("a mirror topic can be deleted");
        a.change_mirrors(Change::Demote).await;
        assert_eq!(b.promote(PROMOTE).await.topics, [ORDERS], "it was left behind");
        write(&b, "d").await;
        assert_eq!(read(&b).await, "abcd");
    });
}
