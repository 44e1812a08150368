//! `$sortArray`.

use std::{borrow::Cow, sync::Arc};

use bson::{Bson, Document};

use super::Lazy;
use crate::{
    DocumentError,
    compare::type_name,
    expression::{
        Value,
        environment::Environment,
        in_place::Bindings,
        node::Node,
        parse::{self, Named, Scope},
        value::{array, null},
    },
    number::Number,
    raw::{Declined, InPlace, RawValue},
    sort::Sort,
};

/// Sorts an array; the sort is stable.
struct SortArray {
    input: Node,
    order: Order,
}

enum Order {
    Ascending,
    Descending,
    /// By fields of the elements; values that aren't documents have none.
    Fields(Sort),
}

pub(super) fn parse(name: &str, argument: &Bson, scope: &Scope<'_>) -> Result<Node, DocumentError> {
    let given = Named::read(name, argument, &["input", "sortBy"], 2_942_500, 2_942_501)?;
    let input = parse::node(given.required("input", 2_942_502)?, scope)?;
    let order = match given.required("sortBy", 2_942_503)? {
        Bson::Document(fields) if fields.is_empty() => {
            return Err(DocumentError::location(2_942_505, "'sortBy' of $sortArray must name a field"));
        }
        Bson::Document(fields) => Order::Fields(
            Sort::parse_in(fields, scope.variables())
                .map_err(|error| DocumentError::location(2_942_505, error.message))?,
        ),
        other => match Number::of(other).map(Number::to_integer) {
            Some(Some(1)) => Order::Ascending,
            Some(Some(-1)) => Order::Descending,
            Some(_) => {
                return Err(DocumentError::location(
                    2_942_506,
                    "'sortBy' of $sortArray must be 1 (ascending) or -1 (descending) for whole elements",
                ));
            }
            None => {
                return Err(DocumentError::location(
                    2_942_507,
                    format!(
                        "'sortBy' of $sortArray must be 1 or -1 for whole elements, or an object of fields, not {}",
                        type_name(other)
                    ),
                ));
            }
        },
    };
    Ok(Node::Lazy(Arc::new(SortArray { input, order })))
}

impl Lazy for SortArray {
    fn evaluate<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<Value<'e>, DocumentError> {
        let input = array(self.input.evaluate(environment)?, |found| {
            DocumentError::location(
                2_942_504,
                format!("The input argument to $sortArray must be an array, but was of type: {found}"),
            )
        })?;
        let Some(elements) = input else { return Ok(null()) };
        let meter = environment.meter();
        let mut sorted = elements.map(|element| meter.own(element)).collect::<Result<Vec<_>, _>>()?;
        match &self.order {
            Order::Ascending => sorted.sort_by(|a, b| meter.collation().compare(a, b)),
            Order::Descending => sorted.sort_by(|a, b| meter.collation().compare(b, a)),
            Order::Fields(sort) if !meter.rules().sorts_arrays_by_extremes() => {
                sorted.sort_by_cached_key(|element| sort.element_key(element));
            }
            // By the least or greatest element of a field that is an array.
            Order::Fields(sort) => {
                let none = Document::new();
                sorted.sort_by_cached_key(|element| sort.key(element.as_document().unwrap_or(&none)));
            }
        }
        Ok(Some(Cow::Owned(Bson::Array(sorted))))
    }

    fn in_place<'r>(&'r self, bindings: &Bindings<'r, '_>) -> InPlace<'r> {
        let Some(input) = self.input.array_in_place(bindings)? else { return Ok(RawValue::Null) };
        let row = bindings.row;
        if row.variables().rules().sorts_arrays_by_extremes() {
            return Err(Declined);
        }
        row.spend_copy(input)?;
        let mut key = Vec::new();
        let mut keyed = row.list(8);
        for element in input.values()? {
            let element = element?;
            key.clear();
            match &self.order {
                Order::Fields(sort) => sort.write_element_key(element, &mut key)?,
                Order::Ascending | Order::Descending => {
                    element.write_key(row.variables().collation(), &mut key)?
                }
            }
            row.spend_bytes(128 + key.len())?;
            keyed.push((row.keep(&key), element));
        }
        match self.order {
            Order::Descending => keyed.sort_by_key(|(key, _)| std::cmp::Reverse(*key)),
            Order::Ascending | Order::Fields(_) => keyed.sort_by_key(|(key, _)| *key),
        }
        row.collect(keyed.iter().map(|(_, element)| InPlace::Ok(*element)))
    }
}
