//! Time series have neither events nor unique keys, so they are compared and replaced hour by hour. `system.js`, which has
//! no events either, is like a series with one hour.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::num::Wrapping;
use std::ops::RangeInclusive;

use bson::{DateTime, RawBsonRef, RawDocument, doc};
use coffer_document::sorted_meta;

use crate::catalog::Namespace;
use crate::definition::Definition;
use crate::{Error, Migration, Server};

const HOUR_MS: i64 = 3_600_000;
const BATCH: u32 = 10_000;

impl Migration {
    pub(crate) async fn align_hours(&self, name: &Namespace, definition: &Definition) -> Result<(), Error> {
        for span in self.differing_spans(name, definition).await? {
            let filter = option(definition, "timeField")
                .map(|field| doc! { field: { "$gte": span.start(), "$lte": span.end() } })
                .unwrap_or_default();
            self.target
                .change(
                    &name.database,
                    doc! { "delete": &name.collection, "deletes": [{ "q": &filter, "limit": 0 }] },
                )
                .await?;
            self.transfer(name, doc! { "find": &name.collection, "filter": filter }, BATCH, None).await?;
        }
        Ok(())
    }

    /// The times in which the two sides differ.
    pub(crate) async fn differing_spans(
        &self,
        name: &Namespace,
        definition: &Definition,
    ) -> Result<Vec<RangeInclusive<DateTime>>, Error> {
        let (source, target) = tokio::try_join!(
            digests(&self.source, name, definition),
            digests(&self.target, name, definition)
        )?;
        self.report(|status| status.documents += source.values().map(|digest| digest.count).sum::<u64>());
        let hours = Vec::from_iter(source.keys().chain(target.keys()).collect::<BTreeSet<_>>());
        let differs = |hour: &i64| {
            !source.get(hour).zip(target.get(hour)).is_some_and(|(one, other)| one.matches(other))
        };
        let runs = hours.chunk_by(|one, next| differs(one) == differs(next)).filter(|run| differs(run[0]));
        let time =
            |hour: &i64, offset| DateTime::from_millis(hour.saturating_mul(HOUR_MS).saturating_add(offset));
        Ok(runs.map(|run| time(run[0], 0)..=time(run[run.len() - 1], HOUR_MS - 1)).collect())
    }
}

fn option<'a>(definition: &'a Definition, name: &str) -> Option<&'a str> {
    definition.options.get_document("timeseries").ok()?.get_str(name).ok()
}

async fn digests(
    server: &Server,
    name: &Namespace,
    definition: &Definition,
) -> Result<BTreeMap<i64, Digest>, Error> {
    let field = option(definition, "timeField");
    let mut hours = BTreeMap::<i64, Digest>::new();
    let meta_field = option(definition, "metaField");
    let mut batches = server.cursor(&name.database, doc! { "find": &name.collection }, BATCH).await?;
    while let Some(batch) = batches.next().await? {
        for document in batch.documents()? {
            let time = field.and_then(|field| document.get_datetime(field).ok());

            hours
                .entry(time.map_or(0, |time| time.timestamp_millis().div_euclid(HOUR_MS)))
                .or_default()
                .add(document, meta_field)?;
        }
    }
    Ok(hours)
}

/// Sums of the hashes of an hour's documents.
#[derive(Default)]
struct Digest {
    count: u64,
    whole: Wrapping<u64>,
    without_ids: Wrapping<u64>,
    /// MongoDB's measurements can lack an `_id`, and Coffer gives them one.
    lacks_id: bool,
}

impl Digest {
    fn add(&mut self, document: &RawDocument, meta_field: Option<&str>) -> Result<(), Error> {
        let mut rest = &document.as_bytes()[4..];
        let mut fields = Vec::new();
        let mut id = None;
        let mut hasher = DefaultHasher::new();
        for element in document.iter_elements() {
            let element = element?;
            let bytes = rest.split_off(..2 + element.key().as_str().len() + element.size());
            match (element.key().as_str(), element.value()?) {
                ("_id", _) => id = bytes,
                // An update in MongoDB leaves it unsorted.
                (name, meta @ (RawBsonRef::Document(_) | RawBsonRef::Array(_)))
                    if Some(name) == meta_field =>
                {
                    doc! { name: sorted_meta(&meta.try_into()?) }.to_vec()?.hash(&mut hasher)
                }
                _ => fields.push(bytes),
            }
        }
        // MongoDB doesn't keep their order.
        fields.sort_unstable();
        fields.hash(&mut hasher);
        self.without_ids += hasher.finish();
        id.hash(&mut hasher);
        self.whole += hasher.finish();
        self.count += 1;
        self.lacks_id |= id.is_none();
        Ok(())
    }

    fn matches(&self, target: &Self) -> bool {
        (self.count, self.without_ids) == (target.count, target.without_ids)
            && (self.lacks_id || self.whole == target.whole)
    }
}

#[cfg(test)]
mod tests {
    use bson::rawdoc;

    use super::*;

    #[test]
    fn only_order_and_added_ids_make_no_difference() {
        let [plain, reordered, bare, other_id, other_type] = [
            rawdoc! { "_id": 1, "a": 1, "b": 2 },
            rawdoc! { "b": 2, "a": 1, "_id": 1 },
            rawdoc! { "a": 1, "b": 2 },
            rawdoc! { "_id": 2, "a": 1, "b": 2 },
            rawdoc! { "a": 1.0, "b": 2 },
        ]
        .map(|document| {
            let mut digest = Digest::default();
            digest.add(&document, None).map(|()| digest).unwrap()
        });
        assert_eq!(
            [reordered, bare, other_id, other_type].map(|source| source.matches(&plain)),
            [true, true, false, false]
        );
    }
}
