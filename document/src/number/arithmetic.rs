//! Arithmetic on numbers of all types: the result has the wider type of the two, and int32 widens to int64 instead of
//! overflowing.
//!
//! What happens past an int64 depends on the caller. `$inc` and `$mul` fail: [`add`] and [`multiply`] return None.
//! Expressions continue with doubles: the functions called `_widening`.

use bson::Bson;

use super::{Decimal, Number, double};

/// The sum of two numbers; None if both are integers and the sum exceeds an int64, or if a value isn't numeric, which
/// callers have checked.
pub(crate) fn add(a: &Bson, b: &Bson) -> Option<Bson> {
    combine(a, b, i64::checked_add, |a, b| a + b, Decimal::add)
}

/// The product of two numbers; None as in [`add`].
pub(crate) fn multiply(a: &Bson, b: &Bson) -> Option<Bson> {
    combine(a, b, i64::checked_mul, |a, b| a * b, Decimal::multiply)
}

/// The sum of two numbers, a double if integers exceed an int64. None if a value isn't numeric.
pub(crate) fn add_widening(a: &Bson, b: &Bson) -> Option<Bson> {
    add(a, b).or_else(|| in_doubles(a, b, |a, b| a + b))
}

/// The difference of two numbers; see [`add_widening`].
pub(crate) fn subtract_widening(a: &Bson, b: &Bson) -> Option<Bson> {
    combine(a, b, i64::checked_sub, |a, b| a - b, Decimal::subtract)
        .or_else(|| in_doubles(a, b, |a, b| a - b))
}

/// The product of two numbers; see [`add_widening`].
pub(crate) fn multiply_widening(a: &Bson, b: &Bson) -> Option<Bson> {
    multiply(a, b).or_else(|| in_doubles(a, b, |a, b| a * b))
}

/// The quotient of two numbers: a decimal if one of them is, otherwise a double, also for integers. Division by zero is
/// an infinity or NaN, which callers can reject beforehand. None if an operand is not a number.
pub(crate) fn divide(a: &Bson, b: &Bson) -> Option<Bson> {
    Some(match (Number::of(a)?, Number::of(b)?) {
        (a @ Number::Decimal(_), b) | (a, b @ Number::Decimal(_)) => {
            Bson::Decimal128(a.to_decimal().divide(b.to_decimal()).to_bson())
        }
        (a, b) => double(a.to_double() / b.to_double()),
    })
}

/// The remainder of a truncated division, with the sign of `a`. None for an integer divided by zero and if a value
/// isn't numeric.
pub(crate) fn remainder(a: &Bson, b: &Bson) -> Option<Bson> {
    // For the only quotient that overflows, the remainder is zero, as for all divisions by -1.
    let integers = |a: i64, b: i64| if b == -1 { Some(0) } else { a.checked_rem(b) };
    combine(a, b, integers, |a, b| a % b, Decimal::remainder)
}

/// Computes in the wider type of the two, with the function for that type.
fn combine(
    a: &Bson,
    b: &Bson,
    integers: impl Fn(i64, i64) -> Option<i64>,
    doubles: impl Fn(f64, f64) -> f64,
    decimals: impl Fn(Decimal, Decimal) -> Decimal,
) -> Option<Bson> {
    Some(match (Number::of(a)?, Number::of(b)?) {
        (Number::Int(x), Number::Int(y)) => {
            let result = integers(x, y)?;
            match (a, b, i32::try_from(result)) {
                (Bson::Int32(_), Bson::Int32(_), Ok(result)) => Bson::Int32(result),
                _ => Bson::Int64(result),
            }
        }
        (a @ Number::Decimal(_), b) | (a, b @ Number::Decimal(_)) => {
            Bson::Decimal128(decimals(a.to_decimal(), b.to_decimal()).to_bson())
        }
        (a, b) => double(doubles(a.to_double(), b.to_double())),
    })
}

fn in_doubles(a: &Bson, b: &Bson, operation: impl Fn(f64, f64) -> f64) -> Option<Bson> {
    Some(double(operation(Number::of(a)?.to_double(), Number::of(b)?.to_double())))
}

#[cfg(test)]
mod tests {
    use std::str::FromStr;

    use bson::Decimal128;

    use super::*;

    fn decimal(text: &str) -> Bson {
        Bson::Decimal128(Decimal128::from_str(text).unwrap())
    }

    #[test]
    fn integers_widen_and_then_stop() {
        let max = Bson::Int32(i32::MAX);
        assert_eq!(add(&max, &Bson::Int32(1)), Some(Bson::Int64(1 << 31)));
        assert_eq!(add(&Bson::Int32(2), &Bson::Int32(3)), Some(Bson::Int32(5)));
        assert_eq!(add(&Bson::Int64(2), &Bson::Int32(3)), Some(Bson::Int64(5)));
        assert_eq!(add(&Bson::Int64(i64::MAX), &Bson::Int32(1)), None);
        assert_eq!(add(&Bson::Int64(i64::MIN), &Bson::Int64(-1)), None);
    }

    #[test]
    fn doubles_take_over_integers_and_decimals_both() {
        assert_eq!(add(&Bson::Int32(2), &Bson::Double(0.5)), Some(Bson::Double(2.5)));
        assert_eq!(
            add(&Bson::Int64(i64::MAX), &Bson::Double(1.0)),
            Some(Bson::Double(9_223_372_036_854_775_808.0))
        );
        assert_eq!(add(&decimal("1"), &Bson::Double(0.1)), Some(decimal("1.100000000000000")));
        assert_eq!(add(&Bson::Int64(i64::MAX), &decimal("1")), Some(decimal("9223372036854775808")));
    }

    #[test]
    fn products_quotients_and_remainders_take_the_widest_type() {
        let int = Bson::Int32;
        let long = Bson::Int64;
        let double = Bson::Double;
        assert_eq!(multiply(&int(1 << 20), &int(1 << 20)), Some(long(1 << 40)));
        assert_eq!(multiply(&long(i64::MAX), &int(2)), None);
        assert_eq!(multiply(&int(3), &decimal("0.10")), Some(decimal("0.30")));
        assert_eq!(multiply_widening(&long(1 << 62), &int(2)), Some(double(2f64.powi(63))));
        assert_eq!(add_widening(&long(i64::MAX), &int(1)), Some(double(2f64.powi(63))));
        assert_eq!(subtract_widening(&long(i64::MIN), &long(1)), Some(double(-(2f64.powi(63)))));
        assert_eq!(subtract_widening(&int(i32::MIN), &int(1)), Some(long(i64::from(i32::MIN) - 1)));
        assert_eq!(subtract_widening(&int(1), &Bson::Null), None);
        assert_eq!(divide(&int(1), &long(4)), Some(double(0.25)));
        assert_eq!(divide(&int(1), &decimal("3")), Some(decimal("0.3333333333333333333333333333333333")));
        assert_eq!(remainder(&int(-7), &int(3)), Some(int(-1)));
        assert_eq!(remainder(&long(i64::MIN), &int(-1)), Some(long(0)));
        assert_eq!(remainder(&int(7), &int(0)), None);
        assert_eq!(remainder(&int(7), &double(2.5)), Some(double(2.0)));
        assert_eq!(remainder(&decimal("7.5"), &int(2)), Some(decimal("1.5")));
    }

    /// Processors differ in the sign of NaN, members must not.
    #[test]
    fn not_a_number_has_one_pattern() {
        let infinity = Bson::Double(f64::INFINITY);
        for result in [subtract_widening(&infinity, &infinity), add(&Bson::Double(-f64::NAN), &infinity)] {
            let Some(Bson::Double(result)) = result else { panic!("doubles give a double") };
            assert_eq!(result.to_bits(), 0x7FF8_0000_0000_0000);
        }
    }
}
