//! `topics list`.

use std::collections::BTreeMap;

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde_json::{Value, json};
use stream_admin::problems::{Sizes, add_sizes};
use stream_client::{Client, ClientError, OffsetSpec, Topic};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::names::Named;
use crate::completions;
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried, warn_offline};
use crate::output::{Rows, bytes, cell, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream topics list
  hanzo-stream topics list 'orders*' --output json
  hanzo-stream topics list --internal";

/// Offline partitions that are named in warnings.
const WARNINGS_MAX: usize = 10;

/// Arguments of `topics list`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ListArguments {
    /// Only topics with these names; '*' is a wildcard
    #[arg(value_name = "NAME", value_parser = Named::parse, add = ArgValueCandidates::new(completions::topics))]
    names: Vec<Named>,
    /// Show internal topics (JSON always includes them)
    #[arg(long)]
    internal: bool,
    /// Exclude internal topics from JSON too
    #[arg(long, conflicts_with = "internal")]
    exclude_internal: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// What is in a topic, as far as it is known.
#[derive(Clone, Copy, Debug, Default)]
struct Content {
    records: Option<i64>,
    bytes: Option<i64>,
}

pub(crate) async fn run(arguments: ListArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let deadline = Instant::now() + client.config().timeout;
    let is_json = arguments.connection.is_json();
    let with_internal = if is_json { !arguments.exclude_internal } else { arguments.internal };
    let is_named = |topic: &Topic| arguments.names.is_empty() || arguments.names.iter().any(|named| named.means(topic));
    let mut topics = client.all_topics().await.tried(|| "listing topics".to_owned())?;
    topics.retain(|topic| topic.error_code == 0 && is_named(topic) && (with_internal || !topic.is_internal));
    let contents = contents(&client, &topics, deadline).await;
    if contents.iter().any(|content| content.records.is_none()) {
        warn_of_missing_counts(&topics);
    }
    if is_json {
        return print_json(&as_json(&topics, &contents));
    }
    as_rows(&topics, &contents).print_or(match arguments.names.is_empty() {
        true => "no topics; 'hanzo-stream topics create NAME' creates one",
        false => "no topic has such a name; 'hanzo-stream topics list' shows all",
    })
}

/// What is in each topic. All brokers are asked at the same time; what one denies, or has not told by the deadline, is unknown.
async fn contents(client: &Client, topics: &[Topic], deadline: Instant) -> Vec<Content> {
    let mut requests = JoinSet::new();
    for broker in client.brokers() {
        let (client, mut led) = (client.clone(), topics.to_vec());
        led.iter_mut().for_each(|topic| topic.partitions.retain(|partition| partition.leader == broker.id));
        requests.spawn(async move {
            let starts = by(deadline, client.offsets_of(&led, OffsetSpec::Earliest)).await;
            let ends = by(deadline, client.offsets_of(&led, OffsetSpec::Latest)).await;
            (starts, ends, by(deadline, client.describe_log_dirs(broker.id)).await)
        });
    }
    let (mut starts, mut ends, mut sizes) = (BTreeMap::new(), BTreeMap::new(), Sizes::new());
    for (its_starts, its_ends, dirs) in requests.join_all().await {
        starts.extend(its_starts);
        ends.extend(its_ends);
        add_sizes(&dirs, &mut sizes);
    }
    let content = |topic: &Topic| {
        let partitions = || topic.partitions.iter().map(|partition| (topic.name.clone(), partition.index));
        Content {
            records: partitions().map(|partition| Some(ends.get(&partition)? - starts.get(&partition)?)).sum(),
            bytes: partitions().map(|partition| sizes.get(&partition).copied()).sum(),
        }
    };
    topics.iter().map(content).collect()
}

async fn by<T: Default>(deadline: Instant, request: impl Future<Output = Result<T, ClientError>>) -> T {
    timeout_at(deadline, request).await.ok().and_then(Result::ok).unwrap_or_default()
}

fn warn_of_missing_counts(topics: &[Topic]) {
    eprintln!("hanzo-stream: warning: record counts are missing: a leader is unavailable");
    let partitions = topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)));
    for (topic, partition) in partitions.filter(|(_, partition)| partition.leader < 0).take(WARNINGS_MAX) {
        warn_offline(&topic.name, partition.index, "LEADER_NOT_AVAILABLE");
    }
}

fn copies(topic: &Topic) -> usize {
    topic.partitions.iter().map(|partition| partition.replicas.len()).max().unwrap_or(0)
}

fn as_rows(topics: &[Topic], contents: &[Content]) -> Rows {
    let mut rows = Rows::new(&["TOPIC", "PARTITIONS", "REPLICATION", "OFFSETS", "SIZE"]);
    for (topic, content) in topics.iter().zip(contents) {
        rows.push(vec![
            topic.name.clone(),
            topic.partitions.len().to_string(),
            copies(topic).to_string(),
            cell(content.records),
            bytes(content.bytes.unwrap_or(-1)),
        ]);
    }
    rows
}

fn as_json(topics: &[Topic], contents: &[Content]) -> Value {
    let topic = |(topic, content): (&Topic, &Content)| {
        json!({
            "name": topic.name,
            "id": topic.id.to_string(),
            "internal": topic.is_internal,
            "partitions": topic.partitions.len(),
            "replication_factor": copies(topic),
            "records": content.records,
            "size_bytes": content.bytes,
        })
    };
    topics.iter().zip(contents).map(topic).collect()
}

#[cfg(test)]
mod tests {
    use stream_client::Partition;
    use stream_types::Uuid;

    use super::*;

    #[test]
    fn both_outputs_tell_the_same() {
        let partition = |index| Partition {
            index,
            leader: 1,
            leader_epoch: 0,
            replicas: vec![1, 2],
            isr: vec![1],
            offline: Vec::new(),
        };
        let topic = Topic {
            name: "orders".into(),
            id: Uuid::METADATA_TOPIC,
            is_internal: false,
            error_code: 0,
            partitions: vec![partition(0), partition(1), partition(2)],
        };
        let (topics, contents) = ([topic], [Content { records: Some(1200), bytes: None }]);
        assert_eq!(
            as_rows(&topics, &contents).render(),
            "TOPIC   PARTITIONS  REPLICATION  OFFSETS  SIZE\norders           3            2     1200     -\n"
        );
        let json = as_json(&topics, &contents);
        assert_eq!(json[0]["name"], "orders");
        assert_eq!(json[0]["partitions"], 3);
        assert_eq!(json[0]["replication_factor"], 2);
        assert_eq!((&json[0]["records"], &json[0]["size_bytes"]), (&json!(1200), &Value::Null));
        assert_eq!(as_json(&[], &[]).to_string(), "[]");
    }
}
