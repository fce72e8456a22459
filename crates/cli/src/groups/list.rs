//! `groups list`.

use clap::Args;
use futures_util::future::join_all;
use serde_json::{Value, json};
use stream_client::ListedGroup;

use super::lag::{self, GroupLag};
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{Rows, cell, escaped, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream groups list
  hanzo-stream groups list --state empty --output json";

const STATES: [&str; 8] =
    ["stable", "empty", "dead", "preparing-rebalance", "completing-rebalance", "assigning", "reconciling", "not-ready"];

/// Arguments of `groups list`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ListArguments {
    /// Only groups in this state (stable, empty, dead, preparing-rebalance...); may be repeated
    #[arg(long, value_name = "STATE")]
    state: Vec<String>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: ListArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    // Only a warning: another broker may know more states.
    for unknown in arguments.state.iter().filter(|state| !is_wanted(&STATES.map(str::to_owned), state)) {
        eprintln!("hanzo-stream: warning: unknown state '{}'; the states are {}", escaped(unknown), STATES.join(", "));
    }
    let tried = || "listing groups".to_owned();
    client.topics(&[]).await.tried(tried)?;
    let (mut groups, mut outcome) = (Vec::new(), Ok(()));
    for listed in join_all(client.brokers().iter().map(|broker| client.list_groups_of(broker.id))).await {
        outcome = outcome.and(listed.map(|listed| groups.extend(listed)));
    }
    groups.retain(|group| is_wanted(&arguments.state, &group.state));
    groups.sort();
    // If a broker failed, the groups of the others are still printed, but never "no groups".
    if outcome.is_ok() || !groups.is_empty() {
        show(&lag::of_groups(&client, groups).await, arguments.connection.is_json())?;
    }
    outcome.tried(tried)
}

fn show(groups: &[GroupLag], is_json: bool) -> Result<(), CliError> {
    if let Some(warning) = lag::warning(groups) {
        eprintln!("hanzo-stream: warning: {}", escaped(&warning));
    }
    if is_json {
        return print_json(&groups.iter().map(as_json).collect());
    }
    let mut rows = Rows::new(&["GROUP", "STATE", "TYPE", "PROTOCOL", "LAG"]);
    let known = |text: &str| cell(Some(text).filter(|text| !text.is_empty()));
    for lag in groups {
        let ListedGroup { group_id, state, group_type, protocol_type, .. } = &lag.group;
        rows.push(vec![group_id.clone(), known(state), known(group_type), known(protocol_type), lag.text()]);
    }
    rows.print_or("no groups")
}

/// Kafka writes PreparingRebalance; people may write preparing-rebalance.
fn is_wanted(states: &[String], state: &str) -> bool {
    let plain = |text: &str| text.replace(['-', '_'], "").to_ascii_lowercase();
    states.is_empty() || states.iter().any(|wanted| plain(wanted) == plain(state))
}

pub(crate) fn as_json(lag: &GroupLag) -> Value {
    let group = &lag.group;
    json!({
        "group": group.group_id,
        "state": group.state,
        "type": group.group_type,
        "protocol": group.protocol_type,
        "lag": lag.total(),
        "lag_error": lag.error(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_are_known_however_they_are_written() {
        let states = ["preparing-rebalance".to_owned(), "EMPTY".to_owned()];
        assert!(is_wanted(&states, "PreparingRebalance"));
        assert!(is_wanted(&states, "Empty"));
        assert!(!is_wanted(&states, "Stable"));
        assert!(is_wanted(&[], "Stable"));
    }
}
