//! Where a pattern matches.

use std::fmt;

/// A match.
#[derive(Clone, PartialEq, Eq)]
pub struct Found<'t> {
    /// The byte offset in the text at which it starts.
    pub start: usize,
    /// The part itself.
    pub text: &'t str,
    /// The captures of the groups, in the order of their opening brackets; None for those that didn't participate.
    pub groups: Vec<Option<&'t str>>,
}

impl<'t> Found<'t> {
    /// From the spans of all groups with their starts; the first one is the whole match.
    pub(super) fn new(mut groups: impl Iterator<Item = Option<(usize, &'t str)>>) -> Option<Self> {
        let (start, text) = groups.next()??;
        Some(Self { start, text, groups: groups.map(|group| group.map(|(_, text)| text)).collect() })
    }

    /// The byte offset after the match.
    pub fn end(&self) -> usize {
        self.start + self.text.len()
    }
}

impl fmt::Debug for Found<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Found").field("start", &self.start).finish_non_exhaustive()
    }
}
