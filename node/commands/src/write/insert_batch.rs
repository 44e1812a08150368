//! The documents of an insert: checked, completed, and split into entries.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use bson::oid::ObjectId;
use bson::{Bson, Document, doc};
use bytes::Bytes;
use coffer_document::{DocumentError, encoded_field, is_surely_storable, prepare_insert, validate_document};
use coffer_proto::wire::{ENTRY_TARGET_BYTES, MAX_BATCH_BYTES, MAX_BATCH_DOCUMENTS};
use coffer_replica::{Refusal, RetryToken};
use sha2::{Digest, Sha256};

/// What protobuf adds to a document in a list: its tag and length.
const FRAME_BYTES: usize = 6;

/// The documents of an insert in their stored form.
#[derive(Debug, Default, PartialEq)]
pub struct InsertBatch {
    /// Each with its `_id` first.
    pub documents: Vec<Bytes>,
    /// `{_id: ...}` of each.
    pub ids: Vec<Bytes>,
    /// Of each its position in the call.
    pub positions: Vec<usize>,
    /// What may not be stored, by its position in the call.
    pub refused: Vec<(usize, Refusal)>,
}

/// Checks how many documents a call has, and how large they are together.
///
/// # Errors
/// There are none, or too many.
pub fn check_size(documents: &[Bytes]) -> Result<(), Refusal> {
    if documents.is_empty() {
        return Err(Refusal::argument("an insert requires at least one document"));
    }
    if documents.len() > MAX_BATCH_DOCUMENTS {
        return Err(Refusal::argument(format!(
            "the insert has {} documents; the limit per call is {MAX_BATCH_DOCUMENTS}",
            documents.len()
        )));
    }
    let bytes: usize = documents.iter().map(Bytes::len).sum();
    if bytes > MAX_BATCH_BYTES {
        return Err(Refusal::argument(format!(
            "the documents have {bytes} bytes in total; the limit per call is {MAX_BATCH_BYTES}"
        )));
    }
    Ok(())
}

impl InsertBatch {
    /// Checks documents, the first of which is at `first` in its call, and gives `_id`s to those that have none. An ordered
    /// batch ends before the first that may not be stored.
    pub fn prepare(documents: Vec<Bytes>, first: usize, ids: &IdSource, ordered: bool) -> Self {
        let mut batch = Self::default();
        for (position, bytes) in (first..).zip(documents) {
            match prepare_one(bytes, position, ids) {
                Ok((stored, id)) => {
                    batch.documents.push(stored);
                    batch.ids.push(id);
                    batch.positions.push(position);
                }
                Err(error) => {
                    batch.refused.push((position, error.into()));
                    if ordered {
                        break;
                    }
                }
            }
        }
        batch
    }

    /// Returns the `_id`s that `earlier` generated at these positions instead of those that `ids` generated now.
    ///
    /// # Errors
    /// None in practice: an ObjectId can be encoded as BSON.
    pub fn replace_ids(
        &mut self,
        places: std::ops::Range<usize>,
        ids: &IdSource,
        earlier: &IdSource,
    ) -> Result<(), DocumentError> {
        for place in places {
            let position = self.positions[place];
            if self.ids[place] == encode(&doc! { "_id": ids.id(position) })? {
                self.ids[place] = encode(&doc! { "_id": earlier.id(position) })?;
            }
        }
        Ok(())
    }

    /// Splits the documents into groups of about [`ENTRY_TARGET_BYTES`]; a larger document is a group of its own. The
    /// split is deterministic, so that a retry matches the records of its first attempt.
    pub fn split(&self) -> Vec<std::ops::Range<usize>> {
        let mut runs = Vec::new();
        let mut start = 0;
        let mut bytes = 0;
        for (position, document) in self.documents.iter().enumerate() {
            let size = document.len() + FRAME_BYTES;
            if position > start && bytes + size > ENTRY_TARGET_BYTES {
                runs.push(start..position);
                (start, bytes) = (position, 0);
            }
            bytes += size;
        }
        if start < self.documents.len() {
            runs.push(start..self.documents.len());
        }
        runs
    }
}

fn prepare_one(bytes: Bytes, position: usize, ids: &IdSource) -> Result<(Bytes, Bytes), DocumentError> {
    if let Some(prepared) = without_decoding(&bytes, || ids.id(position)) {
        return Ok(prepared);
    }
    let document = validate_document(&bytes)?;
    let first_is_id = document.keys().next().is_some_and(|name| name == "_id");
    let (stored, id) = if first_is_id {
        let id = document.get("_id").cloned().unwrap_or(Bson::Null);
        (bytes, id)
    } else {
        let document = prepare_insert(document, ids.id(position));
        let id = document.get("_id").cloned().unwrap_or(Bson::Null);
        (encode(&document)?, id)
    };
    Ok((stored, encode(&doc! { "_id": id })?))
}

/// As [`prepare_one`], for an ordinary document whose `_id` is first or missing.
fn without_decoding(bytes: &Bytes, new_id: impl FnOnce() -> ObjectId) -> Option<(Bytes, Bytes)> {
    let document_of = |field: &[u8], rest: &[u8]| {
        let length = u32::try_from(4 + field.len() + rest.len()).ok()?;
        Some(Bytes::from([&length.to_le_bytes(), field, rest].concat()))
    };
    let fields = bytes.get(4..).filter(|_| is_surely_storable(bytes))?;
    if let Some(id) = encoded_field(bytes, "_id") {
        return fields.starts_with(id).then(|| bytes.clone()).zip(document_of(id, &[0]));
    }
    let mut id = *b"\x07_id\0............";
    id[5..].copy_from_slice(&new_id().bytes());
    document_of(&id, fields).zip(document_of(&id, &[0]))
}

fn encode(document: &Document) -> Result<Bytes, DocumentError> {
    let bytes = document
        .to_vec()
        .map_err(|_| DocumentError::invalid_bson("the document can't be encoded as BSON"))?;
    Ok(bytes.into())
}

/// Separates these hashes from any other use of a session id.
const DOMAIN: &[u8] = b"coffer generated _id v1";

/// Makes `_id`s for the documents of one call.
#[derive(Clone, Copy)]
pub enum IdSource {
    /// ObjectIds as MongoDB's drivers make them: time, a number of this process, a counter.
    Fresh,
    /// ObjectIds that a retry of the same call can derive again once it knows the time of the first try: the answer to
    /// a retry must name the documents that the first try inserted.
    Repeatable {
        /// Seconds since 1970.
        second: u32,
        /// A counter or a hash of the token, to which the position of the document is added.
        first: u64,
    },
    /// The same without a time, as they were before version 5 of the features.
    Untimed([u8; 9]),
}

impl IdSource {
    /// `_id`s that are greater than all that this process has made before, unless its clock goes back. A retry learns
    /// their number from the first try's result.
    pub fn ascending(now_ms: i64) -> Self {
        Self::numbered(now_ms, Self::next_number())
    }

    /// Reserves the numbers for the `_id`s of one call, and returns the first, which is never 0.
    pub fn next_number() -> u64 {
        // Random, as members may lead in the same second. From there, it lasts for 2^45 calls.
        static NEXT: LazyLock<AtomicU64> = LazyLock::new(|| AtomicU64::new(rand::random_range(1..1 << 62)));
        NEXT.fetch_add(MAX_BATCH_DOCUMENTS as u64, Ordering::Relaxed)
    }

    /// `_id`s of this time, from the number `first` on.
    pub fn numbered(now_ms: i64, first: u64) -> Self {
        let second = u32::try_from(now_ms.div_euclid(1000).max(0)).unwrap_or(u32::MAX);
        Self::Repeatable { second, first }
    }

    /// The source for a call with this token whose time is `now_ms`; 0: without a time.
    pub fn new(token: Option<&RetryToken>, now_ms: i64) -> Self {
        let Some(token) = token else {
            return Self::Fresh;
        };
        if now_ms == 0 {
            return Self::Untimed(hash(token).first_chunk().copied().unwrap_or_default());
        }
        // Without the highest bit it does not run over within a call, whose documents keep their order.
        let first = hash(token).first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes)) >> 1;
        Self::numbered(now_ms, first)
    }

    /// The `_id` for the document at `position` (below 2^24: a batch has at most 100,000).
    pub fn id(&self, position: usize) -> ObjectId {
        let mut bytes = [0; 12];
        match self {
            Self::Fresh => return ObjectId::new(),
            Self::Repeatable { second, first } => {
                bytes[..4].copy_from_slice(&second.to_be_bytes());
                bytes[4..].copy_from_slice(&(first + position as u64).to_be_bytes());
            }
            Self::Untimed(prefix) => {
                bytes[..9].copy_from_slice(prefix);
                let position = u32::try_from(position).unwrap_or(u32::MAX).to_be_bytes();
                bytes[9..].copy_from_slice(&position[1..]);
            }
        }
        ObjectId::from_bytes(bytes)
    }
}

fn hash(token: &RetryToken) -> [u8; 32] {
    let mut hash = Sha256::new();
    hash.update(DOMAIN);
    hash.update(token.session());
    hash.update(token.sequence().to_be_bytes());
    hash.finalize().into()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use coffer_proto::v1;

    use super::*;

    fn bson(document: Document) -> Bytes {
        encode(&document).unwrap()
    }

    fn prepare(documents: Vec<Bytes>, ordered: bool) -> InsertBatch {
        InsertBatch::prepare(documents, 10, &IdSource::Fresh, ordered)
    }

    #[test]
    fn ids_are_made_moved_and_told() {
        let batch = prepare(
            vec![bson(doc! { "_id": 1, "a": 1 }), bson(doc! { "a": 1, "_id": "x" }), bson(doc! { "a": 1 })],
            true,
        );
        assert_eq!(batch.documents[0], bson(doc! { "_id": 1, "a": 1 }));
        assert_eq!(batch.documents[1], bson(doc! { "_id": "x", "a": 1 }));
        assert_eq!(batch.ids[0], bson(doc! { "_id": 1 }));
        let generated = Document::from_reader(&batch.documents[2][..]).unwrap();
        assert!(generated.get_object_id("_id").is_ok());
        assert_eq!(batch.ids[2], bson(doc! { "_id": generated.get("_id").unwrap() }));
    }

    #[test]
    fn an_ordered_batch_ends_before_a_bad_document() {
        let documents = || {
            vec![
                bson(doc! { "_id": 1 }),
                Bytes::from_static(b"junk"),
                bson(doc! { "_id": { "$a": 1 } }),
                bson(doc! {}),
            ]
        };
        let refused = |batch: &InsertBatch| -> Vec<(usize, i32)> {
            batch.refused.iter().map(|(position, refusal)| (*position, refusal.code)).collect()
        };
        let ordered = prepare(documents(), true);
        assert_eq!((ordered.positions.as_slice(), refused(&ordered)), (&[10][..], vec![(11, 22)]));
        let unordered = prepare(documents(), false);
        assert_eq!(unordered.positions, [10, 13]);
        assert_eq!(refused(&unordered), [(11, 22), (12, 52)]);
    }

    #[test]
    fn batches_have_limits() {
        assert!(check_size(&[]).is_err());
        let document = bson(doc! {});
        assert!(check_size(&vec![document.clone(); MAX_BATCH_DOCUMENTS]).is_ok());
        let many = vec![document; MAX_BATCH_DOCUMENTS + 1];
        assert!(check_size(&many).unwrap_err().message.contains("100000"));
        let large = Bytes::from(vec![0; MAX_BATCH_BYTES / 2 + 1]);
        assert!(check_size(&[large.clone(), large]).unwrap_err().message.contains("bytes in total"));
    }

    #[test]
    fn entries_are_near_their_target_and_hold_every_document_once() {
        let sizes = [
            100,
            ENTRY_TARGET_BYTES,
            50,
            50,
            ENTRY_TARGET_BYTES / 2,
            ENTRY_TARGET_BYTES / 2,
            3 * ENTRY_TARGET_BYTES,
            1,
        ];
        let documents: Vec<Bytes> = sizes.iter().map(|size| vec![0; *size].into()).collect();
        let batch = InsertBatch { documents, ..InsertBatch::default() };
        let runs = batch.split();
        assert_eq!(runs, [0..1, 1..2, 2..5, 5..6, 6..7, 7..8]);
        for run in &runs {
            let bytes: usize = sizes[run.clone()].iter().map(|size| size + FRAME_BYTES).sum();
            assert!(bytes <= ENTRY_TARGET_BYTES || run.len() == 1);
        }
        assert!(InsertBatch::default().split().is_empty());
    }

    const NOW_MS: i64 = 1_700_000_000_999;

    fn token(session: u8, sequence: u64) -> RetryToken {
        let token = v1::RetryToken { session_id: vec![session; 16].into(), sequence };
        RetryToken::check(Some(token)).unwrap().unwrap()
    }

    #[test]
    fn a_retry_makes_the_same_ids_and_nothing_else_does() {
        let ids = |token: &RetryToken| {
            let source = IdSource::new(Some(token), NOW_MS);
            [0, 1, 99_999].map(|position| source.id(position))
        };
        assert_eq!(ids(&token(1, 1)), ids(&token(1, 1)));
        let all: HashSet<ObjectId> = [token(1, 1), token(1, 2), token(2, 1)].iter().flat_map(ids).collect();
        assert_eq!(all.len(), 9);
        let ordered = ids(&token(1, 1));
        assert!(ordered.is_sorted_by_key(|id| id.bytes()), "documents of a batch keep their order");
    }

    #[test]
    fn the_time_is_that_of_the_call() {
        let token = token(1, 1);
        for (now_ms, second) in [(NOW_MS, 1_700_000_000), (1, 0), (-5, 0), (i64::MAX, u32::MAX)] {
            let id = IdSource::new(Some(&token), now_ms).id(7);
            assert_eq!(id.bytes()[..4], second.to_be_bytes(), "{now_ms}");
        }
        let full = IdSource::Repeatable { second: 1, first: u64::MAX >> 1 };
        assert!(full.id(0).bytes() < full.id(99_999).bytes());
    }

    /// The bytes that released members have stored.
    #[test]
    fn ids_without_a_time_stay_as_they_were() {
        let id = IdSource::new(Some(&token(1, 1)), 0).id(0x0001_0203);
        assert_eq!(id.bytes()[9..], [1, 2, 3]);
        assert_eq!(id.bytes()[..9], hash(&token(1, 1))[..9]);
    }

    #[test]
    fn ids_of_later_calls_are_greater() {
        let calls = [(); 20].map(|()| IdSource::ascending(NOW_MS));
        assert!(calls.iter().flat_map(|ids| [ids.id(0), ids.id(99_999)]).is_sorted_by(|a, b| a < b));
    }

    #[test]
    fn fresh_ids_differ() {
        let source = IdSource::new(None, NOW_MS);
        assert_ne!(source.id(0), source.id(0));
    }
}
