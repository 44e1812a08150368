//! One field of an index, and the encoding of its values in keys.

use sha2::{Digest, Sha256};

use crate::path::FieldPath;

/// How the values of a field are ordered in an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FieldKind {
    /// By [`crate::compare()`].
    Ascending,
    /// The other way round.
    Descending,
    /// Unordered: by a hash of the value.
    Hashed,
    /// A term of a text index.
    Term,
    /// A cell of the geometry at the path.
    Cell,
    /// A path in a wildcard index.
    LeafPath,
    /// The value there.
    Leaf,
}

/// A path and its order.
#[derive(Clone)]
pub(crate) struct IndexField {
    pub(crate) path: FieldPath,
    pub(crate) kind: FieldKind,
}

impl IndexField {
    /// Whether its keys are something else than the values at its path.
    pub(crate) fn is_derived(&self) -> bool {
        !matches!(self.kind, FieldKind::Ascending | FieldKind::Descending | FieldKind::Hashed)
    }

    /// Whether its parts of keys are complemented.
    pub(crate) fn is_descending(&self) -> bool {
        self.kind == FieldKind::Descending
    }
}

/// The hash of the value with this key in a hashed field: the first eight bytes of the SHA-256. Equal values have the
/// same hash.
pub(crate) fn hash_of_key(key: &[u8]) -> [u8; 8] {
    let digest = Sha256::digest(key);
    std::array::from_fn(|i| digest[i])
}
