//! The logical type `decimal`: the number times `10^scale`, as a big-endian integer in two's complement.

use std::f64::consts::LOG10_2;

use crate::document::Document;
use crate::exact_number::ExactNumber;

/// Conversion takes quadratic time, so longer values are treated as plain bytes. This holds all digits that the next two limits allow.
const BYTES_MAX: usize = 1024;
/// The largest scale that a PostgreSQL column can declare.
const SCALE_MAX: usize = 1000;
/// Digits before the point. The JSON parser refuses larger numbers.
const WHOLE_DIGITS_MAX: usize = 308;
/// Nine decimal digits.
const GROUP: u64 = 1_000_000_000;

/// `scale ≤ precision`, and every number of that precision fits into `size`.
#[derive(Clone, Copy, Debug)]
pub(super) struct DecimalType {
    precision: usize,
    scale: usize,
    /// Of a fixed type.
    pub(super) size: Option<usize>,
}

impl DecimalType {
    /// From the definition of a bytes or fixed type. The specification says to ignore an invalid logical type.
    pub(super) fn of(definition: &Document, size: Option<usize>) -> Option<DecimalType> {
        if definition.get("logicalType")?.text()? != "decimal" {
            return None;
        }

        let attribute = |name: &str| match definition.get(name) {
            Some(Document::Number(digits)) => digits.parse::<usize>().ok(),
            Some(_) => None,
            None => Some(0),
        };
        let precision = attribute("precision")?;
        let scale = attribute("scale")?;

        let fits = size.is_none_or(|size| size <= BYTES_MAX && precision as f64 <= (8.0 * size as f64 - 1.0) * LOG10_2);
        let is_valid = fits && precision > 0 && scale <= precision.min(SCALE_MAX);
        is_valid.then_some(DecimalType { precision, scale, size })
    }

    /// A JSON number with `scale` digits after the point; none if the bytes are empty or exceed the limits.
    pub(super) fn decode(self, bytes: &[u8]) -> Option<String> {
        if bytes.len() > BYTES_MAX {
            return None;
        }

        let is_negative = *bytes.first()? >= 0x80;
        let mut magnitude = bytes.to_vec();
        if is_negative {
            negate(&mut magnitude);
        }

        let digits = format!("{:0>width$}", digits_of(&magnitude), width = self.scale + 1);
        let (whole, fraction) = digits.split_at(digits.len() - self.scale);
        let sign = if is_negative { "-" } else { "" };
        let point = if fraction.is_empty() { "" } else { "." };
        (whole.len() <= WHOLE_DIGITS_MAX).then(|| format!("{sign}{whole}{point}{fraction}"))
    }

    /// The bytes of a JSON number, which is never rounded. An error continues a sentence that begins with the number.
    pub(super) fn encode(self, literal: &str) -> Result<Vec<u8>, String> {
        let DecimalType { precision, scale, size } = self;
        let number = ExactNumber::parse(literal).ok_or("has an exponent that is out of range")?;
        let Ok(zeros) = usize::try_from(number.point + scale as i64 - number.digits.len() as i64) else {
            return Err(format!("has more decimal places than the scale of {scale} can hold"));
        };
        let whole_digits_max = (precision - scale).min(WHOLE_DIGITS_MAX);
        if number.point > whole_digits_max as i64 {
            return Err(format!(
                "is too large: precision {precision} and scale {scale} allow {whole_digits_max} digits before the point"
            ));
        }

        // Two digits never need more than a byte. The extra bytes hold an odd digit and the sign.
        let unscaled = number.digits + "0".repeat(zeros).as_str();
        let mut bytes = vec![0_u8; size.unwrap_or(unscaled.len() / 2 + 2)];
        for digit in unscaled.bytes() {
            let mut carry = u16::from(digit - b'0');
            for byte in bytes.iter_mut().rev() {
                carry += u16::from(*byte) * 10;
                *byte = carry as u8;
                carry >>= 8;
            }
        }
        if number.is_negative {
            negate(&mut bytes);
        }

        // The shortest form, as Java writes it: equal keys must have equal bytes.
        if size.is_none() {
            let padding =
                bytes.windows(2).take_while(|pair| matches!(pair, [0, 0..=0x7f] | [0xff, 0x80..=0xff])).count();
            bytes.drain(..padding);
        }
        Ok(bytes)
    }
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(u8::from(carry));
    }
}

/// Of an unsigned integer, without leading zeros.
fn digits_of(magnitude: &[u8]) -> String {
    // The least significant group comes first.
    let mut groups: Vec<u64> = Vec::new();
    for byte in magnitude {
        let mut carry = u64::from(*byte);
        for group in &mut groups {
            carry += *group << 8;
            *group = carry % GROUP;
            carry /= GROUP;
        }
        if carry > 0 {
            groups.push(carry);
        }
    }

    let digits: String = groups.iter().rev().map(|group| format!("{group:09}")).collect();
    digits.trim_start_matches('0').to_owned()
}
