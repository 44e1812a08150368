//! Operators with named arguments, which distinguish an omitted argument from null.

use std::borrow::Cow;

use bson::Bson;

use super::{
    Value,
    environment::Environment,
    in_place::{Bindings, Shortcut, decode, encode, metered, shortcut},
    meter::Meter,
    node::Node,
    operators::Operator,
};
use crate::{
    DocumentError, ErrorCode,
    raw::{InPlace, RawValue},
};

/// The named arguments of an operator, with MongoDB's error codes.
pub(super) struct Form {
    /// The names, in the order in which the operator gets the values.
    pub(super) names: &'static [&'static str],
    /// Required arguments, each with the error if it is missing.
    pub(super) required: &'static [(&'static str, i32)],
    /// The error for an unknown name.
    pub(super) unknown: i32,
    /// The error if the argument isn't a document. If there is none, the value is the argument of the first name.
    pub(super) no_document: Option<i32>,
    /// Which of `onNull` and `onError` it supports.
    pub(super) fallbacks: &'static [&'static str],
}

/// The work of a regular expression, which doesn't depend on the text's size alone.
const PATTERN_STEPS: usize = 1_000;

/// A call with named arguments.
#[derive(Clone)]
pub(super) struct Call {
    operator: &'static Operator,
    /// Only operators with two required arguments have one.
    shortcut: Option<Shortcut>,
    /// None for an omitted argument.
    arguments: Vec<Option<Node>>,
    on_null: Option<Node>,
    on_error: Option<Node>,
    /// Its additional cost in steps.
    steps: usize,
}

/// What a call gives.
enum Outcome<'c> {
    Value(Bson),
    /// That of `onNull` or `onError`.
    Fallback(&'c Node),
}

impl Form {
    /// Parses a call of `operator`; `node` parses the expressions in it.
    pub(super) fn parse(
        &self,
        operator: &'static Operator,
        argument: &Bson,
        node: &mut dyn FnMut(&Bson) -> Result<Node, DocumentError>,
    ) -> Result<Call, DocumentError> {
        let name = operator.name;
        let mut call = Call {
            operator,
            shortcut: shortcut(name),
            arguments: vec![None; self.names.len()],
            on_null: None,
            on_error: None,
            steps: if name.starts_with("$regex") { PATTERN_STEPS } else { 0 },
        };
        let given = match (argument, self.no_document) {
            (Bson::Document(given), None)
                if given.keys().next().is_some_and(|name| name.starts_with('$')) =>
            {
                None
            }
            (Bson::Document(given), _) => Some(given),
            (_, None) => None,
            (_, Some(code)) => {
                return Err(DocumentError::location(
                    code,
                    format!("{name} only supports an object as its argument"),
                ));
            }
        };
        let Some(given) = given else {
            let only = match argument {
                Bson::Array(list) => match list.as_slice() {
                    [only] => only,
                    _ => {
                        return Err(DocumentError::location(
                            40536,
                            format!(
                                "{name} accepts exactly one argument if given an array, but was given {}",
                                list.len()
                            ),
                        ));
                    }
                },
                only => only,
            };
            call.arguments[0] = Some(node(only)?);
            return Ok(call);
        };
        for (argument, expression) in given {
            let slot = match self.names.iter().position(|known| known == argument) {
                Some(position) => &mut call.arguments[position],
                None if argument == "onNull" && self.fallbacks.contains(&"onNull") => &mut call.on_null,
                None if argument == "onError" && self.fallbacks.contains(&"onError") => &mut call.on_error,
                None => {
                    return Err(DocumentError::location(
                        self.unknown,
                        format!(
                            "{name} found an unknown argument: {argument}; it takes {}",
                            self.names.join(", ")
                        ),
                    ));
                }
            };
            *slot = Some(node(expression)?);
        }
        match self.required.iter().find(|(required, _)| !given.contains_key(required)) {
            Some((missing, code)) => {
                Err(DocumentError::location(*code, format!("Missing '{missing}' parameter to {name}")))
            }
            None => Ok(call),
        }
    }
}

impl Call {
    /// Whether all its arguments are constant.
    pub(super) fn is_constant(&self) -> bool {
        let fallbacks = [&self.on_null, &self.on_error];
        let mut given = self.arguments.iter().chain(fallbacks).flatten();
        given.all(|node| matches!(node, Node::Constant(_)))
    }

    /// Evaluates the call. The operator gets null for an argument whose value is missing, and None for an omitted one.
    /// If it returns None, its input was null.
    pub(super) fn evaluate<'e>(
        &'e self,
        environment: &Environment<'e, '_>,
    ) -> Result<Value<'e>, DocumentError> {
        let mut values = Vec::with_capacity(self.arguments.len());
        for argument in &self.arguments {
            values.push(match argument {
                Some(argument) => Some(argument.evaluate(environment)?.unwrap_or(Cow::Owned(Bson::Null))),
                None => None,
            });
        }
        match self.apply(&values, environment.meter())? {
            Outcome::Value(value) => Ok(Some(Cow::Owned(value))),
            Outcome::Fallback(node) => node.evaluate(environment),
        }
    }

    /// As [`Call::evaluate`].
    #[inline(never)]
    pub(super) fn in_place<'r>(&'r self, bindings: &Bindings<'r, '_>) -> InPlace<'r> {
        let mut values = Vec::new();
        if let (Some(shortcut), [Some(first), Some(second)]) = (self.shortcut, &self.arguments[..]) {
            let [first, second] =
                [first.in_place(bindings)?, second.in_place(bindings)?].map(RawValue::or_null);
            if let Ok(value) = shortcut(&[first, second], bindings.row) {
                return Ok(value);
            }
            values.extend([decode(first, bindings.row)?, decode(second, bindings.row)?]);
        }
        values.reserve_exact(self.arguments.len() - values.len());
        for argument in &self.arguments[values.len()..] {
            values.push(match argument {
                Some(argument) => Some(argument.decoded(bindings)?.unwrap_or(Cow::Owned(Bson::Null))),
                None => None,
            });
        }
        match metered(bindings.row, |meter| self.apply(&values, meter))?? {
            Outcome::Value(value) => encode(&value, bindings.row),
            Outcome::Fallback(node) => node.in_place(bindings),
        }
    }

    fn apply(&self, values: &[Value<'_>], meter: &Meter) -> Result<Outcome<'_>, DocumentError> {
        meter.work(self.steps)?;
        meter.read(values)?;
        match ((self.operator.apply)(values, meter), &self.on_null, &self.on_error) {
            (Ok(None), Some(fallback), _) => Ok(Outcome::Fallback(fallback)),
            (Err(error), _, Some(fallback)) if error.code == ErrorCode::ConversionFailure => {
                Ok(Outcome::Fallback(fallback))
            }
            (result, _, _) => Ok(Outcome::Value(result?.unwrap_or(Bson::Null))),
        }
    }
}
