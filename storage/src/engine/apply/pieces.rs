//! An effect that is too large for one entry: earlier entries store its pieces in the database, and the last one applies it whole.
//!
//! Pieces change no answer. Those that an interrupted write has left go with a later write to their database.

use bytes::Bytes;
use coffer_proto::internal::v1::{DeletedRange, Events, KeyChange, Pieces, Section, key_change::Value};
use prost::Message;

use crate::{engine::state::State, error::StorageError, instance::Key, raft_types::wire::WireError};

/// The most bytes of a piece. Heartbeats share their connection with such an entry.
const PIECE_BYTES: usize = 16 << 20;

/// The sections of consecutive entries that have the effect of `whole`.
pub fn split(whole: &Section) -> Vec<Section> {
    let bytes = Bytes::from(whole.encode_to_vec());
    let mut pieces = bytes.chunks(bytes.len().div_ceil(bytes.len().div_ceil(PIECE_BYTES)));
    let last = bytes.slice_ref(pieces.next_back().unwrap_or_default());
    let mut sections = Vec::new();
    for (number, piece) in (0..).zip(pieces) {
        let change =
            KeyChange { key: Key::piece(number).into(), value: Some(Value::Whole(bytes.slice_ref(piece))) };
        sections.push(Section { changes: vec![change], ..empty_like(whole) });
    }
    let pieces = Some(Pieces { stored: sections.len() as u32, last });
    sections.push(Section { database_id: whole.database_id, pieces, ..Section::default() });
    sections
}

/// The section that deletes all pieces before `next`.
pub fn removal(next: &Section) -> Section {
    Section { ranges: vec![all_pieces()], ..empty_like(next) }
}

/// The section that ends with `pieces`, and deletes them.
///
/// # Errors
/// The disk fails, or this member's data differs from the leader's.
pub fn join(pieces: &Pieces, state: &State) -> Result<Section, StorageError> {
    let mut bytes = Vec::with_capacity((pieces.stored as usize + 1) * PIECE_BYTES);
    for number in 0..pieces.stored {
        let missing =
            WireError::Inconsistent { what: "an effect", why: format!("its piece {number} is missing") };
        bytes.extend(state.get(&Key::piece(number))?.ok_or_else(|| state.instance.record(missing))?);
    }
    bytes.extend_from_slice(&pieces.last);
    let mut whole = Section::decode(Bytes::from(bytes))
        .map_err(|source| state.instance.record(WireError::Decode { what: "an effect", source }))?;
    whole.ranges.push(all_pieces());
    Ok(whole)
}

/// An entry without events would end the change streams of a database that records them.
fn empty_like(other: &Section) -> Section {
    let events = other.events.as_ref().map(|_| Events::default());
    Section { database_id: other.database_id, events, ..Section::default() }
}

fn all_pieces() -> DeletedRange {
    DeletedRange { from: Key::PIECES.into(), to: Key::after_prefix(Key::PIECES).into() }
}
