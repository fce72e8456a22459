//! `topics problems`. Each broker remembers the records that it refused or moved away, so all are asked.

use clap::Args;
use clap_complete::ArgValueCandidates;
use serde::Deserialize;
use serde_json::{Value, json};
use stream_client::{Client, ClientError, ConfigResource};

use crate::completions;
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried, short_reason};
use crate::output::{Rows, print, print_json, printable};
use crate::time::format_second;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream topics problems llm_usage
  hanzo-stream dead-letters show --topic llm_usage
      the records themselves, if they were dead-lettered";

/// Each broker remembers so many: these are the last ones of all.
const SHOWN_MAX: usize = 20;
/// Of one cell (characters).
const CELL_MAX: usize = 200;

/// Arguments of `topics problems`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ProblemsArguments {
    /// The topic's name
    #[arg(add = ArgValueCandidates::new(completions::topics))]
    name: String,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// What brokers remember of a topic.
#[derive(Debug, Default, Deserialize)]
struct Problems {
    /// Records since they started.
    count: u64,
    /// The newest first.
    last: Vec<Problem>,
}

#[derive(Debug, Deserialize)]
struct Problem {
    at: i64,
    partition: i32,
    path: String,
    message: String,
    schema_id: Option<i32>,
    user: String,
    client_id: String,
    from: String,
    is_moved: bool,
}

impl Problems {
    fn add(&mut self, others: Problems) {
        self.count += others.count;
        self.last.extend(others.last);
        self.last.sort_by_key(|problem| std::cmp::Reverse(problem.at));
        self.last.truncate(SHOWN_MAX);
    }
}

pub(crate) async fn run(arguments: ProblemsArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let name = &arguments.name;
    let tried = || format!("looking for problems of topic '{name}'");
    client.topic(name).await.tried(tried)?;
    let problems = ask_all(&client, name).await?;
    if arguments.connection.is_json() {
        let last: Vec<Value> = problems.last.iter().map(as_json).collect();
        return print_json(&json!({"topic": name, "count": problems.count, "last": last}));
    }
    if problems.count == 0 {
        let validates = validates(&client, name).await;
        let why = if validates == Some(false) { "; validation is disabled: hanzo.validation is off" } else { "" };
        return print(&format!("no record of topic '{name}' has failed validation since the brokers started{why}\n"));
    }
    as_rows(&problems.last).print_or("")?;
    print(&summary(problems.count, problems.last.len()))
}

fn summary(count: u64, shown: usize) -> String {
    let records = if count == 1 { "1 record".to_owned() } else { format!("{count} records") };
    let last = if count > shown as u64 { format!("; these are the last {shown}") } else { String::new() };
    format!("{records} failed validation since the brokers started{last}\n")
}

/// A broker that cannot be asked keeps nobody from hearing of the others.
async fn ask_all(client: &Client, name: &str) -> Result<Problems, CliError> {
    let tried = || format!("looking for problems of topic '{name}'");
    let mut problems = Problems::default();
    let mut is_answered = false;
    let mut unanswered = None;
    for broker in client.describe_cluster().await.tried(tried)?.brokers {
        match client.topic_problems(broker.id, name).await {
            Ok(content) => {
                let known = serde_json::from_slice(&content);
                problems.add(known.map_err(|error| CliError::refused(tried(), error.to_string()))?);
                is_answered = true;
            }
            Err(ClientError::Unsupported { address, .. }) => {
                let reason = format!(
                    "{address} does not report validation failures: it is an older hanzo-stream, or another broker \
                     such as Apache Kafka"
                );
                return Err(CliError::refused(tried(), reason));
            }
            Err(error) if error.is_unreachable() => {
                let reason = short_reason(&error);
                eprintln!("hanzo-stream: warning: results from broker {} are missing: {reason}", broker.id);
                unanswered = Some(error);
            }
            Err(error) => return Err(error).tried(tried),
        }
    }
    match unanswered {
        Some(error) if !is_answered => Err(error).tried(tried),
        _ => Ok(problems),
    }
}

/// Whether records are judged; nobody knows if the configuration may not be seen.
async fn validates(client: &Client, name: &str) -> Option<bool> {
    let configs = client.describe_configs(&ConfigResource::topic(name), false).await.ok()?;
    let validation = configs.into_iter().find(|config| config.name == "hanzo.validation")?;
    validation.value.map(|value| value != "off")
}

fn as_rows(problems: &[Problem]) -> Rows {
    let mut rows = Rows::new(&["TIME", "PARTITION", "WHERE", "PROBLEM", "USER", "CLIENT", "RECORD"]);
    for problem in problems {
        let place = if problem.path.is_empty() { "-" } else { &problem.path };
        rows.push(vec![
            format_second(problem.at),
            problem.partition.to_string(),
            printable(place, CELL_MAX),
            printable(&problem.message, CELL_MAX),
            printable(&problem.user, CELL_MAX),
            printable(&problem.client_id, CELL_MAX),
            if problem.is_moved { "dead letter" } else { "refused" }.to_owned(),
        ]);
    }
    rows
}

fn as_json(problem: &Problem) -> Value {
    json!({
        "timestamp": problem.at,
        "partition": problem.partition,
        "path": problem.path,
        "error": problem.message,
        "schema_id": problem.schema_id,
        "user": problem.user,
        "client_id": problem.client_id,
        "address": problem.from,
        "moved": problem.is_moved,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_ones_of_all_brokers_are_shown() {
        let known = |times: std::ops::Range<i64>| {
            let problem = |at: i64| json!({"at": at, "partition": 0, "path": "/n", "message": "m", "schema_id": null, "user": "User:a", "client_id": "c", "from": "127.0.0.1", "is_moved": true});
            let content = json!({"count": 100, "last": times.rev().map(problem).collect::<Vec<_>>()});
            serde_json::from_value::<Problems>(content).expect("as the broker writes it")
        };
        let mut problems = known(0..20);
        problems.add(known(15..30));
        let times: Vec<i64> = problems.last.iter().map(|problem| problem.at).collect();
        assert_eq!((problems.count, times.len()), (200, SHOWN_MAX));
        assert_eq!(times[..3], [29, 28, 27]);
        assert!(times.is_sorted_by(|left, right| left >= right));
        assert_eq!(
            summary(200, 20),
            "200 records failed validation since the brokers started; these are the last 20\n"
        );
        assert_eq!(summary(1, 1), "1 record failed validation since the brokers started\n");
    }
}
