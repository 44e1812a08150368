//! `$sin`, `$cos`, `$tan`, their inverses, their hyperbolic forms, and the conversions between degrees and radians.
//!
//! All members compute the same bits because results are rounded correctly: see `logarithms`.

use std::{borrow::Cow, f64::consts::PI};

use super::{
    Arguments, MeteredOperator, Value,
    logarithms::{DECIMAL_STEPS, as_decimals, decimal, function, numbers},
};
use crate::{
    DocumentError,
    expression::{
        meter::Meter,
        value::{is_nullish, null, number},
    },
    number::{Decimal, Number, compare_numbers, double},
};

/// The operators of this family.
pub(super) const OPERATORS: &[MeteredOperator] = &[
    MeteredOperator {
        name: "$acos",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| within("$acos", &values[0], UNIT, meter, pxfm::f_acos, Decimal::acos),
    },
    MeteredOperator {
        name: "$acosh",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| {
            within("$acosh", &values[0], (1.0, f64::INFINITY), meter, pxfm::f_acosh, Decimal::acosh)
        },
    },
    MeteredOperator {
        name: "$asin",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| within("$asin", &values[0], UNIT, meter, pxfm::f_asin, Decimal::asin),
    },
    MeteredOperator {
        name: "$asinh",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| function("$asinh", &values[0], meter, pxfm::f_asinh, Decimal::asinh),
    },
    MeteredOperator {
        name: "$atan",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| function("$atan", &values[0], meter, pxfm::f_atan, Decimal::atan),
    },
    MeteredOperator {
        name: "$atan2",
        arguments: Arguments::Listed(2, 2),
        apply: |values, meter| arc_tangent(&values[0], &values[1], meter),
    },
    MeteredOperator {
        name: "$atanh",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| within("$atanh", &values[0], UNIT, meter, pxfm::f_atanh, Decimal::atanh),
    },
    MeteredOperator {
        name: "$cos",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| of_angle("$cos", &values[0], meter, pxfm::f_cos, Decimal::cos),
    },
    MeteredOperator {
        name: "$cosh",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| function("$cosh", &values[0], meter, pxfm::f_cosh, Decimal::cosh),
    },
    MeteredOperator {
        name: "$degreesToRadians",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| {
            function(
                "$degreesToRadians",
                &values[0],
                meter,
                |value| value * (PI / 180.0),
                |value| value.multiply(RADIANS_OF_A_DEGREE),
            )
        },
    },
    MeteredOperator {
        name: "$radiansToDegrees",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| {
            function(
                "$radiansToDegrees",
                &values[0],
                meter,
                |value| value * (180.0 / PI),
                |value| value.multiply(DEGREES_OF_A_RADIAN),
            )
        },
    },
    MeteredOperator {
        name: "$sin",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| of_angle("$sin", &values[0], meter, pxfm::f_sin, Decimal::sin),
    },
    MeteredOperator {
        name: "$sinh",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| function("$sinh", &values[0], meter, pxfm::f_sinh, Decimal::sinh),
    },
    MeteredOperator {
        name: "$tan",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| of_angle("$tan", &values[0], meter, pxfm::f_tan, Decimal::tan),
    },
    MeteredOperator {
        name: "$tanh",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| function("$tanh", &values[0], meter, pxfm::f_tanh, Decimal::tanh),
    },
];

const UNIT: (f64, f64) = (-1.0, 1.0);
const RADIANS_OF_A_DEGREE: Decimal = Decimal::Finite {
    negative: false,
    coefficient: 1_745_329_251_994_329_576_923_690_768_488_613,
    exponent: -35,
};
const DEGREES_OF_A_RADIAN: Decimal = Decimal::Finite {
    negative: false,
    coefficient: 5_729_577_951_308_232_087_679_815_481_410_517,
    exponent: -32,
};

/// A function defined on an interval.
fn within<'v>(
    name: &str,
    value: &Value<'_>,
    (least, greatest): (f64, f64),
    meter: &Meter,
    doubles: fn(f64) -> f64,
    decimals: fn(Decimal) -> Decimal,
) -> Result<Value<'v>, DocumentError> {
    let is_outside = match number(value) {
        None => false,
        Some(number) if number.is_nan() => false,
        Some(number) => {
            let compare = |bound| compare_numbers(number, Number::Double(bound));
            compare(least).is_lt() || compare(greatest).is_gt()
        }
    };
    if is_outside {
        return Err(DocumentError::location(
            50989,
            format!("cannot apply {name} to this number: it must be in [{least},{greatest}]"),
        ));
    }
    function(name, value, meter, doubles, decimals)
}

/// A function of an angle, which must be finite.
fn of_angle<'v>(
    name: &str,
    value: &Value<'_>,
    meter: &Meter,
    doubles: fn(f64) -> f64,
    decimals: fn(Decimal) -> Decimal,
) -> Result<Value<'v>, DocumentError> {
    match number(value) {
        Some(
            Number::Double(f64::INFINITY | f64::NEG_INFINITY) | Number::Decimal(Decimal::Infinite { .. }),
        ) => {
            return Err(DocumentError::location(
                50989,
                format!("cannot apply {name} to an infinity: the number must be in (-inf,inf)"),
            ));
        }
        // Reducing a large angle takes as many digits of pi as the angle has.
        Some(Number::Decimal(Decimal::Finite { exponent: exponent @ 1.., .. })) => {
            meter.work((exponent.unsigned_abs() as usize).pow(2))?;
        }
        _ => {}
    }
    function(name, value, meter, doubles, decimals)
}

fn arc_tangent<'v>(y: &Value<'_>, x: &Value<'_>, meter: &Meter) -> Result<Value<'v>, DocumentError> {
    if is_nullish(y) || is_nullish(x) {
        return Ok(null());
    }
    let [y, x] = numbers([y, x], "$atan2", ["first argument", "second argument"], [51044, 51045])?;
    if let Some([y, x]) = as_decimals(y, x) {
        meter.work(DECIMAL_STEPS)?;
        return Ok(decimal(y.atan2(x)));
    }
    Ok(Some(Cow::Owned(double(pxfm::f_atan2(y.to_double(), x.to_double())))))
}
