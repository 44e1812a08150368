//! `aggregate` with `$changeStream`.

use std::sync::Arc;

use bson::raw::RawBsonRef;
use bson::{Bson, Document};
use bytes::Bytes;
use coffer_access::Right;
use coffer_document::ErrorCode;
use coffer_document::{
    DocumentError, RESERVED_DATABASES, Variables, validate_database_name, validate_namespace,
};
use coffer_replica::{Refusal, ServiceError};
use coffer_storage::AggregateQuery;
use coffer_storage::streams::{
    ChangeStream, FullDocument, Image, Shape, Start, StreamRequest, Watched, history_lost,
};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::first_batch::First;
use crate::read::in_database;
use crate::reply::Reply;
use crate::tail::failed;

/// The first stage of a change stream.
pub const STAGE: &str = "$changeStream";

const SPLIT: &str = "$changeStreamSplitLargeEvent";

/// Options for MongoDB's shards and its own collections.
const WITHOUT_EFFECT: [&str; 6] = [
    "showSystemEvents",
    "showMigrationEvents",
    "allowToRunOnConfigDB",
    "allowToRunOnSystemNS",
    "ignoreRemovedShards",
    "version",
];

/// Opens a change stream, and answers with the events that there are. The pipeline of `query` starts with [`STAGE`].
pub async fn run(
    call: &Call,
    query: AggregateQuery,
    first: First,
    namespace: String,
) -> Result<Reply, ServiceError> {
    if call.has_other_level_than_majority() {
        return Err(DocumentError::invalid_options(
            "a change stream supports only the readConcern level majority",
        )
        .into());
    }
    let request = read(call, query)?;
    first
        .of_tail(call, namespace, true, move |serving, visible| {
            if !serving.engine.system().retention().map_err(failed)?.records() {
                return Err(
                    history_lost("the parameter changeStreamRetention has switched recording off").into()
                );
            }
            if let Watched::Collection(database, name) = &request.watched {
                let found = in_database(serving, database, "look up a collection", |id| {
                    serving.engine.catalogs().collection_definition(id, name)
                })?;
                if found
                    .options
                    .is_some_and(|options| options.view.is_some() || options.time_series.is_some())
                {
                    return Err(DocumentError::new(
                        ErrorCode::CommandNotSupportedOnView,
                        "views and time series have no change streams",
                    )
                    .into());
                }
            }
            let stream = ChangeStream::open(serving.engine.streams(), request, visible);
            Ok(Some(Box::new(stream.map_err(failed)?)))
        })
        .await
}

fn read(call: &Call, query: AggregateQuery) -> Result<StreamRequest, Refusal> {
    let AggregateQuery { collection, mut pipeline, variables, collation, .. } = query;
    let stage = pipeline.remove(0);
    if stage.len() > 1 {
        return Err(DocumentError::location(40323, "A pipeline stage must contain exactly one field").into());
    }
    let options = stage.get_document(STAGE).ok().and_then(|options| options.to_vec().ok());
    let options = Bytes::from(
        options.ok_or_else(|| DocumentError::location(6_188_500, "$changeStream takes an object"))?,
    );
    let mut options = Arguments::read(STAGE, &options)?;
    let watched = watched(call, collection, options.flag("allChangesForCluster")?)?;
    let start = start(&mut options)?;
    let shape = shape(&mut options)?;
    options.ignore(&WITHOUT_EFFECT);
    options.finish()?;
    let splits = take_split(&mut pipeline)?;
    let variables = match collation {
        Some(collation) => Arc::new(Variables::clone(&variables).with_collation(collation)),
        None => variables,
    };
    let cluster = call.context.member.identity().cluster_id.to_bytes();
    Ok(StreamRequest { watched, start, shape, pipeline, variables, splits, cluster })
}

fn watched(call: &Call, collection: Option<String>, is_set: bool) -> Result<Watched, DocumentError> {
    let database = call.database.clone();
    match collection {
        None if is_set && database == "admin" => Ok(Watched::Set),
        _ if is_set || call.right == Right::Login => Err(DocumentError::invalid_options(
            "allChangesForCluster needs the database admin, and {aggregate: 1} instead of a collection",
        )),
        _ if RESERVED_DATABASES.contains(&database.as_str()) => Err(DocumentError::invalid_namespace(
            "an internal database can't be watched: watch another one, or the whole replica set",
        )),
        Some(name) if name.starts_with("system.") => {
            Err(DocumentError::invalid_namespace("a system collection can't be watched"))
        }
        None => validate_database_name(&database).map(|()| Watched::Database(database)),
        Some(name) => validate_namespace(&database, &name).map(|()| Watched::Collection(database, name)),
    }
}

fn start(options: &mut Arguments<'_>) -> Result<Start, Refusal> {
    let time = options.take("startAtOperationTime").and_then(RawBsonRef::as_timestamp);
    let only_one = "a change stream takes only one of resumeAfter, startAfter and startAtOperationTime";
    match (options.decoded("resumeAfter")?, options.decoded("startAfter")?, time) {
        (None, None, None) => Ok(Start::Now),
        (Some(token), None, None) => Ok(Start::ResumeAfter(token)),
        (None, Some(token), None) => Ok(Start::After(token)),
        (None, None, Some(time)) => Ok(Start::At(time)),
        (Some(_), Some(_), _) => Err(DocumentError::location(50865, only_one).into()),
        (.., Some(_)) => Err(DocumentError::location(40674, only_one).into()),
    }
}

fn shape(options: &mut Arguments<'_>) -> Result<Shape, Refusal> {
    let image = |field: &str, mode: Option<&str>, off: &str| match mode {
        Some("whenAvailable") => Ok(Image::WhenAvailable),
        Some("required") => Ok(Image::Required),
        Some(other) if other != off => Err(Refusal::argument(format!(
            "Enumeration value for field '{field}' is not a valid value: it is {off}, whenAvailable or required"
        ))),
        _ => Ok(Image::Off),
    };
    let after = match options.text("fullDocument")? {
        Some("updateLookup") => FullDocument::UpdateLookup,
        mode => FullDocument::Image(image("fullDocument", mode, "default")?),
    };
    let before = image("fullDocumentBeforeChange", options.text("fullDocumentBeforeChange")?, "off")?;
    Ok(Shape { after, before, is_expanded: options.flag("showExpandedEvents")? })
}

/// Takes the last stage if it splits large events.
fn take_split(pipeline: &mut Vec<Document>) -> Result<bool, DocumentError> {
    match pipeline.pop_if(|stage| stage.len() == 1 && stage.contains_key(SPLIT)) {
        Some(stage) if stage.get(SPLIT) != Some(&Bson::Document(Document::new())) => {
            Err(DocumentError::location(7_182_800, "$changeStreamSplitLargeEvent takes an empty object"))
        }
        stage => Ok(stage.is_some()),
    }
}
