use std::{cmp::Ordering, str::FromStr};

use bson::Bson;
use coffer_testkit::seeded;
use rand::RngExt;

use super::*;
use crate::{compare::compare, number::add};

fn parse(text: &str) -> Decimal {
    Decimal::from_bid(Decimal128::from_str(text).unwrap().bytes())
}

fn finite(negative: bool, coefficient: u128, exponent: i32) -> Decimal {
    Decimal::Finite { negative, coefficient, exponent }
}

#[test]
fn reads_the_bits() {
    for (text, expected) in [
        ("0", finite(false, 0, 0)),
        ("-0", finite(true, 0, 0)),
        ("1", finite(false, 1, 0)),
        ("-1.50", finite(true, 150, -2)),
        ("9999999999999999999999999999999999E6111", finite(false, COEFFICIENT_END - 1, 6111)),
        ("1E-6176", finite(false, 1, -6176)),
        ("Infinity", Decimal::Infinite { negative: false }),
        ("-Infinity", Decimal::Infinite { negative: true }),
        ("NaN", Decimal::NaN),
    ] {
        assert_eq!(parse(text), expected, "{text}");
        assert_eq!(Decimal::from_bid(expected.to_bson().bytes()), expected, "{text} written and read");
    }
}

#[test]
fn bits_that_are_not_canonical_are_zero() {
    let past_the_end = (6176u128 << 113) | COEFFICIENT_END;
    assert_eq!(Decimal::from_bid(past_the_end.to_le_bytes()), finite(false, 0, 0));
    let second_layout = (0b11u128 << 125) | (6176u128 << 111) | 5;
    assert_eq!(Decimal::from_bid(second_layout.to_le_bytes()), finite(false, 0, 0));
}

#[test]
fn doubles_become_fifteen_digits() {
    assert_eq!(Decimal::from_double_15_digits(0.1), finite(false, 100_000_000_000_000, -15));
    assert_eq!(Decimal::from_double_15_digits(-2.5), finite(true, 250_000_000_000_000, -14));
    assert_eq!(Decimal::from_double_15_digits(-0.0), finite(true, 0, 0));
    assert_eq!(Decimal::from_double_15_digits(f64::NAN), Decimal::NaN);
    assert_eq!(Decimal::from_double_15_digits(f64::NEG_INFINITY), Decimal::Infinite { negative: true });
}

#[test]
fn doubles_become_the_nearest_decimal_and_come_back() {
    let exact = 1_100_000_000_000_000_088_817_841_970_012_523;
    assert_eq!(Decimal::from_double_34_digits(1.1), finite(false, exact, -33));
    for double in [0.0, -0.0, 1.1, -2.5e-300, 5e-324, f64::MAX, f64::INFINITY, f64::NEG_INFINITY] {
        assert_eq!(Decimal::from_double_34_digits(double).to_double().to_bits(), double.to_bits());
    }
    assert!(Decimal::NaN.to_double().is_nan());
    assert_eq!(parse("1E+400").to_double(), f64::INFINITY);
    assert_eq!(parse("-1E-400").to_double().to_bits(), (-0.0f64).to_bits());
}

fn bson(text: &str) -> Bson {
    Bson::Decimal128(Decimal128::from_str(text).unwrap())
}

#[test]
fn decimals_are_exact_to_34_digits() {
    for (a, b, sum) in [
        ("0.1", "0.2", "0.3"),
        ("1.5", "-0.50", "1.00"),
        ("1", "-1.00", "0.00"),
        ("-0", "0", "0"),
        ("-0", "-0", "-0"),
        ("5", "0E-3", "5.000"),
        ("9999999999999999999999999999999999", "1", "1.000000000000000000000000000000000E+34"),
        // Ties round to the even digit, anything greater rounds up.
        ("1000000000000000000000000000000000", "0.5", "1000000000000000000000000000000000"),
        ("1000000000000000000000000000000001", "0.5", "1000000000000000000000000000000002"),
        ("1000000000000000000000000000000000", "0.51", "1000000000000000000000000000000001"),
        ("1E+6000", "1", "1.000000000000000000000000000000000E+6000"),
        ("1E+6000", "-1E-6000", "1.000000000000000000000000000000000E+6000"),
        ("9999999999999999999999999999999999E+6111", "1E+6111", "Infinity"),
        ("-9999999999999999999999999999999999E+6111", "-1E+6111", "-Infinity"),
        ("Infinity", "-Infinity", "NaN"),
        ("Infinity", "1", "Infinity"),
        ("NaN", "1", "NaN"),
        ("1E-6176", "1E-6176", "2E-6176"),
    ] {
        assert_eq!(add(&bson(a), &bson(b)), Some(bson(sum)), "{a} + {b}");
        assert_eq!(add(&bson(b), &bson(a)), Some(bson(sum)), "{b} + {a}");
    }
}

/// Sums that fit 34 digits are exact, regardless of the operands' exponents.
#[test]
fn sums_are_those_of_integers() {
    let mut random = seeded();
    for _ in 0..20_000 {
        let mut operand = || {
            let exponent = random.random_range(-12..4);
            let coefficient: i64 = random.random_range(-1_000_000..1_000_000);
            (bson(&format!("{coefficient}E{exponent}")), coefficient, exponent)
        };
        let (a, a_coefficient, a_exponent) = operand();
        let (b, b_coefficient, b_exponent) = operand();
        let scaled =
            |coefficient: i64, exponent: i32| i128::from(coefficient) * 10i128.pow((exponent + 12) as u32);
        let expected = scaled(a_coefficient, a_exponent) + scaled(b_coefficient, b_exponent);
        let sum = add(&a, &b).unwrap();
        assert_eq!(compare(&sum, &bson(&format!("{expected}E-12"))), Ordering::Equal, "{a} + {b} = {sum}");
    }
}

/// Rounded sums are symmetric in the sign, and not less than their operands.
#[test]
fn rounding_is_symmetric() {
    let mut random = seeded();
    for _ in 0..5_000 {
        let mut operand = || {
            let coefficient: u64 = random.random();
            let more: u32 = random.random_range(1..1_000_000_000);
            format!("{coefficient}{more}E{}", random.random_range(-60..60))
        };
        let a = operand();
        let b = operand();
        let sum = add(&bson(&a), &bson(&b));
        let negated = add(&bson(&format!("-{a}")), &bson(&format!("-{b}")));
        let (Some(Bson::Decimal128(sum)), Some(Bson::Decimal128(negated))) = (sum, negated) else {
            panic!("a sum of decimals is a decimal")
        };
        assert_eq!(format!("-{sum}"), negated.to_string(), "{a} + {b}");
        assert!(compare(&Bson::Decimal128(sum), &bson(&a)).is_ge(), "{a} + {b} = {sum}");
        assert!(compare(&Bson::Decimal128(sum), &bson(&b)).is_ge(), "{a} + {b} = {sum}");
    }
}

#[test]
fn products_quotients_and_remainders() {
    type Operation = fn(Decimal, Decimal) -> Decimal;
    let times: Operation = Decimal::multiply;
    let by: Operation = Decimal::divide;
    let rest: Operation = Decimal::remainder;
    for (a, operation, b, expected) in [
        ("1.10", times, "-3", "-3.30"),
        (
            "9999999999999999999999999999999999",
            times,
            "9999999999999999999999999999999999",
            "9999999999999999999999999999999998E+34",
        ),
        ("1000000000000000000000000000000001", times, "1.5", "1500000000000000000000000000000002"),
        ("1E+6000", times, "1E+6000", "Infinity"),
        ("-1E-6000", times, "1E-6000", "-0E-6176"),
        ("15E-6176", times, "0.1", "2E-6176"),
        ("25E-6176", times, "0.1", "2E-6176"),
        ("1E+6111", times, "1000", "1000E+6111"),
        ("0", times, "Infinity", "NaN"),
        ("-2", times, "Infinity", "-Infinity"),
        ("1", by, "4", "0.25"),
        ("10.0", by, "2", "5.0"),
        ("100", by, "1E+1", "10.0"),
        ("100", by, "5", "20"),
        ("1", by, "3", "0.3333333333333333333333333333333333"),
        ("2", by, "3", "0.6666666666666666666666666666666667"),
        ("1", by, "9999999999999999999999999999999999", "1.000000000000000000000000000000000E-34"),
        ("1E-6176", by, "2", "0E-6176"),
        ("3E-6176", by, "2", "2E-6176"),
        ("0", by, "0", "NaN"),
        ("-1", by, "0", "-Infinity"),
        ("1", by, "Infinity", "0E-6176"),
        ("0.00", by, "7", "0.00"),
        ("7.5", rest, "-2", "1.5"),
        ("-7.5", rest, "2", "-1.5"),
        ("1E+6000", rest, "7", "1"),
        ("5", rest, "1E+6000", "5"),
        ("5", rest, "Infinity", "5"),
        ("Infinity", rest, "5", "NaN"),
        ("5", rest, "0", "NaN"),
    ] {
        assert_eq!(operation(parse(a), parse(b)), parse(expected), "{a} and {b}");
    }
}

/// Quotient and remainder reproduce the dividend.
#[test]
fn division_agrees_with_multiplication() {
    let mut random = seeded();
    for _ in 0..20_000 {
        let mut operand = || {
            let coefficient = random.random_range(1..1_000_000_000_000_000u128);
            finite(random.random(), coefficient, random.random_range(-8..8))
        };
        let a = operand();
        let b = operand();
        let rest = a.remainder(b);
        let whole = a.subtract(rest).divide(b);
        assert_eq!(whole.round_to(0, Rounding::TowardZero).subtract(whole).multiply(b).add(rest), rest);
        let back = whole.multiply(b).add(rest);
        assert!(
            compare(&back.to_bson().into(), &a.to_bson().into()).is_eq(),
            "{a:?} by {b:?} gives {back:?}"
        );
    }
}

#[test]
fn rounds_to_a_power_of_ten() {
    use Rounding::{Down, HalfEven, TowardZero, Up};
    for (value, exponent, rounding, expected) in [
        ("2.5", 0, HalfEven, "2"),
        ("3.5", 0, HalfEven, "4"),
        ("-2.51", 0, HalfEven, "-3"),
        ("-2.5", 0, Down, "-3"),
        ("2.5", 0, Down, "2"),
        ("-2.5", 0, Up, "-2"),
        ("2.01", 0, Up, "3"),
        ("2.00", 0, Up, "2"),
        ("-2.9", 0, TowardZero, "-2"),
        ("1234", 2, HalfEven, "12E+2"),
        ("49", 2, HalfEven, "0E+2"),
        ("1", 20, Up, "1E+20"),
        ("1.5", -3, HalfEven, "1.500"),
        ("1.5", -100, HalfEven, "1.500000000000000000000000000000000"),
        ("0", -100, HalfEven, "0E-100"),
        ("Infinity", 0, Up, "Infinity"),
    ] {
        assert_eq!(
            parse(value).round_to(exponent, rounding),
            parse(expected),
            "{value} {exponent} {rounding:?}"
        );
    }
}
