//! JSON values as input of the Avro and Protobuf encoders, in the forms that `json_text.rs` writes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::text::shortened;

/// How much of a wrong value an error quotes (bytes).
pub(crate) const QUOTED_BYTES_MAX: usize = 60;

/// A number, or the name of one that JSON lacks: `NaN`, `inf`, `-Infinity`.
pub(crate) fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok().filter(|number: &f64| !number.is_finite()))
}

/// As [`number`]; none for a finite number beyond the range of 32 bits.
pub(crate) fn float(value: &Value) -> Option<f32> {
    let wide = number(value)?;
    Some(wide as f32).filter(|narrow| narrow.is_finite() == wide.is_finite())
}

pub(crate) fn base64_bytes(value: &Value) -> Result<Vec<u8>, String> {
    value.as_str().and_then(|text| STANDARD.decode(text).ok()).ok_or_else(|| mismatch("bytes in base64", value))
}

/// The error for a value of another type.
pub(crate) fn mismatch(expected: &str, found: &Value) -> String {
    let found = match found {
        Value::Array(_) => "an array".to_owned(),
        Value::Object(_) => "an object".to_owned(),
        scalar => shortened(scalar.to_string(), QUOTED_BYTES_MAX),
    };
    format!("expected {expected}, found {found}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_float_does_not_overflow() {
        assert_eq!((float(&json!(1e300)), float(&json!(-1e39))), (None, None));
        assert_eq!((float(&json!(3.402_823_5e38)), float(&json!("inf"))), (Some(f32::MAX), Some(f32::INFINITY)));
    }
}
