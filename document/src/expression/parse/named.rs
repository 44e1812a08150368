//! Named arguments: `{$filter: {input: .., cond: ..}}`.

use bson::{Bson, Document};

use crate::{DocumentError, compare::type_name};

/// The validated named arguments of an operator.
pub(in crate::expression) struct Named<'a> {
    operator: &'a str,
    given: &'a Document,
}

impl<'a> Named<'a> {
    /// Parses the arguments of `operator`, which supports `names`.
    ///
    /// # Errors
    ///
    /// The codes `not_a_document` and `unknown`, for other types and other names.
    pub(in crate::expression) fn read(
        operator: &'a str,
        argument: &'a Bson,
        names: &[&str],
        not_a_document: i32,
        unknown: i32,
    ) -> Result<Self, DocumentError> {
        let Bson::Document(given) = argument else {
            return Err(DocumentError::location(
                not_a_document,
                format!("{operator} takes an object of named arguments, found: {}", type_name(argument)),
            ));
        };
        match given.keys().find(|name| !names.contains(&name.as_str())) {
            Some(name) => Err(DocumentError::location(
                unknown,
                format!("{operator} found an unknown argument: '{name}'; it takes {}", names.join(", ")),
            )),
            None => Ok(Self { operator, given }),
        }
    }

    /// The argument `name`, or an error with the code `missing`.
    pub(in crate::expression) fn required(
        &self,
        name: &str,
        missing: i32,
    ) -> Result<&'a Bson, DocumentError> {
        self.given.get(name).ok_or_else(|| {
            DocumentError::location(missing, format!("{} requires '{name}' to be specified", self.operator))
        })
    }

    /// The argument `name`, if present.
    pub(in crate::expression) fn optional(&self, name: &str) -> Option<&'a Bson> {
        self.given.get(name)
    }
}
