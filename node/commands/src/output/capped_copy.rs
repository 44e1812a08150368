//! Copies a collection into a new, capped one.

use coffer_document::{DocumentError, ErrorCode};
use coffer_proto::internal::v1::{Cap, CollectionDefinition, CollectionOptions};
use coffer_replica::{Deadline, ServiceError};

use super::staging::{Staging, definition};
use super::{Namespace, OutputRows};
use crate::context::Context;
use crate::write::Write;

/// A `cloneCollectionAsCapped`. The copy has the options of its source, but not the indexes.
pub struct CappedCopy {
    /// What is copied.
    pub source: Namespace,
    /// In the same database.
    pub target: String,
    /// Of the copy.
    pub cap: Cap,
    /// Of the command.
    pub context: Context,
    /// From its `maxTimeMS`.
    pub deadline: Deadline,
}

impl CappedCopy {
    /// Returns the log index of the last change.
    ///
    /// # Errors
    /// The source is no plain collection, the target exists, or the leader has changed.
    pub async fn run(self, write: &mut Write) -> Result<u64, ServiceError> {
        write.depend_on(write.serving().engine.databases().published_index());
        let missing = || DocumentError::namespace_not_found("the source collection does not exist");
        let database = write.existing_database(&self.source.database).await?.ok_or_else(missing)?;
        let source =
            Some(definition(write, database, &self.source.collection)?).filter(|source| source.exists);
        let options = source.ok_or_else(missing)?.options.unwrap_or_default();
        let target = definition(write, database, &self.target)?;
        if options.view.is_some() || options.time_series.is_some() {
            return Err(DocumentError::new(
                ErrorCode::CommandNotSupportedOnView,
                "views and time series can't be cloned: use $out",
            )
            .into());
        }
        if target.exists {
            return Err(DocumentError::new(
                ErrorCode::NamespaceExists,
                "the target collection exists: drop it first",
            )
            .into());
        }
        let options = Some(CollectionOptions {
            cap: Some(self.cap),
            clustered_index: None,
            expire_after_seconds: None,
            ..options
        });
        let staging = Staging::new(write, &self.source.database).await?;
        let copied = async {
            staging.create(write, CollectionDefinition { options, ..Default::default() }).await?;
            let mut rows =
                OutputRows::of_collection(&self.context, self.deadline, database, &self.source.collection)?;
            loop {
                let documents = rows.next().await?;
                if documents.is_empty() {
                    return staging.publish(write, &self.target, target).await;
                }
                staging.insert(write, documents, true).await?.map_or(Ok(()), Err)?;
            }
        };
        let copied = copied.await;
        if copied.is_err() {
            staging.discard(write).await;
        }
        copied
    }
}
