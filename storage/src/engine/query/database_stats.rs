//! The size of a database.

use coffer_keyring::DatabaseId;

use super::Statistics;
use super::collection_stats::collection_stats;
use crate::engine::records::is_listed;
use crate::engine::state::Cancel;
use crate::error::StorageError;

/// The statistics of a database on this member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabaseStats {
    /// The number of collections.
    pub collections: u64,
    /// The number of views.
    pub views: u64,
    /// The number of documents in all collections.
    pub documents: u64,
    /// Total BSON size of the documents, as far as known: see [`super::CollectionStats::size`].
    pub data_size: u64,
    /// Approximate storage size of the documents in files and memory.
    pub storage_size: u64,
    /// The number of indexes, including those of `_id`.
    pub indexes: u64,
    /// Approximate storage size of the indexes in files and memory.
    pub index_size: u64,
}

impl Statistics {
    /// The size of a database. Blocks.
    ///
    /// # Errors
    /// The read was cancelled, the database does not exist, or the disk fails.
    pub fn database_stats(
        &self,
        database: DatabaseId,
        cancel: &Cancel,
    ) -> Result<DatabaseStats, StorageError> {
        let database = self.databases.state(database)?;
        let mut all = DatabaseStats::default();
        for record in database.collections()?.into_iter().filter(|record| is_listed(&record.name)) {
            if record.kind() == coffer_proto::internal::v1::CollectionKind::View {
                all.views += 1;
                continue;
            }
            let stats = collection_stats(&database, &record, cancel)?;
            all.collections += 1;
            all.documents += stats.documents;
            all.data_size += stats.size;
            all.storage_size += stats.storage_size;
            all.indexes += stats.indexes.len() as u64;
            all.index_size += stats.index_size();
        }
        Ok(all)
    }
}
