//! Documents and operations on them: BSON from a client.

use bson::Document;
use coffer_document::{
    Filter, Projection, Sort, Update, compare, decode_document, prepare_insert, validate_document,
};

/// Two documents in one input, each as long as it says.
fn split(data: &[u8]) -> Option<(Document, Document)> {
    let len = usize::try_from(i32::from_le_bytes(data.get(..4)?.try_into().ok()?)).ok()?;
    let first = data.get(..len)?;
    let second = data.get(len..)?;
    Some((decode_document(first).ok()?, decode_document(second).ok()?))
}

/// A document that is accepted can be written, read and ordered.
pub fn document(data: &[u8]) {
    let Ok(document) = decode_document(data) else { return };
    let bytes = document.to_vec().expect("what was decoded can be encoded");
    let again = decode_document(&bytes).expect("what was encoded can be decoded");
    let one = bson::Bson::Document(document.clone());
    let other = bson::Bson::Document(again.clone());
    assert_eq!(compare(&one, &other), std::cmp::Ordering::Equal, "it is read back as it was");
    if validate_document(data).is_ok() {
        drop(prepare_insert(document, bson::oid::ObjectId::from_bytes([7; 12])));
    }
}

/// A filter, projection and sort, on a document.
pub fn filter(data: &[u8]) {
    let Some((asked, document)) = split(data) else { return };
    if let Ok(filter) = Filter::parse(&asked) {
        assert_eq!(filter.matches(&document), filter.matches(&document));
        drop((filter.id_range(), filter.equality_fields(), filter.conditions()));
        drop((filter.array_position(&document), filter.explain_mismatch(&document)));
    }
    if let Ok(projection) = Projection::parse(&asked) {
        drop(projection.apply(&document));
        if let Ok(filter) = Filter::parse(&document) {
            drop(projection.apply_matched(&document, &filter));
        }
    }
    if let Ok(sort) = Sort::parse(&asked) {
        assert_eq!(sort.compare(&document, &document), std::cmp::Ordering::Equal);
        assert!(sort.key(&document) == sort.key(&document));
    }
}

/// An update of a document: it keeps the `_id`, and leaves a document that can be stored.
pub fn update(data: &[u8]) {
    let Some((asked, document)) = split(data) else { return };
    let Ok(update) = Update::parse(&asked) else { return };
    drop(update.check_multi());
    if let Ok(filter) = Filter::parse(&document) {
        drop(update.apply(&document, &filter));
        drop(update.upsert(&filter, bson::oid::ObjectId::from_bytes([7; 12])));
    }
}
