//! `$out`: writes the rows into a temporary collection, which then replaces the target.
//!
//! The temporary collection gets the options and indexes that the target has at the start. The rename specifies these,
//! and fails if they have changed: a concurrently created index would otherwise be lost.

use bson::Document;
use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_proto::internal::v1::{CollectionDefinition, TimeSeries};
use coffer_replica::{Refusal, ServiceError};

use super::staging::{Staging, definition};
use super::{Namespace, OutputRows};
use crate::collection_kinds::read_time_series;
use crate::write::{IdSource, InsertBatch, Write};

/// Replaces the documents of the target by the rows.
pub(super) async fn run(
    write: &mut Write,
    mut rows: OutputRows,
    target: &Namespace,
    time_series: Option<&Document>,
    bypass_validation: bool,
) -> Result<u64, ServiceError> {
    let time_series = time_series
        .map(|options| read_time_series(&options.to_vec().unwrap_or_default().into()))
        .transpose()?;
    let staging = Staging::new(write, &target.database).await?;
    let before = definition(write, staging.database, &target.collection)?;
    let wanted = definition_after(before.clone(), time_series)?;
    let filled = async {
        staging.create(write, wanted).await?;
        loop {
            let next = rows.next().await?;
            if next.is_empty() {
                return staging.publish(write, &target.collection, before).await;
            }
            let batch = InsertBatch::prepare(next, 0, &IdSource::Fresh, true);
            let refusal = match batch.refused.into_iter().next() {
                Some((_, refusal)) => Some(refusal),
                None => staging.insert(write, batch.documents, bypass_validation).await?,
            };
            refusal.map_or(Ok(()), |refusal| Err(refusal.within("$out")))?;
        }
    };
    let filled = filled.await;
    if filled.is_err() {
        staging.discard(write).await;
    }
    filled
}

fn definition_after(
    mut definition: CollectionDefinition,
    time_series: Option<TimeSeries>,
) -> Result<CollectionDefinition, Refusal> {
    let options = definition.options.get_or_insert_default();
    let refusal = if options.cap.is_some() {
        DocumentError::location(17152, "$out can't replace a capped collection: use $merge")
    } else if options.view.is_some() {
        DocumentError::new(ErrorCode::CommandNotSupportedOnView, "$out can't replace a view")
    } else if definition.exists && time_series.is_some() && time_series != options.time_series {
        DocumentError::location(
            7268700,
            "the target of $out is no time series with these options: drop it first",
        )
    } else {
        options.time_series = time_series.or(options.time_series.take());
        return Ok(definition);
    };
    Err(refusal.into())
}
