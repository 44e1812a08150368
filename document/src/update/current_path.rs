//! The current location of an update in a document, for its error messages.

use std::fmt;

/// The names on the way.
pub(super) struct CurrentPath<'a> {
    names: Vec<Name<'a>>,
}

enum Name<'a> {
    Field(&'a str),
    Element(usize),
}

impl<'a> CurrentPath<'a> {
    pub(super) fn root() -> Self {
        Self { names: Vec::new() }
    }

    /// Enters a field, or the element that a path selects by index.
    pub(super) fn enter(&mut self, name: &'a str) {
        self.names.push(Name::Field(name));
    }

    /// Enters an element of an array.
    pub(super) fn enter_element(&mut self, index: usize) {
        self.names.push(Name::Element(index));
    }

    /// Goes back out.
    pub(super) fn leave(&mut self) {
        self.names.pop();
    }

    /// The last name alone.
    pub(super) fn last(&self) -> impl fmt::Display {
        self.names.last().map(Name::to_string).unwrap_or_default()
    }
}

/// The path with dots.
impl fmt::Display for CurrentPath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, name) in self.names.iter().enumerate() {
            if at > 0 {
                f.write_str(".")?;
            }
            name.fmt(f)?;
        }
        Ok(())
    }
}

impl fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field(name) => f.write_str(name),
            Self::Element(index) => write!(f, "{index}"),
        }
    }
}
