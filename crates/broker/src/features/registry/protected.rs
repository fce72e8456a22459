//! Subjects that a catalog declares. `apply` sets `protected` in their configuration, and a new version then needs AlterConfigs.
//! Serializers register their schema before they produce, so Write is still enough to get the id of an existing version.

use serde_json::Value;
use stream_schema::registry::{RegistryError, Request};
use stream_security::acl::Operation;

use super::forward::LeaderCall;
use super::{RegistryUser, Schemas};

impl Schemas {
    /// Returns the response to a registration that may only find an existing version, and `None` for any other request.
    pub(super) async fn look_up_if_protected(
        &self,
        user: &RegistryUser,
        request: &Request,
    ) -> Result<Option<Value>, RegistryError> {
        let Request::Register { subject, schema, normalize, .. } = request else { return Ok(None) };
        if user.has_permission(Operation::AlterConfigs, subject) {
            return Ok(None);
        }

        // This broker may not have replayed the setting yet.
        let config = Request::Config { subject: Some(subject.clone()), default_to_global: true };
        if self.call_leader(&LeaderCall::new(config)).await?.response["protected"].as_bool() != Some(true) {
            return Ok(None);
        }

        let lookup =
            Request::Lookup { subject: subject.clone(), schema: schema.clone(), normalize: *normalize, deleted: false };
        // Metadata without a schema always requests a new version.
        if !schema.schema.is_empty() {
            match self.call_leader(&LeaderCall::new(lookup)).await {
                Err(error) if matches!(error.code, 40401 | 40403) => {}
                found => return Ok(Some(found?.response)),
            }
        }
        let message = format!(
            "a catalog declares the subject {subject}; for a new version change the catalog and apply it, or give {} AlterConfigs on the topic {}",
            user.session.principal,
            subject.topic()
        );
        Err(RegistryError::new(40301, message))
    }
}
