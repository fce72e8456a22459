//! In `broker` there is one way to call another node and one way to start a task, and a feature does not know the broker.

use crate::repository::{Offence, Repository};
use crate::source::{line_of, words};

const BROKER: &str = "crates/broker/src/";
/// They take a `Context`.
const FEATURES: &[&str] = &[
    "coordinators/internal_topics/",
    "coordinators/share_state/",
    "coordinators/transactions/",
    "features/",
    "security/audit/",
];
/// They work on a client's input, where a panic must not end the process.
const REQUEST_CODE: &[&str] = &["console/", "handlers/", "http/", "features/registry/"];

/// Calls, tasks and imports that bypass these.
pub fn check(repository: &Repository) -> Vec<Offence> {
    let mut offences = Vec::new();
    for (file, rust) in repository.rust() {
        let Some(path) = file.path.strip_prefix(BROKER) else { continue };
        let code = &rust.production;
        let is_in = |folders: &[&str]| folders.iter().any(|folder| path.starts_with(folder));
        let mut forbid = |word: &str, unless_followed_by: Option<&str>, why: &str| {
            for position in words(code, word) {
                let Some(rest) =
                    code[position + word.len()..].strip_prefix(if unless_followed_by.is_some() { "(" } else { "" })
                else {
                    continue;
                };
                if !unless_followed_by.is_some_and(|allowed| rest.trim_start().starts_with(allowed)) {
                    offences.push(Offence::new(&file.path, line_of(code, position), format!("{word}: {why}")));
                }
            }
        };
        forbid("Connection::open", None, "use the router, or stream_rpc::connect");
        forbid("NodeMessageRequest {", None, "implement stream_rpc::NodeRequest");
        if is_in(FEATURES) {
            forbid("crate::broker", None, "a feature takes a Context");
        }
        if path != "tasks.rs" {
            forbid("tokio::spawn", Some("isolated("), "use crate::tasks, or panics::isolated for a client's request");
        }
        if is_in(REQUEST_CODE) {
            forbid(
                "spawn_blocking",
                Some("isolated_fn("),
                "wrap a computation on a client's input in panics::isolated_fn",
            );
        }
    }
    offences
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(path: &str, code: &str) -> usize {
        check(&Repository::of(&[(&format!("{BROKER}{path}"), code)])).len()
    }

    #[test]
    fn calls_go_through_the_router() {
        assert_eq!(count("health/probe.rs", "fn f() { Connection::open(address); }"), 1);
        assert_eq!(count("health/probe.rs", "fn f() { let request = NodeMessageRequest { kind }; }"), 1);
        assert_eq!(count("handlers/mod.rs", "fn f(body: &NodeMessageRequest) {}"), 0);
    }

    #[test]
    fn a_feature_does_not_know_the_broker() {
        assert_eq!(count("features/lag/mod.rs", "use crate::broker::Broker; const A: Kind = Kind::Broker;"), 1);
        assert_eq!(count("console/mod.rs", "use crate::broker::Broker;"), 0);
    }

    #[test]
    fn a_task_is_supervised_or_isolated() {
        assert_eq!(count("node/start.rs", "fn f() { tokio::spawn(watch()); spawn_blocking(sync); }"), 1);
        assert_eq!(count("handlers/fetch.rs", "use tokio::task::spawn_blocking; fn f() { spawn_blocking(read); }"), 1);
        assert_eq!(
            count("handlers/fetch.rs", "fn f() { tokio::spawn(isolated(a)); spawn_blocking(isolated_fn(b)); }"),
            0
        );
    }
}
