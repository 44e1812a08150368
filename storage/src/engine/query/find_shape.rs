//! What a find returns of a document: its projection, `returnKey` and `showRecordId`.

use std::sync::Arc;

use bson::{Binary, Bson, Document, spec::BinarySubtype};
use bytes::Bytes;
use coffer_document::{DocumentError, Filter, IndexCandidate, Plan, Projection, Stored as _, encode_key};

use super::{FindQuery, find::ParsedFind, search::Search};
use crate::{
    engine::state::{StoredDocument, to_bytes},
    instance::Index,
};

/// What a find returns of a document: its projection, `returnKey` and `showRecordId`.
pub struct FindShape {
    fields: Fields,
    show_record_id: bool,
}

enum Fields {
    All,
    Projected(Box<Projection>, Arc<Filter>),
    Key(Plan, Vec<Arc<Index>>),
}

impl FindShape {
    /// `None` if documents are returned as they are stored. `returnKey` overrides the projection, as in MongoDB.
    pub fn new(query: &FindQuery, projection: Option<Projection>, search: &Search) -> Option<Self> {
        let fields = match projection {
            _ if query.return_key => Fields::Key(search.plan().clone(), search.indexes().to_vec()),
            Some(projection) => Fields::Projected(Box::new(projection), search.filter().clone()),
            None if query.show_record_id => Fields::All,
            None => return None,
        };
        Some(Self { fields, show_record_id: query.show_record_id })
    }

    /// For the rows of a view.
    pub(super) fn projecting(find: ParsedFind) -> Option<Self> {
        let fields = Fields::Projected(Box::new(find.projection?), Arc::new(find.filter));
        Some(Self { fields, show_record_id: false })
    }

    /// The result for a match, from bytes to bytes where that is possible.
    ///
    /// # Errors
    /// Those of the projection.
    pub fn apply_stored(
        &self,
        found: &mut StoredDocument<'_>,
        metadata: Option<Document>,
    ) -> Result<Bytes, DocumentError> {
        match found.encoded().filter(|_| metadata.is_none()).and_then(|bytes| self.apply_lightly(bytes)) {
            Some(shown) => Ok(shown.into()),
            None => Ok(to_bytes(&self.apply(found.document()?, metadata)?)?.into()),
        }
    }

    /// The result for a match without metadata, unless that takes decoding it.
    pub fn apply_lightly(&self, document: &[u8]) -> Option<Vec<u8>> {
        match &self.fields {
            Fields::Projected(projection, filter) if !self.show_record_id => {
                projection.apply_encoded(document, filter)
            }
            _ => None,
        }
    }

    fn apply(&self, document: &Document, metadata: Option<Document>) -> Result<Document, DocumentError> {
        let mut shown = match &self.fields {
            Fields::All => document.clone(),
            Fields::Projected(projection, filter) => {
                projection.apply_updated(document, document, filter, metadata)?
            }
            Fields::Key(plan, indexes) => {
                let candidates = indexes
                    .iter()
                    .map(|index| IndexCandidate { spec: &index.spec, multikey: index.record.multikey });
                plan.returned_key(document, &candidates.collect::<Vec<_>>())?
            }
        };
        if self.show_record_id {
            // The part of the record key that a sort or a projection preserves.
            let bytes = encode_key(document.get("_id").unwrap_or(&Bson::Null))?;
            shown.insert("$recordId", Binary { subtype: BinarySubtype::Generic, bytes });
        }
        Ok(shown)
    }
}

/// The projection of a document that `filter` has found.
///
/// # Errors
/// Those of the projection.
pub fn project(
    projection: &Projection,
    filter: &Filter,
    found: &mut StoredDocument<'_>,
) -> Result<Bytes, DocumentError> {
    match found.encoded().and_then(|bytes| projection.apply_encoded(bytes, filter)) {
        Some(shown) => Ok(shown.into()),
        None => Ok(to_bytes(&projection.apply_matched(found.document()?, filter)?)?.into()),
    }
}
