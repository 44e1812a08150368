//! What an update changed, without the values: those are read from the new document.

/// The change of one value.
pub(super) enum Delta<'a> {
    /// The field no longer exists.
    Removed,
    /// It has another value, which is reported whole.
    Replaced,
    /// It is new, or has moved to the end of its document.
    Inserted,
    /// Fields of a document changed.
    Fields(Vec<(&'a str, Delta<'a>)>),
    /// Elements of an array changed, by ascending index.
    Elements { changed: Vec<(usize, Delta<'a>)>, truncated: bool },
    /// The elements of an array from this index on are new.
    Appended(usize),
}

impl<'a> Delta<'a> {
    /// None if no field changed.
    pub(super) fn of_fields(changed: Vec<(&'a str, Self)>) -> Option<Self> {
        (!changed.is_empty()).then_some(Self::Fields(changed))
    }

    /// None if the array is the same.
    pub(super) fn of_elements(changed: Vec<(usize, Self)>, truncated: bool) -> Option<Self> {
        (truncated || !changed.is_empty()).then_some(Self::Elements { changed, truncated })
    }
}
