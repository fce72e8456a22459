//! Groups by id or by pattern. Unlike a topic's name, an id may contain `*` and `?`; then it stands only for that group.

use stream_client::Client;

use crate::error::{CliError, Tried};
use crate::output::escaped;
use crate::topics::names::Named;

/// The ids that these arguments stand for, in their order.
pub(super) async fn expand(client: &Client, arguments: &[String]) -> Result<Vec<String>, CliError> {
    let mut ids = Vec::new();
    for argument in arguments {
        let mut matches = matches(client, argument).await?;
        if matches.is_empty() || matches.contains(argument) {
            ids.push(argument.clone());
        } else {
            matches.retain(|id| !ids.contains(id) && !arguments.contains(id));
            ids.extend(matches);
        }
    }
    Ok(ids)
}

/// Empty if the argument is to be taken literally.
async fn matches(client: &Client, argument: &str) -> Result<Vec<String>, CliError> {
    let Ok(Named::Pattern { regex, .. }) = Named::parse(argument) else { return Ok(Vec::new()) };
    let listed = client.list_groups().await;
    // Listing needs every broker, but describing needs only the coordinator.
    if listed.is_err() && client.describe_any_group(argument).await.is_ok() {
        return Ok(Vec::new());
    }
    let listed = listed.tried(|| format!("listing the groups that match '{argument}'"))?;
    let ids: Vec<String> = listed.into_iter().map(|group| group.group_id).filter(|id| regex.is_match(id)).collect();
    if ids.is_empty() {
        eprintln!("note: no group matches the pattern '{}'", escaped(argument));
    }
    Ok(ids)
}
