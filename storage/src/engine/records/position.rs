//! A place among the events of all databases.

/// A reader at a position has seen everything up to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The log entry.
    pub index: u64,
    /// The event within it.
    pub number: u32,
    /// The last fragment that was seen, counted from 1; or [`Position::WHOLE`] or [`Position::INVALIDATED`].
    pub part: u16,
}

impl Position {
    /// The part of an event that was seen completely.
    pub const WHOLE: u16 = u16::MAX - 1;

    /// The part of the `invalidate` that follows an event.
    pub const INVALIDATED: u16 = u16::MAX;

    /// After the event `number` of an entry.
    pub fn of_event(index: u64, number: u32) -> Self {
        Self { index, number, part: Self::WHOLE }
    }

    /// After all events of an entry.
    pub fn end_of(index: u64) -> Self {
        Self::of_event(index, u32::MAX)
    }

    /// Another part of the same event.
    pub fn with_part(self, part: u16) -> Self {
        Self { part, ..self }
    }
}
