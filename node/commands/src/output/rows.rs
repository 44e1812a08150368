//! Reads the rows of a pipeline in batches that fit into one entry.

use std::sync::Arc;

use bytes::Bytes;
use coffer_document::Variables;
use coffer_keyring::DatabaseId;
use coffer_memory::Account;
use coffer_proto::wire::ENTRY_TARGET_BYTES;
use coffer_replica::{Deadline, GivenUp, ServiceError, blocking};
use coffer_storage::{Cursor, FindQuery};

use crate::context::Context;
use crate::cursors::Rows;

/// Most rows of one entry.
const MAX_ROWS: usize = 10_000;

/// A pipeline that runs for its output.
pub struct OutputRows {
    /// What is left of it.
    pub cursor: Option<Cursor>,
    /// The way in for reads.
    pub context: Context,
    /// The deadline for writing all rows.
    pub deadline: Deadline,
    /// Those of the pipeline, for a `$merge` that uses them.
    pub variables: Arc<Variables>,
    /// What its stages hold between batches.
    pub memory: Account,
    /// Ends the pipeline with this.
    pub _given_up: GivenUp,
}

impl OutputRows {
    /// All documents of a collection.
    pub(super) fn of_collection(
        context: &Context,
        deadline: Deadline,
        database: DatabaseId,
        name: &str,
    ) -> Result<Self, ServiceError> {
        let cursor = context.serving()?.engine.queries().find(FindQuery::new(database, name));
        Ok(Self {
            cursor: Some(cursor.map_err(|error| ServiceError::from_storage("read a collection", &error))?),
            context: context.clone(),
            deadline,
            variables: Default::default(),
            memory: context.member.requests().memory().hold(0),
            _given_up: GivenUp::default(),
        })
    }

    /// The next rows; none at the end.
    ///
    /// # Errors
    /// Those of the pipeline.
    pub async fn next(&mut self) -> Result<Vec<Bytes>, ServiceError> {
        let Some(mut cursor) = self.cursor.take() else { return Ok(Vec::new()) };
        // Earlier rows may be written, so it is too late to refuse the call as one that did nothing.
        let place = self.context.reads.reenter(&self.deadline).await?;
        self.memory.set(0);
        let (cursor, rows) = blocking("the next rows were computed", place, &self.deadline, move || {
            coffer_memory::adopt(cursor.held_bytes().cast_signed());
            let rows = Rows::next_batch(&mut cursor, MAX_ROWS, ENTRY_TARGET_BYTES)?;
            Ok((cursor, rows))
        })
        .await?;
        self.memory.set(cursor.held_bytes());
        self.cursor = Some(cursor).filter(|cursor| !cursor.is_done());
        Ok(rows)
    }
}
