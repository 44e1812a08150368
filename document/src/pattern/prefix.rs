//! Determines the common prefix of all matching texts while a pattern is parsed.

/// A prefix in the making.
pub(super) enum Prefix {
    /// Nothing was read yet.
    Start,
    /// After `^`: the characters so far.
    Reading(String),
    /// Complete.
    Done(String),
}

impl Prefix {
    /// `^` or `\A`.
    pub(super) fn anchor(&mut self) {
        match self {
            Self::Start => *self = Self::Reading(String::new()),
            Self::Reading(_) | Self::Done(_) => {}
        }
    }

    /// A literal character.
    pub(super) fn literal(&mut self, character: char) {
        match self {
            Self::Reading(text) => text.push(character),
            Self::Start => self.end(),
            Self::Done(_) => {}
        }
    }

    /// The last part is repeated; `optional` if zero times are allowed.
    pub(super) fn repeat(&mut self, optional: bool) {
        if let Self::Reading(text) = self
            && optional
        {
            text.pop();
        }
        self.end();
    }

    /// Something other than a character.
    pub(super) fn end(&mut self) {
        match self {
            Self::Start => *self = Self::Done(String::new()),
            Self::Reading(text) => *self = Self::Done(std::mem::take(text)),
            Self::Done(_) => {}
        }
    }

    /// There is an alternative.
    pub(super) fn cancel(&mut self) {
        *self = Self::Done(String::new());
    }

    /// The prefix, if there is one.
    pub(super) fn finish(self) -> Option<String> {
        match self {
            Self::Reading(text) | Self::Done(text) if !text.is_empty() => Some(text),
            _ => None,
        }
    }
}
