//! Resume tokens: `{_data: HEX}`, which compare as strings in the order of their positions.
//!
//! ```text
//! 0x82  cluster time (8)  number (4)  part (2)  version (1)  cluster id (16)  log index (8)
//! ```
//!
//! They begin as MongoDB's do, because connectors read the cluster time from there. Those with an undated time have version 1,
//! and no index.

use std::sync::Arc;

use bson::{Document, RawDocumentBuf, Timestamp, rawdoc};
use coffer_document::DocumentError;

use super::{Position, history_lost};
use crate::{ClusterTime, engine::records::ClusterClock};

const TIMESTAMP: u8 = 0x82;
const UNDATED: u8 = 1;
const DATED: u8 = 2;

/// The tokens of one stream.
pub struct Tokens {
    /// The id of the replica set. A restored one has another, because it uses log indexes again.
    pub cluster: [u8; 16],
    pub clock: Arc<ClusterClock>,
    /// The time after which the stream has begun. Tokens keep it while this member has not reached it.
    pub earliest: ClusterTime,
}

impl Tokens {
    pub fn of(&self, position: Position) -> RawDocumentBuf {
        let own = self.clock.time_of(position.index);
        let shown = if self.earliest.is_dated() { own.max(self.earliest) } else { own };
        let Timestamp { time, increment } = shown.timestamp();
        let numbers = [time, increment, position.number].map(u32::to_be_bytes);
        let index = position.index.to_be_bytes();
        let (version, index) = if shown.is_dated() { (DATED, &index[..]) } else { (UNDATED, &[][..]) };
        let bytes = [
            &[TIMESTAMP],
            numbers.as_flattened(),
            &position.part.to_be_bytes(),
            &[version],
            &self.cluster,
            index,
        ];
        rawdoc! { "_data": hex::encode_upper(bytes.concat()) }
    }

    /// # Errors
    /// It is no token; it is one of another replica set, or of MongoDB.
    pub fn read(&self, token: &Document) -> Result<(Position, ClusterTime), DocumentError> {
        let malformed = "Bad resume token: pass the `_id` of an event or a postBatchResumeToken, unchanged";
        let data = token.get_str("_data").map_err(|_| DocumentError::location(40647, malformed))?;
        let bytes = hex::decode(data).map_err(|_| DocumentError::failed_to_parse(malformed))?;
        let Some((&TIMESTAMP, rest)) = bytes.split_first().filter(|(_, rest)| rest.len() >= 8) else {
            return Err(DocumentError::location(if bytes.is_empty() { 40649 } else { 50811 }, malformed));
        };
        let own = || {
            let (numbers, rest) = rest.split_first_chunk::<12>()?;
            let (part, rest) = rest.split_first_chunk()?;
            let &[time, increment, number] = numbers.as_chunks().0 else { return None };
            let [time, increment, number] = [time, increment, number].map(u32::from_be_bytes);
            let time = ClusterTime::from(Timestamp { time, increment });
            let (version, rest) = rest.split_first()?;
            let index = match (*version, rest.strip_prefix(&self.cluster)?) {
                (UNDATED, []) => time.0,
                (DATED, index) => u64::from_be_bytes(index.try_into().ok()?),
                _ => return None,
            };
            // No log is that long.
            (!ClusterTime(index).is_dated())
                .then_some((Position { index, number, part: u16::from_be_bytes(*part) }, time))
        };
        own().ok_or_else(|| history_lost("its token is from another replica set, or from before a restore"))
    }
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;

    #[test]
    fn tokens_are_ordered_like_positions_and_good_only_in_their_replica_set() {
        let first = Position::of_event(9, 0);
        let positions = [
            first.with_part(1),
            first,
            first.with_part(Position::INVALIDATED),
            Position::of_event(9, 256),
            Position::end_of(9),
            Position::of_event(1 << 32, 0),
        ];
        let of_set = |id| Tokens { cluster: [id; 16], clock: Arc::default(), earliest: ClusterTime(0) };
        let tokens = positions.map(|position| Document::try_from(of_set(1).of(position)).unwrap());
        assert!(tokens.iter().map(|token| token.get_str("_data").unwrap()).is_sorted_by(|a, b| a < b));
        assert_eq!(tokens.each_ref().map(|token| of_set(1).read(token).unwrap().0), positions);
        let code = |token: &Document| of_set(2).read(token).unwrap_err().code;
        assert_eq!([&tokens[0], &doc! {}, &doc! { "_data": "xy" }].map(code), [286, 40647, 9]);
    }
}
