//! Conflicts between the indexes of a collection.
//!
//! Two indexes are the same if their keys, `unique`, `sparse`, the collation and the partial filter are; then their
//! names and other options must be equal too (MongoDB 5.0).

use bson::Document;

use super::{kind::text_pattern, spec::IndexSpec};
use crate::ErrorCode;
use crate::{DocumentError, compare::compare, limits::MAX_INDEXES};

impl IndexSpec {
    /// Whether this index must be created in addition to the existing ones; false if it is one of them.
    ///
    /// # Errors
    ///
    /// Those of [`IndexSpec::conflicts_with`], and `CannotCreateIndex` if there are already [`MAX_INDEXES`], including
    /// that of `_id`, whether it is in `existing` or not.
    pub fn is_new<'s>(
        &self,
        existing: impl Iterator<Item = &'s IndexSpec> + Clone,
    ) -> Result<bool, DocumentError> {
        if self.is_id_index() {
            return Ok(false);
        }
        // The name is compared first, as in MongoDB.
        if let Some(namesake) = existing.clone().find(|other| other.name == self.name) {
            return self.conflicts_with(namesake).map(|same| !same);
        }
        for other in existing.clone() {
            self.conflicts_with(other)?;
            if self.is_text() && other.is_text() {
                return Err(DocumentError::cannot_create_index(format!(
                    "a collection can have one text index: drop '{}' first",
                    other.name
                )));
            }
        }
        if existing.filter(|other| !other.is_id_index()).count() + 1 >= MAX_INDEXES {
            return Err(DocumentError::cannot_create_index(format!(
                "add index fails, too many indexes: a collection can have {MAX_INDEXES}, including _id; \
                 drop an unused one"
            )));
        }
        Ok(true)
    }

    /// Compares with an existing index: true if they are the same, false if they can coexist.
    ///
    /// # Errors
    ///
    /// `IndexKeySpecsConflict` if only their names are equal, `IndexOptionsConflict` if only their names or options
    /// differ.
    pub fn conflicts_with(&self, existing: &Self) -> Result<bool, DocumentError> {
        let equivalent = self.is_equivalent(existing);
        // Whether it is hidden is ignored.
        let same_options = self.expire_after_seconds == existing.expire_after_seconds
            && ["weights", "default_language", "language_override", "bits", "min", "max"]
                .iter()
                .all(|name| self.shares_option(existing, name));
        match (self.name == existing.name, equivalent) {
            (false, false) => Ok(false),
            (true, false) => Err(DocumentError::new(
                ErrorCode::IndexKeySpecsConflict,
                format!(
                    "An existing index has the same name as the requested index. When index names are not specified, they are \
                 auto generated and can cause conflicts. Requested index: '{}'",
                    self.name
                ),
            )),
            (true, true) if same_options => Ok(true),
            (true, true) => Err(DocumentError::new(
                ErrorCode::IndexOptionsConflict,
                format!(
                    "An equivalent index already exists with the same name but different options. Requested index: '{}'; change \
                 options with collMod, or drop the index first",
                    self.name
                ),
            )),
            (false, true) if same_options => Err(DocumentError::new(
                ErrorCode::IndexOptionsConflict,
                format!("Index already exists with a different name: {}", existing.name),
            )),
            (false, true) => Err(DocumentError::new(
                ErrorCode::IndexOptionsConflict,
                format!(
                    "An equivalent index already exists with a different name and options. Requested index: '{}', existing \
                 index: '{}'",
                    self.name, existing.name
                ),
            )),
        }
    }

    /// Whether these are its keys, as specified in a hint or `dropIndexes`.
    pub fn has_keys(&self, key_pattern: &Document) -> bool {
        are_equal(&self.key_pattern, key_pattern)
            || (self.is_text() && are_equal(&self.key_pattern, &text_pattern(key_pattern)))
    }

    fn shares_option(&self, other: &Self, name: &str) -> bool {
        let [own, other] = [self, other].map(|spec| spec.options.get(name).unwrap_or(&bson::Bson::Null));
        compare(own, other).is_eq()
    }

    fn is_equivalent(&self, other: &Self) -> bool {
        let same_filter = match (&self.partial, &other.partial) {
            (None, None) => true,
            (Some(a), Some(b)) => are_equal(&a.document, &b.document),
            _ => false,
        };
        self.has_keys(&other.key_pattern)
            && same_filter
            && self.shares_option(other, "wildcardProjection")
            && self.collation.has_options_of(&other.collation)
            && self.unique == other.unique
            && self.sparse == other.sparse
    }
}

/// Whether both have the same fields in the same order, with numbers compared by value: drivers send different types.
fn are_equal(a: &Document, b: &Document) -> bool {
    a.len() == b.len()
        && a.iter().zip(b).all(|((a_name, a), (b_name, b))| a_name == b_name && compare(a, b).is_eq())
}
