//! Spreads an effect that is too large for one log entry over several entries.
//!
//! The encoded section is cut into *pieces*. The earlier entries only store their pieces in the database, under keys
//! that no query reads. The last entry joins the pieces, applies the whole effect atomically, and deletes them. If a
//! write is interrupted, the leader removes its leftover pieces with a later write to that database.

use bytes::Bytes;
use coffer_proto::internal::v1::{DeletedRange, Events, KeyChange, Pieces, Section, key_change::Value};
use prost::Message;

use crate::{engine::state::State, error::StorageError, instance::Key, raft_types::wire::WireError};

/// The maximum size of a piece. Heartbeats share their connection with entries, so a larger piece would delay them
/// longer.
const PIECE_BYTES: usize = 16 << 20;

/// Splits `whole` into sections for consecutive entries, which together have the effect of `whole`. Each section but
/// the last stores one piece. The last section carries the final piece and the number of stored pieces.
pub fn split(whole: &Section) -> Vec<Section> {
    let bytes = Bytes::from(whole.encode_to_vec());
    // Use as few pieces as possible, all of about the same size.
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

/// Returns a section that deletes the pieces which an interrupted write has left behind. It goes into an entry before
/// that of `next`, the database's next write.
pub fn removal(next: &Section) -> Section {
    Section { ranges: vec![all_pieces()], ..empty_like(next) }
}

/// Reassembles the original section from the pieces stored in `state` and the final piece in `pieces`. The returned
/// section also deletes the stored pieces.
///
/// # Errors
/// The disk fails, a piece is missing, or the joined bytes cannot be decoded. The last two mean that this member's data
/// differs from the leader's.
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

/// Returns a section without changes for the database of `other`. If `other` records events, the new section gets an
/// empty list of events, because a write that records none would end the database's change streams.
fn empty_like(other: &Section) -> Section {
    let events = other.events.as_ref().map(|_| Events::default());
    Section { database_id: other.database_id, events, ..Section::default() }
}

/// The key range that contains all stored pieces of a database.
fn all_pieces() -> DeletedRange {
    DeletedRange { from: Key::PIECES.into(), to: Key::after_prefix(Key::PIECES).into() }
}
