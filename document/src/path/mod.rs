//! Dotted paths through documents and arrays.

mod leaves;
mod used_fields;
mod visit;

use std::{cmp::Ordering, sync::Arc};

pub(crate) use leaves::each_value;
pub(crate) use used_fields::UsedFields;
pub(crate) use visit::{FinalArray, Origin, visit};

use crate::ErrorCode;
use crate::{
    DocumentError,
    limits::{MAX_NESTING, MAX_PATH_BYTES},
};

/// A path such as `a.b.0`, split once during parsing. Clones share it: an `$all` has one for each of its members.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct FieldPath {
    text: Arc<str>,
    components: Arc<[Component]>,
}

/// One name of a path.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Component {
    /// The field name.
    pub(crate) name: String,
    /// The index of an array element, if the name is one: digits without a leading zero.
    pub(crate) index: Option<usize>,
}

impl FieldPath {
    /// Splits `text` at its dots. Any names are accepted; the parsers check their own rules.
    ///
    /// # Errors
    ///
    /// `Overflow` for more names than a document can be nested, and for more than [`MAX_PATH_BYTES`].
    pub(crate) fn parse(text: &str) -> Result<Self, DocumentError> {
        if text.len() > MAX_PATH_BYTES {
            return Err(DocumentError::overflow(format!(
                "a path has {} bytes; the limit is {MAX_PATH_BYTES}",
                text.len()
            )));
        }
        if text.split('.').count() > MAX_NESTING {
            return Err(DocumentError::overflow(format!(
                "a path has more than {MAX_NESTING} components, deeper than a document can be nested"
            )));
        }
        Ok(Self::new(text))
    }

    fn new(text: &str) -> Self {
        Self { text: text.into(), components: text.split('.').map(Component::new).collect() }
    }

    /// The path as written.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Its names; never empty.
    pub(crate) fn components(&self) -> &[Component] {
        &self.components
    }

    /// Whether the path is a prefix of `other`, or equal to it.
    pub(crate) fn is_prefix_of(&self, other: &Self) -> bool {
        other.components.starts_with(&self.components)
    }

    /// The order in which an update applies its paths, and so the order of added fields: name by name, array indexes by
    /// number and before other names (MongoDB 5.0, "Update Operators Behavior"). Paths with a common prefix are
    /// adjacent, the shortest first.
    pub(crate) fn update_order(&self, other: &Self) -> Ordering {
        self.components
            .iter()
            .zip(other.components.iter())
            .map(|(a, b)| a.cmp(b))
            .find(|order| order.is_ne())
            .unwrap_or_else(|| self.components.len().cmp(&other.components.len()))
    }
}

impl Component {
    fn new(name: &str) -> Self {
        let is_index = !name.is_empty()
            && name.bytes().all(|byte| byte.is_ascii_digit())
            && (name == "0" || !name.starts_with('0'));
        Self { name: name.to_owned(), index: if is_index { name.parse().ok() } else { None } }
    }

    /// The name of the array element at `index`.
    pub(crate) fn element(index: usize) -> Self {
        Self { name: index.to_string(), index: Some(index) }
    }
}

/// See [`FieldPath::update_order`].
impl Ord for Component {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self.index, other.index) {
            (Some(a), Some(b)) => a.cmp(&b),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (None, None) => self.name.cmp(&other.name),
        }
    }
}

impl PartialOrd for Component {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The top-level field in which a dotted path starts.
pub(crate) fn first_name(path: &str) -> &str {
    path.split_once('.').map_or(path, |(first, _)| first)
}

/// Whether the value at `path` is a part of that at `whole`, or all of it.
pub(crate) fn lies_within(path: &str, whole: &str) -> bool {
    path.strip_prefix(whole).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Whether `name` must be an operator where both operators and fields are allowed: it starts with `$` and is not a
/// DBRef field.
pub(crate) fn is_operator_name(name: &str) -> bool {
    name.starts_with('$') && !matches!(name, "$ref" | "$id" | "$db")
}

/// Parses a path of a projection or a sort, whose rules are stricter than those of filters.
///
/// # Errors
///
/// 40352 if it is empty; 40353 if it ends with a dot; 15998 for another empty name; 16410 for one that starts with `$`;
/// those of [`FieldPath::parse`].
pub(crate) fn check_expression_path(text: &str) -> Result<FieldPath, DocumentError> {
    let path = FieldPath::parse(text)?;
    if text.is_empty() {
        return Err(DocumentError::location(40352, "FieldPath cannot be constructed with empty string"));
    }
    if text.ends_with('.') {
        return Err(DocumentError::location(40353, format!("FieldPath must not end with a '.': '{text}'")));
    }
    path.components.iter().try_for_each(|component| check_name(&component.name, text))?;
    Ok(path)
}

/// Checks a field name where paths are not allowed.
///
/// # Errors
///
/// 15998 if it is empty; 16410 if it starts with `$`; 16412 if it contains a dot.
pub(crate) fn check_field_name(name: &str) -> Result<(), DocumentError> {
    check_name(name, name)?;
    if name.contains('.') {
        return Err(DocumentError::location(
            16412,
            format!("FieldPath field names may not contain '.': '{name}'; nest documents instead"),
        ));
    }
    Ok(())
}

/// Checks a name in `text`.
fn check_name(name: &str, text: &str) -> Result<(), DocumentError> {
    if name.is_empty() {
        return Err(DocumentError::new(
            ErrorCode::PathEmptyComponent,
            format!("FieldPath field names may not be empty strings: '{text}'"),
        ));
    }
    if is_operator_name(name) {
        return Err(DocumentError::new(
            ErrorCode::PathDollarComponent,
            format!("FieldPath field names may not start with '$': '{text}'"),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_are_canonical_numbers() {
        let path = FieldPath::new("a.0.10.01.-1.1a..99999999999999999999999");
        let indexes: Vec<_> = path.components().iter().map(|component| component.index).collect();
        assert_eq!(indexes, [None, Some(0), Some(10), None, None, None, None, None]);
        assert_eq!(path.components()[6].name, "");
    }

    #[test]
    fn order_of_updates() {
        let ascending = ["2", "10", "A", "a", "a.2", "a.2.x", "a.10", "a.b", "a.b.c", "a-", "b"];
        for (i, a) in ascending.iter().enumerate() {
            for (j, b) in ascending.iter().enumerate() {
                assert_eq!(FieldPath::new(a).update_order(&FieldPath::new(b)), i.cmp(&j), "{a} and {b}");
            }
        }
    }

    #[test]
    fn prefixes_are_of_whole_names() {
        let path = FieldPath::new("a.b");
        assert!(path.is_prefix_of(&FieldPath::new("a.b")) && path.is_prefix_of(&FieldPath::new("a.b.c")));
        assert!(!path.is_prefix_of(&FieldPath::new("a.bc")) && !path.is_prefix_of(&FieldPath::new("a")));
    }
}
