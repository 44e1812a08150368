//! `$zip`.

use std::{borrow::Cow, sync::Arc};

use bson::Bson;

use super::Lazy;
use crate::{
    DocumentError,
    compare::type_name,
    expression::{
        Value,
        environment::Environment,
        in_place::{Bindings, all_in_place},
        node::{Node, evaluate_all},
        parse::{self, Named, Scope},
        value::{array, null},
    },
    raw::{Declined, InPlace, RawValue},
};

/// Transposes arrays: an array of their first elements, one of their second ones and so on.
struct Zip {
    inputs: Vec<Node>,
    /// Whether the result is as long as the longest input instead of the shortest.
    to_longest: bool,
    /// Default values for shorter inputs; null if not specified.
    defaults: Vec<Node>,
}

pub(super) fn parse(name: &str, argument: &Bson, scope: &Scope<'_>) -> Result<Node, DocumentError> {
    let given = Named::read(name, argument, &["inputs", "defaults", "useLongestLength"], 34460, 34464)?;
    let list = |name: &str, code: i32| match given.optional(name) {
        None => Ok(Vec::new()),
        Some(Bson::Array(list)) => parse::nodes(list, scope),
        Some(other) => Err(DocumentError::location(
            code,
            format!("'{name}' of $zip must be an array of expressions, found: {}", type_name(other)),
        )),
    };
    let inputs = list("inputs", 34461)?;
    let defaults = list("defaults", 34462)?;
    let to_longest = match given.optional("useLongestLength") {
        None => false,
        Some(Bson::Boolean(to_longest)) => *to_longest,
        Some(other) => {
            return Err(DocumentError::location(
                34463,
                format!("'useLongestLength' of $zip must be a bool, found: {}", type_name(other)),
            ));
        }
    };
    let wrong = if inputs.is_empty() {
        Some((34465, "$zip requires at least one input array"))
    } else if !defaults.is_empty() && !to_longest {
        Some((34466, "'defaults' of $zip have no effect unless 'useLongestLength' is true"))
    } else if !defaults.is_empty() && defaults.len() != inputs.len() {
        Some((34467, "'defaults' and 'inputs' of $zip must have the same length"))
    } else {
        None
    };
    match wrong {
        Some((code, message)) => Err(DocumentError::location(code, message)),
        None => Ok(Node::Lazy(Arc::new(Zip { inputs, to_longest, defaults }))),
    }
}

impl Lazy for Zip {
    fn evaluate<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<Value<'e>, DocumentError> {
        let meter = environment.meter();
        let mut columns = Vec::with_capacity(self.inputs.len());
        for input in evaluate_all(&self.inputs, environment)? {
            let column = array(input, |found| {
                DocumentError::location(34468, format!("$zip found a non-array expression in input: {found}"))
            })?;
            let Some(column) = column else { return Ok(null()) };
            columns.push(column);
        }
        let defaults = evaluate_all(&self.defaults, environment)?;
        let lengths = columns.iter().map(ExactSizeIterator::len);
        let rows = if self.to_longest { lengths.max() } else { lengths.min() }.unwrap_or(0);
        // Many short inputs with a long one produce more values than the input contains.
        meter.check_room(rows.saturating_mul(columns.len() + 1))?;
        let mut zipped = Vec::with_capacity(rows);
        for _ in 0..rows {
            let mut row = Vec::with_capacity(columns.len());
            for (index, column) in columns.iter_mut().enumerate() {
                let default = || defaults.get(index)?.as_deref().map(Cow::Borrowed);
                row.push(match column.next().or_else(default) {
                    Some(element) => meter.own(element)?,
                    None => Bson::Null,
                });
            }
            meter.work(columns.len())?;
            zipped.push(Bson::Array(row));
        }
        Ok(Some(Cow::Owned(Bson::Array(zipped))))
    }

    fn in_place<'r>(&'r self, bindings: &Bindings<'r, '_>) -> InPlace<'r> {
        let row = bindings.row;
        let mut columns = Vec::new();
        let mut lengths = row.list(self.inputs.len());
        for input in all_in_place(&self.inputs, bindings)? {
            if !input.is_array() {
                return if input.is_nullish() { Ok(RawValue::Null) } else { Err(Declined) };
            }
            row.spend_pass(*input)?;
            lengths.push(input.length()?);
            columns.push(input.values()?);
        }
        let defaults = all_in_place(&self.defaults, bindings)?;
        let default = |index: usize| Ok(defaults.get(index).map_or(RawValue::Null, |value| value.or_null()));
        let length = if self.to_longest { lengths.iter().max() } else { lengths.iter().min() };
        row.collect((0..*length.ok_or(Declined)?).map(|_| {
            // For the spare room of a short list.
            row.spend(12)?;
            row.collect(
                columns.iter_mut().enumerate().map(|(index, column)| column.next().unwrap_or(default(index))),
            )
        }))
    }
}
