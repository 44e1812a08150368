//! A position between keys.

use crate::{
    compare::TypeClass,
    key_encoding::{class_end, class_start},
};

use super::key_range::AFTER;

/// Directly before or after all keys with a prefix. Ordered by position.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Edge {
    /// A whole key, or one byte: the prefix of the keys of a class.
    key: Vec<u8>,
    /// Never set with a single byte, so that each position has a unique form.
    after: bool,
}

impl Edge {
    /// Before the whole key `key`.
    pub(crate) fn before(key: Vec<u8>) -> Self {
        Self { key, after: false }
    }

    /// After the whole key `key`.
    pub(crate) fn after(mut key: Vec<u8>) -> Self {
        match key.as_mut_slice() {
            // The only key of its class.
            [tag] => {
                *tag += 1;
                Self { key, after: false }
            }
            _ => Self { key, after: true },
        }
    }

    /// Before the first key of `class`.
    pub(crate) fn start_of(class: TypeClass) -> Self {
        Self::before(class_start(class))
    }

    /// After the last key of `class`.
    pub(crate) fn end_of(class: TypeClass) -> Self {
        Self::before(class_end(class))
    }

    /// Whether it is the start or the end of a class. Numbers start after NaN.
    pub(crate) fn is_of_class(&self) -> bool {
        self.key.len() == 1 || (self.key[0] == TypeClass::Number.tag() && self.key[1..] == [0; 9])
    }

    /// The whole key at this position, with whether it is after it; or the one byte.
    pub(crate) fn parts(&self) -> (&[u8], bool) {
        (&self.key, self.after)
    }

    /// The same position among complemented keys.
    pub(crate) fn complemented(&self) -> Self {
        match self.key.as_slice() {
            // No key starts with a byte between the tags, so the position is before the next byte.
            [byte] => Self { key: vec![byte.wrapping_neg()], after: false },
            key => Self { key: key.iter().map(|byte| !byte).collect(), after: !self.after },
        }
    }

    /// Appends the bytes at this position among all keys.
    pub(crate) fn write(&self, bytes: &mut Vec<u8>) {
        bytes.extend(&self.key);
        if self.after {
            bytes.push(AFTER);
        }
    }
}
