//! The syntax of `$densify`.

use std::mem::discriminant;

use bson::{Bson, Document};

use crate::{
    DocumentError,
    calendar::Unit,
    compare::{compare, type_name},
    number::{self, Number},
    pipeline::{
        plain_path::PlainPath,
        specification::Specification,
        time_unit::{add, parse_unit},
    },
};

/// Adds documents where a sequence of values has gaps.
pub(in crate::pipeline) struct Densify {
    pub(super) field: PlainPath,
    pub(super) partitions: Vec<PlainPath>,
    pub(super) step: Step,
    pub(super) range: Range,
}

/// The distance of consecutive values.
pub(super) enum Step {
    Number(Bson),
    Time(i64, Unit),
}

/// The range without gaps.
#[derive(Clone)]
pub(super) enum Range {
    /// The minimum and the maximum of all documents.
    Full,
    /// Those of each partition.
    Partition,
    /// From the first to before the second.
    Bounds(Box<[Bson; 2]>),
}

impl Step {
    /// The value after `last`. Months are added to `last`, as in MongoDB: a day that a short month has truncated isn't
    /// restored.
    pub(super) fn next(&self, last: &Bson) -> Result<Bson, DocumentError> {
        match (self, last) {
            (Self::Time(amount, unit), Bson::DateTime(last)) => {
                Ok(Bson::DateTime(add(*last, *amount, *unit)?))
            }
            (Self::Number(step), _) => number::add_widening(last, step).ok_or_else(no_next),
            _ => Err(no_next()),
        }
    }

    /// Whether `value` can be part of a sequence with these steps.
    pub(super) fn check(&self, value: &Bson) -> Result<(), DocumentError> {
        match (self, value) {
            (Self::Time(..), Bson::DateTime(_)) => Ok(()),
            (Self::Number(_), Bson::DateTime(_)) => {
                Err(wrong(6053600, "$densify found a date, which requires a 'unit' for the step"))
            }
            (_, value) if Number::of(value).is_none() => {
                Err(wrong(5733201, "Densify field type must be numeric or a date"))
            }
            (Self::Number(_), _) => Ok(()),
            (Self::Time(..), _) => {
                Err(wrong(6053600, "$densify found a number, for which the step must not have a 'unit'"))
            }
        }
    }
}

fn no_next() -> DocumentError {
    DocumentError::overflow("$densify found a value without a successor")
}

fn wrong(code: i32, text: &str) -> DocumentError {
    DocumentError::location(code, text)
}

impl Densify {
    pub(super) fn parse(argument: &Bson) -> Result<Self, DocumentError> {
        let stage = Specification::new("$densify", argument, &["field", "partitionByFields", "range"])?;
        let field = stage.require("field").and(stage.text("field"))?.unwrap_or_default();
        let field = PlainPath::parse(field)?;
        let mut partitions = Vec::new();
        for partition in stage.array("partitionByFields")?.unwrap_or_default() {
            let Bson::String(partition) = partition else {
                return Err(stage.wrong_type("partitionByFields", partition, "string"));
            };
            let within = |inner: &str, outer: &str| {
                inner.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
            };
            if within(partition, field.text()) {
                return Err(wrong(
                    8993000,
                    "BSON field '$densify.partitionByFields' contains the field that is being densified",
                ));
            }
            if within(field.text(), partition) {
                return Err(wrong(
                    9554500,
                    "The field that is being densified contains the BSON field '$densify.partitionByFields'",
                ));
            }
            partitions.push(PlainPath::parse(partition)?);
        }
        let range = stage.require("range")?;
        let Bson::Document(range) = range else { return Err(stage.wrong_type("range", range, "object")) };
        let range = Specification::of("$densify.range", range, &["step", "unit", "bounds"])?;
        let step = range.require("step")?;
        let bounds = range.require("bounds")?;
        let unit = range.text("unit")?.map(parse_unit).transpose()?;
        let step = parse_step(step, unit)?;
        let range = parse_range(bounds, &step, !partitions.is_empty())?;
        Ok(Self { field, partitions, step, range })
    }
}

fn parse_step(step: &Bson, unit: Option<Unit>) -> Result<Step, DocumentError> {
    let number = Number::of(step).ok_or_else(|| {
        DocumentError::type_mismatch(format!(
            "BSON field '$densify.range.step' is the wrong type '{}', expected types '[int, decimal, double, long']",
            type_name(step)
        ))
    })?;
    if number.is_nan() || compare(step, &Bson::Int32(0)).is_le() {
        return Err(wrong(
            5733401,
            "the step parameter in a range statement must be a strictly positive numeric value",
        ));
    }
    match unit {
        None => Ok(Step::Number(step.clone())),
        Some(unit) => number.to_integer().map(|amount| Step::Time(amount, unit)).ok_or_else(|| {
            wrong(
                6586400,
                "The step parameter in a range statement must be a whole number when densifying a date range",
            )
        }),
    }
}

fn parse_range(bounds: &Bson, step: &Step, partitioned: bool) -> Result<Range, DocumentError> {
    match bounds {
        Bson::String(text) if text == "full" => Ok(Range::Full),
        Bson::String(text) if text == "partition" => match partitioned {
            true => Ok(Range::Partition),
            false => Err(wrong(
                5733408,
                "one may not specify the bounds as 'partition' without specifying a non-empty array of partitionByFields. You \
                 may have meant to specify 'full' bounds.",
            )),
        },
        Bson::Array(values) => {
            let [lower, upper] = values.as_slice() else {
                return Err(wrong(
                    5733403,
                    "a bounding array in a range statement must have exactly two elements",
                ));
            };
            check_bounds(lower, upper, step)?;
            Ok(Range::Bounds(Box::new([lower.clone(), upper.clone()])))
        }
        Bson::String(_) => Err(wrong(5946802, "Bounds string must either be 'full' or 'partition'")),
        _ => Err(wrong(
            5733404,
            "the bounds in a range statement must be the string 'full', 'partition', or an ascending array of two numbers or \
             two dates",
        )),
    }
}

/// Whether `step` leads from `lower` to `upper`.
fn check_bounds(lower: &Bson, upper: &Bson, step: &Step) -> Result<(), DocumentError> {
    let mixed = "a bounding array must contain either both dates or both numeric types";
    if compare(lower, upper).is_gt() {
        return Err(wrong(
            5733402,
            "a bounding array must be an ascending array of either two dates or two numbers",
        ));
    }
    match (lower, upper, step) {
        (Bson::DateTime(_), Bson::DateTime(_), Step::Time(..)) => Ok(()),
        (Bson::DateTime(_), Bson::DateTime(_), _) => {
            Err(wrong(5733410, "a bounding array of dates must specify a unit"))
        }
        (Bson::DateTime(_), ..) => Err(wrong(5733405, mixed)),
        _ if Number::of(lower).is_none() => Err(wrong(5946800, "Explicit bounds must be numeric or dates")),
        (_, _, Step::Time(..)) => Err(wrong(5733409, "numeric bounds may not have unit parameter")),
        _ if Number::of(upper).is_none() => Err(wrong(5733406, mixed)),
        (_, _, Step::Number(step)) => {
            if [lower, upper].iter().any(|bound| discriminant(*bound) != discriminant(step)) {
                return Err(wrong(5876900, "Upper bound, lower bound, and step must all have the same type"));
            }
            Ok(())
        }
    }
}

/// The values of the partition fields.
pub(super) fn partition_values(partitions: &[PlainPath], row: &Document) -> Vec<Option<Bson>> {
    partitions.iter().map(|place| place.get(row).cloned()).collect()
}
