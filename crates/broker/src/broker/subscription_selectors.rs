//! Validates the `match` key of client metrics subscriptions. The controller compiles no regular expressions.

use stream_metadata::controller::ConfigOperation;
use stream_metadata::{ApiError, Command, ConfigResource, ConfigResourceType, Reply};
use stream_types::ErrorCode;

use crate::features::client_metrics::check_selectors;

/// The controller rejects a longer value.
const VALUE_BYTES_MAX: usize = i16::MAX as usize;

/// The subscriptions that were taken out of a command.
#[derive(Debug, Default)]
pub(super) struct InvalidSubscriptions(Vec<(ConfigResource, Result<(), ApiError>)>);

impl InvalidSubscriptions {
    pub(super) fn take_from(command: &mut Command) -> InvalidSubscriptions {
        let mut invalid = InvalidSubscriptions::default();
        match command {
            Command::AlterConfigs(command) => command
                .resources
                .retain(|(resource, values)| invalid.check(resource, values.iter().map(|(key, value)| (key, value)))),
            Command::IncrementalAlterConfigs(command) => command.resources.retain(|(resource, changes)| {
                let added =
                    changes.iter().filter(|it| matches!(it.operation, ConfigOperation::Set | ConfigOperation::Append));
                invalid.check(resource, added.map(|change| (&change.name, &change.value)))
            }),
            _ => {}
        }
        invalid
    }

    pub(super) fn add_to(self, reply: &mut Reply) {
        if let Reply::AlterConfigs(reply) | Reply::IncrementalAlterConfigs(reply) = reply {
            reply.resources.extend(self.0);
        }
    }

    /// Whether the resource stays in the command.
    fn check<'a>(
        &mut self,
        resource: &ConfigResource,
        mut values: impl Iterator<Item = (&'a String, &'a Option<String>)>,
    ) -> bool {
        if resource.kind == ConfigResourceType::ClientMetrics
            && let Some((_, Some(list))) = values.find(|(key, _)| *key == "match")
            && list.len() <= VALUE_BYTES_MAX
            && let Err(message) = check_selectors(list)
        {
            self.0.push((resource.clone(), Err(ApiError::new(ErrorCode::InvalidConfig, message))));
            return false;
        }
        true
    }
}
