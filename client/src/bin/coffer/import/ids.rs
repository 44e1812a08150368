//! Generates the same ids each time a file is imported.
//!
//! ```text
//! the first file of a collection   position (4), hash (8)
//! later ones                       position (4), C0 FF, number of the file (2), hash (4)
//! ```
//!
//! Invariant: an id depends only on the document's content, its position in the file, and the file's number.

use bson::oid::ObjectId;
use bson::{Bson, Document};
use sha2::{Digest, Sha256};

/// Separates these hashes from all others.
const DOMAIN: &[u8] = b"coffer import id v1";

/// Marks the ids of later files.
const LATER: [u8; 2] = [0xC0, 0xFF];

/// Counts the files that were imported into a collection, from 0.
pub type FileNumber = u16;

/// Whether neither the document nor the user gives it an id.
pub fn needs_derived_id(document: &Document, id_field: Option<&str>) -> bool {
    id_field.is_none() && !document.contains_key("_id")
}

/// Gives `document`, at zero-based `position` in its file, an `_id` as its first field: its own, else the value of
/// `id_field`, else one that is derived from its BSON, `bytes`.
///
/// # Errors
/// The document, and why it gets no id.
pub fn with_id(
    mut document: Document,
    id_field: Option<&str>,
    bytes: Option<&[u8]>,
    position: u64,
    file: FileNumber,
) -> Result<Document, (Document, String)> {
    let id = match (document.remove("_id"), id_field) {
        (Some(id), _) => Ok(id),
        (None, Some(field)) => match lookup(&document, field) {
            None => Err(format!("the field `{field}` for the _id is missing")),
            Some(Bson::Array(_) | Bson::RegularExpression(_) | Bson::Undefined | Bson::Null) => {
                Err(format!("the value of `{field}` is not a valid _id"))
            }
            Some(value) => Ok(value.clone()),
        },
        (None, None) => bytes
            .map(|bytes| derive(bytes, position, file).into())
            .ok_or("cannot be encoded as BSON".to_owned()),
    };
    let id = match id {
        Ok(id) => id,
        Err(why) => return Err((document, why)),
    };
    let mut with_id = Document::new();
    with_id.insert("_id", id);
    with_id.extend(document);
    Ok(with_id)
}

/// The value at a dotted path.
pub fn lookup<'d>(document: &'d Document, path: &str) -> Option<&'d Bson> {
    match path.split_once('.') {
        None => document.get(path),
        Some((first, rest)) => lookup(document.get_document(first).ok()?, rest),
    }
}

/// The position comes first, which keeps the file's order.
pub fn derive(bytes: &[u8], position: u64, file: FileNumber) -> ObjectId {
    let mut hash = Sha256::new();
    hash.update(DOMAIN);
    hash.update(position.to_be_bytes());
    hash.update(bytes);
    let hash = hash.finalize();
    let mut id = first_at(position).bytes();
    id[4..].copy_from_slice(&hash[..8]);
    if file > 0 {
        id[4..6].copy_from_slice(&LATER);
        id[6..8].copy_from_slice(&file.to_be_bytes());
    }
    ObjectId::from_bytes(id)
}

/// The lowest id of a position. Files with more than 2^32 documents lose the order, but ids stay unique.
pub fn first_at(position: u64) -> ObjectId {
    let mut id = [0; 12];
    id[..4].copy_from_slice(&position.to_be_bytes()[4..]);
    ObjectId::from_bytes(id)
}

/// The position in a derived id.
pub fn position_of(id: ObjectId) -> u64 {
    let [a, b, c, d, ..] = id.bytes();
    u32::from_be_bytes([a, b, c, d]).into()
}

/// The file in a derived id. One in 65,536 ids of a first file looks like that of a later one, which leaves that number unused.
pub fn file_of(id: ObjectId) -> FileNumber {
    let id = id.bytes();
    if id[4..6] == LATER { FileNumber::from_be_bytes([id[6], id[7]]) } else { 0 }
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;

    fn with_id(
        document: Document,
        position: u64,
        id_field: Option<&str>,
    ) -> Result<Document, (Document, String)> {
        let bytes = document.to_vec().unwrap();
        super::with_id(document, id_field, Some(&bytes), position, 0)
    }

    #[test]
    fn a_document_keeps_its_own_id_and_it_comes_first() {
        let document = with_id(doc! { "a": 1, "_id": 7 }, 0, Some("a")).unwrap();
        assert_eq!(document.to_vec().unwrap(), doc! { "_id": 7, "a": 1 }.to_vec().unwrap());
    }

    #[test]
    fn a_field_can_give_the_id() {
        let document = with_id(doc! { "a": { "b": "x" } }, 0, Some("a.b")).unwrap();
        assert_eq!(document, doc! { "_id": "x", "a": { "b": "x" } });
        for wrong in
            [doc! { "b": 1 }, doc! { "a": 1 }, doc! { "a": { "b": [] } }, doc! { "a": { "b": Bson::Null } }]
        {
            assert!(with_id(wrong, 0, Some("a.b")).is_err());
        }
    }

    #[test]
    fn a_derived_id_follows_from_position_and_content_alone() {
        let id =
            |document, position| with_id(document, position, None).unwrap().get_object_id("_id").unwrap();
        let first = id(doc! { "a": 1 }, 0);
        // Fixed values: later versions must derive the same ids.
        assert_eq!(first.to_hex(), "0000000001e827caa2587441");
        assert_eq!(first, id(doc! { "a": 1 }, 0));
        assert_ne!(first, id(doc! { "a": 1 }, 1));
        assert_ne!(first, id(doc! { "a": 2 }, 0));
        assert!(first < id(doc! { "a": 1 }, 1));
    }
}
