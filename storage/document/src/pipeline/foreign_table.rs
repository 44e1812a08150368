//! An in-memory hash table of another collection's documents by the values of a field, for joins without an index.
//!
//! Invariant: a value finds the documents that a filter on it would match, in their original order.

use std::ops::ControlFlow;

use bson::{Bson, Document};

use super::{Host, context::Context, memory::Reservation, record::Record};
use crate::{
    Collation, DocumentError,
    path::{FieldPath, FinalArray, Origin, visit},
};

/// Memory per value in the table besides its key.
const PLACE_BYTES: usize = 40;

/// Documents indexed by the values of a field.
pub(super) struct ForeignTable {
    documents: Vec<Record>,
    /// The key of each value and the index of its document, sorted.
    places: Vec<(Box<[u8]>, u32)>,
    _held: Reservation,
}

impl ForeignTable {
    /// Reads all of `rows`; `None` if they exceed the stage's memory.
    pub(super) fn gather<H: Host>(
        rows: impl Iterator<Item = Result<Document, H::Error>>,
        field: &FieldPath,
        context: &Context<H>,
    ) -> Result<Option<Self>, H::Error> {
        let mut held = context.memory.reserve();
        let (mut documents, mut places) = (Vec::new(), Vec::new());
        for row in rows {
            context.host.check()?;
            let row = row?;
            let Ok(place) = u32::try_from(documents.len()) else { return Ok(None) };
            for key in keys(&row, field, context.variables.collation())? {
                held.add(PLACE_BYTES + key.len());
                places.push((key, place));
            }
            let document = Record::new(&[], &row)?;
            held.add(document.held());
            documents.push(document);
            if !held.is_within_share() {
                return Ok(None);
            }
        }
        places.sort_unstable();
        Ok(Some(Self { documents, places, _held: held }))
    }

    /// The sorted indexes of the documents that have one of `values`.
    pub(super) fn find(&self, values: &[Bson], collation: &Collation) -> Result<Vec<u32>, DocumentError> {
        let mut found = Vec::new();
        for value in values {
            let key = collation.key(value)?;
            let start = self.places.partition_point(|(known, _)| **known < *key);
            let equal = self.places[start..].iter().take_while(|(known, _)| **known == *key);
            found.extend(equal.map(|(_, place)| *place));
        }
        found.sort_unstable();
        found.dedup();
        Ok(found)
    }

    /// The document at an index returned by [`ForeignTable::find`].
    pub(super) fn document(&self, place: u32) -> Result<Document, DocumentError> {
        self.documents[place as usize].document()
    }
}

/// The distinct keys of the values that a filter sees at `field`. A missing one counts as null.
fn keys(
    document: &Document,
    field: &FieldPath,
    collation: &Collation,
) -> Result<Vec<Box<[u8]>>, DocumentError> {
    let mut values: Vec<&Bson> = Vec::new();
    let _ = visit(Origin::Document(document), field, FinalArray::Elements, &mut |reached| {
        values.push(reached.value.unwrap_or(&Bson::Null));
        ControlFlow::Continue(())
    });
    let keys = values.into_iter().map(|value| collation.key(value).map(Vec::into_boxed_slice));
    let mut keys = keys.collect::<Result<Vec<_>, _>>()?;
    keys.sort_unstable();
    keys.dedup();
    Ok(keys)
}
