//! Decimal numbers of any length, which are parsed and compared without rounding.

use std::cmp::Ordering;

/// The number `0.DIGITS × 10^point`.
#[derive(Debug, Default)]
pub(crate) struct ExactNumber {
    /// Never for zero.
    pub(crate) is_negative: bool,
    /// Without leading and trailing zeros, so zero has none.
    pub(crate) digits: String,
    pub(crate) point: i64,
}

impl ExactNumber {
    /// Reads a JSON number. A plus sign and leading zeros are allowed too.
    pub(crate) fn parse(text: &str) -> Option<ExactNumber> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent: i32 = exponent.parse().ok()?;
        let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let written = [whole, fraction].concat();
        if written.is_empty() || !written.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }

        let significant = written.trim_start_matches('0');
        if significant.is_empty() {
            return Some(ExactNumber::default());
        }
        Some(ExactNumber {
            is_negative: mantissa.starts_with('-'),
            digits: significant.trim_end_matches('0').to_owned(),
            point: significant.len() as i64 - fraction.len() as i64 + i64::from(exponent),
        })
    }

    /// None if it has a fraction, or more digits than 64 bits can hold.
    pub(crate) fn to_integer(&self) -> Option<i128> {
        let width = usize::try_from(self.point).ok().filter(|width| (self.digits.len()..=20).contains(width))?;
        let magnitude: i128 = format!("0{:0<width$}", self.digits).parse().ok()?;
        Some(if self.is_negative { -magnitude } else { magnitude })
    }

    pub(crate) fn compare(&self, other: &ExactNumber) -> Ordering {
        match (self.is_negative, other.is_negative) {
            (false, false) => self.magnitude().cmp(&other.magnitude()),
            (true, true) => other.magnitude().cmp(&self.magnitude()),
            (true, false) => Ordering::Less,
            (false, true) => Ordering::Greater,
        }
    }

    /// Sorts like the absolute value.
    fn magnitude(&self) -> (bool, i64, &str) {
        (!self.digits.is_empty(), self.point, &self.digits)
    }
}
