//! Where a topic's dead letters may go: not where they would be judged again, and not where the cluster keeps its own state.

use std::collections::BTreeMap;

use stream_types::ErrorCode;

use super::ApiError;
use super::topic_name::check_topic_name;
use crate::config_def::DEAD_LETTER_TOPIC_KEY;
use crate::image::{SCHEMAS_TOPIC, is_internal_topic};

const KEY: &str = "hanzo.dead.letter.topic";

/// Compares `hanzo.dead.letter.topic` with the topic that it is set for.
///
/// # Errors
/// INVALID_CONFIG.
pub(super) fn check(topic: &str, configs: &BTreeMap<String, String>) -> Result<(), ApiError> {
    let moves_away = configs.get("hanzo.validation").is_some_and(|mode| mode == "dead_letter");
    let Some(value) = configs.get(KEY).map(String::as_str).or(moves_away.then_some("dead_letter")) else {
        return Ok(());
    };
    let target = value.replace("{topic}", topic);
    let problem = if target == topic {
        "a topic cannot be its own dead-letter topic".to_owned()
    } else if is_internal_topic(&target) || target == SCHEMAS_TOPIC {
        format!("{target} is an internal topic")
    } else if let Err(error) = check_topic_name(&target) {
        error.message
    } else {
        return Ok(());
    };
    Err(ApiError::new(ErrorCode::InvalidConfig, format!("{KEY}={value}: {problem}")))
}

/// Checks the name of a share group's dead-letter topic. The topic need not exist yet.
pub(super) fn check_group(configs: &BTreeMap<String, String>) -> Result<(), String> {
    let Some(target) = configs.get(DEAD_LETTER_TOPIC_KEY).map(|name| name.trim()).filter(|name| !name.is_empty())
    else {
        return Ok(());
    };
    if target.starts_with("__") || target == SCHEMAS_TOPIC {
        return Err(format!("{DEAD_LETTER_TOPIC_KEY}={target}: that name is reserved for internal topics"));
    }
    check_topic_name(target).map_err(|error| format!("{DEAD_LETTER_TOPIC_KEY}={target}: {}", error.message))
}
