//! Replaces `Timestamp(0, 0)` in the top-level fields of a new document by the time, as MongoDB does.

use std::sync::atomic::{AtomicU64, Ordering};

use bson::spec::ElementType;
use bson::{RawDocument, Timestamp};
use bytes::Bytes;

/// The last timestamp, with its seconds in the upper half.
static LAST: AtomicU64 = AtomicU64::new(0);

/// What a command wants done with empty timestamps.
#[derive(Clone, Copy)]
pub struct EmptyTimestamps {
    /// `bypassEmptyTsReplacement`, which restores send.
    pub are_kept: bool,
}

impl EmptyTimestamps {
    /// Fills those of a document or a replacement. Operators, pipelines and invalid BSON stay unchanged.
    pub fn fill(self, document: Bytes) -> Bytes {
        // Most small documents lack even the byte of the type.
        let may_fill = !self.are_kept && document.contains(&(ElementType::Timestamp as u8));
        let Some(raw) = RawDocument::from_bytes(&document).ok().filter(|_| may_fill) else {
            return document;
        };
        let mut filled = None;
        let mut end = 4;
        for element in raw.iter_elements().map_while(Result::ok) {
            end += 2 + element.key().as_str().len() + element.size();
            if element.element_type() == ElementType::Timestamp
                && element.key().as_str() != "_id"
                && element
                    .value()
                    .is_ok_and(|value| value.as_timestamp() == Some(Timestamp { time: 0, increment: 0 }))
            {
                filled.get_or_insert_with(|| document.to_vec())[end - 8..end]
                    .copy_from_slice(&next().to_le_bytes());
            }
        }
        filled.map_or(document, Bytes::from)
    }
}

/// Later than all earlier ones of this member.
fn next() -> u64 {
    LAST.fetch_max(
        u64::try_from(bson::DateTime::now().timestamp_millis() / 1000).unwrap_or(0) << 32,
        Ordering::Relaxed,
    );
    LAST.fetch_add(1, Ordering::Relaxed) + 1
}

#[cfg(test)]
mod tests {
    use bson::{Document, doc};

    use super::*;

    #[test]
    fn empty_timestamps_at_the_top_get_ascending_times_unless_they_are_kept() {
        let empty = Timestamp { time: 0, increment: 0 };
        let set = Timestamp { time: 0, increment: 1 };
        let given =
            doc! { "_id": empty, "s": "text", "a": empty, "inner": { "t": empty }, "set": set, "b": empty };
        let bytes = Bytes::from(given.to_vec().unwrap());
        assert_eq!(EmptyTimestamps { are_kept: true }.fill(bytes.clone()), bytes);
        let mut filled = Document::from_reader(&EmptyTimestamps { are_kept: false }.fill(bytes)[..]).unwrap();
        let [a, b] = ["a", "b"].map(|name| filled.insert(name, empty).unwrap().as_timestamp().unwrap());
        assert_eq!(filled, given);
        assert!(
            a < b && (bson::DateTime::now().timestamp_millis() / 1000 - i64::from(a.time)).abs() < 60,
            "{a}, {b}"
        );
    }
}
