//! The functions of `$setWindowFields`.

use bson::{Bson, Document};

use super::{
    bounds::{Bound, Bounds},
    carried::Carried,
    covariance::Covariance,
    moving_average::{MovingAverage, Weight},
    parse::SortBy,
    rank::Ranking,
    slope::{Area, Slope, point},
};
use crate::{
    DocumentError, Variables,
    accumulator::{Accumulator, AccumulatorState, Sliding},
    compare::type_name,
    expression::Expression,
    number::Number,
    pipeline::{
        specification::Specification,
        stages::Scope,
        time_unit::{millis, parse_unit},
    },
    raw::Row,
};

/// The definition of a computed field.
pub(super) enum Function {
    /// A function of the rows in a window.
    Frame(Box<Gather>, Bounds),
    /// The position of a row in the order.
    Rank(Ranking),
    /// `$linearFill`.
    Interpolation(Expression),
}

/// The function of a window.
pub(super) enum Gather {
    /// An accumulator of `$group`.
    Accumulator(Accumulator),
    /// `$shift`, whose window is one row: an expression, and the default if that row or its value doesn't exist.
    Shift(Expression, Bson),
    /// `$derivative`, with the milliseconds of its unit.
    Slope(Expression, Option<i64>),
    /// `$integral`, with the milliseconds of its unit.
    Area(Expression, Option<i64>),
    /// `$expMovingAvg`.
    MovingAverage(Expression, Weight),
    /// `$locf`.
    Carried(Expression),
    /// `$covariancePop`, or with true `$covarianceSamp`.
    Covariance(Expression, bool),
}

impl Gather {
    /// The input from a row with the sort value `order`.
    pub(super) fn input(&self, row: &Row<'_>, order: &Bson) -> Result<Option<Bson>, DocumentError> {
        match self {
            Self::Accumulator(accumulator) => accumulator.input(row)?.decode_optional(),
            Self::Shift(expression, _)
            | Self::MovingAverage(expression, _)
            | Self::Carried(expression)
            | Self::Covariance(expression, _) => expression.of_row(row)?.decode_optional(),
            Self::Slope(expression, _) | Self::Area(expression, _) => {
                Ok(Some(point(order, expression.of_row(row)?.decode_optional()?)))
            }
        }
    }

    /// Begins to gather.
    pub(super) fn start(&self, variables: &Variables) -> Result<Box<dyn AccumulatorState>, DocumentError> {
        Ok(match self {
            Self::Accumulator(accumulator) => accumulator.start(&Document::new(), variables)?,
            Self::Shift(_, default) => Box::new(Carried::one_row(default.clone())),
            Self::Slope(_, unit) => Box::new(Slope::new(*unit)),
            Self::Area(_, unit) => Box::new(Area::new(*unit)),
            Self::MovingAverage(_, weight) => Box::new(MovingAverage::new(*weight)),
            Self::Carried(_) => Box::new(Carried::last_value()),
            Self::Covariance(_, sample) => Box::new(Covariance::new(*sample)),
        })
    }

    /// Converts the accumulated value of a sliding window to the returned one.
    pub(super) fn shown(&self, value: Bson) -> Bson {
        match self {
            Self::Accumulator(accumulator) => accumulator.in_window(value),
            _ => value,
        }
    }

    /// The state for a sliding window; `None` if [`Gather::start`] suffices.
    pub(super) fn slide(&self, variables: &Variables) -> Result<Option<Box<dyn Sliding>>, DocumentError> {
        match self {
            Self::Accumulator(accumulator) => accumulator.slide(variables),
            _ => Ok(None),
        }
    }
}

/// Names of functions that aren't accumulators.
const OWN: [&str; 11] = [
    "$rank",
    "$denseRank",
    "$documentNumber",
    "$shift",
    "$derivative",
    "$integral",
    "$expMovingAvg",
    "$linearFill",
    "$locf",
    "$covariancePop",
    "$covarianceSamp",
];

/// Those that return a row's position.
const RANKS: [&str; 3] = ["$rank", "$denseRank", "$documentNumber"];

impl Function {
    /// Parses `{$function: argument, window: ...}`.
    pub(super) fn parse(
        specification: &Bson,
        sort_by: &SortBy<'_>,
        scope: &Scope<'_>,
    ) -> Result<Self, DocumentError> {
        let Bson::Document(fields) = specification else {
            return Err(failed(format!(
                "a window function must be an object, not {}",
                type_name(specification)
            )));
        };
        let first = fields.keys().find(|name| name.starts_with('$'));
        if fields.len() > 1 && first.is_some_and(|name| RANKS.contains(&name.as_str())) {
            return Err(DocumentError::location(
                5371601,
                "Rank style window functions take no other arguments",
            ));
        }
        let is_function = |name: &str| OWN.contains(&name) || Accumulator::is_window_function(name);
        let mut function = None;
        let mut window = None;
        for (name, value) in fields {
            match name.as_str() {
                "window" => window = Some(value),
                name if !name.starts_with('$') && function.is_none() => {
                    return Err(failed(format!("Expected a $-prefixed window function, {name}")));
                }
                name if name.starts_with('$') && !is_function(name) => {
                    return Err(failed(format!("Unrecognized window function, {name}")));
                }
                name if function.is_none() => function = Some((name, value)),
                name => return Err(failed(format!("Window function found an unknown argument: {name}"))),
            }
        }
        let Some((name, argument)) = function else {
            return Err(failed("Expected a $-prefixed window function".to_owned()));
        };
        if name == "$count" && !argument.as_document().is_some_and(bson::Document::is_empty) {
            return Err(failed("$count only accepts an empty object as input".to_owned()));
        }
        let reader = Reader { name, sort_by, scope };
        if !reader.takes_window() && window.is_some() {
            return Err(failed(format!("'window' field is not allowed in {name}")));
        }
        let bounds = window.map(|window| Bounds::parse(window, sort_by, scope)).transpose()?;
        reader.function(argument, bounds)
    }
}

fn failed(text: String) -> DocumentError {
    DocumentError::failed_to_parse(text)
}

struct Reader<'a> {
    name: &'a str,
    sort_by: &'a SortBy<'a>,
    scope: &'a Scope<'a>,
}

impl Reader<'_> {
    fn takes_window(&self) -> bool {
        !["$shift", "$expMovingAvg", "$linearFill", "$locf"].contains(&self.name)
    }

    fn function(&self, argument: &Bson, bounds: Option<Bounds>) -> Result<Function, DocumentError> {
        let name = self.name;
        let gather = match name {
            "$rank" => return self.rank(argument, Ranking::WithGaps),
            "$denseRank" => return self.rank(argument, Ranking::Dense),
            "$documentNumber" => return self.rank(argument, Ranking::Number),
            "$shift" => return self.shift(argument),
            "$linearFill" => {
                if !self.sort_by.is_single() {
                    return Err(DocumentError::location(
                        605001,
                        "$linearFill must be specified with a top level sortBy expression with exactly one element",
                    ));
                }
                return Ok(Function::Interpolation(self.expression(argument)?));
            }
            "$locf" => {
                return Ok(Function::Frame(
                    Box::new(Gather::Carried(self.expression(argument)?)),
                    Bounds::SO_FAR,
                ));
            }
            "$expMovingAvg" => return self.moving_average(argument),
            "$derivative" | "$integral" => {
                let (input, unit) = self.over_time(argument)?;
                if name == "$integral" {
                    Gather::Area(input, unit)
                } else if bounds.is_none() {
                    return Err(failed("$derivative requires explicit window bounds".to_owned()));
                } else {
                    Gather::Slope(input, unit)
                }
            }
            "$covariancePop" | "$covarianceSamp" => {
                Gather::Covariance(self.expression(argument)?, name == "$covarianceSamp")
            }
            _ => {
                // An array is one value here, and no list of arguments.
                let listed = argument.as_array().map(|_| Bson::Array(vec![argument.clone()]));
                Gather::Accumulator(Accumulator::parse(
                    name,
                    listed.as_ref().unwrap_or(argument),
                    self.scope.variables,
                )?)
            }
        };
        Ok(Function::Frame(Box::new(gather), bounds.unwrap_or(Bounds::ALL)))
    }

    fn expression(&self, expression: &Bson) -> Result<Expression, DocumentError> {
        Expression::parse(expression, self.scope.variables)
    }

    fn rank(&self, argument: &Bson, ranking: Ranking) -> Result<Function, DocumentError> {
        let name = self.name;
        if !matches!(argument, Bson::Document(fields) if fields.is_empty()) {
            return Err(DocumentError::location(
                5371603,
                format!("{name} must be specified with '{{}}' as the value"),
            ));
        }
        if !self.sort_by.is_single() {
            return Err(DocumentError::location(
                5371602,
                format!(
                    "{name} must be specified with a top level sortBy expression with exactly one element"
                ),
            ));
        }
        Ok(Function::Rank(ranking))
    }

    fn shift(&self, argument: &Bson) -> Result<Function, DocumentError> {
        let fields = Specification::new("$shift", argument, &["output", "by", "default"])
            .map_err(|error| failed(error.message))?;
        let (Some(output), Some(by)) = (fields.get("output"), fields.get("by")) else {
            return Err(failed("$shift requires 'output' and 'by' as an integer value".to_owned()));
        };
        if !self.sort_by.is_given() {
            return Err(failed("$shift requires a sortBy".to_owned()));
        }
        let by = Number::of(by)
            .and_then(Number::to_integer)
            .filter(|by| i32::try_from(*by).is_ok())
            .ok_or_else(|| failed("'$shift:by' field must be an integer".to_owned()))?;
        let default = fields.get("default").unwrap_or(&Bson::Null);
        let default = Expression::constant("the default of $shift", default, self.scope.variables)?;
        let bounds = Bounds::Documents(Bound::At(by), Bound::At(by));
        Ok(Function::Frame(Box::new(Gather::Shift(self.expression(output)?, default)), bounds))
    }

    /// `{input, unit}` of `$derivative` and `$integral`, the unit in milliseconds.
    fn over_time(&self, argument: &Bson) -> Result<(Expression, Option<i64>), DocumentError> {
        let name = self.name;
        let fields =
            Specification::new(name, argument, &["input", "unit"]).map_err(|error| failed(error.message))?;
        let Some(input) = fields.get("input") else {
            return Err(failed(format!("{name} requires an 'input' expression")));
        };
        if !self.sort_by.is_single() {
            return Err(failed(format!("{name} requires a sortBy of a single field")));
        }
        let unit = fields.text("unit").map_err(|error| failed(error.message))?;
        let unit = unit.map(parse_unit).transpose()?;
        let unit = unit
            .map(|unit| {
                millis(unit).ok_or_else(|| DocumentError::location(5490710, "unit must be 'week' or smaller"))
            })
            .transpose()?;
        Ok((self.expression(input)?, unit))
    }

    fn moving_average(&self, argument: &Bson) -> Result<Function, DocumentError> {
        let fields = Specification::new(self.name, argument, &["input", "N", "alpha"])
            .map_err(|error| failed(error.message))?;
        let wrong = || {
            failed(
                "$expMovingAvg must have exactly one argument for 'input' and one of 'N' and 'alpha'"
                    .to_owned(),
            )
        };
        let input = fields.get("input").ok_or_else(wrong)?;
        if !self.sort_by.is_given() {
            return Err(failed("$expMovingAvg requires an explicit 'sortBy'".to_owned()));
        }
        let weight = match (fields.get("N"), fields.get("alpha")) {
            (Some(rows), None) => Weight::of_rows(rows)?,
            (None, Some(alpha)) => Weight::of_alpha(alpha)?,
            _ => return Err(wrong()),
        };
        Ok(Function::Frame(Box::new(Gather::MovingAverage(self.expression(input)?, weight)), Bounds::SO_FAR))
    }
}
