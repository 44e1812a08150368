//! The first batch of a cursor, and the decision whether the cursor stays open.

use std::sync::Arc;

use bson::Document;
use bytes::Bytes;
use coffer_replica::{GivenUp, Refusal, ServiceError, Serving};
use coffer_storage::Cancel;

use crate::arguments::Arguments;
use crate::call::Call;
use crate::cursors::{Batches, Listed, Opened};
use crate::reply::{Page, Reply};

/// Documents of a first batch whose size the command leaves open, as in MongoDB.
const DOCUMENTS: usize = 101;

/// What a command wants of its first batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct First {
    /// Documents, at most.
    pub documents: usize,
    /// Whether there is no other: the rest is not wanted.
    pub is_single: bool,
    /// Whether the cursor may be idle for longer than others.
    pub is_patient: bool,
}

impl Default for First {
    fn default() -> Self {
        Self { documents: DOCUMENTS, is_single: false, is_patient: false }
    }
}

impl First {
    /// A batch of `size` documents, if that is given.
    pub fn of_size(size: Option<u64>) -> Self {
        let documents = size.map_or(DOCUMENTS, |size| usize::try_from(size).unwrap_or(usize::MAX));
        Self { documents, ..Self::default() }
    }

    /// Takes the argument `cursor`: `{batchSize}`.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn read(arguments: &mut Arguments<'_>) -> Result<Self, Refusal> {
        Ok(Self::optional(arguments)?.unwrap_or_default())
    }

    /// As [`First::read`], but distinguishes a missing one.
    ///
    /// # Errors
    /// The reason if it is invalid.
    pub fn optional(arguments: &mut Arguments<'_>) -> Result<Option<Self>, Refusal> {
        Ok(requested_size(arguments)?.map(Self::of_size))
    }

    /// As [`First::read`], with all documents that have room in a reply where the command leaves their number open.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn read_or_all(arguments: &mut Arguments<'_>) -> Result<Self, Refusal> {
        Ok(Self::of_size(requested_size(arguments)?.flatten().or(Some(u64::MAX))))
    }

    /// Opens a cursor by `open`, which answers the rows and the log index of their snapshot, and replies with its first batch.
    ///
    /// # Errors
    /// Those of `open` and of the rows; all cursors are being read just now.
    pub async fn of_read(
        self,
        call: &Call,
        namespace: String,
        open: impl FnOnce(&Arc<Serving>, Cancel) -> Result<(Batches, u64), ServiceError> + Send + 'static,
    ) -> Result<Reply, ServiceError> {
        let given_up = GivenUp::default();
        let cancel = given_up.flag();
        let cursors = call.context.open_cursors.clone();
        let opened = call.read("the first documents were found", move |serving| {
            let (mut batches, applied_index) = open(serving, cancel)?;
            let documents = batches.next(self.documents)?;
            if !self.is_single {
                cursors.prepare(&mut batches, &serving.engine);
            }
            Ok((batches, documents, applied_index))
        });
        let (batches, documents, applied_index) = opened.await?;
        let page = Page {
            id: 0,
            namespace,
            is_first: true,
            documents,
            applied_index,
            at_cluster_time: call.at_cluster_time(),
        };
        self.reply(call, page, batches, given_up, Document::new())
    }

    /// Replies with documents that are known already, and with further fields.
    ///
    /// # Errors
    /// They are more than one batch, and all cursors are being read just now.
    pub fn of_list(
        self,
        call: &Call,
        namespace: String,
        documents: Vec<Bytes>,
        applied_index: u64,
        further: Document,
    ) -> Result<Reply, ServiceError> {
        let mut batches = Batches::new(Listed::from(documents));
        let documents = batches.next(self.documents)?;
        let page = Page {
            id: 0,
            namespace,
            is_first: true,
            documents,
            applied_index,
            at_cluster_time: call.at_cluster_time(),
        };
        self.reply(call, page, batches, GivenUp::default(), further)
    }

    fn reply(
        self,
        call: &Call,
        mut page: Page,
        batches: Batches,
        given_up: GivenUp,
        further: Document,
    ) -> Result<Reply, ServiceError> {
        if !self.is_single && !batches.is_done() {
            let opened = Opened {
                namespace: page.namespace.clone(),
                client: call.client,
                right: call.right,
                applied_index: page.applied_index,
                at_cluster_time: page.at_cluster_time,
                is_patient: self.is_patient,
                given_up,
            };
            if let Some(transaction) = call.scope().transaction() {
                transaction.note_cursor(&call.context.open_cursors);
            }
            page.id = call.context.open_cursors.keep(opened, batches)?;
        }
        Reply::cursor(&page, further)
    }
}

/// The `batchSize` of the argument `cursor`, each of which may be missing.
fn requested_size(arguments: &mut Arguments<'_>) -> Result<Option<Option<u64>>, Refusal> {
    let Some(cursor) = arguments.document("cursor")? else { return Ok(None) };
    let mut fields = Arguments::read("cursor", &cursor)?;
    let size = fields.count("batchSize")?;
    fields.finish()?;
    Ok(Some(size))
}
