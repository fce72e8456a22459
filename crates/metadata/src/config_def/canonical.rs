//! A value as Kafka prints it after parsing it. Tools that compare it with what they want would otherwise see a difference.

use super::key::{ConfigKey, ConfigType};
use super::validate::{list_items, whole_number};

/// A value that does not parse stays as it is. So do those of our own keys, which `plan` compares as text.
pub(super) fn canonical(key: &ConfigKey, value: &str) -> String {
    let trimmed = value.trim();
    let parsed = match key.kind {
        _ if key.name.starts_with("hanzo.") => None,
        ConfigType::Boolean => Some(trimmed.to_ascii_lowercase()),
        ConfigType::Short | ConfigType::Int | ConfigType::Long => {
            whole_number(trimmed).map(|number| number.to_string())
        }
        ConfigType::Double => trimmed.parse().ok().map(java_double),
        ConfigType::List => Some(list_items(trimmed).join(",")),
        ConfigType::String | ConfigType::Class | ConfigType::Password => Some(trimmed.to_owned()),
    };
    parsed.unwrap_or_else(|| value.to_owned())
}

/// As `Double.toString`: always with a fraction, and with an exponent outside of 0.001 to 10 million.
fn java_double(number: f64) -> String {
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}
