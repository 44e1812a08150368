//! Reads and writes of a collection.

use bson::Document;
use bytes::Bytes;
use coffer_proto::v1::{
    CountRequest, CreateCollectionRequest, DeleteRequest, DropCollectionRequest, FindRequest, InsertRequest,
    UpdateRequest,
};
use coffer_proto::wire::{MAX_BATCH_BYTES, MAX_BATCH_DOCUMENTS};
use tonic::Request;

use crate::batch::{Encoded, batch_length, encode, encode_optional, encode_with_id};
use crate::command::Reply;
use crate::documents::Sender;
use crate::update::{check_replacement, check_update};
use crate::{
    Count, CountOptions, Cursor, DeleteResult, Error, FindOptions, Hint, InsertManyOptions, InsertManyResult,
    InsertOneResult, Result, UpdateModifications, UpdateOptions, UpdateResult, WriteError,
};

/// The result of dropping a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CollectionDropped {
    /// The number of documents that it held.
    pub documents: u64,
    /// The log index of the drop.
    pub applied_index: u64,
}

/// A handle to a collection, which need not exist: the first write creates it. All calls fail as [`Error`] describes.
#[derive(Clone, Debug)]
pub struct Collection {
    pub(crate) sender: Sender,
    pub(crate) database: String,
    name: String,
}

impl Collection {
    pub(crate) fn new(sender: Sender, database: String, name: String) -> Self {
        Self { sender, database, name }
    }

    /// Its name, without the database.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) async fn run_command(&self, command: &Document) -> Result<Reply> {
        self.sender.run_command(&self.database, command).await
    }

    /// Inserts one document, with a new ObjectId as its `_id` if it has none.
    ///
    /// # Errors
    /// [`Error::Refused`] with code 11000 if the `_id` exists already.
    pub async fn insert_one(&self, document: Document) -> Result<InsertOneResult> {
        let encoded = encode_with_id(document).map_err(|unsendable| unsendable.fail(0))?;
        let id = encoded.id.clone();
        let answer = self.insert_batch(&[encoded], false).await?;
        match answer.errors.into_iter().next() {
            None => Ok(InsertOneResult { id, applied_index: answer.applied_index }),
            Some(WriteError { code, code_name, message, .. }) => {
                Err(Error::Refused { code, code_name, message, help_code: None })
            }
        }
    }

    /// Inserts documents in batches of at most [`MAX_BATCH_BYTES`] and [`MAX_BATCH_DOCUMENTS`], each of which is one
    /// write. Refused documents are listed in the result.
    ///
    /// # Errors
    /// [`Error::Partial`] if an earlier batch was inserted before the call failed. Unless the insert is unordered, a
    /// document that is too large fails the whole call before anything is inserted.
    pub async fn insert_many(
        &self,
        documents: impl IntoIterator<Item = Document>,
        options: InsertManyOptions,
    ) -> Result<InsertManyResult> {
        let mut result = InsertManyResult::default();
        let mut encoded = Vec::new();
        // The position in the call of each document that is sent.
        let mut places = Vec::new();
        for (place, document) in documents.into_iter().enumerate() {
            match encode_with_id(document) {
                Ok(document) => {
                    result.ids.push(document.id.clone());
                    encoded.push(document);
                    places.push(place);
                }
                Err(unsendable) if options.unordered => {
                    result.ids.push(unsendable.id.clone());
                    result.errors.push(unsendable.refuse(place));
                }
                Err(unsendable) => return Err(unsendable.fail(place)),
            }
        }
        let mut start = 0;
        while start < encoded.len() {
            let length = batch_length(&encoded[start..], MAX_BATCH_BYTES, MAX_BATCH_DOCUMENTS);
            let batch = &encoded[start..start + length];
            let answer = match self.insert_batch(batch, options.unordered).await {
                Ok(answer) => answer,
                Err(source) if result.inserted > 0 => {
                    return Err(Error::Partial { done: result.inserted, source: Box::new(source) });
                }
                Err(source) => return Err(source),
            };
            result.inserted += answer.inserted;
            result.applied_index = result.applied_index.max(answer.applied_index);
            let errors = answer.errors.into_iter();
            result
                .errors
                .extend(errors.map(|error| WriteError { index: places[start + error.index], ..error }));
            if !options.unordered && !result.errors.is_empty() {
                break;
            }
            start += length;
        }
        result.errors.sort_by_key(|error| error.index);
        Ok(result)
    }

    async fn insert_batch(&self, batch: &[Encoded], unordered: bool) -> Result<InsertManyResult> {
        let answer = self
            .sender
            .write(
                |token| InsertRequest {
                    database: self.database.clone(),
                    collection: self.name.clone(),
                    documents: batch.iter().map(|document| document.bytes.clone()).collect(),
                    unordered,
                    retry_token: Some(token),
                },
                |mut client, request| async move { client.insert(request).await },
            )
            .await?;
        let errors = answer
            .errors
            .into_iter()
            .map(|error| WriteError {
                index: usize::try_from(error.index).unwrap_or(usize::MAX),
                code: error.code,
                code_name: error.code_name,
                message: error.message,
            })
            .collect::<Vec<_>>();
        if let Some(WriteError { code, code_name, message, .. }) = errors.first() {
            self.sender.note_refusal(*code, code_name, message);
        }
        if errors.iter().any(|error| error.index >= batch.len()) {
            return Err(Error::BadAnswer("a write error names a document that was not sent".into()));
        }
        Ok(InsertManyResult {
            inserted: answer.inserted,
            ids: Vec::new(),
            errors,
            applied_index: answer.applied_index,
        })
    }

    /// Finds documents. All of them are from one snapshot of the database. The deadline applies to the first batch, and
    /// again to each further one.
    ///
    /// # Errors
    /// Failures before the first batch are retried like any read; later ones end the cursor.
    pub async fn find(&self, filter: &Document, options: FindOptions) -> Result<Cursor> {
        let request = FindRequest {
            database: self.database.clone(),
            collection: self.name.clone(),
            filter: encode("filter", filter)?,
            projection: encode_optional("projection", options.projection.as_ref())?,
            sort: encode_optional("sort", options.sort.as_ref())?,
            skip: options.skip,
            limit: options.limit,
            batch_size: options.batch_size,
            read_concern: options.read_concern.wire().into(),
            hint: options.hint.as_ref().map(Hint::wire).transpose()?,
            r#let: encode_optional("let", options.let_variables.as_ref())?,
        };
        Cursor::open(&self.sender, options.read_concern.plan(), |mut client| {
            let request = self.sender.addressed(Request::new(request.clone()));
            async move { client.find(request).await }
        })
        .await
    }

    /// Finds the first matching document.
    ///
    /// # Errors
    /// As [`find`](Self::find).
    pub async fn find_one(&self, filter: &Document, options: FindOptions) -> Result<Option<Document>> {
        use futures::TryStreamExt;
        let mut cursor = self.find(filter, FindOptions { limit: 1, ..options }).await?;
        cursor.try_next().await
    }

    /// Counts documents.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn count(&self, filter: &Document, options: CountOptions) -> Result<Count> {
        let request = CountRequest {
            database: self.database.clone(),
            collection: self.name.clone(),
            filter: encode("filter", filter)?,
            skip: options.skip,
            limit: options.limit,
            read_concern: options.read_concern.wire().into(),
            hint: options.hint.as_ref().map(Hint::wire).transpose()?,
        };
        let answer = self
            .sender
            .read(options.read_concern.plan(), request, |mut client, request| async move {
                client.count(request).await
            })
            .await?;
        Ok(Count { count: answer.count, applied_index: answer.applied_index })
    }

    /// Updates the first matching document with operators or a pipeline.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn update_one(
        &self,
        filter: &Document,
        update: impl Into<UpdateModifications>,
        options: UpdateOptions,
    ) -> Result<UpdateResult> {
        let update = update.into();
        check_update(&update)?;
        self.update(filter, update, false, options).await
    }

    /// Updates all matching documents with operators or a pipeline.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn update_many(
        &self,
        filter: &Document,
        update: impl Into<UpdateModifications>,
        options: UpdateOptions,
    ) -> Result<UpdateResult> {
        let update = update.into();
        check_update(&update)?;
        self.update(filter, update, true, options).await
    }

    /// Replaces the first matching document, which keeps its `_id`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn replace_one(
        &self,
        filter: &Document,
        replacement: &Document,
        options: UpdateOptions,
    ) -> Result<UpdateResult> {
        check_replacement(replacement)?;
        self.update(filter, replacement.into(), false, options).await
    }

    async fn update(
        &self,
        filter: &Document,
        update: UpdateModifications,
        multi: bool,
        options: UpdateOptions,
    ) -> Result<UpdateResult> {
        let documents = |what: &str, documents: &[Document]| {
            documents.iter().map(|document| encode(what, document)).collect::<Result<Vec<_>>>()
        };
        let (update, pipeline) = match &update {
            UpdateModifications::Document(update) => (encode("update", update)?, Vec::new()),
            UpdateModifications::Pipeline(stages) => (Bytes::new(), documents("update", stages)?),
        };
        let request = UpdateRequest {
            database: self.database.clone(),
            collection: self.name.clone(),
            filter: encode("filter", filter)?,
            update,
            multi,
            upsert: options.upsert,
            pipeline,
            array_filters: documents("array filters", &options.array_filters)?,
            hint: options.hint.as_ref().map(Hint::wire).transpose()?,
            r#let: encode_optional("let", options.let_variables.as_ref())?,
            sort: encode_optional("sort", options.sort.as_ref())?,
            retry_token: None,
        };
        let answer = self
            .sender
            .write(
                |token| UpdateRequest { retry_token: Some(token), ..request },
                |mut client, request| async move { client.update(request).await },
            )
            .await?;
        answer.try_into()
    }

    /// Deletes the first matching document.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn delete_one(&self, filter: &Document) -> Result<DeleteResult> {
        self.delete(filter, false).await
    }

    /// Deletes all matching documents.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn delete_many(&self, filter: &Document) -> Result<DeleteResult> {
        self.delete(filter, true).await
    }

    async fn delete(&self, filter: &Document, multi: bool) -> Result<DeleteResult> {
        let filter = encode("filter", filter)?;
        let answer = self
            .sender
            .write(
                |token| DeleteRequest {
                    database: self.database.clone(),
                    collection: self.name.clone(),
                    filter,
                    multi,
                    retry_token: Some(token),
                    ..DeleteRequest::default()
                },
                |mut client, request| async move { client.delete(request).await },
            )
            .await?;
        Ok(DeleteResult { deleted: answer.deleted, applied_index: answer.applied_index })
    }

    /// Creates an empty collection, and its database if needed. Returns the log index.
    ///
    /// # Errors
    /// [`Error::Refused`] if it exists already.
    pub async fn create(&self) -> Result<u64> {
        let answer = self
            .sender
            .write(
                |token| CreateCollectionRequest {
                    database: self.database.clone(),
                    collection: self.name.clone(),
                    retry_token: Some(token),
                },
                |mut client, request| async move { client.create_collection(request).await },
            )
            .await?;
        Ok(answer.applied_index)
    }

    /// Drops the collection with all its documents.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn drop(&self) -> Result<CollectionDropped> {
        let answer = self
            .sender
            .write(
                |token| DropCollectionRequest {
                    database: self.database.clone(),
                    collection: self.name.clone(),
                    retry_token: Some(token),
                },
                |mut client, request| async move { client.drop_collection(request).await },
            )
            .await?;
        Ok(CollectionDropped { documents: answer.documents, applied_index: answer.applied_index })
    }
}
