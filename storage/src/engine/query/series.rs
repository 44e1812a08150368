//! Reads time series through their default index.
//!
//! A filter on parts of the meta field, such as `{"meta.sensor": 7}`, becomes a list of series. Applications don't index
//! those parts, because MongoDB tests them once for a thousand measurements.

use bson::{Bson, doc};
use coffer_document::{Direction, Filter, Hint, KeyRange, PlanRequest, Scan, Sort, Source, encode_key};
use coffer_proto::internal::v1::TimeSeries;

use super::{AggregateQuery, examined::Examined};
use crate::{
    engine::state::{CollectionReader, Progress, State, StoredDocument, as_it_is},
    error::StorageError,
    instance::CollectionId,
};

/// Each takes a seek. With more, the filter needs an index of its own.
const MAX_SERIES: usize = 10_000;

/// The filter for a search in a time series, and its index if that needs no trial.
///
/// # Errors
/// Those of the request; the read was cancelled, or the disk fails.
pub fn for_series(
    view: &CollectionReader<'_>,
    series: &TimeSeries,
    request: &PlanRequest<'_>,
) -> Result<Option<(Filter, Option<Hint>)>, StorageError> {
    let candidates = view.candidates();
    let meta = &series.meta_field;
    if request.hint.is_some()
        || view.plans(request)?.iter().any(|plan| plan.is_narrowed_by(meta, &candidates))
    {
        return Ok(None);
    }
    // The only other index is that of the times, which could be better only for its order.
    let is_best = candidates.len() == 2 && request.sort.is_none_or(Sort::is_empty);
    let hint = is_best.then(|| Hint::Keys(doc! { meta: 1, &series.time_field: 1 }));
    Ok(with_listed_series(view, meta, request.filter)?.map(|filter| (filter, hint)))
}

/// Lets a `$geoNear` with a key scan a time series that has no index for it, and sort what it finds.
///
/// # Errors
/// The disk fails.
pub(super) fn measure_without_index(query: &mut AggregateQuery, state: &State) -> Result<(), StorageError> {
    const DISTANCE: &str = "_distance of $geoNear";
    let key =
        query.pipeline.first().and_then(|stage| stage.get_document("$geoNear").ok()?.get_str("key").ok());
    let Some((key, name)) = key.zip(query.collection.as_ref()) else { return Ok(()) };
    let Some(record) = state.collection(name)? else { return Ok(()) };
    let catalog = state.catalog().collection(CollectionId(record.id));
    let is_indexed = catalog
        .ready_specs()
        .any(|index| !index.is_plain() && !index.is_hidden() && index.key_pattern().contains_key(key));
    if catalog.options.time_series.is_some() && !is_indexed {
        query.hint = Some(Hint::Natural(Direction::Forward));
        let measure = doc! { "$set": { DISTANCE: { "$meta": "geoNearDistance" } } };
        query
            .pipeline
            .splice(1..1, [measure, doc! { "$sort": { DISTANCE: 1 } }, doc! { "$unset": DISTANCE }]);
    }
    Ok(())
}

/// `filter` with a list of the meta values that can match, for the default index; `None` if that doesn't help.
fn with_listed_series(
    view: &CollectionReader<'_>,
    meta: &str,
    filter: &Filter,
) -> Result<Option<Filter>, StorageError> {
    let candidates = view.candidates();
    let place = candidates.iter().position(|index| {
        index.spec.holds_documents()
            && !index.spec.is_hidden()
            && index.multikey == 0
            && index.spec.collation().is_simple()
    });
    let (Some(place), Some((part, rest)), true) =
        (place, filter.split_on(meta), filter.collation().is_simple())
    else {
        return Ok(None);
    };
    let mut entries = view.read(Source::Index(place), vec![KeyRange::full()], Direction::Forward, as_it_is);
    let mut series = Vec::new();
    for _ in 0..MAX_SERIES {
        let Some((key, _)) = entries.next().transpose()? else {
            let is_exact =
                !series.iter().any(|value| matches!(value, Bson::Null | Bson::RegularExpression(_)));
            let rest = if is_exact { &rest } else { filter };
            // A value that `$in` refuses leaves the filter as it is.
            return Ok(Filter::parse(&doc! { meta: { "$in": series } })
                .and_then(|listed| rest.and(&listed))
                .ok());
        };
        let values = candidates[place].spec.key_values(&key).ok_or_else(|| view.unreadable_entry())?;
        let value = values.get(meta).unwrap_or(&Bson::Null);
        entries.pass(&encode_key(value)?)?;
        // Null also stands for measurements without the field.
        if *value == Bson::Null || part.matches(&values)? {
            series.push(value.clone());
        }
    }
    Ok(None)
}

/// Lends the values of a [scan of copies](coffer_document::Plan::scan_of_copies) while `take` wants more. Returns where to
/// continue; `None` at the end.
///
/// # Errors
/// Those of `take`; the read was cancelled, or the disk fails.
pub fn scan_copies(
    view: &CollectionReader<'_>,
    scan: &Scan,
    begun: &[Progress],
    examined: &Examined,
    mut take: impl FnMut(StoredDocument<'_>) -> Result<bool, StorageError>,
) -> Result<Option<Vec<Progress>>, StorageError> {
    let ranges = begun.first().unwrap_or(&Progress::Beginning).rest_of(&scan.ranges, scan.direction);
    let mut entries = view.read(scan.source, ranges, scan.direction, as_it_is);
    let mut count = 0;
    let mut lend = |key: &[u8], copy: &[u8]| {
        count += 1;
        Ok((!take(StoredDocument::new(copy))?).then(|| vec![Progress::Behind(key.to_vec())]))
    };
    let paused = loop {
        match entries.next_with(&mut lend)? {
            Some(None) => {}
            last => break last.flatten(),
        }
    };
    examined.add(count, count);
    Ok(paused)
}
