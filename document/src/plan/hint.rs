//! The caller's hint.

use std::fmt;

use bson::{Bson, Document};

use super::{Direction, IndexRange};
use crate::{DocumentError, compare::type_name, number::Number};

/// The index that the caller requests, or none.
#[derive(Clone, PartialEq)]
pub enum Hint {
    /// The index of this name.
    Name(String),
    /// The index of these keys.
    Keys(Document),
    /// No index: the documents in their stored order.
    Natural(Direction),
    /// A part of an index: `min` and `max` of a find.
    Range(Box<IndexRange>),
}

impl Hint {
    /// Parses the `hint` of a command: a name, a key pattern, or `{$natural: 1}` or `-1`. None for the empty document.
    ///
    /// # Errors
    ///
    /// `FailedToParse` for another type, `BadValue` for another value of `$natural`.
    pub fn parse(hint: &Bson) -> Result<Option<Self>, DocumentError> {
        match hint {
            Bson::String(name) => Ok(Some(Self::Name(name.clone()))),
            Bson::Document(keys) if keys.is_empty() => Ok(None),
            Bson::Document(keys) => match keys.get("$natural") {
                None => Ok(Some(Self::Keys(keys.clone()))),
                Some(value) if Number::of(value).is_some() && keys.len() == 1 => {
                    let is = |direction| crate::compare(value, &Bson::Int32(direction)).is_eq();
                    if is(1) {
                        Ok(Some(Self::Natural(Direction::Forward)))
                    } else if is(-1) {
                        Ok(Some(Self::Natural(Direction::Backward)))
                    } else {
                        Err(DocumentError::bad_value("$natural hint must be 1 or -1"))
                    }
                }
                Some(_) => Err(DocumentError::bad_value("$natural hint must stand alone and be 1 or -1")),
            },
            other => Err(DocumentError::failed_to_parse(format!(
                "Hint must be a string or an object, not {}",
                type_name(other)
            ))),
        }
    }
}

impl fmt::Debug for Hint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Field names are confidential.
        f.debug_struct("Hint").finish_non_exhaustive()
    }
}
