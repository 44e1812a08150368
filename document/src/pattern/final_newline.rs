//! How a pattern treats the newline at the end of a text.
//!
//! `$` matches at the end and also before a last newline, and `^` in multi-line mode doesn't match after one
//! (pcre2pattern, "Circumflex and dollar"). The linear-time regex crate has neither rule. Most patterns can be matched
//! twice instead, with and without the newline.

/// How the last newline of a text affects a pattern.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FinalNewline {
    /// Not at all: there are no such anchors.
    Ignored,
    /// There are `$`s that nothing can follow.
    Ends,
    /// The same, and there are `^`s in multi-line mode.
    EndsAndLines,
    /// The pattern must be matched unchanged.
    Exact,
}

impl FinalNewline {
    /// Whether `text`, which is `line` and a newline, matches; None if that requires backtracking.
    pub(super) fn decide<E>(
        self,
        is_match: impl Fn(&str) -> Result<bool, E>,
        text: &str,
        line: &str,
    ) -> Result<Option<bool>, E> {
        Ok(if self == Self::Exact {
            None
        } else if is_match(line)? {
            Some(true)
        } else if !is_match(text)? {
            Some(false)
        } else {
            // It needs the newline to match, possibly because of a `^` after it.
            (self != Self::EndsAndLines).then_some(true)
        })
    }
}
