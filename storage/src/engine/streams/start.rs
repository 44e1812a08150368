//! Where a change stream begins.

use bson::{Document, Timestamp};
use coffer_document::DocumentError;
use coffer_document::ErrorCode;

use super::{Position, Streams, history_lost, merge::Covered, token::Tokens};
use crate::{ClusterTime, engine::records::EventLog, error::StorageError};

/// Where a change stream begins.
#[derive(Clone)]
pub enum Start {
    /// After all published entries.
    Now,
    /// After a token, which must not be that of an `invalidate`.
    ResumeAfter(Document),
    /// After any token.
    After(Document),
    /// With the events of a cluster time, or else of a second of the wall clock.
    At(Timestamp),
}

/// A start in the terms of the log.
pub(super) struct Origin {
    /// Before the first event.
    pub position: Position,
    /// Later entries up to this time are left out too.
    pub passed: ClusterTime,
    /// The same for events before this wall time.
    pub not_before_ms: Option<i64>,
}

impl Start {
    /// The start as a time of the wall clock, if it can be read as one.
    pub(super) fn wall_ms(&self) -> Option<i64> {
        if let Self::At(timestamp) = self { Some(wall_ms_of(*timestamp)) } else { None }
    }

    /// `covered` opens all databases of the stream.
    ///
    /// # Errors
    /// The token is refused; `ChangeStreamHistoryLost`; those of `covered`.
    pub(super) fn origin<'a>(
        &self,
        streams: &Streams,
        tokens: &Tokens,
        covered: impl FnOnce() -> Result<Covered<'a>, StorageError>,
    ) -> Result<Origin, StorageError> {
        // Including a drop that the client may have seen before it is published.
        let last = streams.databases.visible_index();
        let after =
            |index| Origin { position: Position::end_of(index), passed: ClusterTime(0), not_before_ms: None };
        match self {
            Self::Now => Ok(after(last)),
            Self::At(timestamp) => {
                let time = ClusterTime::from(*timestamp);
                let clock = &tokens.clock;
                let before = time.index(last).saturating_sub(1);
                let passed = ClusterTime(time.0.saturating_sub(1));
                let now = clock.time_of(last);
                // Tools also start right behind a time that they were given.
                let is_own = || {
                    before < last && (clock.time_of(before + 1) == time || clock.time_of(before) == passed)
                };
                if !time.is_dated() || is_own() {
                    return Ok(after(before));
                }
                // That of an entry which this member has yet to apply.
                if now.is_dated() && time > now && before >= last {
                    return Ok(Origin { passed, ..after(last) });
                }
                let wall_ms = wall_ms_of(*timestamp);
                Ok(Origin {
                    not_before_ms: Some(wall_ms),
                    ..after(before_wall_time(streams, &covered()?, wall_ms)?)
                })
            }
            Self::After(token) | Self::ResumeAfter(token) => {
                let (position, passed) = tokens.read(token)?;
                if position.part == Position::INVALIDATED && matches!(self, Self::ResumeAfter(_)) {
                    let message = "resumeAfter can't continue after an invalidate event: use startAfter";
                    return Err(DocumentError::new(ErrorCode::InvalidResumeToken, message).into());
                }
                Ok(Origin { position, passed, not_before_ms: None })
            }
        }
    }
}

fn wall_ms_of(timestamp: Timestamp) -> i64 {
    i64::from(timestamp.time) * 1000
}

/// The index of the entry before the first event at or after `wall_ms`.
fn before_wall_time(streams: &Streams, covered: &Covered<'_>, wall_ms: i64) -> Result<u64, StorageError> {
    let lost = || Err(history_lost("the events since its start time are not all there").into());
    let mut before = covered.through;
    for state in covered.states() {
        let log = EventLog::of(state)?;
        let missing = [log.unrecorded(streams.signals.unrecorded_ms()), log.trimmed()?];
        if missing.iter().flatten().any(|missing| missing.wall_ms >= wall_ms) {
            return lost();
        }
        let first = match log.last_early(|record| record.wall_ms < wall_ms)? {
            Some((index, _)) => log.records(Position::end_of(index)).next().transpose()?,
            None => log.oldest()?,
        };
        before = first.map_or(before, |(index, _)| before.min(index - 1));
    }
    let drops = covered.drops(before + 1)?;
    let went_with_its_database =
        drops.iter().any(|(.., drop)| drop.last.is_some_and(|last| last.wall_ms >= wall_ms));
    if went_with_its_database { lost() } else { Ok(before) }
}
