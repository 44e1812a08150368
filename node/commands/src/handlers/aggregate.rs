//! `aggregate`.

use bson::Document;
use bson::raw::RawBsonRef;
use coffer_access::{Resource, Right};
use coffer_document::ErrorCode;
use coffer_document::{
    DocumentError, MergeStage, Output, Pipeline, WhenMatched, WhenNotMatched, decode_argument,
};
use coffer_replica::{GivenUp, Refusal, ServiceError};
use coffer_storage::transaction::not_supported;
use coffer_storage::{AggregateQuery, Operation};

use super::change_stream;
use super::explain::explain;
use super::operations::expand_stage;
use crate::arguments::{Arguments, whole};
use crate::call::Call;
use crate::cursors::Batches;
use crate::first_batch::First;
use crate::output::{OutputRows, write_rows};
use crate::query::read_collation;
use crate::read::{NOT_YET_KNOWN, Query, hint as read_hint, refuse_oplog, validate_names, variables};
use crate::reply::{Page, Reply};
use crate::subjects::hint;
use crate::transactions::check_pipeline;
use crate::write::validate_target;

/// The parsed arguments of an aggregation.
pub struct Aggregation {
    query: AggregateQuery,
    first: Option<First>,
    explain: bool,
    bypass_validation: bool,
}

impl Aggregation {
    /// What is explained, for those who may run it.
    pub async fn explained(self, call: &Call) -> Result<Operation, ServiceError> {
        call.require_joins(&self.query.pipeline).await?;
        if let Some(output) = last_output(&self.query)? {
            require_output(call, &output, self.bypass_validation).await?;
        }
        Ok(Operation::Aggregate(self.query))
    }
}

/// Reads the arguments.
pub fn read(call: &Call, mut arguments: Arguments<'_>) -> Result<Aggregation, ServiceError> {
    let mut collection = match arguments.take("aggregate") {
        Some(RawBsonRef::String(name)) => Some(name.to_owned()),
        Some(other) if whole(other) == Some(1) => None,
        other => {
            let message = "'aggregate' must be a collection name, or 1 for a pipeline without a collection";
            let code = if other.and_then(whole).is_some() {
                ErrorCode::BadValue
            } else {
                ErrorCode::InvalidNamespace
            };
            return Err(Refusal::new(code, message).into());
        }
    };
    validate_names(&call.database, collection.as_deref())?;
    // Monitors may ask for its statistics.
    if call.right == Right::Find {
        collection.iter().try_for_each(|name| refuse_oplog(&call.database, name))?;
    }
    let stages = arguments.documents("pipeline")?;
    let stages = arguments.required("pipeline", stages)?;
    let mut pipeline = stages.iter().map(|stage| decode_argument(stage)).collect::<Result<Vec<_>, _>>()?;
    if call.transaction.is_some() {
        check_pipeline(&pipeline)?;
        if arguments.only("explain").flag("explain")? {
            return Err(not_supported("Cannot explain a pipeline in a multi-document transaction").into());
        }
    }
    expand_stage(call, &mut pipeline)?;
    super::sessions::expand_stage(call, &mut collection, &mut pipeline)?;
    let hint = read_hint(hint(&mut arguments, "hint")?)?;
    let definitions = arguments.document("let")?.unwrap_or_default();
    let variables = variables(&call.context, &definitions)?;
    let collation = read_collation(&mut arguments)?;
    let allow_disk_use = arguments.optional_flag("allowDiskUse")?.unwrap_or(true);
    let explain = arguments.flag("explain")?;
    let bypass_validation = arguments.flag("bypassDocumentValidation")?;
    let first = First::optional(&mut arguments)?;
    arguments.finish()?;
    let new = AggregateQuery {
        observer: call.context.observer(),
        ..AggregateQuery::new(NOT_YET_KNOWN, "", pipeline)
    };
    let query = AggregateQuery { collection, hint, variables, definitions, collation, allow_disk_use, ..new };
    Ok(Aggregation { query, first, explain, bypass_validation })
}

/// Runs a pipeline, and answers with its rows or writes them where its last stage says.
pub async fn run(call: &Call, arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let aggregation = read(call, arguments)?;
    if aggregation.explain {
        return explain(call, aggregation.explained(call).await?, Default::default()).await;
    }
    let Aggregation { mut query, first, bypass_validation, .. } = aggregation;
    call.require_joins(&query.pipeline).await?;
    let is_stream = query.pipeline.first().is_some_and(|stage| stage.contains_key(change_stream::STAGE));
    let first = first.ok_or_else(|| {
        DocumentError::failed_to_parse(
            "The 'cursor' option is required, except for aggregate with the explain argument",
        )
    })?;
    let namespace = call.namespace(query.collection.as_deref().unwrap_or("$cmd.aggregate"));

    if is_stream {
        return change_stream::run(call, query, first, namespace).await;
    }
    // Rights come before the gate, which bills the request. A malformed stage is reported when the whole pipeline is parsed.
    let authorized = last_output(&query).ok().flatten();
    if let Some(output) = &authorized {
        require_output(call, output, bypass_validation).await?;
    }
    super::system_collections::expand(call, &mut query).await?;
    // Only the engine can parse the pipeline, because that depends on the default collation.
    if !query.pipeline.last().is_some_and(is_output) {
        return reply(call, query, first, namespace).await;
    }
    let database = call.database_of_pipeline(query.collection.as_deref());
    let scope = call.scope();
    if call.names_linearizable() {
        return Err(DocumentError::invalid_options(
            "$out and $merge can't have the readConcern level linearizable",
        )
        .into());
    }
    if call.token.is_some() {
        let message = "$out and $merge don't support retryable writes, because a retry would write again";
        return Err(Refusal::new(ErrorCode::NotARetryableWriteCommand, message).into());
    }
    let given_up = GivenUp::default();
    let cancel = given_up.flag();
    let of = database.clone();
    let cursor = call.read("the pipeline was opened", move |serving| {
        // The cursor's own index would not do: with `atClusterTime`, a client can copy an earlier state on purpose.
        let opened_at = serving.engine.databases().published_index();
        Ok((scope.open(serving, &of, Query::Aggregate(query.into()), cancel)?, opened_at))
    });
    let (cursor, opened_at) = cursor.await?;
    let (output, variables) =
        cursor.output().cloned().zip(cursor.output_variables().cloned()).ok_or(ServiceError::Internal)?;
    if authorized.is_none() {
        require_output(call, &output, bypass_validation).await?;
    }
    let rows = OutputRows {
        cursor: Some(cursor),
        context: call.context.clone(),
        deadline: call.deadline,
        variables,
        memory: call.context.member.requests().memory().hold(0),
        _given_up: given_up,
    };
    let written = call.write(0, move |mut write| async move {
        write.depend_on(opened_at);
        write_rows(&mut write, rows, &output, &database, bypass_validation).await
    });
    let page = Page {
        namespace,
        is_first: true,
        applied_index: written.await?,
        at_cluster_time: call.at_cluster_time(),
        ..Page::default()
    };
    Reply::cursor(&page, Document::new())
}

/// Answers with the rows of a pipeline that writes nothing.
pub async fn reply(
    call: &Call,
    query: AggregateQuery,
    first: First,
    namespace: String,
) -> Result<Reply, ServiceError> {
    let database = call.database_of_pipeline(query.collection.as_deref());
    let scope = call.scope();
    first
        .of_read(call, namespace, move |serving, cancel| {
            let cursor = scope.open(serving, &database, Query::Aggregate(query.into()), cancel)?;
            let applied_index = cursor.applied_index();
            Ok((Batches::new(cursor), applied_index))
        })
        .await
}

fn is_output(stage: &Document) -> bool {
    stage.contains_key("$out") || stage.contains_key("$merge")
}

/// The pipeline's last stage, parsed alone, if that stage is `$out` or `$merge`.
fn last_output(query: &AggregateQuery) -> Result<Option<Output>, DocumentError> {
    let Some(last) = query.pipeline.last().filter(|stage| is_output(stage)) else { return Ok(None) };
    Ok(Pipeline::parse(std::slice::from_ref(last), &query.variables)?.output().cloned())
}

async fn require_output(call: &Call, output: &Output, bypass_validation: bool) -> Result<(), ServiceError> {
    let (Output::Replace(target) | Output::Merge(MergeStage { into: target, .. })) = output;
    let target = Resource {
        database: target.database.as_deref().unwrap_or(&call.database),
        collection: &target.collection,
    };
    // Reserved databases can be read, but not written.
    validate_target(target.database, target.collection)?;
    call.require_write(rights_of(output), target, bypass_validation).await
}

fn rights_of(output: &Output) -> &'static [Right] {
    match output {
        Output::Replace(_) => &[Right::Insert, Right::Remove],
        Output::Merge(MergeStage { when_matched: WhenMatched::Fail | WhenMatched::KeepExisting, .. }) => {
            &[Right::Insert]
        }
        Output::Merge(merge) => crate::authorize::of_update(merge.when_not_matched == WhenNotMatched::Insert),
    }
}
