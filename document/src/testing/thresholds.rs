//! Ways for small documents to reach the paths for large ones.

use bson::Document;

use crate::{Variables, raw::WIDE_BYTES, thresholds::Thresholds};

const SMALL: Thresholds = Thresholds {
    long_array_bytes: 20,
    wide_row_bytes: 16,
    grouped_branches: 2,
    unsampled_documents: 1,
    sampled_documents: 3,
    join_table_cost: 20,
    late_fetch_bytes: 16,
    unwound_join_bytes: 64,
};

impl Variables {
    pub(crate) fn with_small_thresholds(mut self) -> Self {
        self.thresholds = &SMALL;
        self
    }
}

/// Appends a field that makes `document` wide enough for names to be searched in its bytes.
pub(crate) fn widen(document: &mut Document) {
    document.insert("~", "~".repeat(WIDE_BYTES));
}
