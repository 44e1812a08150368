//! The body of a number's key: the nearest double toward zero, followed by the exact decimal if that differs.

use std::cmp::Ordering;

use bson::Bson;

use crate::number::{
    COEFFICIENT_END, Decimal, MAX_EXPONENT, MIN_EXPONENT, Number, Scientific, compare_magnitude, int_or_long,
};

const SIGN: u64 = 1 << 63;
/// `more`: the double is exact.
const EXACT: u8 = 0x00;
/// `more`: a decimal follows.
const DECIMAL: u8 = 0x01;
/// Added to an exponent, which is within ±6,210, to make it positive.
const EXPONENT_BIAS: i32 = 0x4000;

/// Appends the body of `number`.
pub(super) fn write_number(bytes: &mut Vec<u8>, number: Number) {
    if number.is_nan() {
        bytes.extend([0; 9]);
        return;
    }
    if number.is_zero() {
        write_parts(bytes, false, 0.0, None);
        return;
    }
    match number {
        Number::Double(double) => write_parts(bytes, double < 0.0, double.abs(), None),
        Number::Int(int) => {
            let magnitude = int.unsigned_abs();
            // A double has 53 bits; lower bits are truncated.
            let cut = (u64::BITS - magnitude.leading_zeros()).saturating_sub(f64::MANTISSA_DIGITS);
            let kept = magnitude >> cut << cut;
            let rest = (kept != magnitude).then(|| Scientific::new(u128::from(magnitude), 0));
            write_parts(bytes, int < 0, kept as f64, rest);
        }
        Number::Decimal(Decimal::Infinite { negative }) => write_parts(bytes, negative, f64::INFINITY, None),
        Number::Decimal(Decimal::Finite { negative, coefficient, exponent }) => {
            let (double, exact) = toward_zero(coefficient, exponent);
            let rest = (!exact).then(|| Scientific::new(coefficient, exponent));
            write_parts(bytes, negative, double, rest);
        }
        Number::Decimal(Decimal::NaN) => bytes.extend([0; 9]),
    }
}

/// The greatest double not above `coefficient * 10^exponent`, which is positive, and whether it is equal.
fn toward_zero(coefficient: u128, exponent: i32) -> (f64, bool) {
    // Parsing rounds to the nearest double: the result, or the next one after it.
    let nearest: f64 =
        format!("{coefficient}e{exponent}").parse().expect("digits and an exponent are a decimal literal");
    if nearest.is_infinite() {
        return (f64::MAX, false);
    }
    if nearest == 0.0 {
        return (0.0, false);
    }
    match compare_magnitude(nearest, coefficient, exponent) {
        Ordering::Less => (nearest, false),
        Ordering::Equal => (nearest, true),
        Ordering::Greater => (nearest.next_down(), false),
    }
}

fn write_parts(bytes: &mut Vec<u8>, negative: bool, magnitude: f64, rest: Option<Scientific>) {
    let start = bytes.len();
    bytes.extend((magnitude.to_bits() | SIGN).to_be_bytes());
    match rest {
        None => bytes.push(EXACT),
        Some(rest) => {
            bytes.push(DECIMAL);
            bytes.extend(((rest.exponent + EXPONENT_BIAS) as u16).to_be_bytes());
            let mut digits = rest.digits;
            let mut divisor = 10u128.pow(32);
            while digits > 0 {
                bytes.push((digits / divisor) as u8 + 1);
                digits %= divisor;
                divisor /= 100;
            }
            bytes.push(0);
        }
    }
    if negative {
        for byte in &mut bytes[start..] {
            *byte = !*byte;
        }
    }
}

/// Reads the body of a number byte by byte.
pub(super) fn read_number(mut byte: impl FnMut() -> Option<u8>) -> Option<Bson> {
    let mut bits = [0; 8];
    for slot in &mut bits {
        *slot = byte()?;
    }
    let bits = u64::from_be_bytes(bits);
    if bits == 0 {
        return (byte()? == EXACT).then_some(Bson::Double(f64::NAN));
    }
    let negative = bits & SIGN == 0;
    let mask = if negative { 0xFF } else { 0 };
    let magnitude = f64::from_bits((if negative { !bits } else { bits }) & !SIGN);
    match byte()? ^ mask {
        EXACT => Some(of_double(if negative { -magnitude } else { magnitude })),
        DECIMAL => {
            let exponent = u16::from_be_bytes([byte()? ^ mask, byte()? ^ mask]);
            let mut digits: u128 = 0;
            let mut divisor = 10u128.pow(32);
            loop {
                let pair = byte()? ^ mask;
                if pair == 0 {
                    break;
                }
                digits = digits.checked_add(u128::from(pair - 1).checked_mul(divisor)?)?;
                divisor /= 100;
            }
            of_decimal(negative, digits, i32::from(exponent) - EXPONENT_BIAS - 33)
        }
        _ => None,
    }
}

/// The number as an integer if it is one.
fn of_double(value: f64) -> Bson {
    const END: f64 = 9_223_372_036_854_775_808.0;
    if value.fract() != 0.0 || !(-END..END).contains(&value) {
        return Bson::Double(value);
    }
    int_or_long(value as i64)
}

/// `coefficient * 10^exponent`, with the minimum of digits.
fn of_decimal(negative: bool, mut coefficient: u128, mut exponent: i32) -> Option<Bson> {
    if coefficient == 0 || coefficient >= COEFFICIENT_END {
        return None;
    }
    while coefficient.is_multiple_of(10) && exponent < MAX_EXPONENT {
        coefficient /= 10;
        exponent += 1;
    }
    if let Ok(power) = u32::try_from(exponent)
        && let Some(value) =
            10i128.checked_pow(power).and_then(|power| power.checked_mul(coefficient as i128))
        && let Ok(value) = i64::try_from(if negative { -value } else { value })
    {
        return Some(int_or_long(value));
    }
    // Within the range that `to_bson` accepts, for any bytes.
    (MIN_EXPONENT..=MAX_EXPONENT)
        .contains(&exponent)
        .then(|| Bson::Decimal128(Decimal::Finite { negative, coefficient, exponent }.to_bson()))
}
