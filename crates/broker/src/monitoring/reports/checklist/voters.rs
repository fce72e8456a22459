//! Whether every node can connect to every voter. A broker needs only the active controller, so a closed port of another
//! voter has no effect until that voter is elected, and then fences the broker.

use stream_admin::checklist::Verdict;
use stream_metadata::MetadataImage;
use stream_rpc::CallError;

use super::or_ok;
use crate::broker::Broker;
use crate::quorum_driver::UnreachableVoter;

const REMEDY: &str = "start that voter, or open its controller port to every node; check its address in \
                      controller.quorum.voters, and the listener's TLS and login";

/// Blocks: not for tasks.
pub(super) fn check(broker: &Broker, image: &MetadataImage) -> Vec<Verdict> {
    let controller = &broker.controller;

    // Dedicated controllers send no report, and an election needs the connections between them too.
    let dedicated = controller.voters().into_keys().filter(|voter| image.broker(*voter).is_none());
    let requests: Vec<_> = dedicated.map(|voter| (voter, controller.request_unreachable_voters(voter))).collect();
    let unreachable = broker.large_work.await_brokers(controller.unreachable_voters());

    let warning = |prefix: &str, UnreachableVoter { voter, reason }: &UnreachableVoter| {
        Verdict::warning(format!("{prefix}cannot reach voter {voter}: {reason}"), REMEDY)
    };
    let mut found: Vec<Verdict> = unreachable.iter().map(|voter| warning("", voter)).collect();

    for (node, request) in requests {
        if unreachable.iter().any(|it| it.voter == node) {
            continue;
        }
        match broker.large_work.await_brokers(request) {
            Ok(voters) => found.extend(voters.iter().map(|voter| warning(&format!("controller {node} "), voter))),
            Err(CallError::Unsupported) => {
                found.push(Verdict::note(format!("the release of controller {node} does not check this")));
            }
            Err(error) => found.push(Verdict::unknown(format!("no report of controller {node}: {error}"))),
        }
    }
    or_ok(found, "every node can connect to every voter")
}
