//! The index of `_id`, which every collection has. The store keeps it by the bytes of `_id`s, without a record.

use std::sync::LazyLock;

use bson::{Bson, Document, doc};

use super::{
    field::{FieldKind, IndexField},
    kind::IndexKind,
    spec::IndexSpec,
};
use crate::{Collation, DocumentError, compare::compare, path::FieldPath};

/// The reserved name of the index of `_id`.
pub(super) const NAME: &str = "_id_";

static ID_INDEX: LazyLock<IndexSpec> = LazyLock::new(|| {
    let path = FieldPath::parse("_id").expect("the path has one name");
    IndexSpec {
        name: NAME.to_owned(),
        key_pattern: doc! {"_id": 1},
        fields: vec![IndexField { path, kind: FieldKind::Ascending }],
        kind: IndexKind::Plain,
        options: Document::new(),
        prepare_unique: false,
        holds_documents: false,
        key_version: 0,
        background: None,
        unique: false,
        sparse: false,
        hidden: false,
        partial: None,
        expire_after_seconds: None,
        collation: Collation::default(),
        shows_collation: false,
    }
});

impl IndexSpec {
    /// The index of `_id`, for lists of indexes.
    pub fn id_index() -> Self {
        ID_INDEX.clone()
    }

    /// The same for the planner, which needs it for every request.
    pub(crate) fn shared_id_index() -> &'static Self {
        &ID_INDEX
    }

    /// The index of `_id` in a collection with this default collation. Unless that is `simple`, it is a unique index
    /// with entries, because the store finds documents by the bytes of their `_id`.
    pub fn id_index_with(collation: Collation) -> Self {
        let has_entries = !collation.is_simple();
        Self { collation, unique: has_entries, shows_collation: has_entries, ..Self::id_index() }
    }

    /// Whether this is the index of `_id`.
    pub fn is_id_index(&self) -> bool {
        self.name == NAME
    }
}

/// Whether `keys` specify the index of `_id`.
///
/// # Errors
///
/// `BadValue` for a descending one. A hashed one is a regular index.
pub(super) fn is_asked_for(keys: &Document) -> Result<bool, DocumentError> {
    let (Some(Bson::Int32(_) | Bson::Int64(_) | Bson::Double(_) | Bson::Decimal128(_)), 1) =
        (keys.get("_id"), keys.len())
    else {
        return Ok(false);
    };
    if keys.values().all(|value| compare(value, &Bson::Int32(1)).is_eq()) {
        return Ok(true);
    }
    Err(DocumentError::bad_value("The field 'key' for an _id index must be {_id: 1}"))
}
