//! Sorts documents.
//!
//! Invariant: [`Sort::compare`] and the order of [`Sort::key`]s are the same.

mod encoded;
mod keys;
mod sort_key;

use std::{cmp::Ordering, fmt};

use bson::{Bson, Document};

pub use sort_key::SortKey;

use crate::ErrorCode;
use crate::Variables;
use crate::{
    Collation, DocumentError, Metadata, Rules,
    compare::type_name,
    limits::MAX_SORT_FIELDS,
    number::{Decimal, Number, compare_numbers},
    path::{Component, FieldPath, check_expression_path},
};

/// A sort by one or more dotted paths, each ascending (1) or descending (-1).
///
/// A missing field sorts as null, an empty array before it. An array sorts by its least element if ascending and by its
/// greatest if descending. Fields that traverse the same array take their values from the same element.
#[derive(Clone)]
pub struct Sort {
    fields: Vec<SortField>,
    collation: Collation,
}

#[derive(Clone)]
struct SortField {
    /// For metadata, its name behind a dollar sign, which is the path of no index.
    path: FieldPath,
    /// The kind of metadata that is read instead of a field.
    metadata: Option<Metadata>,
    ascending: bool,
    rules: Rules,
}

impl SortField {
    fn of_metadata(kind: Metadata, ascending: bool) -> Result<Self, DocumentError> {
        let path = FieldPath::parse(&format!("${}", kind.name()))?;
        Ok(Self { path, metadata: Some(kind), ascending, rules: Rules::default() })
    }

    fn direct(&self, order: Ordering) -> Ordering {
        if self.ascending { order } else { order.reverse() }
    }
}

impl Sort {
    /// Parses a sort. The empty one keeps the order.
    ///
    /// # Errors
    ///
    /// 15974 and 15975 for a direction other than 1 and -1; 15998, 16410, 40352 and 40353 for invalid paths; 13103 for
    /// more than [`MAX_SORT_FIELDS`] fields.
    pub fn parse(sort: &Document) -> Result<Self, DocumentError> {
        Self::parse_with(sort, Collation::SIMPLE)
    }

    /// As [`Sort::parse`], with a collation for strings.
    ///
    /// # Errors
    ///
    /// As [`Sort::parse`].
    pub fn parse_with(sort: &Document, collation: &Collation) -> Result<Self, DocumentError> {
        Self::read(sort, collation, Rules::default())
    }

    /// As [`Sort::parse`], with the collation and the rules of a command.
    ///
    /// # Errors
    ///
    /// As [`Sort::parse`].
    pub fn parse_in(sort: &Document, variables: &Variables) -> Result<Self, DocumentError> {
        Self::read(sort, variables.collation(), variables.rules())
    }

    fn read(sort: &Document, collation: &Collation, rules: Rules) -> Result<Self, DocumentError> {
        crate::decode::measure(sort)?;
        if sort.len() > MAX_SORT_FIELDS {
            return Err(DocumentError::new(
                ErrorCode::TooManySortFields,
                format!(
                    "too many compound keys: the sort has {} fields, the limit is {MAX_SORT_FIELDS}",
                    sort.len()
                ),
            ));
        }
        let mut fields = Vec::with_capacity(sort.len());
        for (name, value) in sort {
            if let Some(kind) = value.as_document().and_then(|order| order.get("$meta"))
                && !rules.lacks_searches()
            {
                let kind = Metadata::parse(kind).ok().filter(|kind| kind.has_any(Metadata::NUMBERS));
                let kind = kind.ok_or_else(|| {
                    DocumentError::location(
                        31138,
                        "Illegal $meta sort: use a score, such as 'textScore' or 'score'",
                    )
                })?;
                fields.push(SortField::of_metadata(kind, false)?);
                continue;
            }
            let path = check_expression_path(name)?;
            if value.as_document().is_some() && !rules.lacks_searches() {
                return Err(DocumentError::location(17312, "$meta is the only expression that a sort takes"));
            }
            fields.push(SortField { path, metadata: None, ascending: is_ascending(name, value)?, rules });
        }
        Ok(Self { fields, collation: collation.clone() })
    }

    /// Nearest first, for rows with [`Metadata`].
    pub fn by_distance() -> Self {
        let fields = SortField::of_metadata(Metadata::DISTANCE, true).into_iter().collect();
        Self { fields, collation: Collation::default() }
    }

    /// The order of two documents.
    pub fn compare(&self, a: &Document, b: &Document) -> Ordering {
        let a = keys::values(a, None, &self.fields, &self.collation);
        let b = keys::values(b, None, &self.fields, &self.collation);
        self.fields
            .iter()
            .zip(a.iter().zip(b))
            .map(|(field, (a, b))| field.direct(self.collation.compare(a, b)))
            .find(|order| order.is_ne())
            .unwrap_or(Ordering::Equal)
    }

    /// The sort key of `document` as bytes: cheaper than [`Sort::compare`] if each document is compared many times.
    pub fn key(&self, document: &Document) -> SortKey {
        self.key_with(document, None)
    }

    /// As [`Sort::key`], for a document that can have `metadata`.
    pub fn key_with(&self, document: &Document, metadata: Option<&Document>) -> SortKey {
        if let [field @ SortField { metadata: None, .. }] = self.fields.as_slice()
            && let Some(value) = keys::only_value(document, field, &self.collation)
        {
            return SortKey::new(&self.collation, [(value, field.ascending)].into_iter());
        }
        let values = keys::values(document, metadata, &self.fields, &self.collation);
        SortKey::new(&self.collation, values.into_iter().zip(self.fields.iter().map(|field| field.ascending)))
    }

    /// The sort key of an array element. Elements that aren't documents have no fields.
    pub(crate) fn element_key(&self, element: &Bson) -> SortKey {
        let value = |field: &SortField| match element {
            Bson::Document(_) => (value_along(element, field.path.components()), field.ascending),
            _ => (&Bson::Null, field.ascending),
        };
        SortKey::new(&self.collation, self.fields.iter().map(value))
    }

    /// `Some(ascending)` if the order is that of `_id` alone, in which documents are stored: `_id` is the first field,
    /// and since it is unique, the others have no effect.
    pub fn is_id_only(&self) -> Option<bool> {
        self.fields.first().filter(|field| field.path.text() == "_id").map(|field| field.ascending)
    }

    /// Its paths in order, each with whether it ascends.
    pub(crate) fn fields(&self) -> impl ExactSizeIterator<Item = (&FieldPath, bool)> {
        self.fields.iter().map(|field| (&field.path, field.ascending))
    }

    /// The paths that it reads of documents.
    pub(crate) fn paths(&self) -> impl Iterator<Item = &FieldPath> {
        self.fields.iter().filter(|field| field.metadata.is_none()).map(|field| &field.path)
    }

    /// The kind of metadata that it sorts by first, if it does.
    pub(crate) fn first_metadata(&self) -> Option<Metadata> {
        self.fields.first()?.metadata
    }

    /// As a request writes it, for explanations.
    pub(crate) fn to_document(&self) -> Document {
        let order = |field: &SortField| match field.metadata {
            Some(kind) => bson::doc! {"$meta": kind.name()}.into(),
            None => Bson::Int32(if field.ascending { 1 } else { -1 }),
        };
        self.fields.iter().map(|field| (field.path.text().to_owned(), order(field))).collect()
    }

    /// Whether the sort has no fields.
    pub fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }

    /// The key in a `$sort` stage. If that only sorts by `_id`, an array from an earlier stage counts as a whole.
    pub(crate) fn stage_key(&self, row: &Document, metadata: Option<&Document>) -> SortKey {
        match (self.fields.as_slice(), row.get("_id")) {
            ([field], Some(id @ Bson::Array(_))) if field.path.text() == "_id" => {
                SortKey::new(&self.collation, [(id, field.ascending)].into_iter())
            }
            _ => self.key_with(row, metadata),
        }
    }
}

/// The sort value of an array element, null if it is missing: an array counts as a whole, and the path enters arrays
/// only by index, as in MongoDB's `$push` with `$sort` and `$sortArray` (`extractElementAtDottedPath`).
pub(crate) fn value_along<'a>(element: &'a Bson, path: &[Component]) -> &'a Bson {
    path.iter()
        .try_fold(element, |value, component| match value {
            Bson::Document(document) => document.get(&component.name),
            Bson::Array(elements) => component.index.and_then(|index| elements.get(index)),
            _ => None,
        })
        .unwrap_or(&Bson::Null)
}

fn is_ascending(name: &str, value: &Bson) -> Result<bool, DocumentError> {
    let Some(number) = Number::of(value) else {
        return Err(DocumentError::new(
            ErrorCode::SortOrderType,
            format!(
                "$sort key ordering must be specified using a number: that of '{name}' is of type {}",
                type_name(value)
            ),
        ));
    };
    let is = |direction| compare_numbers(number, Number::Decimal(Decimal::from_int(direction))).is_eq();
    if is(1) {
        Ok(true)
    } else if is(-1) {
        Ok(false)
    } else {
        Err(DocumentError::new(
            ErrorCode::SortOrderValue,
            format!(
                "$sort key ordering must be 1 (for ascending) or -1 (for descending): that of '{name}' is neither"
            ),
        ))
    }
}

impl fmt::Debug for Sort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sort").field("fields", &self.fields.len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
