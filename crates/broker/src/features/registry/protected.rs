//! Subjects that a catalog declares. `apply` sets `protected` in their configuration, and a new version then needs AlterConfigs.
//! Serializers register their schema before they produce, so Write is still enough to get the id of an existing version.

use serde_json::Value;
use stream_schema::registry::{RegistryError, Request};
use stream_security::acl::Operation;

use super::{RegistryUser, Schemas};

impl Schemas {
    /// Handles an authorized request; returns the response, and whether the registry changed.
    pub(crate) async fn handle(&self, user: &RegistryUser, request: Request) -> Result<(Value, bool), RegistryError> {
        let Request::Register { subject, schema, normalize } = &request else { return self.serve(user, request).await };
        if user.has_permission(Operation::AlterConfigs, subject) {
            return self.serve(user, request).await;
        }
        // This broker may not have replayed the setting yet.
        let config = Request::Config { subject: Some(subject.clone()), default_to_global: true };
        if self.call_leader(config).await?.response["protected"].as_bool() != Some(true) {
            return self.serve(user, request).await;
        }
        let lookup =
            Request::Lookup { subject: subject.clone(), schema: schema.clone(), normalize: *normalize, deleted: false };
        // Metadata without a schema always requests a new version.
        if !schema.schema.is_empty() {
            match self.call_leader(lookup).await {
                Err(error) if matches!(error.code, 40401 | 40403) => {}
                found => return Ok((found?.response, false)),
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
