//! What a find returns of a document: its projection, `returnKey` and `showRecordId`.

use std::sync::Arc;

use bson::{Binary, Bson, Document, spec::BinarySubtype};
use coffer_document::{DocumentError, Filter, IndexCandidate, Plan, Projection, encode_key};

use super::{FindQuery, search::Search};
use crate::instance::Index;

/// See the module.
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

    /// The result for a match.
    ///
    /// # Errors
    /// Those of the projection.
    pub fn apply(&self, document: &Document) -> Result<Document, DocumentError> {
        let mut shown = match &self.fields {
            Fields::All => document.clone(),
            Fields::Projected(projection, filter) => projection.apply_matched(document, filter)?,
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
