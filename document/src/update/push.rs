//! `$push`, with `$each`, `$position`, `$sort` and `$slice`.

use bson::{Bson, Document};

use super::{element_sort::ElementSort, modifier::Effect};
use crate::{Collation, DocumentError, compare::type_name, number::Number};

/// Values to insert into an array, and the steps that follow.
#[derive(Clone)]
pub(super) struct Push {
    values: Vec<Bson>,
    /// The index to insert at, from the end if negative; None to append.
    position: Option<i64>,
    /// The final order of all elements.
    sort: Option<(ElementSort, Collation)>,
    /// The number of elements to keep: the last ones if negative.
    slice: Option<i64>,
}

impl Push {
    /// Parses the argument: one value, or a document with `$each`.
    ///
    /// # Errors
    ///
    /// `BadValue` for unknown clauses and for those of the wrong type.
    pub(super) fn parse(argument: &Bson, collation: &Collation) -> Result<Self, DocumentError> {
        match argument {
            Bson::Document(clauses) if clauses.contains_key("$each") => {
                Self::parse_clauses(clauses, collation)
            }
            value => Ok(Self { values: vec![value.clone()], position: None, sort: None, slice: None }),
        }
    }

    fn parse_clauses(clauses: &Document, collation: &Collation) -> Result<Self, DocumentError> {
        let mut push = Self { values: Vec::new(), position: None, sort: None, slice: None };
        for (clause, argument) in clauses {
            match clause.as_str() {
                "$each" => {
                    let Bson::Array(values) = argument else {
                        return Err(DocumentError::bad_value(format!(
                            "The argument to $each in $push must be an array but it was of type: {}",
                            type_name(argument)
                        )));
                    };
                    push.values.clone_from(values);
                }
                "$position" => push.position = Some(integer(clause, argument)?),
                "$slice" => push.slice = Some(integer(clause, argument)?),
                "$sort" => push.sort = Some((ElementSort::parse(argument)?, collation.clone())),
                _ => {
                    return Err(DocumentError::bad_value(format!("Unrecognized clause in $push: {clause}")));
                }
            }
        }
        Ok(push)
    }

    /// Inserts the values into `elements`, sorts, and then truncates.
    pub(super) fn apply(&self, elements: &mut Vec<Bson>) -> Effect {
        let length = elements.len();
        let touches = self.touches(elements);
        let at = match self.position {
            None => length,
            Some(position) if position < 0 => length.saturating_sub(distance(position)),
            Some(position) => distance(position).min(length),
        };
        elements.splice(at..at, self.values.iter().cloned());
        if let Some((sort, collation)) = &self.sort {
            sort.apply(elements, collation);
        }
        match self.slice {
            None => {}
            Some(slice) if slice < 0 => {
                elements.drain(..elements.len().saturating_sub(distance(slice)));
            }
            Some(slice) => elements.truncate(distance(slice)),
        }
        if !touches {
            // Sorting an empty array is no modification, but MongoDB reports it beside others.
            return if self.sort.is_some() {
                Effect::Replaced
            } else {
                Effect::of_removal(length, elements.len())
            };
        }
        // MongoDB reports the whole array if it was empty, and for a `$position` that is exactly its length.
        let is_past_end = self.position.is_none_or(|position| position > 0 && distance(position) > length);
        let is_sliced = elements.len() < length + self.values.len();
        if length > 0 && is_past_end && self.sort.is_none() && !is_sliced {
            Effect::Appended(length)
        } else {
            Effect::Rewritten
        }
    }

    /// Whether it adds to `elements` or sorts them, whatever is left afterwards.
    fn touches(&self, elements: &[Bson]) -> bool {
        !self.values.is_empty() || (self.sort.is_some() && !elements.is_empty())
    }
}

fn integer(clause: &str, argument: &Bson) -> Result<i64, DocumentError> {
    Number::of(argument).and_then(Number::to_integer).ok_or_else(|| {
        DocumentError::bad_value(format!(
            "The value for {clause} must be an integer value but was given type: {}",
            type_name(argument)
        ))
    })
}

/// The distance of `position` from its end of the array.
fn distance(position: i64) -> usize {
    usize::try_from(position.unsigned_abs()).unwrap_or(usize::MAX)
}
