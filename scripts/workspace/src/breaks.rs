//! Compares a crate's items with those that were released.

use std::collections::BTreeSet;
use std::fmt;

use crate::listing::{Item, lines};

/// A change that stops a program from compiling, now or with the next change.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Break {
    /// A released declaration is gone, or differs.
    Changed(String),
    /// A released type has gained this part, which full literals and patterns lack.
    Grown(String),
    /// This new type could never gain a part.
    Exhaustive(String),
}

impl fmt::Display for Break {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Changed(line) => write!(f, "released, but now missing or different: {line}"),
            Self::Grown(line) => write!(f, "added to a released type that is exhaustive: {line}"),
            Self::Exhaustive(line) => write!(f, "new, but not #[non_exhaustive]: {line}"),
        }
    }
}

/// All breaks between the `released` declarations and today's `items`.
pub fn find(released: &BTreeSet<&str>, items: &[Item]) -> BTreeSet<Break> {
    let mut breaks: BTreeSet<_> =
        released.difference(&lines(items)).map(|line| Break::Changed((*line).to_owned())).collect();
    for item in items.iter().filter(|item| !released.contains(item.line.as_str())) {
        if item.part_of_exhaustive.as_deref().is_some_and(|whole| released.contains(whole)) {
            breaks.insert(Break::Grown(item.line.clone()));
        }
        if item.is_exhaustive_type {
            breaks.insert(Break::Exhaustive(item.line.clone()));
        }
    }
    breaks
}
