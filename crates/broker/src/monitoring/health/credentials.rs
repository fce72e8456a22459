//! Declared users whose password is overridden by a stored SCRAM credential, and identity providers that cannot be reached.

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    let mut users: Vec<String> =
        broker.credentials.overrides(image).conflicting.into_iter().map(|it| it.user).collect();
    users.dedup();
    let finding = |user: String| {
        let message = format!(
            "user {user} has a stored SCRAM credential that overrides its declared password with another one; remove it \
             with 'hanzo-stream users delete {user}'"
        );
        Finding::new(ProblemKind::OverriddenPassword, user, message)
    };
    users.into_iter().map(finding).chain(broker.credentials.bearer_keys().findings(broker.node_id())).collect()
}
