//! `$exp`, `$ln`, `$log`, `$log10`, `$pow`, `$sqrt`.
//!
//! Members must compute the same bits, on all processors and with all library versions. Results are therefore rounded
//! correctly, which makes them unique: doubles by `pxfm`, decimals by `dashu-float`. The standard library uses the
//! system's functions, which differ.

use std::borrow::Cow;

use bson::Bson;

use super::{Arguments, MeteredOperator, Value, arithmetic::not_numeric};
use crate::{
    DocumentError,
    expression::{
        meter::Meter,
        value::{is_nullish, null, number, type_of},
    },
    number::{Decimal, Number, double, multiply},
};

/// The operators of this family.
pub(super) const OPERATORS: &[MeteredOperator] = &[
    MeteredOperator {
        name: "$exp",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| function("$exp", &values[0], meter, pxfm::f_exp, Decimal::exp),
    },
    MeteredOperator {
        name: "$ln",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| {
            check(&values[0], is_positive, 28766, "$ln's argument must be a positive number")?;
            function("$ln", &values[0], meter, pxfm::f_log, Decimal::ln)
        },
    },
    MeteredOperator {
        name: "$log",
        arguments: Arguments::Listed(2, 2),
        apply: |values, meter| logarithm(&values[0], &values[1], meter),
    },
    MeteredOperator {
        name: "$log10",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| {
            check(&values[0], is_positive, 28761, "$log10's argument must be a positive number")?;
            function("$log10", &values[0], meter, pxfm::f_log10, Decimal::log10)
        },
    },
    MeteredOperator {
        name: "$pow",
        arguments: Arguments::Listed(2, 2),
        apply: |values, meter| power(&values[0], &values[1], meter),
    },
    MeteredOperator {
        name: "$sqrt",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| {
            let may_be = |value: Number| value.is_zero() || is_positive(value);
            check(&values[0], may_be, 28714, "$sqrt's argument must be greater than or equal to 0")?;
            function("$sqrt", &values[0], meter, f64::sqrt, Decimal::sqrt)
        },
    },
];

/// The cost of a decimal function in steps: it computes many digits.
pub(super) const DECIMAL_STEPS: usize = 5_000;

/// A function of one number: a decimal for decimals, a double for all others.
pub(super) fn function<'v>(
    name: &str,
    value: &Value<'_>,
    meter: &Meter,
    doubles: fn(f64) -> f64,
    decimals: fn(Decimal) -> Decimal,
) -> Result<Value<'v>, DocumentError> {
    Ok(match number(value) {
        _ if is_nullish(value) => null(),
        Some(Number::Decimal(value)) => {
            meter.work(DECIMAL_STEPS)?;
            decimal(decimals(value))
        }
        Some(number) => Some(Cow::Owned(double(doubles(number.to_double())))),
        None => return Err(not_numeric(name, value)),
    })
}

/// Whether the number is positive, or NaN, for which functions return NaN.
fn is_positive(number: Number) -> bool {
    number.is_nan()
        || match number {
            Number::Int(number) => number > 0,
            Number::Double(number) => number > 0.0,
            Number::Decimal(value) => !number.is_zero() && !value.is_negative(),
        }
}

/// Rejects a number outside of a function's domain.
fn check(
    value: &Value<'_>,
    may_be: impl Fn(Number) -> bool,
    code: i32,
    message: &str,
) -> Result<(), DocumentError> {
    match number(value) {
        Some(number) if !may_be(number) => Err(DocumentError::location(code, message)),
        _ => Ok(()),
    }
}

fn logarithm<'v>(value: &Value<'_>, base: &Value<'_>, meter: &Meter) -> Result<Value<'v>, DocumentError> {
    if is_nullish(value) || is_nullish(base) {
        return Ok(null());
    }
    let [value_number, base_number] = numbers([value, base], "$log", ["argument", "base"], [28756, 28757])?;
    check(value, is_positive, 28758, "$log's argument must be a positive number")?;
    let may_be = |number: Number| is_positive(number) && number.to_integer() != Some(1);
    check(base, may_be, 28759, "$log's base must be a positive number not equal to 1")?;
    if let Some([value, base]) = as_decimals(value_number, base_number) {
        meter.work(2 * DECIMAL_STEPS)?;
        return Ok(decimal(value.log(base)));
    }
    let quotient = pxfm::f_log(value_number.to_double()) / pxfm::f_log(base_number.to_double());
    Ok(Some(Cow::Owned(double(quotient))))
}

fn power<'v>(base: &Value<'_>, exponent: &Value<'_>, meter: &Meter) -> Result<Value<'v>, DocumentError> {
    if is_nullish(base) || is_nullish(exponent) {
        return Ok(null());
    }
    let [base_number, exponent_number] =
        numbers([base, exponent], "$pow", ["base", "exponent"], [28762, 28763])?;
    let is_negative = !exponent_number.is_zero() && !is_positive(exponent_number);
    if base_number.is_zero() && is_negative {
        return Err(DocumentError::location(28764, "$pow cannot take a base of 0 and a negative exponent"));
    }
    if let Some([base, exponent]) = as_decimals(base_number, exponent_number) {
        meter.work(4 * DECIMAL_STEPS)?;
        return Ok(decimal(base.pow(exponent)));
    }
    if let (Number::Int(_), Number::Int(times), Some(base)) = (base_number, exponent_number, base.as_deref())
        && let Some(power) = whole_power(base, times)
    {
        let widened = match (exponent.as_deref(), &power) {
            (Some(Bson::Int64(_)), Bson::Int32(power)) => Bson::Int64(i64::from(*power)),
            _ => power,
        };
        return Ok(Some(Cow::Owned(widened)));
    }
    let power = pxfm::f_pow(base_number.to_double(), exponent_number.to_double());
    Ok(Some(Cow::Owned(double(power))))
}

/// An integer power by squaring, if the result is an integer that fits an int64.
fn whole_power(base: &Bson, mut times: i64) -> Option<Bson> {
    let parity = times.rem_euclid(2);
    match (Number::of(base)?.to_integer()?, times) {
        // These bases have integer powers with any exponent.
        (0 | 1, _) | (-1, _) if times != 0 => times = if parity == 0 { 2 } else { 1 },
        (_, 0..=63) => {}
        _ => return None,
    }
    let mut power = match base {
        Bson::Int64(_) => Bson::Int64(1),
        _ => Bson::Int32(1),
    };
    let mut square = base.clone();
    while times > 0 {
        if times % 2 == 1 {
            power = multiply(&power, &square)?;
        }
        times /= 2;
        if times > 0 {
            square = multiply(&square, &square)?;
        }
    }
    Some(power)
}

/// Two numbers, or the error for the one that isn't numeric.
pub(super) fn numbers(
    values: [&Value<'_>; 2],
    operator: &str,
    roles: [&str; 2],
    codes: [i32; 2],
) -> Result<[Number; 2], DocumentError> {
    let read = |index: usize| {
        number(values[index]).ok_or_else(|| {
            DocumentError::location(
                codes[index],
                format!("{operator}'s {} must be numeric, not {}", roles[index], type_of(values[index])),
            )
        })
    };
    Ok([read(0)?, read(1)?])
}

/// Both as decimals, if one of them is.
pub(super) fn as_decimals(a: Number, b: Number) -> Option<[Decimal; 2]> {
    let is_decimal = |number| matches!(number, Number::Decimal(_));
    (is_decimal(a) || is_decimal(b)).then(|| [a.to_decimal(), b.to_decimal()])
}

pub(super) fn decimal<'v>(value: Decimal) -> Value<'v> {
    Some(Cow::Owned(Bson::Decimal128(value.to_bson())))
}
