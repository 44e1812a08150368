//! Parses accumulators.

use bson::{Bson, Document};

use super::{
    Accumulator, LateSetting, Settings,
    definition::{self, Definition, Form},
    input::Input,
};
use crate::{
    DocumentError, Sort, Variables, compare::type_name, expression::Expression, number::Number,
    path::UsedFields,
};

/// Parses `{$operator: argument}`.
pub(super) fn parse(
    operator: &str,
    argument: &Bson,
    variables: &Variables,
) -> Result<Accumulator, DocumentError> {
    if operator == "$accumulator" {
        return Err(DocumentError::location(
            15952,
            "$accumulator is not supported: Coffer runs no JavaScript",
        ));
    }
    let Some(definition) = definition::find(operator) else {
        return Err(DocumentError::location(15952, format!("unknown group operator '{operator}'")));
    };
    let reader = Reader { definition, variables };
    match definition.form {
        _ if argument.as_array().is_some_and(|arguments| arguments.len() != 1) => {
            Err(DocumentError::location(40237, format!("The {operator} accumulator is a unary operator")))
        }
        Form::Single => reader.single(argument),
        Form::Nothing => match argument {
            Bson::Document(fields) if fields.is_empty() => Ok(reader.accumulator(Input::Nothing)),
            _ => Err(DocumentError::type_mismatch(format!(
                "{operator} takes no arguments, i.e. {operator}:{{}}"
            ))),
        },
        Form::Many => reader.many(argument),
        Form::Ranked | Form::RankedMany => reader.ranked(argument),
        Form::Median | Form::Percentile => reader.percentile(argument),
    }
}

/// `n`, which must be a positive integer.
pub(super) fn count(value: Option<&Bson>) -> Result<usize, DocumentError> {
    let number = value.and_then(Number::of).ok_or_else(|| {
        DocumentError::location(
            5787902,
            format!(
                "Value for 'n' must be of integral type, but found {}",
                value.map_or("missing", type_name)
            ),
        )
    })?;
    let whole = number.to_integer().ok_or_else(|| {
        DocumentError::location(5787903, "Value for 'n' must be an integer that fits 64 bits")
    })?;
    if whole <= 0 {
        return Err(DocumentError::location(5787908, "'n' must be greater than 0"));
    }
    Ok(usize::try_from(whole).unwrap_or(usize::MAX))
}

struct Reader<'a> {
    definition: &'static Definition,
    variables: &'a Variables,
}

impl Reader<'_> {
    fn accumulator(&self, input: Input) -> Accumulator {
        let settings = Settings { collation: self.variables.collation().clone(), ..Settings::default() };
        Accumulator { definition: self.definition, input, settings, late: None }
    }

    fn expression(&self, expression: &Bson) -> Result<Expression, DocumentError> {
        Expression::parse(expression, self.variables)
    }

    fn single(&self, argument: &Bson) -> Result<Accumulator, DocumentError> {
        let argument = argument.as_array().and_then(|list| list.first()).unwrap_or(argument);
        Ok(self.accumulator(Input::Value(self.expression(argument)?)))
    }

    /// `{input, n}`.
    fn many(&self, argument: &Bson) -> Result<Accumulator, DocumentError> {
        let name = self.definition.name;
        let not_an_object = if matches!(name, "$firstN" | "$lastN") { 5787801 } else { 5787900 };
        let fields = self.fields(argument, not_an_object, &["input", "n"], 5787901)?;
        let count = required(fields, "n", name, 5787906)?;
        let input = required(fields, "input", name, 5787907)?;
        self.counted(Input::Value(self.expression(input)?), count)
    }

    /// `{output, sortBy}`, with or without `n`.
    fn ranked(&self, argument: &Bson) -> Result<Accumulator, DocumentError> {
        let name = self.definition.name;
        let many = self.definition.form == Form::RankedMany;
        let known: &[&str] = if many { &["output", "sortBy", "n"] } else { &["output", "sortBy"] };
        let fields = self.fields(argument, 5788001, known, 5788002)?;
        let count = if many { Some(required(fields, "n", name, 5788003)?) } else { None };
        let output = self.expression(required(fields, "output", name, 5788004)?)?;
        let sort = match required(fields, "sortBy", name, 5788005)? {
            Bson::Document(sort) if sort.is_empty() => {
                return Err(DocumentError::location(
                    9657900,
                    format!("the 'sortBy' of {name} must name a field"),
                ));
            }
            Bson::Document(sort) => Sort::parse_in(sort, self.variables)?,
            other => {
                return Err(DocumentError::location(
                    10065,
                    format!("the 'sortBy' of {name} must be an object, not {}", type_name(other)),
                ));
            }
        };
        let input = Input::Ranked(sort, output);
        match count {
            Some(count) => self.counted(input, count),
            None => Ok(self.accumulator(input)),
        }
    }

    /// With an `n`: computed now, or per group if it reads the group's fields or the variables of a join.
    fn counted(&self, input: Input, n: &Bson) -> Result<Accumulator, DocumentError> {
        let expression = self.expression(n)?;
        let mut accumulator = self.accumulator(input);
        if !UsedFields::of_expression(n).is_empty() {
            accumulator.late = Some(LateSetting::CountOfGroup(expression));
        } else if self.variables.awaits_value(n) {
            accumulator.late = Some(LateSetting::Count(expression));
        } else {
            accumulator.settings.count =
                count(expression.evaluate(&Document::new(), self.variables)?.as_ref())?;
        }
        Ok(accumulator)
    }

    /// `{input, method}`, with or without `p`.
    fn percentile(&self, argument: &Bson) -> Result<Accumulator, DocumentError> {
        let name = self.definition.name;
        let several = self.definition.form == Form::Percentile;
        let known: &[&str] = if several { &["input", "p", "method"] } else { &["input", "method"] };
        let not_an_object = if several { 7429703 } else { 7436100 };
        let fields = self.fields(argument, not_an_object, known, 40415)?;
        let input = self.expression(required(fields, "input", name, 40414)?)?;
        let method = required(fields, "method", name, 40414)?;
        match method {
            Bson::String(method) if method == "approximate" => {}
            Bson::String(_) => {
                return Err(DocumentError::bad_value(format!(
                    "Currently only 'approximate' can be used as the 'method' of {name}"
                )));
            }
            other => {
                return Err(DocumentError::type_mismatch(format!(
                    "the 'method' of {name} must be a string, not {}",
                    type_name(other)
                )));
            }
        }
        let mut accumulator = self.accumulator(Input::Value(input));
        if several {
            let parts = required(fields, "p", name, 40414)?;
            if !UsedFields::of_expression(parts).is_empty() {
                return Err(wrong_parts(7750300));
            }
            let expression = self.expression(parts)?;
            if self.variables.awaits_value(parts) {
                accumulator.late = Some(LateSetting::Percentiles(expression));
            } else {
                accumulator.settings.percentiles =
                    percentiles(expression.evaluate(&Document::new(), self.variables)?.as_ref())?;
            }
        }
        Ok(accumulator)
    }

    /// The named arguments, only those in `known`.
    fn fields<'b>(
        &self,
        argument: &'b Bson,
        not_an_object: i32,
        known: &[&str],
        unknown: i32,
    ) -> Result<&'b Document, DocumentError> {
        let name = self.definition.name;
        let Bson::Document(fields) = argument else {
            return Err(DocumentError::location(
                not_an_object,
                format!("specification must be an object; found {name} of type {}", type_name(argument)),
            ));
        };
        match fields.keys().find(|field| !known.contains(&field.as_str())) {
            Some(field) => Err(DocumentError::location(
                unknown,
                format!("Unknown argument for '{name}' operator: {field}"),
            )),
            None => Ok(fields),
        }
    }
}

fn required<'b>(fields: &'b Document, field: &str, name: &str, code: i32) -> Result<&'b Bson, DocumentError> {
    fields
        .get(field)
        .ok_or_else(|| DocumentError::location(code, format!("Missing value for '{field}' of {name}")))
}

fn wrong_parts(code: i32) -> DocumentError {
    DocumentError::location(
        code,
        "The $percentile 'p' field must be an array of constant values from the range [0.0, 1.0]",
    )
}

/// `p`: one or more numbers from 0 to 1.
pub(super) fn percentiles(value: Option<&Bson>) -> Result<Vec<f64>, DocumentError> {
    let Some(Bson::Array(values)) = value.filter(|value| **value != Bson::Array(Vec::new())) else {
        return Err(wrong_parts(7750301));
    };
    values
        .iter()
        .map(|value| {
            let number = Number::of(value).ok_or_else(|| wrong_parts(7750302))?.to_double();
            if (0.0..=1.0).contains(&number) { Ok(number) } else { Err(wrong_parts(7750303)) }
        })
        .collect()
}
