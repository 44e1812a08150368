//! The sizes from which evaluation takes a faster path. They change how a result is computed, never the result.

/// Evaluation reads them from its [`Variables`](crate::Variables), so that a test can reach each path with small documents.
#[derive(Clone, Copy)]
pub(crate) struct Thresholds {
    /// An array of more bytes takes longer to test than a field takes to find.
    pub(crate) long_array_bytes: usize,
    /// From this size on, a row loses the fields that no later stage reads.
    pub(crate) wide_row_bytes: usize,
    /// An `$or` with fewer branches tests them one by one.
    pub(crate) grouped_branches: usize,
    /// The documents of a scan before its sample, which are all that a short scan has.
    pub(crate) unsampled_documents: u64,
    /// The documents from which a scan learns the best order of its conditions.
    pub(crate) sampled_documents: u64,
    /// The least cost of a join's hash table. Short joins leave the rest of the collection alone.
    pub(crate) join_table_cost: u64,
    /// Copying fewer bytes through a pipeline takes less time than fetching the document again.
    pub(crate) late_fetch_bytes: usize,
    /// A row that joins and unwinds more bytes gets them in parts of this size.
    pub(crate) unwound_join_bytes: usize,
}

impl Thresholds {
    pub(crate) const DEFAULT: Self = Self {
        long_array_bytes: 1 << 10,
        wide_row_bytes: crate::raw::WIDE_BYTES,
        grouped_branches: 16,
        unsampled_documents: 40,
        sampled_documents: 24,
        join_table_cost: 2000,
        late_fetch_bytes: 8 << 10,
        unwound_join_bytes: 4 << 20,
    };
}

impl Default for &'static Thresholds {
    fn default() -> Self {
        &Thresholds::DEFAULT
    }
}
