//! `returnKey` of a find.
//!
//! The key is derived from the document, so that it need not be carried through a sort.

use bson::{Bson, Document, doc};

use super::{Direction, IndexCandidate, KeyRange, Plan, Scan, Source, matches::contain};
use crate::{DocumentError, encode_key};

impl Plan {
    /// The values of the index key by which the plan finds `document`; none for a collection scan. `candidates` must be
    /// those of the request.
    ///
    /// # Errors
    ///
    /// None for a stored document.
    pub fn returned_key(
        &self,
        document: &Document,
        candidates: &[IndexCandidate<'_>],
    ) -> Result<Document, DocumentError> {
        let id = document.get("_id").unwrap_or(&Bson::Null);
        let id_key = encode_key(id)?;
        for Scan { source, ranges, direction, .. } in &self.scans {
            let Source::Index(place) = source else {
                if (self.asks_for_index || *ranges != [KeyRange::full()]) && contain(ranges, &id_key) {
                    return Ok(doc! {"_id": id.clone()});
                }
                continue;
            };
            let spec = candidates[*place].spec;
            let keys = spec.entries(document)?.keys;
            let mut found = keys.iter().filter(|key| contain(ranges, &[key.as_slice(), &id_key].concat()));
            let first = if *direction == Direction::Forward { found.next() } else { found.next_back() };
            if let Some(key) = first {
                return Ok(spec.values_with_key(document, key).unwrap_or_default());
            }
        }
        Ok(Document::new())
    }
}
