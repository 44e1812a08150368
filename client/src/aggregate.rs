//! Aggregation pipelines, and the distinct values of a field.

use bson::{Bson, Document, doc};
use coffer_proto::v1::AggregateRequest;
use tonic::Request;

use crate::batch::{encode, encode_optional};
use crate::command::part;
use crate::{Collection, Cursor, Hint, ReadConcern, Result};

/// Options of an aggregation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AggregateOptions {
    /// Rows per message; 0: the member chooses by size.
    pub batch_size: u32,
    /// The read concern.
    pub read_concern: ReadConcern,
    /// The index for the first stages; `None`: the query planner chooses.
    pub hint: Option<Hint>,
    /// Variables for the expressions, by name.
    pub let_variables: Option<Document>,
    /// True: fail instead of writing temporary files when the memory limit is reached.
    pub in_memory: bool,
}

/// Options of `distinct`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DistinctOptions {
    /// The index to use; `None`: the query planner chooses.
    pub hint: Option<Hint>,
}

impl Collection {
    /// Runs an aggregation pipeline. All rows are from one snapshot of the database. A pipeline that ends with `$out`
    /// or `$merge` returns no rows and is never retried, since it writes.
    ///
    /// # Errors
    /// As [`find`](Self::find); [`Error::OutcomeUnknown`](crate::Error::OutcomeUnknown) for one that writes.
    pub async fn aggregate(
        &self,
        pipeline: impl IntoIterator<Item = Document>,
        options: AggregateOptions,
    ) -> Result<Cursor> {
        let pipeline: Vec<Document> = pipeline.into_iter().collect();
        let writes = |stage: &Document| stage.contains_key("$out") || stage.contains_key("$merge");
        if pipeline.last().is_some_and(writes) {
            let mut command = doc! {
                "aggregate": self.name(), "pipeline": pipeline, "cursor": {}, "allowDiskUse": !options.in_memory,
            };
            command.extend(options.hint.map(|hint| ("hint".to_owned(), hint.into())));
            command.extend(options.let_variables.map(|variables| ("let".to_owned(), variables.into())));
            let reply = self.run_command(&command).await?;
            return Ok(Cursor::empty(reply.applied_index));
        }
        let request = AggregateRequest {
            database: self.database.clone(),
            collection: self.name().to_owned(),
            pipeline: pipeline.iter().map(|stage| encode("pipeline", stage)).collect::<Result<_>>()?,
            batch_size: options.batch_size,
            read_concern: options.read_concern.wire().into(),
            hint: options.hint.as_ref().map(Hint::wire).transpose()?,
            r#let: encode_optional("let", options.let_variables.as_ref())?,
            in_memory: options.in_memory,
        };
        Cursor::open(&self.sender, options.read_concern.plan(), |mut client| {
            let request = self.sender.addressed(Request::new(request.clone()));
            async move { client.aggregate(request).await }
        })
        .await
    }

    /// The distinct values of `field`, a dotted path, in the matching documents. Array elements count individually.
    ///
    /// # Errors
    /// See [`Error`](crate::Error); code 17217 if the values do not fit into one reply: use `$group` in a pipeline.
    pub async fn distinct(
        &self,
        field: &str,
        filter: &Document,
        options: DistinctOptions,
    ) -> Result<Vec<Bson>> {
        let mut command = doc! { "distinct": self.name(), "key": field, "query": filter.clone() };
        command.extend(options.hint.map(|hint| ("hint".to_owned(), hint.into())));
        let reply = self.run_command(&command).await?;
        part("values", reply.document.get_array("values").cloned())
    }
}
