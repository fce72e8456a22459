//! Sums of decimal numbers, without rounding and without overflow.

use std::cmp::Ordering;
use std::fmt;

/// The decimal digits of a limb.
const LIMB_DIGITS: i32 = 18;
const LIMB_BASE: i128 = 10_i128.pow(LIMB_DIGITS as u32);
/// The most digits that a number may have before its point, and after it. Every double fits, and `1e999999` does not.
const PLACES_MAX: i64 = 360;

/// The number `Σ limbs[i] × LIMB_BASE^(lowest + i)`.
///
/// Adding never carries. A limb grows by less than 2^60 for each number, so it has room for 2^67 of them.
#[derive(Clone, Debug, Default)]
pub(super) struct Decimal {
    lowest: i32,
    limbs: Vec<i128>,
}

impl Decimal {
    /// Reads a JSON number. None for other text, or for a number beyond [`PLACES_MAX`].
    pub(super) fn parse(text: &str) -> Option<Decimal> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent: i32 = exponent.parse().ok()?;
        let sign = if mantissa.starts_with('-') { -1 } else { 1 };
        let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }

        let mut number = Decimal::default();
        let lowest_place = i64::from(exponent) - fraction.len() as i64;
        for (place, digit) in (lowest_place..).zip(whole.chars().chain(fraction.chars()).rev()) {
            let digit = i128::from(digit.to_digit(10)?);
            if digit == 0 {
                continue;
            }
            if !(-PLACES_MAX..PLACES_MAX).contains(&place) {
                return None;
            }

            let place = place as i32;
            let weight = 10_i128.pow(place.rem_euclid(LIMB_DIGITS) as u32);
            *number.limb(place.div_euclid(LIMB_DIGITS)) += sign * digit * weight;
        }
        Some(number)
    }

    pub(super) fn add(&mut self, other: &Decimal) {
        for (position, limb) in (other.lowest..).zip(&other.limbs) {
            *self.limb(position) += limb;
        }
    }

    pub(super) fn compare(&self, other: &Decimal) -> Ordering {
        let mut difference = other.negated();
        difference.add(self);
        let (is_negative, magnitude) = difference.sign_and_magnitude();

        if is_negative {
            Ordering::Less
        } else if magnitude.limbs.iter().all(|limb| *limb == 0) {
            Ordering::Equal
        } else {
            Ordering::Greater
        }
    }

    /// The limb of `LIMB_BASE^position`, which is added if it is absent.
    fn limb(&mut self, position: i32) -> &mut i128 {
        if self.limbs.is_empty() {
            self.lowest = position;
        }
        while position < self.lowest {
            self.limbs.insert(0, 0);
            self.lowest -= 1;
        }

        let index = (position - self.lowest) as usize;
        if index >= self.limbs.len() {
            self.limbs.resize(index + 1, 0);
        }
        &mut self.limbs[index]
    }

    fn negated(&self) -> Decimal {
        Decimal { lowest: self.lowest, limbs: self.limbs.iter().map(|limb| -limb).collect() }
    }

    /// Whether it is negative, and its absolute value with every limb in `0..LIMB_BASE`.
    fn sign_and_magnitude(&self) -> (bool, Decimal) {
        let mut limbs = Vec::new();
        let mut carry = 0;
        for limb in &self.limbs {
            limbs.push((limb + carry).rem_euclid(LIMB_BASE));
            carry = (limb + carry).div_euclid(LIMB_BASE);
        }
        if carry < 0 {
            return (true, self.negated().sign_and_magnitude().1);
        }

        while carry > 0 {
            limbs.push(carry % LIMB_BASE);
            carry /= LIMB_BASE;
        }
        (false, Decimal { lowest: self.lowest, limbs })
    }
}

/// Without an exponent or trailing zeros, so that equal sums have equal texts.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (is_negative, mut magnitude) = self.sign_and_magnitude();
        // The limbs must reach the point, from either side.
        magnitude.limb(0);

        let width = LIMB_DIGITS as usize;
        let digits: String = magnitude.limbs.iter().rev().map(|limb| format!("{limb:0width$}")).collect();
        let (whole, fraction) = digits.split_at(digits.len() - magnitude.lowest.unsigned_abs() as usize * width);
        let whole = whole.trim_start_matches('0');
        let fraction = fraction.trim_end_matches('0');

        let sign = if is_negative { "-" } else { "" };
        let point = if fraction.is_empty() { "" } else { "." };
        write!(f, "{sign}{whole:0>1}{point}{fraction}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum(numbers: &[&str]) -> Decimal {
        let mut sum = Decimal::default();
        for number in numbers {
            sum.add(&Decimal::parse(number).unwrap());
        }
        sum
    }

    #[test]
    fn sums_are_exact() {
        for (numbers, expected) in [
            (&[][..], "0"),
            (&["0.1", "0.2"], "0.3"),
            (&["1.50", "-1.5", "-0"], "0"),
            (&["-1", "0.25"], "-0.75"),
            (&["999999999999999999", "1"], "1000000000000000000"),
            (&["1e20", "-1E-20"], "99999999999999999999.99999999999999999999"),
            (&["-1e40"], "-10000000000000000000000000000000000000000"),
            (&["2.5e-40"], "0.00000000000000000000000000000000000000025"),
            (&["1.7976931348623157e308", "5e-324", "-1.7976931348623157e+308", "-5e-324", "7"], "7"),
        ] {
            assert_eq!(sum(numbers).to_string(), expected, "{numbers:?}");
        }
    }

    #[test]
    fn other_text_and_huge_exponents_are_no_numbers() {
        for text in ["", "-", ".", "1.2.3", "1e", "--1", "0x1f", "NaN", "1,5", " 1", "1e360", "1e-361", "1e9999999999"]
        {
            assert!(Decimal::parse(text).is_none(), "{text}");
        }
    }

    #[test]
    fn sums_are_ordered_by_value() {
        let ascending = ["-1e30", "-2", "-1e-30", "0", "1e-30", "9.5", "10"].map(|text| sum(&[text]));
        for (left_index, left) in ascending.iter().enumerate() {
            for (right_index, right) in ascending.iter().enumerate() {
                assert_eq!(left.compare(right), left_index.cmp(&right_index), "{left} {right}");
            }
        }
    }
}
