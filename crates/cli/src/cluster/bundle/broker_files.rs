//! The files of a bundle that come from one broker.

use futures_util::future::join_all;
use serde_json::{Value, json};
use stream_client::{Broker, Client, ConfigResource, RegistryError, Target};

use super::archive::{Bundle, Content};
use super::redact;
use crate::catalog::listener_urls;
use crate::cluster::log_dirs;
use crate::connection::ConnectionArguments;
use crate::groups::progress::PartitionRow;
use crate::groups::{describe, lag, list};
use crate::registry;

pub(super) async fn collect(bundle: &Bundle, broker: &Broker, connection: &ConnectionArguments) {
    let id = broker.id;
    let file = |name: &str| format!("brokers/{id}/{name}");
    let (groups_file, members_file) = (file("groups.json"), file("members.json"));
    join_all([
        bundle.add(&file("config.json"), async |client| config(client, id).await),
        bundle.add(&file("versions.json"), async |client| versions(client, id).await),
        bundle.add(&file("log-dirs.json"), async |client| directories(client, id).await),
        bundle.add(&file("metrics.txt"), async |client| metrics(client, broker, connection).await),
        bundle.add(&groups_file, async |client| groups(client, id, bundle, &groups_file).await),
        bundle.add(&members_file, async |client| members(client, id, bundle, &members_file).await),
    ])
    .await;
}

async fn config(client: &Client, id: i32) -> Content {
    Ok(client.describe_configs(&ConfigResource::broker(id), false).await?.into_iter().map(redact::config).collect())
}

async fn versions(client: &Client, id: i32) -> Content {
    let offered = client.offered_versions(Target::Node(id)).await?;
    Ok(json!({"apis": offered.apis, "supported_features": offered.features, "finalized_features": offered.finalized}))
}

async fn directories(client: &Client, id: i32) -> Content {
    Ok(client.describe_log_dirs(id).await?.into_iter().map(|dir| log_dirs::as_json(&(id, dir))).collect())
}

/// Only from the advertised host: a port of this machine may belong to another broker.
async fn metrics(client: &Client, broker: &Broker, connection: &ConnectionArguments) -> Content {
    let entries = client.describe_configs(&ConfigResource::broker(broker.id), false).await?;
    let listener = entries.into_iter().find(|entry| entry.name == "hanzo.http.listener").and_then(|entry| entry.value);
    let urls = listener_urls(&listener.unwrap_or_default(), &broker.host);
    let url = urls.first().ok_or("the broker has no HTTP listener")?;
    let text = match registry::of_connection(Some(url), connection)?.metrics().await {
        // Credentials are not sent without TLS, but the metrics may be open.
        Err(RegistryError::Readable { .. }) => registry::registry(Some(url), None, connection.timeout)?.metrics().await,
        text => text,
    };
    Ok(text?.into())
}

/// The groups that the broker coordinates, with their offsets but without the metadata that consumers commit beside them.
async fn groups(client: &Client, id: i32, bundle: &Bundle, file: &str) -> Content {
    let groups = lag::of_groups(client, client.list_groups_of(id).await?).await;
    if let Some(warning) = lag::warning(&groups) {
        bundle.note_missing(file, &warning);
    }
    let partition = |row: &PartitionRow| {
        json!({
            "topic": row.topic,
            "partition": row.partition,
            "committed_offset": row.committed,
            "start_offset": row.start,
            "end_offset": row.end,
        })
    };
    let objects = groups.iter().map(|group| {
        let mut object = list::as_json(group);
        object["partitions"] = group.partitions.iter().flatten().map(partition).collect();
        object
    });
    Ok(objects.collect())
}

async fn members(client: &Client, id: i32, bundle: &Bundle, file: &str) -> Content {
    let mut groups = Vec::new();
    for group in client.list_groups_of(id).await?.iter().filter(|group| group.state != "Empty") {
        match client.describe_any_group(&group.group_id).await {
            Ok(it) => groups.push(json!({"group": it.group_id, "members": describe::as_json(&it, &[])["members"]})),
            Err(error) => bundle.note_missing(file, &error.to_string()),
        }
    }
    Ok(Value::from(groups))
}
