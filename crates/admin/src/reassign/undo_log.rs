//! Sets a reassignment's throttle so that any process can undo it, and an operator's own throttles survive.
//!
//! - The cluster's configuration lists every topic and broker before it is changed, with its previous values.
//! - A key is restored only while it has the value that was set here: a later change by an operator stays.
//! - An entry is removed only after its keys are restored, so an interrupted removal can be repeated.

use std::collections::{BTreeMap, BTreeSet};

use stream_client::{Client, ClientError, ConfigChange, ConfigOperation, ConfigResource, ResourceType, murmur2};
use stream_types::ErrorCode;

use super::throttle::{RATE_KEYS, REPLICAS_KEYS, ThrottledReplicas, set};
use super::{Move, all_brokers};
use crate::error::{AdminError, Tried};

/// The key with the entries, in the configuration of all brokers.
pub const UNDO_LOG_KEY: &str = "hanzo.reassignment.throttles";
/// Listed from before a throttle is set until its reassignment has begun. Without it, that reassignment would seem to have ended.
const STARTING: &str = "starting";
/// Kafka's limit for one value.
const VALUE_BYTES_MAX: usize = i16::MAX as usize;

/// One throttled topic or broker. The arrays have the leader's key and the follower's.
struct Entry {
    resource: ConfigResource,
    /// Of the values that were set; a topic's lists are too long to repeat.
    hashes: [String; 2],
    /// Empty where the key was not set.
    previous: [String; 2],
}

impl Entry {
    fn parse(text: &str) -> Option<Entry> {
        let [kind, name, hash, other_hash, previous, other_previous] = text.split('/').collect::<Vec<_>>()[..] else {
            return None;
        };
        let resource = match kind {
            "topic" => ConfigResource::topic(name),
            "broker" => ConfigResource::broker(name.parse().ok()?),
            _ => return None,
        };
        let previous = [previous, other_previous].map(|value| value.replace('+', ","));
        Some(Entry { resource, hashes: [hash, other_hash].map(str::to_owned), previous })
    }

    fn text(&self) -> String {
        let (kind, name) = (self.resource.resource_type.name(), &self.resource.name);
        format!("{kind}/{name}/{}/{}", self.hashes.join("/"), self.previous.join("/").replace(',', "+"))
    }
}

/// A throttle that the cluster would accept from this user.
#[derive(Debug)]
pub struct Throttle {
    changes: Vec<(ConfigResource, [ConfigChange; 2])>,
    entries: Vec<String>,
    /// Entries of an earlier throttle that this one takes over.
    replaced: Vec<String>,
}

impl Throttle {
    /// Validates a limit of `rate` bytes per second and broker for these moves, and changes nothing.
    ///
    /// # Errors
    /// If the user may not describe and alter the configuration of the cluster and the topics.
    pub async fn prepare(client: &Client, moves: &[Move], rate: i64) -> Result<Throttle, AdminError> {
        let tried = || "throttling the reassignment".to_owned();
        let log = read(client).await.tried(tried)?;
        let earlier: Vec<Entry> = log.iter().filter_map(|text| Entry::parse(text)).collect();
        let live = live_brokers(client).await.tried(tried)?;
        let mut changes = throttled_replicas(client, moves).await.tried(tried)?.changes(rate);
        changes.retain(|(resource, _)| broker_id(resource).is_none_or(|id| live.contains(&id)));
        let (mut entries, mut replaced) = (Vec::new(), Vec::new());
        for (resource, changes) in &mut changes {
            let earlier: Vec<&Entry> = earlier.iter().filter(|entry| entry.resource == *resource).collect();
            let entry = merge(resource, changes, own_values(client, resource).await.tried(tried)?, &earlier).text();
            client.alter_configs(resource, changes, true).await.tried(tried)?;
            replaced.extend(earlier.iter().map(|entry| entry.text()).filter(|text| *text != entry));
            entries.push(entry);
        }
        let listed: BTreeSet<&String> = log.iter().chain(&entries).collect();
        if listed.iter().map(|text| text.len() + 1).sum::<usize>() + STARTING.len() > VALUE_BYTES_MAX {
            return Err(AdminError::refused(
                tried(),
                "there are too many topics for one throttle; move fewer at a time",
            ));
        }
        Ok(Throttle { changes, entries, replaced })
    }

    /// Sets the throttle, and then runs `begin`.
    pub(super) async fn apply_before(
        mut self,
        client: &Client,
        begin: impl Future<Output = Result<(), ClientError>>,
    ) -> Result<(), ClientError> {
        if self.changes.is_empty() {
            return begin.await;
        }
        self.entries.push(STARTING.to_owned());
        edit(client, ConfigOperation::Append, &self.entries).await?;
        let result = async {
            for (resource, changes) in &self.changes {
                client.alter_configs(resource, changes, false).await?;
            }
            edit(client, ConfigOperation::Subtract, &self.replaced).await?;
            begin.await
        };
        let result = result.await.and(edit(client, ConfigOperation::Subtract, &[STARTING.to_owned()]).await);
        if result.is_err() {
            // The first error is the one to report, and whatever is left stays in the log.
            release_throttles(client, Release::Completed).await.ok();
        }
        result
    }
}

/// Why throttles are released.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Release {
    /// Reassignments may have completed. Nothing is done while another process starts one.
    Completed,
    /// An operator has cancelled, which also cleans up after a start that was interrupted.
    Cancelled,
}

/// Undoes the throttles that no reassignment needs any more. Returns whether none is left: a broker that is down keeps its rates.
///
/// # Errors
/// If a request fails. A user who may not describe the cluster's configuration sees no throttles.
pub async fn release_throttles(client: &Client, why: Release) -> Result<bool, ClientError> {
    let log = match read(client).await {
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => return Ok(true),
        log => log?,
    };
    if log.is_empty() || (why == Release::Completed && log.iter().any(|text| text == STARTING)) {
        return Ok(log.is_empty());
    }
    let moving: BTreeSet<String> = client.reassignments().await?.into_iter().map(|moving| moving.topic).collect();
    let is_moving = |entry: &Entry| broker_id(&entry.resource).is_none() && moving.contains(&entry.resource.name);
    let needs_rates = log.iter().filter_map(|text| Entry::parse(text)).any(|entry| is_moving(&entry));
    let (live, mut released) = (live_brokers(client).await?, Vec::new());
    let mut denial = None;
    for text in &log {
        if let Some(entry) = Entry::parse(text) {
            match broker_id(&entry.resource) {
                None if is_moving(&entry) => continue,
                Some(_) if needs_rates => continue,
                Some(id) if !live.contains(&id) && has_replicas(client, id).await? => continue,
                // It was drained and stopped.
                Some(id) if !live.contains(&id) => {}
                _ => match restore(client, &entry).await {
                    // Another user's topic must not keep the other throttles in place.
                    Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                        denial = Some(error);
                        continue;
                    }
                    result => result?,
                },
            }
        }
        released.push(text.clone());
    }
    edit(client, ConfigOperation::Subtract, &released).await?;
    let is_empty = read(client).await?.is_empty();
    denial.map_or(Ok(is_empty), Err)
}

/// Adds the replicas that are throttled already to a topic's `changes`, and notes how to get back to the operator's values.
fn merge(
    resource: &ConfigResource,
    changes: &mut [ConfigChange; 2],
    current: [String; 2],
    earlier: &[&Entry],
) -> Entry {
    let mut entry = Entry { resource: resource.clone(), hashes: Default::default(), previous: Default::default() };
    for (side, (change, current)) in changes.iter_mut().zip(current).enumerate() {
        let value = change.value.get_or_insert_default();
        if resource.resource_type == ResourceType::Topic {
            let replicas: BTreeSet<&str> = items(&current).chain(items(value)).collect();
            *value = if replicas.contains("*") { current.clone() } else { Vec::from_iter(replicas).join(",") };
        }
        entry.hashes[side] = hash(value);
        let setter = earlier.iter().find(|earlier| earlier.hashes[side] == hash(&current));
        entry.previous[side] = setter.map_or(current, |setter| setter.previous[side].clone());
    }
    entry
}

async fn restore(client: &Client, entry: &Entry) -> Result<(), ClientError> {
    let current = match own_values(client, &entry.resource).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => return Ok(()),
        current => current?,
    };
    let undo = |side: usize| match (keys(&entry.resource)[side], entry.previous[side].as_str()) {
        (key, "") => delete(key),
        (key, previous) => set(key, previous.to_owned()),
    };
    let changes: Vec<ConfigChange> =
        (0..2).filter(|side| hash(&current[*side]) == entry.hashes[*side]).map(undo).collect();
    if changes.is_empty() { Ok(()) } else { client.alter_configs(&entry.resource, &changes, false).await }
}

/// The replicas that a reassignment in progress is adding count as new.
async fn throttled_replicas(client: &Client, moves: &[Move]) -> Result<ThrottledReplicas, ClientError> {
    let reverted = client.reassignments().await?.into_iter().map(Move::taken_back);
    let complete: BTreeMap<(String, i32), Vec<i32>> =
        reverted.map(|one| ((one.topic, one.partition), one.to)).collect();
    let mut replicas = ThrottledReplicas::default();
    for one in moves {
        let current = complete.get(&(one.topic.clone(), one.partition)).unwrap_or(&one.from);
        replicas.add(&one.topic, one.partition, current, &one.to);
    }
    Ok(replicas)
}

/// The throttle that is set on the resource itself, and not inherited.
async fn own_values(client: &Client, resource: &ConfigResource) -> Result<[String; 2], ClientError> {
    let entries = client.describe_configs(resource, false).await?;
    let own = |key| entries.iter().find(|entry| entry.name == key && entry.source.is_own())?.value.as_deref();
    Ok(keys(resource).map(|key| own(key).unwrap_or_default().trim().to_owned()))
}

async fn read(client: &Client) -> Result<Vec<String>, ClientError> {
    let entries = client.describe_configs(&all_brokers(), false).await?;
    let value = entries.into_iter().find(|entry| entry.name == UNDO_LOG_KEY).and_then(|entry| entry.value);
    Ok(items(&value.unwrap_or_default()).map(str::to_owned).collect())
}

/// The controller appends and subtracts, so that two processes do not overwrite each other's entries.
async fn edit(client: &Client, operation: ConfigOperation, entries: &[String]) -> Result<(), ClientError> {
    let change = ConfigChange { operation, ..set(UNDO_LOG_KEY, entries.join(",")) };
    if entries.is_empty() { Ok(()) } else { client.alter_configs(&all_brokers(), &[change], false).await }
}

async fn live_brokers(client: &Client) -> Result<Vec<i32>, ClientError> {
    Ok(client.describe_cluster().await?.brokers.iter().map(|broker| broker.id).collect())
}

async fn has_replicas(client: &Client, broker: i32) -> Result<bool, ClientError> {
    let topics = client.all_topics().await?;
    Ok(topics.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.replicas.contains(&broker)))
}

fn broker_id(resource: &ConfigResource) -> Option<i32> {
    resource.name.parse().ok().filter(|_| resource.resource_type == ResourceType::Broker)
}

fn keys(resource: &ConfigResource) -> [&'static str; 2] {
    if resource.resource_type == ResourceType::Topic { REPLICAS_KEYS } else { RATE_KEYS }
}

fn delete(key: &str) -> ConfigChange {
    ConfigChange { name: key.to_owned(), operation: ConfigOperation::Delete, value: None }
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn hash(value: &str) -> String {
    format!("{:08x}", murmur2(value.as_bytes()))
}
