//! Matching by a regular expression.

use bson::{Bson, Regex};

use crate::Rules;
use crate::{DocumentError, Pattern};

/// A test for strings that match a pattern. An equal stored regular expression passes too.
#[derive(Clone)]
pub(super) struct RegexTest {
    text: String,
    options: String,
    pattern: Pattern,
}

impl RegexTest {
    /// # Errors
    ///
    /// Those of [`Pattern::parse`].
    pub(super) fn parse(text: &str, options: &str, rules: Rules) -> Result<Self, DocumentError> {
        let pattern = Pattern::parse_by(text, options, rules)?;
        Ok(Self { text: text.to_owned(), options: options.to_owned(), pattern })
    }

    /// # Errors
    ///
    /// Those of [`Pattern::is_match`]: if it takes too many steps, the result is unknown.
    pub(super) fn matches(&self, value: &Bson) -> Result<bool, DocumentError> {
        match value {
            Bson::String(text) | Bson::Symbol(text) => self.pattern.is_match(text),
            Bson::RegularExpression(regex) => {
                Ok(regex.pattern.as_str() == self.text && regex.options.as_str() == self.options)
            }
            _ => Ok(false),
        }
    }

    /// The stored regular expression that passes.
    pub(super) fn value(&self) -> Option<Bson> {
        let pattern = self.text.as_str().try_into().ok()?;
        let options = self.options.as_str().try_into().ok()?;
        Some(Bson::RegularExpression(Regex { pattern, options }))
    }

    pub(super) fn pattern(&self) -> &Pattern {
        &self.pattern
    }
}
