//! The arguments that make a view, a time series or a clustered collection.

use bson::Document;
use bson::raw::RawBsonRef;
use bytes::Bytes;
use coffer_access::Right;
use coffer_document::{DocumentError, IndexSpec, decode_argument, validate_collection_name};
use coffer_proto::internal::v1::{Bucketing, CollectionOptions, TimeSeries, ViewDefinition};
use coffer_replica::{Refusal, ServiceError};

use crate::arguments::Arguments;
use crate::call::Call;
use crate::needs::{first_name, right_of_source};
use crate::write::stages_to_bytes;

/// With the seconds that MongoDB's buckets span for each.
const GRANULARITIES: [(&str, i32); 3] = [("seconds", 3600), ("minutes", 86_400), ("hours", 2_592_000)];

/// Adds those of `create` to its other `options`.
pub fn read_kind(
    arguments: &mut Arguments<'_>,
    mut options: CollectionOptions,
) -> Result<CollectionOptions, Refusal> {
    let is_bare =
        CollectionOptions { collation: Bytes::new(), ..options.clone() } == CollectionOptions::default();
    options.view = match read_view(arguments)? {
        (Some(source), pipeline) => {
            Some(ViewDefinition { source, pipeline: pipeline.map_or_else(|| stages_to_bytes(&[]), Ok)? })
        }
        (None, Some(_)) => return Err(invalid("'pipeline' requires 'viewOn' to also be specified")),
        (None, None) => None,
    };
    options.time_series = arguments.document("timeseries")?.as_ref().map(read_time_series).transpose()?;
    options.clustered_index = read_clustered(arguments)?;
    options.expire_after_seconds = read_expiry(arguments)?.filter(|seconds| *seconds >= 0);
    match (&options.view, &options.time_series, &options.clustered_index) {
        (_, None, None) if options.expire_after_seconds.is_some() => Err(invalid(
            "only time series and clustered collections have expireAfterSeconds: use a TTL index",
        )),
        (None, None, Some(_)) if options.cap.is_some() => {
            Err(DocumentError::location(6049200, "a clustered collection can't be capped").into())
        }
        (None, None, _) => Ok(options),
        (Some(_), None, None) | (None, Some(_), None) if is_bare => Ok(options),
        _ => Err(invalid(
            "a view or a time series can't be of another kind too, or have a validator or images",
        )),
    }
}

/// `viewOn` and `pipeline`.
pub fn read_view(arguments: &mut Arguments<'_>) -> Result<(Option<String>, Option<Bytes>), Refusal> {
    let source = arguments.text("viewOn")?;
    if source == Some("") {
        return Err(Refusal::argument("'viewOn' cannot be empty"));
    }
    source.map(validate_collection_name).transpose()?;
    Ok((
        source.map(str::to_owned),
        arguments.documents("pipeline")?.as_deref().map(stages_to_bytes).transpose()?,
    ))
}

/// Refuses a view through which its author could read more than directly.
pub async fn authorize_view(call: &Call, name: &str, view: &ViewDefinition) -> Result<(), ServiceError> {
    if call.context.access.settings.is_open() || !call.may(Right::Find, call.resource(name)) {
        return Ok(());
    }
    let stages: Vec<_> = match view.pipeline.is_empty() {
        true => Vec::new(),
        false => decode_argument(&view.pipeline)?
            .values()
            .filter_map(|stage| stage.as_document().cloned())
            .collect(),
    };
    call.require(right_of_source(first_name(stages.first())), call.resource(&view.source)).await?;
    call.require_joins(&stages).await
}

/// `expireAfterSeconds`; -1 for `off`.
pub fn read_expiry(arguments: &mut Arguments<'_>) -> Result<Option<i32>, Refusal> {
    const FIELD: &str = "expireAfterSeconds";
    if arguments.peek(FIELD) == Some(RawBsonRef::String("off")) {
        return Ok(arguments.take(FIELD).map(|_| -1));
    }
    let checked = |seconds| {
        i32::try_from(seconds)
            .ok()
            .filter(|seconds| *seconds >= 0)
            .ok_or_else(|| invalid("expireAfterSeconds must be from 0 to 2,147,483,647"))
    };
    arguments.number(FIELD)?.map(checked).transpose()
}

/// The document `timeseries` of `create` and `$out`.
pub fn read_time_series(options: &Bytes) -> Result<TimeSeries, Refusal> {
    let mut fields = Arguments::read("timeseries", options)?;
    let time = fields.text("timeField")?;
    let meta = fields.text("metaField")?;
    let time = fields.required("timeField", time)?;
    let is_name = |name: &str| {
        !name.is_empty() && !name.starts_with('$') && !name.contains(['.', '\0']) && name != "_id"
    };
    if !is_name(time) || meta.is_some_and(|meta| !is_name(meta) || meta == time) {
        return Err(invalid(
            "timeField and metaField must be two different top-level fields, other than _id",
        ));
    }
    let (granularity, span_seconds) = GRANULARITIES[0];
    let bucketing = read_bucketing(fields)?
        .or_else(|| Some(Bucketing { granularity: granularity.to_owned(), span_seconds }));
    Ok(TimeSeries { time_field: time.to_owned(), meta_field: meta.unwrap_or_default().to_owned(), bucketing })
}

/// The rest of that document, which `collMod` can change.
pub fn read_bucketing(mut fields: Arguments<'_>) -> Result<Option<Bucketing>, Refusal> {
    let granularity = fields.text("granularity")?;
    let span = fields.number("bucketMaxSpanSeconds")?;
    let rounding = fields.number("bucketRoundingSeconds")?;
    fields.finish()?;
    if span.into_iter().chain(rounding).any(|seconds| !(1..=31_536_000).contains(&seconds)) {
        return Err(Refusal::argument(
            "the span and the rounding of buckets must be from a second to a year",
        ));
    }
    let known = |name| {
        GRANULARITIES
            .into_iter()
            .find(|(known, _)| *known == name)
            .ok_or_else(|| Refusal::argument("granularity must be seconds, minutes or hours"))
    };
    let (granularity, span_seconds) = match (granularity.map(known).transpose()?, span) {
        (None, None) if rounding.is_none() => return Ok(None),
        (Some(known), span) if span.is_none_or(|span| span == i64::from(known.1)) => known,
        (None, Some(span)) if rounding == Some(span) => ("", span as i32),
        _ => {
            return Err(invalid(
                "give a granularity, or equal bucketMaxSpanSeconds and bucketRoundingSeconds",
            ));
        }
    };
    Ok(Some(Bucketing { granularity: granularity.to_owned(), span_seconds }))
}

/// The name of the `clusteredIndex`.
fn read_clustered(arguments: &mut Arguments<'_>) -> Result<Option<String>, Refusal> {
    const FORM: &str = "write clusteredIndex: {key: {_id: 1}, unique: true}";
    if let Ok(Some(is_clustered)) = arguments.only("clusteredIndex").optional_flag("clusteredIndex") {
        arguments.ignore(&["clusteredIndex"]);
        return if is_clustered { Err(DocumentError::location(5979703, FORM).into()) } else { Ok(None) };
    }
    let Some(index) = arguments.document("clusteredIndex")? else { return Ok(None) };
    let mut fields = Arguments::read("create.clusteredIndex", &index)?;
    let of_id = IndexSpec::id_index();
    let key = fields.decoded("key")?;
    let unique = fields.optional_flag("unique")?;
    let name = fields.text("name")?;
    let key: Document = fields.required("key", key)?;
    let unique = fields.required("unique", unique)?;
    if fields.number("v")?.is_some_and(|version| version != 2) {
        return Err(DocumentError::location(5979704, FORM).into());
    }
    fields.finish()?;
    match (of_id.has_keys(&key) && name != Some(""), unique) {
        (true, true) => Ok(Some(name.unwrap_or(of_id.name()).to_owned())),
        (true, false) => Err(DocumentError::location(5979700, FORM).into()),
        (false, _) => Err(DocumentError::invalid_index_specification_option(FORM).into()),
    }
}

fn invalid(message: &str) -> Refusal {
    DocumentError::invalid_options(message).into()
}
