//! The values that satisfy a condition on a field, and their keys in an index.

use bson::Bson;

use super::intervals::{Intervals, point};
use crate::{compare::TypeClass, encode_key, key_encoding::KeyReader};

/// The values of which one satisfies a condition; possibly with others.
#[derive(Clone)]
pub(crate) struct Values {
    /// Their keys, including those of whole arrays.
    pub(crate) keys: Intervals,
    /// Whether a missing value satisfies it.
    pub(crate) missing: bool,
    /// Whether all of them do.
    pub(crate) exact: bool,
    /// Whether all types are included except symbols, which are deprecated and have the keys of strings.
    pub(crate) exact_but_symbols: bool,
    /// Whether no symbol satisfies the condition, whatever the keys are.
    pub(crate) excludes_symbols: bool,
}

/// The keys that a document can have in an index if it satisfies a condition: at least one of its keys is among them.
#[derive(Clone)]
pub(crate) struct FieldKeys {
    /// The keys.
    pub(crate) intervals: Intervals,
    /// Whether every document with one of them satisfies it.
    pub(crate) exact: bool,
    /// Whether they are a list of single keys.
    pub(crate) is_points: bool,
    /// [`Intervals::share`].
    pub(crate) share: f64,
    /// [`Intervals::bytes`].
    pub(crate) bytes: usize,
}

impl FieldKeys {
    pub(crate) fn new(intervals: Intervals, exact: bool) -> Self {
        let is_points = intervals.iter().all(|range| point(range).is_some());
        let share = intervals.share();
        let bytes = intervals.bytes();
        Self { intervals, exact, is_points, share, bytes }
    }

    /// Whether it is one key.
    pub(crate) fn is_point(&self) -> bool {
        self.is_points && self.intervals.len() == 1
    }
}

impl Values {
    /// Unknown values.
    pub(crate) fn any() -> Self {
        Self {
            keys: Intervals::full(),
            missing: true,
            exact: false,
            exact_but_symbols: false,
            excludes_symbols: false,
        }
    }

    /// Exactly these values.
    pub(crate) fn exactly(keys: Intervals, missing: bool) -> Self {
        Self { keys, missing, exact: true, exact_but_symbols: true, excludes_symbols: false }
    }

    /// A subset of these values.
    pub(crate) fn within(keys: Intervals) -> Self {
        Self { keys, missing: false, exact: false, exact_but_symbols: false, excludes_symbols: false }
    }

    /// Whether a symbol may satisfy the condition. A symbol equals the string with the same text.
    pub(crate) fn admits_symbols(&self) -> bool {
        !self.excludes_symbols && self.keys.meets(TypeClass::String)
    }

    /// The values that satisfy one of two conditions.
    pub(crate) fn or(self, other: Self) -> Self {
        // The keys are searched only if one of the conditions is a `$type`.
        let excludes_symbols = (self.excludes_symbols || other.excludes_symbols)
            && !self.admits_symbols()
            && !other.admits_symbols();
        Self {
            excludes_symbols,
            keys: Intervals::union([self.keys, other.keys]),
            missing: self.missing || other.missing,
            exact: self.exact && other.exact,
            exact_but_symbols: self.exact_but_symbols && other.exact_but_symbols,
        }
    }

    /// The keys if no document has an array in the path, so that there is a single value: it satisfies the condition,
    /// or with `negated` it doesn't.
    pub(crate) fn keys_of_one(&self, negated: bool) -> FieldKeys {
        if negated && !self.exact {
            return FieldKeys::new(Intervals::full(), false);
        }
        let keys = if negated { self.keys.complement() } else { self.keys.clone() };
        let missing = self.missing != negated;
        let exact = self.exact && keys.meets(TypeClass::Null) == missing;
        FieldKeys::new(with_missing(keys, missing), exact)
    }

    /// The keys if documents can have arrays in the path: one of the values satisfies the condition, or with `negated`
    /// none does.
    pub(crate) fn keys_of_many(&self, negated: bool) -> FieldKeys {
        let found = self.keys_of_elements();
        match (negated, found.exact) {
            (false, _) => found,
            // A document with one of these keys satisfies it, so one that doesn't only has others.
            (true, true) => FieldKeys::new(found.intervals.complement(), false),
            (true, false) if self.exact && self.keys.is_full() && !self.missing => {
                // The value is missing.
                FieldKeys::new(Intervals::of_class(TypeClass::Null), false)
            }
            (true, false) => FieldKeys::new(Intervals::full(), false),
        }
    }

    /// An array has the keys of its elements, or undefined if it is empty; as a whole it only has one within another
    /// array.
    fn keys_of_elements(&self) -> FieldKeys {
        let arrays = self.keys.intersection(&Intervals::of_class(TypeClass::Array));
        let mut intervals = self.keys.clone();
        if !arrays.is_empty() {
            let firsts =
                arrays.points().map(|keys| keys.into_iter().map(first_element).collect::<Option<Vec<_>>>());
            let Some(Some(firsts)) = firsts else {
                return FieldKeys::new(Intervals::full(), false);
            };
            intervals =
                Intervals::union([intervals].into_iter().chain(firsts.into_iter().map(Intervals::point)));
        }
        // A null can represent a missing path, undefined an empty array.
        let is_ambiguous = |class| self.keys.meets(class);
        let exact = self.exact
            && !self.missing
            && arrays.is_empty()
            && !is_ambiguous(TypeClass::Null)
            && !is_ambiguous(TypeClass::Undefined);
        FieldKeys::new(with_missing(intervals, self.missing), exact)
    }
}

fn with_missing(keys: Intervals, missing: bool) -> Intervals {
    if missing { Intervals::union([keys, Intervals::of_class(TypeClass::Null)]) } else { keys }
}

/// The key that an index has for the array with `key`.
fn first_element(key: &[u8]) -> Option<Vec<u8>> {
    // Without decoding, which sort keys don't allow.
    match key.get(1..)? {
        [0] => encode_key(&Bson::Undefined).ok(),
        elements => {
            let mut reader = KeyReader::new(elements);
            reader.skip(false)?;
            Some(elements[..elements.len() - reader.rest().len()].to_vec())
        }
    }
}
