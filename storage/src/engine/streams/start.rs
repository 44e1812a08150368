//! Where a change stream begins.

use bson::{Document, Timestamp};
use coffer_document::DocumentError;
use coffer_document::ErrorCode;

use super::{Position, Streams, history_lost, merge::Covered, token::Tokens};
use crate::{cluster_time, engine::records::EventLog, error::StorageError};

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

impl Start {
    /// The wall time in milliseconds, if it is one.
    pub(super) fn wall_ms(&self) -> Option<i64> {
        match self {
            Self::At(time) if cluster_time::to_index(*time).is_none() => Some(i64::from(time.time) * 1000),
            _ => None,
        }
    }

    /// The position before the first event. `covered` opens all databases of the stream.
    ///
    /// # Errors
    /// The token is refused; `ChangeStreamHistoryLost`; those of `covered`.
    pub(super) fn position<'a>(
        &self,
        streams: &Streams,
        tokens: Tokens,
        covered: impl FnOnce() -> Result<Covered<'a>, StorageError>,
    ) -> Result<Position, StorageError> {
        if let Some(wall_ms) = self.wall_ms() {
            return before_wall_time(streams, &covered()?, wall_ms).map(Position::end_of);
        }
        Ok(match self {
            // Including a drop that the client may have seen before it is published.
            Self::Now => Position::end_of(streams.databases.visible_index()),
            Self::At(time) => Position::end_of(cluster_time::to_index(*time).unwrap_or(0).saturating_sub(1)),
            Self::After(token) => tokens.position(token)?,
            Self::ResumeAfter(token) => match tokens.position(token)? {
                Position { part: Position::INVALIDATED, .. } => {
                    let message = "resumeAfter can't continue after an invalidate event: use startAfter";
                    return Err(DocumentError::new(ErrorCode::InvalidResumeToken, message).into());
                }
                position => position,
            },
        })
    }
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
