//! The rules of time series collections.
//!
//! Measurements are stored in the order of insertion, without an index of `_id`. An unlisted index of their times takes
//! its place. The default index on the meta field and the time holds copies of them, so that a series is read in one piece.
//! A large insert stores all three in buckets, which only `state` knows of.

use bson::{Bson, Document, doc};
use bytes::Bytes;
use coffer_document::{
    Collation, DocumentError, IndexSpec, date_field, decode_argument, is_field_surely_sorted, sorted_meta,
};
use coffer_proto::internal::v1::{ModifyCollection, TimeSeries, UpdateDocuments};

use super::update::Request;
use crate::instance::TIME_INDEX;

/// The indexes of a new one.
pub fn first_indexes(series: &TimeSeries, collation: &Collation) -> Result<Vec<IndexSpec>, DocumentError> {
    let mut indexes =
        vec![IndexSpec::parse_in(&doc! { "key": { &series.time_field: 1 }, "name": TIME_INDEX }, collation)?];
    if !series.meta_field.is_empty() {
        let spec = IndexSpec::parse_in(
            &doc! { "key": { &series.meta_field: 1, &series.time_field: 1 } },
            collation,
        )?;
        indexes.push(index_of(series, spec)?);
    }
    Ok(indexes)
}

/// `spec` as an index of a time series.
pub fn index_of(series: &TimeSeries, spec: IndexSpec) -> Result<IndexSpec, DocumentError> {
    spec.check_for_time_series()?;
    if spec.name() == TIME_INDEX {
        return Err(DocumentError::invalid_options(format!(
            "the name {TIME_INDEX} is reserved: choose another"
        )));
    }
    let is_default =
        spec.has_keys(&doc! { &series.meta_field: 1, &series.time_field: 1 }) && !spec.is_partial();
    Ok(spec.holding_documents(is_default))
}

/// Refuses what MongoDB allows only on the meta field.
pub fn check_new(series: &TimeSeries, spec: &IndexSpec) -> Result<(), DocumentError> {
    if spec.expire_after_seconds().is_some()
        && spec.partial().is_some_and(|filter| !filter.reads_only(&series.meta_field))
    {
        return Err(DocumentError::invalid_options(
            "the filter of a time series' TTL index can name only the metaField",
        ));
    }
    let is_meta = |path: &str| path.split('.').next() == Some(&series.meta_field);
    if spec.key_pattern().iter().any(|(path, kind)| kind.as_str() == Some("2d") && !is_meta(path)) {
        return Err(DocumentError::cannot_create_index(
            "a time series can have a 2d index only on its metaField: use 2dsphere",
        ));
    }
    Ok(())
}

/// The measurements of one insert in the order of time, as MongoDB stores them; `None` if they have it.
pub fn by_time(series: &TimeSeries, measurements: &[Bytes]) -> Option<Vec<Bytes>> {
    let time = |bytes: &Bytes| date_field(bytes, &series.time_field);
    let mut sorted = (!measurements.iter().map(time).is_sorted()).then(|| measurements.to_vec())?;
    sorted.sort_by_cached_key(time);
    Some(sorted)
}

/// Checks a measurement. Returns it with the fields of its meta value sorted, unless they are: their order makes no other series.
pub fn normalized(series: &TimeSeries, measurement: &Document) -> Result<Option<Document>, DocumentError> {
    if !matches!(measurement.get(&series.time_field), Some(Bson::DateTime(_))) {
        return Err(DocumentError::bad_value(format!(
            "'{}' must be present and contain a date",
            series.time_field
        )));
    }
    let meta =
        measurement.get(&series.meta_field).filter(|meta| !series.meta_field.is_empty() && !is_sorted(meta));
    Ok(meta.map(|meta| {
        let mut copy = measurement.clone();
        copy.insert(&series.meta_field, sorted_meta(meta));
        copy
    }))
}

/// Whether a look at its bytes shows that [`normalized`] accepts a measurement as it is.
pub fn is_surely_normal(series: &TimeSeries, measurement: &[u8]) -> bool {
    date_field(measurement, &series.time_field).is_some()
        && is_field_surely_sorted(measurement, &series.meta_field)
}

fn is_sorted(value: &Bson) -> bool {
    match value {
        Bson::Document(fields) => fields.keys().is_sorted() && fields.values().all(is_sorted),
        Bson::Array(elements) => elements.iter().all(is_sorted),
        _ => true,
    }
}

/// As in MongoDB, an update can only give whole series another meta value.
pub(super) fn check_update(
    series: &TimeSeries,
    action: &UpdateDocuments,
    request: &Request,
) -> Result<(), DocumentError> {
    let is_meta = |path: &str| path.split('.').next() == Some(&series.meta_field);
    let changes_meta = |(operator, fields): (&String, &Bson)| {
        let mut fields = fields.as_document().into_iter().flatten();
        fields.all(|(path, value)| {
            is_meta(path) && (operator != "$rename" || value.as_str().is_some_and(is_meta))
        })
    };
    let is_allowed = action.multi
        && !action.upsert
        && !action.is_pipeline
        && request.wanted.filter.reads_only(&series.meta_field)
        && decode_argument(&action.update)?.iter().all(changes_meta);
    is_allowed.then_some(()).ok_or_else(|| {
        DocumentError::invalid_options("an update of a time series must be an updateMany without upsert, whose filter and operators name only the metaField")
    })
}

/// The options after a `collMod`.
pub fn modified(
    series: Option<TimeSeries>,
    action: &ModifyCollection,
) -> Result<Option<TimeSeries>, DocumentError> {
    let why = match (series, &action.bucketing) {
        (None, Some(_)) => "the collection is no time series",
        (Some(_), _) if action.validator.is_some() || action.keeps_images.is_some() || action.converts => {
            "a time series can have no validator, images or cap"
        }
        (series, None) => return Ok(series),
        (Some(series), Some(new))
            if series.bucketing.as_ref().is_some_and(|old| old.span_seconds > new.span_seconds) =>
        {
            "the granularity can only become coarser"
        }
        (Some(series), new) => return Ok(Some(TimeSeries { bucketing: new.clone(), ..series })),
    };
    Err(DocumentError::invalid_options(why))
}
