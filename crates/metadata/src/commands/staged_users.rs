//! The mark that SCRAM users were created ahead of a move to SASL, while no listener authenticated clients.
//!
//! - Only the creation of the first user sets it, so users of a cluster that once required a login are never marked.
//! - The registration of a broker that authenticates clients clears it.
//! - It is a ConfigRecord of a broker id that cannot exist, so clients cannot set it.

use stream_codec::stored::metadata::ConfigRecord;
use stream_types::NodeId;

use super::RegisterBroker;
use crate::SecurityProtocol;
use crate::image::{ConfigResource, Endpoint, MetadataImage};
use crate::record::MetadataRecord;

const KEY: &str = "hanzo.users.staged";
const NO_BROKER: NodeId = NodeId(-1);

/// Whether no listener has authenticated clients since the first SCRAM user was created.
pub fn are_users_staged(image: &MetadataImage) -> bool {
    image.configs().value(&ConfigResource::broker(NO_BROKER), KEY).is_some()
}

/// The record that accompanies a change of credentials.
pub(super) fn on_credentials_changed(
    image: &MetadataImage,
    anonymous_listeners: Option<&[String]>,
) -> Option<MetadataRecord> {
    if !image.security().scram.is_empty() {
        return None;
    }
    let is_open = anonymous_listeners.is_some_and(|names| {
        // A registration does not say whether an SSL listener requires certificates.
        let is_anonymous = |endpoint: &Endpoint| match endpoint.security_protocol {
            SecurityProtocol::Plaintext => true,
            SecurityProtocol::Ssl => names.contains(&endpoint.name),
            SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => false,
        };
        image.brokers().flat_map(|broker| &broker.endpoints).all(is_anonymous)
    });
    set(image, is_open)
}

/// The record that accompanies a registration.
pub(super) fn on_registration(image: &MetadataImage, broker: &RegisterBroker) -> Option<MetadataRecord> {
    if broker.authenticates_clients { set(image, false) } else { None }
}

fn set(image: &MetadataImage, is_staged: bool) -> Option<MetadataRecord> {
    let resource = ConfigResource::broker(NO_BROKER);
    let record = ConfigRecord {
        resource_type: resource.kind.code(),
        resource_name: resource.name.into(),
        name: KEY.into(),
        value: is_staged.then(|| "true".into()),
    };
    (are_users_staged(image) != is_staged).then(|| record.into())
}
