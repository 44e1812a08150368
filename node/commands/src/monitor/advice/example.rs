//! One call of a shape with its values, on which indexes are tried. The values are never shown.

use bson::{Document, RawBsonRef, doc};
use bytes::Bytes;
use coffer_document::decode_document;

use crate::monitor::shape::{Query, as_count, fields, stop_after};

/// Larger queries are not kept.
const MAX_BYTES: usize = 8 << 10;

/// A query, or the start of a pipeline as one.
#[derive(Clone)]
pub(in crate::monitor) struct Example {
    /// They must all hold.
    filters: Vec<Bytes>,
    sort: Bytes,
    pub(super) limit: Option<u64>,
    /// How many documents it needed.
    pub(super) matches: u64,
}

impl Example {
    /// `None` if it is too large, or a new index would not be used.
    pub(in crate::monitor) fn of(query: &Query, matches: u64) -> Option<Self> {
        let mut filters = vec![&query.filter[..]];
        let mut sort = &query.sort[..];
        let mut skip = 0_u64;
        let mut limit = query.limit;
        for stage in &query.pipeline {
            match fields(stage).next() {
                Some(("$match", RawBsonRef::Document(filter))) if skip == 0 => {
                    filters.push(filter.as_bytes())
                }
                Some(("$sort", RawBsonRef::Document(order))) if skip == 0 => sort = order.as_bytes(),
                Some(("$skip", count)) => skip = skip.saturating_add(as_count(count)),
                Some(("$limit", count)) => {
                    limit = stop_after(skip, as_count(count));
                    break;
                }
                _ => break,
            }
        }
        filters.retain(|filter| !filter.is_empty());
        let bytes =
            filters.iter().map(|filter| filter.len() + size_of::<Bytes>()).sum::<usize>() + sort.len();
        // Copies, since a part of a request would keep all of it in memory.
        (!query.is_constrained && bytes <= MAX_BYTES).then(|| Self {
            filters: filters.into_iter().map(Bytes::copy_from_slice).collect(),
            sort: Bytes::copy_from_slice(sort),
            limit,
            matches,
        })
    }

    pub(super) fn filter(&self) -> Option<Document> {
        let mut all: Vec<_> =
            self.filters.iter().map(|one| decode_document(one).ok()).collect::<Option<_>>()?;
        Some(if all.len() > 1 {
            doc! { "$and": all }
        } else {
            all.pop().unwrap_or_default()
        })
    }

    pub(super) fn sort(&self) -> Option<Document> {
        if self.sort.is_empty() { Some(Document::new()) } else { decode_document(&self.sort).ok() }
    }
}
