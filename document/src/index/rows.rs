//! The combinations of a document's values for the fields of an index.
//!
//! As "Multikey Indexes" in MongoDB's manual shows it:
//! - An array produces one row per element; fields that traverse the same array take their values from the same
//!   element. Arrays within an array are values. An empty array is undefined at the end of a path and null in the
//!   middle.
//! - A name that is an index selects only that element, as a whole.
//! - Parallel arrays are an error: there would be a row for each pair of elements.

use std::ptr;

use bson::{Bson, Document};

use super::{
    field::{FieldKind, IndexField},
    multikey,
};
use crate::ErrorCode;
use crate::{DocumentError, limits::MAX_INDEX_STEPS, path::Component};

/// Calls `emit` with each row of `document`, one value per field, None if it is missing; rows can be repeated. Returns
/// the bits of [`super::multikey`].
///
/// The recursion is at most as deep as the document.
pub(super) fn visit<'d>(
    document: &'d Document,
    fields: &[IndexField],
    emit: &mut impl FnMut(&[Option<&'d Bson>]) -> Result<(), DocumentError>,
) -> Result<u64, DocumentError> {
    let slots = fields.iter().map(|field| Slot::Open(document, field.path.components())).collect();
    let mut walk = Walk { fields, multikey: 0, steps: 0, emit };
    walk.expand(slots)?;
    Ok(walk.multikey)
}

/// The current position in the path of one field.
#[derive(Clone, Copy)]
enum Slot<'d, 'p> {
    /// In a document, with at least one name remaining.
    Open(&'d Document, &'p [Component]),
    /// At an array, of which an element must be selected, with the names for it.
    Waiting(&'d Vec<Bson>, &'p [Component]),
    /// At its end.
    Done(Option<&'d Bson>),
}

impl<'d, 'p> Slot<'d, 'p> {
    /// Advances until an element must be selected, or the path ends.
    fn advance(self) -> Self {
        let Self::Open(mut document, mut path) = self else { return self };
        while let Some((first, rest)) = path.split_first() {
            match document.get(&first.name) {
                Some(Bson::Array(elements)) => return Self::Waiting(elements, rest),
                value if rest.is_empty() => return Self::Done(value),
                Some(Bson::Document(inner)) => document = inner,
                _ => break,
            }
            path = rest;
        }
        Self::Done(None)
    }

    /// At an element selected by index.
    fn at_index(element: &'d Bson, path: &'p [Component]) -> Self {
        match element {
            element if path.is_empty() => Self::Done(Some(element)),
            Bson::Document(document) => Self::Open(document, path),
            Bson::Array(elements) => Self::Waiting(elements, path),
            _ => Self::Done(None),
        }
    }

    /// At each of the elements.
    fn at_element(element: &'d Bson, path: &'p [Component]) -> Self {
        match element {
            element if path.is_empty() => Self::Done(Some(element)),
            Bson::Document(document) => Self::Open(document, path),
            // Neither scalars nor nested arrays have fields.
            _ => Self::Done(None),
        }
    }
}

struct Walk<'f, E> {
    fields: &'f [IndexField],
    multikey: u64,
    steps: usize,
    emit: E,
}

impl<'f, 'd, E: FnMut(&[Option<&'d Bson>]) -> Result<(), DocumentError>> Walk<'f, E> {
    fn spend(&mut self, steps: usize) -> Result<(), DocumentError> {
        self.steps += steps;
        if self.steps > MAX_INDEX_STEPS {
            return Err(DocumentError::cannot_build_index_keys(
                "the arrays of the document have too many combinations for an index: shorten them",
            ));
        }
        Ok(())
    }

    fn expand(&mut self, mut slots: Vec<Slot<'d, 'f>>) -> Result<(), DocumentError> {
        self.spend(1)?;
        for slot in &mut slots {
            *slot = slot.advance();
        }
        let Some(elements) = self.common_array(&slots)? else {
            let row: Vec<Option<&'d Bson>> =
                slots.iter().map(|slot| if let Slot::Done(value) = slot { *value } else { None }).collect();
            return (self.emit)(&row);
        };
        // Fields that select an element by index need no iteration.
        let mut chooses = false;
        for (slot, field) in slots.iter_mut().zip(self.fields) {
            let Slot::Waiting(_, path) = *slot else { continue };
            let indexed = path.first().and_then(|first| Some((first, elements.get(first.index?)?)));
            match indexed {
                Some((name, element)) => {
                    self.spend(elements.len() / self.fields.len())?;
                    check_ambiguity(elements, name, field)?;
                    *slot = Slot::at_index(element, &path[1..]);
                }
                None => chooses = true,
            }
        }
        if !chooses {
            return self.expand(slots);
        }
        if elements.is_empty() {
            for slot in &mut slots {
                if let Slot::Waiting(_, path) = slot {
                    *slot = Slot::Done(path.is_empty().then_some(&Bson::Undefined));
                }
            }
            return self.expand(slots);
        }
        for element in elements {
            let taken = slots
                .iter()
                .map(|slot| match slot {
                    Slot::Waiting(array, path) if ptr::eq(*array, elements) => {
                        Slot::at_element(element, path)
                    }
                    other => *other,
                })
                .collect();
            self.expand(taken)?;
        }
        Ok(())
    }

    /// The array at which fields wait; None if there is none.
    fn common_array(&mut self, slots: &[Slot<'d, 'f>]) -> Result<Option<&'d Vec<Bson>>, DocumentError> {
        let mut common: Option<(&'d Vec<Bson>, &IndexField)> = None;
        for (position, (slot, field)) in slots.iter().zip(self.fields).enumerate() {
            let Slot::Waiting(elements, _) = slot else { continue };
            self.multikey = multikey::met_array(self.multikey, position);
            if field.kind == FieldKind::Hashed {
                return Err(DocumentError::location(
                    16766,
                    format!(
                        "hashed indexes do not currently support array values. Found array at path: {}",
                        field.path.text()
                    ),
                ));
            }
            match common {
                None => common = Some((elements, field)),
                Some((first, _)) if ptr::eq(first, *elements) => {}
                Some((_, other)) => {
                    return Err(DocumentError::new(
                        ErrorCode::CannotIndexParallelArrays,
                        format!(
                            "cannot index parallel arrays [{}] [{}]",
                            field.path.text(),
                            other.path.text()
                        ),
                    ));
                }
            }
        }
        Ok(common.map(|(elements, _)| elements))
    }
}

/// A name that is an index must not also be a field of the array's documents.
fn check_ambiguity(elements: &[Bson], name: &Component, field: &IndexField) -> Result<(), DocumentError> {
    let is_field =
        |element: &Bson| matches!(element, Bson::Document(inner) if inner.contains_key(&name.name));
    if elements.iter().any(is_field) {
        return Err(DocumentError::location(
            16746,
            format!(
                "Ambiguous field name found in array (do not use numeric field names in embedded elements in an array), \
                 field: '{}' for the index on '{}'",
                name.name,
                field.path.text()
            ),
        ));
    }
    Ok(())
}
