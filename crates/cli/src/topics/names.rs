//! Topics as the command line names them: by name, or by a pattern with `*`.

use regex::Regex;
use stream_client::{Client, Topic};

use crate::error::{CliError, Tried};

/// Which topics are meant.
#[derive(Clone, Debug)]
pub(crate) enum Named {
    /// The one of this name.
    Name(String),
    /// All that are called so: `*` stands for anything and `?` for one character; neither can be in a topic's name.
    Pattern { text: String, regex: Regex },
}

impl Named {
    pub(crate) fn parse(text: &str) -> Result<Named, String> {
        if !text.contains(['*', '?']) {
            return Ok(Named::Name(text.to_owned()));
        }
        let pattern = regex::escape(text).replace(r"\*", ".*").replace(r"\?", ".");
        match Regex::new(&format!("(?s)^{pattern}$")) {
            Ok(regex) => Ok(Named::Pattern { text: text.to_owned(), regex }),
            Err(_) => Err("the pattern is too long".to_owned()),
        }
    }

    /// Whether a topic is meant. A pattern means no topic in which the cluster keeps its own state.
    pub(crate) fn means(&self, topic: &Topic) -> bool {
        match self {
            Named::Name(name) => topic.name == *name,
            Named::Pattern { regex, .. } => !topic.is_internal && regex.is_match(&topic.name),
        }
    }
}

/// The topics that are meant, in the order of their names. Each name has to exist, and each pattern has to fit one.
///
/// `doing` says in errors what was tried: "consuming".
pub(crate) async fn find(client: &Client, wanted: &[Named], doing: &str) -> Result<Vec<Topic>, CliError> {
    let mut topics: Vec<Topic> = Vec::new();
    for named in wanted {
        match named {
            Named::Name(name) => topics.push(client.topic(name).await.tried(|| format!("{doing} topic '{name}'"))?),
            Named::Pattern { text, .. } => {
                let mut fitting = client.all_topics().await.tried(|| format!("{doing} topics '{text}'"))?;
                fitting.retain(|topic| topic.error_code == 0 && named.means(topic));
                if fitting.is_empty() {
                    let advice = "'hanzo-stream topics list' shows which topics there are";
                    return Err(CliError::usage(format!("no topic matches the pattern '{text}'; {advice}")));
                }
                topics.extend(fitting);
            }
        }
    }
    topics.sort_by(|left, right| left.name.cmp(&right.name));
    topics.dedup_by(|left, right| left.name == right.name);
    Ok(topics)
}

#[cfg(test)]
mod tests {
    use stream_types::Uuid;

    use super::*;

    fn check(text: &str, name: &str, expected: bool) {
        let topic = |is_internal| Topic {
            name: name.into(),
            id: Uuid::ZERO,
            is_internal,
            error_code: 0,
            partitions: Vec::new(),
        };
        let named = Named::parse(text).expect("valid");
        assert_eq!(named.means(&topic(false)), expected, "{text} {name}");
        assert_eq!(named.means(&topic(true)), expected && !text.contains(['*', '?']), "{text} {name}, internal");
    }

    #[test]
    fn stars_stand_for_anything_and_dots_for_dots() {
        check("orders", "orders", true);
        check("orders", "orders.eu", false);
        check("orders*", "orders.eu", true);
        check("orders.?u", "orders.eu", true);
        check("orders.*", "orders-eu", false);
        check("*", "orders", true);
        check("eu*", "orders.eu", false);
    }
}
