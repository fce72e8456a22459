//! Validates the `match` key of client metrics subscriptions. The controller compiles no regular expressions.

use stream_metadata::ApiError;
use stream_types::ErrorCode;

use super::config_edit::ConfigEdit;
use crate::features::client_metrics::check_selectors;

/// The controller rejects a longer value.
const VALUE_BYTES_MAX: usize = i16::MAX as usize;

/// Only the first value is compiled, because the controller rejects a key that is named twice.
pub(super) fn validate(edit: &ConfigEdit) -> Result<(), ApiError> {
    match edit.changes("match").next() {
        Some(Some(list)) if list.len() <= VALUE_BYTES_MAX => {
            check_selectors(list).map_err(|message| ApiError::new(ErrorCode::InvalidConfig, message))
        }
        _ => Ok(()),
    }
}
