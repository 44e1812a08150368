//! The sizes at which storage changes how it works. Members run with the defaults; tests lower them.

use std::time::Duration;

/// Part of the [`StorageOptions`](crate::StorageOptions).
#[derive(Clone, Copy, Debug)]
pub struct Thresholds {
    /// With more databases than this for a restart to open, a pause of the writes is used for a checkpoint.
    pub(crate) dirty_databases: usize,
    /// With more databases than this, small ones keep their new writes in backlogs instead of being opened or flushed.
    pub(crate) many_databases: usize,
    /// The size of a backlog from which opening and flushing its database is worth the fixed cost.
    pub(crate) backlog_bytes: u64,
    /// The time of the smallest compaction, in dead keys that a scan steps over.
    pub(crate) compaction_skips: u64,
    /// The age from which RocksDB rewrites a table of the last level. Most new tables are merged with others sooner.
    pub(crate) old_table_age: Duration,
    /// The fewest keys of a unique index that a thread looks up.
    pub(crate) unique_keys_per_thread: usize,
    /// The index entries that one evaluation reads for a worklist, in some milliseconds.
    pub(crate) entries_listed_at_once: u64,
    /// The memory of a worklist's listing. If the keys need more, it has the first ones, and the index is read again for the others.
    pub(crate) listing_bytes: usize,
    /// The size of the ring of the clock's ticks: twelve days of writes in every second. Earlier entries are undated again. It is
    /// part of the stored format, so it must be the same for all members and for a directory's whole life.
    pub(crate) stored_ticks: u64,
    /// More originals are written ahead of their entry, which can delete far more than it holds. An entry of the default size is
    /// written at once, so the next one sees them.
    pub(crate) held_original_bytes: usize,
    /// The size of a bucket of keys. A deletion rewrites its bucket, and a lookup decompresses it.
    pub(crate) bucket_bytes: usize,
    /// The ranges of an index from which they share an iterator. Fewer are often long, and sharing slows each step.
    pub(crate) shared_iterator_ranges: usize,
    /// The deleted keys in a row that a shared iterator passes.
    pub(crate) shared_iterator_skips: u64,
    /// The documents that a scan reads before it starts a thread to read ahead: more than a batch of a cursor takes.
    pub(crate) read_ahead_documents: usize,
    /// The size of a block that the read-ahead thread hands over, of which three exist at most.
    pub(crate) read_ahead_bytes: usize,
    /// The documents that a scan of an index fetches before its first morsel. Fetching them takes longer than waking a thread.
    pub(crate) unhelped_documents: usize,
    /// A morsel has about this many documents. Waking a thread takes less time than reading them.
    pub(crate) morsel_documents: u64,
    /// The bytes of rows that a helper may keep of one morsel.
    pub(crate) morsel_row_bytes: usize,
    /// Fewer keys are looked up one by one, because they are not worth an iterator.
    pub(crate) stepped_keys: usize,
    /// A lookup of many keys abandons its iterator after more steps than this for each key.
    pub(crate) steps_per_key: usize,
    /// A seek that takes longer may have passed a gap of deleted keys.
    pub(crate) slow_seek: Duration,
    /// The deleted keys from which a gap is worth remembering.
    pub(crate) gap_keys: u64,
    /// The size at which a table of a snapshot or a backup ends: that of RocksDB's own tables.
    pub(crate) loaded_table_bytes: u64,
    /// The size of one step of a copy. A slow link carries it in about a second.
    pub(crate) copy_chunk_bytes: usize,
    /// From this many databases on, a copy or a change of keys syncs the whole file system once, instead of each new file. That
    /// sync also waits for the writes of other programs, so it doesn't pay for a few databases.
    pub(crate) batched_databases: usize,
    /// Up to this size, a tenant's database gets a new key by copying its files, during which the database is closed.
    pub(crate) reencrypted_bytes: u64,
}

impl Default for Thresholds {
    fn default() -> Self {
        Self {
            dirty_databases: 64,
            many_databases: 64,
            backlog_bytes: 256 << 10,
            compaction_skips: 50_000,
            old_table_age: Duration::from_mins(10),
            unique_keys_per_thread: 256,
            entries_listed_at_once: 32 << 10,
            listing_bytes: 16 << 20,
            stored_ticks: 1 << 20,
            held_original_bytes: 4 << 20,
            bucket_bytes: 8 << 10,
            shared_iterator_ranges: 8,
            shared_iterator_skips: 64,
            read_ahead_documents: 16_384,
            read_ahead_bytes: 256 << 10,
            unhelped_documents: 128,
            morsel_documents: 1024,
            morsel_row_bytes: 512 << 10,
            stepped_keys: 16,
            steps_per_key: 6,
            slow_seek: Duration::from_micros(50),
            gap_keys: 128,
            loaded_table_bytes: 64 << 20,
            copy_chunk_bytes: 256 << 10,
            batched_databases: 16,
            reencrypted_bytes: 1 << 20,
        }
    }
}

impl Thresholds {
    /// These thresholds for fault injection: a member treats its few databases as it would thousands.
    #[must_use]
    pub fn as_with_many_databases(self) -> Self {
        Self { many_databases: 0, ..self }
    }
}

#[cfg(any(test, feature = "simulation"))]
impl Thresholds {
    /// Thresholds for tests, with which a few small documents take the paths that are meant for large collections. A member
    /// never has many databases, unless a test asks for that with [`Self::as_with_many_databases`].
    pub(crate) const SMALL: Self = Self {
        dirty_databases: 8,
        many_databases: usize::MAX,
        backlog_bytes: 16 << 10,
        compaction_skips: 2000,
        old_table_age: Duration::from_mins(10),
        unique_keys_per_thread: 16,
        entries_listed_at_once: 100,
        listing_bytes: 8 << 10,
        stored_ticks: 64,
        held_original_bytes: 32 << 10,
        bucket_bytes: 1 << 10,
        shared_iterator_ranges: 2,
        shared_iterator_skips: 3,
        read_ahead_documents: 40,
        read_ahead_bytes: 1 << 10,
        unhelped_documents: 40,
        morsel_documents: 8,
        morsel_row_bytes: 300,
        stepped_keys: 3,
        steps_per_key: 1,
        slow_seek: Duration::ZERO,
        gap_keys: 2,
        loaded_table_bytes: 64 << 10,
        copy_chunk_bytes: 2 << 10,
        batched_databases: 2,
        reencrypted_bytes: 64 << 10,
    };
}
