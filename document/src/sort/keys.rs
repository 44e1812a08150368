//! The sort values of a document, one per field of the sort.
//!
//! The values of a path are those of MongoDB's index keys: the elements of an array at its end and not the array
//! itself, undefined for an empty array there, null if the path ends early. Fields whose paths traverse the same array
//! take their values from the same element, as in a compound index; of all combinations, the one that sorts first
//! counts. Fields that traverse different arrays are independent (MongoDB rejects such a sort).

use std::cmp::Ordering;

use bson::{Bson, Document};

use super::SortField;
use crate::{Collation, Rules, path::Component};

/// The sort values of `document`, in the order of `fields`.
pub(super) fn values<'a>(
    document: &'a Document,
    metadata: Option<&'a Document>,
    fields: &[SortField],
    collation: &Collation,
) -> Vec<&'a Bson> {
    let cursors: Vec<Cursor<'a, '_>> = fields
        .iter()
        .enumerate()
        .filter(|(_, field)| field.metadata.is_none())
        .map(|(index, field)| Cursor {
            field: index,
            ascending: field.ascending,
            rules: field.rules,
            collation,
            document,
            path: field.path.components(),
        })
        .collect();
    let of_metadata = |field: &SortField| metadata?.get(field.metadata?.name());
    let mut values = Vec::from_iter(fields.iter().map(|field| of_metadata(field).unwrap_or(&Bson::Null)));
    for (field, value) in resolve(cursors) {
        values[field] = value;
    }
    values
}

/// The sort value of one field if no array is in the way, which needs no lists.
pub(super) fn only_value<'a>(
    document: &'a Document,
    field: &SortField,
    collation: &Collation,
) -> Option<&'a Bson> {
    let path = field.path.components();
    match (Cursor { field: 0, ascending: field.ascending, rules: field.rules, collation, document, path })
        .advance()
    {
        Reached::Value(value) => Some(value),
        Reached::Array(..) => None,
    }
}

/// The values of some fields: field index and value, sorted by index.
type Values<'a> = Vec<(usize, &'a Bson)>;

/// The current position in the path of one field.
#[derive(Clone, Copy)]
struct Cursor<'a, 'p> {
    field: usize,
    ascending: bool,
    rules: Rules,
    collation: &'p Collation,
    document: &'a Document,
    /// The rest of the path in the document; in a group, in the elements of its array.
    path: &'p [Component],
}

/// How far a path leads without selecting an element of an array.
enum Reached<'a, 'p> {
    Value(&'a Bson),
    /// An array of which any element can be selected, but not by index; and the rest of the path.
    Array(&'a [Bson], &'p [Component]),
}

impl<'a, 'p> Cursor<'a, 'p> {
    fn advance(&self) -> Reached<'a, 'p> {
        let Some((first, mut path)) = self.path.split_first() else { return Reached::Value(&Bson::Null) };
        let mut value = self.document.get(&first.name).unwrap_or(&Bson::Null);
        loop {
            let next = match (value, path.split_first()) {
                (Bson::Array(elements), None) => return Reached::Array(elements, path),
                (value, None) => return Reached::Value(value),
                (Bson::Document(document), Some((first, _))) => document.get(&first.name),
                (Bson::Array(elements), Some((first, _))) => {
                    match first.index.and_then(|index| elements.get(index)) {
                        // An array that the last name selects by its position counts as a whole.
                        Some(whole @ Bson::Array(inner))
                            if path.len() == 1 && !self.rules.sorts_by_elements_at_position() =>
                        {
                            return Reached::Value(if inner.is_empty() { &Bson::Undefined } else { whole });
                        }
                        Some(element) => Some(element),
                        None => return Reached::Array(elements, path),
                    }
                }
                (_, Some(_)) => None,
            };
            match next {
                Some(next) => value = next,
                None => return Reached::Value(&Bson::Null),
            }
            path = &path[1..];
        }
    }
}

/// Finds the values of the fields under `cursors`. The recursion is at most as deep as the document.
fn resolve<'a>(cursors: Vec<Cursor<'a, '_>>) -> Values<'a> {
    let mut values = Values::with_capacity(cursors.len());
    let mut groups: Vec<(&[Bson], Vec<Cursor<'a, '_>>)> = Vec::new();
    for cursor in cursors {
        match cursor.advance() {
            Reached::Value(value) => values.push((cursor.field, value)),
            Reached::Array(elements, path) => {
                let waiting = Cursor { path, ..cursor };
                match groups.iter_mut().find(|(array, _)| std::ptr::eq(*array, elements)) {
                    Some((_, group)) => group.push(waiting),
                    None => groups.push((elements, vec![waiting])),
                }
            }
        }
    }
    for (elements, group) in groups {
        values.extend(first_of_array(elements, &group));
    }
    values.sort_by_key(|(field, _)| *field);
    values
}

/// The combination of values that sorts first among all elements.
fn first_of_array<'a>(elements: &'a [Bson], group: &[Cursor<'a, '_>]) -> Values<'a> {
    if elements.is_empty() {
        let value =
            |cursor: &Cursor<'_, '_>| if cursor.path.is_empty() { &Bson::Undefined } else { &Bson::Null };
        return group.iter().map(|cursor| (cursor.field, value(cursor))).collect();
    }
    let mut best: Option<Values<'a>> = None;
    for element in elements {
        let candidate = of_element(element, group);
        if best.as_ref().is_none_or(|best| order(&candidate, best, group).is_lt()) {
            best = Some(candidate);
        }
    }
    best.unwrap_or_default()
}

/// The values of the group's fields if this element of their array is selected.
fn of_element<'a>(element: &'a Bson, group: &[Cursor<'a, '_>]) -> Values<'a> {
    let mut values = Values::with_capacity(group.len());
    let mut further = Vec::new();
    for cursor in group {
        match element {
            // The array ends the path: an element counts as a whole.
            _ if cursor.path.is_empty() => values.push((cursor.field, element)),
            Bson::Document(document) => further.push(Cursor { document, ..*cursor }),
            // Neither scalars nor nested arrays have fields.
            _ => values.push((cursor.field, &Bson::Null)),
        }
    }
    if !further.is_empty() {
        values.extend(resolve(further));
        values.sort_by_key(|(field, _)| *field);
    }
    values
}

/// The order of two combinations of values of the same fields.
fn order(a: &Values<'_>, b: &Values<'_>, group: &[Cursor<'_, '_>]) -> Ordering {
    a.iter()
        .zip(b)
        .zip(group)
        .map(|(((_, a), (_, b)), cursor)| {
            let order = cursor.collation.compare(a, b);
            if cursor.ascending { order } else { order.reverse() }
        })
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}
