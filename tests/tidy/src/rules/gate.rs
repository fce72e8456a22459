//! Code that serves a client reaches the controller only through `Broker::change`, which authorizes and audits.

use crate::repository::{Offence, Repository};
use crate::source::{line_of, words};

const BROKER: &str = "crates/broker/src/";
const REQUEST_CODE: &[&str] = &["console/", "handlers/", "http/", "features/registry/"];
const EXEMPT: &[&str] = &[
    // The requests of other nodes, which have ClusterAction.
    "handlers/node_message/quorum.rs",
    "handlers/node_message/poll_quorum.rs",
    // The broker stores the session of a login, for which no ACL is needed.
    "console/sessions.rs",
];
/// The methods of the controller's handle that change nothing.
const READS: &[&str] = &["is_alone", "responding_voters", "status", "status_of_leader", "voters"];

/// Every other use of the handle, also passing it on.
pub fn check(repository: &Repository) -> Vec<Offence> {
    let mut offences = Vec::new();
    for (file, rust) in repository.rust() {
        let Some(path) = file.path.strip_prefix(BROKER) else { continue };
        if EXEMPT.contains(&path) || !REQUEST_CODE.iter().any(|folder| path.starts_with(folder)) {
            continue;
        }

        let code = &rust.production;
        for position in words(code, "controller") {
            if is_handle(&code[..position]) && !is_read(&code[position + "controller".len()..]) {
                let message = "a request changes metadata only through Broker::change";
                offences.push(Offence::new(&file.path, line_of(code, position), message));
            }
        }
    }
    offences
}

/// Roles and listeners have a flag of the same name.
fn is_handle(before: &str) -> bool {
    before.strip_suffix('.').is_some_and(|owner| !owner.ends_with("roles") && !owner.ends_with("listeners"))
}

fn is_read(after: &str) -> bool {
    let call = after.trim_start().strip_prefix('.').and_then(|call| call.split_once('('));
    call.is_some_and(|(method, _)| READS.contains(&method))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(path: &str, code: &str) -> usize {
        check(&Repository::of(&[(&format!("{BROKER}{path}"), code)])).len()
    }

    #[test]
    fn a_handler_only_reads_from_the_controller() {
        assert_eq!(count("handlers/metadata.rs", "fn f() { broker\n.controller\n.submit(command); }"), 1);
        assert_eq!(count("console/users.rs", "fn f() { let handle = &broker.controller; }"), 1);
        assert_eq!(count("handlers/metadata.rs", "fn f() { broker.controller.status(); roles.controller }"), 0);
        assert_eq!(count("node/register.rs", "fn f() { broker.controller.submit(command); }"), 0);
    }
}
