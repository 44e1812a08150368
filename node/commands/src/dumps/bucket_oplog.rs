//! Replays the change of a bucket, as the measurements that it adds and removes.

use std::collections::BTreeMap;

use bson::{Bson, Document, doc};
use bytes::Bytes;
use coffer_access::{Resource, Right};
use coffer_document::{DocumentError, decode_stored};
use coffer_proto::internal::v1::DeleteDocuments;
use coffer_replica::ServiceError;

use super::buckets::Series;
use super::oplog::Edit;
use crate::call::Call;
use crate::reply::encode;
use crate::write::run_delete;

pub(super) async fn replay(call: &Call, on: Resource<'_>, id: Bson, edit: Edit) -> Result<(), ServiceError> {
    call.require_write(&[Right::Find, Right::Insert, Right::Remove], on, false).await?;
    let Some(series) = Series::find(call, on.database, on.collection).await? else { return Ok(()) };
    let key = doc! { "_id": { "$eq": id } };
    let before = series.first(call, series.kept(), key.clone()).await?;
    match (&before, &edit) {
        (Some(bucket), Edit::Patch(diff)) if has_rows_of(&series, bucket, diff) == Some(true) => {
            return Ok(());
        }
        (None, Edit::Patch(_) | Edit::Replace(_) | Edit::Delete) => {
            return check_restored(call, &series).await;
        }
        _ => {}
    }
    let after = edit.apply(before.clone())?;
    let mut removals = vec![(series.kept(), key)];
    let mut additions = Vec::new();
    for (measurement, surplus) in difference(&series, before.as_ref(), after.as_ref())? {
        for _ in surplus..0 {
            removals.push((series.name.clone(), filter_of(decode_stored(&measurement)?)));
        }
        additions.extend((0..surplus).map(|_| measurement.clone()));
    }
    call.write(call.command_bytes, |mut write| async move {
        for (collection, filter) in removals {
            let removal =
                DeleteDocuments { collection, filter: encode(&filter)?, ..DeleteDocuments::default() };
            run_delete(&mut write, &series.database, removal).await?;
        }
        series.insert(&mut write, additions).await?;
        series.keep(&mut write, after.as_ref().map(encode).transpose()?.as_slice(), true).await.map(drop)
    })
    .await
}

/// The dump has read the bucket after this diff, whose offsets don't fit it any more.
fn has_rows_of(series: &Series, bucket: &Document, diff: &Document) -> Option<bool> {
    let time = series.layout.time_field.as_str();
    // Only compressed buckets have a count.
    let count = |control: Option<&Document>| usize::try_from(control?.get_i32("count").ok()?).ok();
    let last_row =
        || within(diff, &["sdata", &format!("s{time}"), "i"])?.keys().last()?.parse::<usize>().ok();
    let present =
        count(within(bucket, &["control"])).or_else(|| within(bucket, &["data", time]).map(Document::len))?;
    count(within(diff, &["scontrol", "u"]))
        .map(|rows| rows <= present)
        .or_else(|| Some(last_row()? < present))
}

fn within<'a>(document: &'a Document, path: &[&str]) -> Option<&'a Document> {
    path.iter().try_fold(document, |outer, name| outer.get_document(name).ok())
}

/// An unknown bucket was deleted before the dump came to it, unless the measurements are not from a recent restore.
async fn check_restored(call: &Call, series: &Series) -> Result<(), ServiceError> {
    if series.first(call, series.kept(), doc! {}).await?.is_none()
        && series.first(call, series.name.clone(), doc! {}).await?.is_some()
    {
        let message = "the oplog changes a time series that was not restored in the last seven days: restore its dump again, with --drop";
        return Err(DocumentError::illegal_operation(message).into());
    }
    Ok(())
}

/// How many more there are of each measurement afterwards.
fn difference(
    series: &Series,
    before: Option<&Document>,
    after: Option<&Document>,
) -> Result<BTreeMap<Bytes, i32>, DocumentError> {
    let mut surplus = BTreeMap::new();
    for (bucket, sign) in [(before, -1), (after, 1)] {
        for measurement in
            bucket.map(|bucket| series.layout.unpack(bucket)).transpose()?.into_iter().flatten()
        {
            // MongoDB reorders the columns when it compresses them.
            let sorted: BTreeMap<_, _> = measurement.into_iter().collect();
            *surplus.entry(encode(&sorted.into_iter().collect())?).or_default() += sign;
        }
    }
    Ok(surplus)
}

fn filter_of(measurement: Document) -> Document {
    let fields = measurement
        .into_iter()
        .filter(|(name, value)| !name.contains(['.', '$']) && *value != Bson::Undefined);
    fields.map(|(name, value)| (name, doc! { "$eq": value }.into())).collect()
}
