//! Variables during the evaluation of an expression.

use bson::{Bson, Document};

use super::{Value, Variables, meter::Meter};

/// The document, the command's variables, and the variables bound by `$let`, `$map` and similar operators.
///
/// Values live for `'e`. An operator that binds variables evaluates its body in an environment with a shorter `'e`,
/// which borrows them without copies.
#[derive(Clone, Copy)]
pub(super) struct Environment<'e, 'm> {
    document: &'e Document,
    variables: &'e Variables,
    innermost: Option<&'e Frame<'e>>,
    meter: &'m Meter,
}

/// The values bound by one operator.
pub(super) struct Frame<'e> {
    outer: Option<&'e Frame<'e>>,
    values: &'e [Value<'e>],
}

impl<'e, 'm> Environment<'e, 'm> {
    pub(super) fn new(document: &'e Document, variables: &'e Variables, meter: &'m Meter) -> Self {
        Self { document, variables, innermost: None, meter }
    }

    /// The current document.
    pub(super) fn document(&self) -> &'e Document {
        self.document
    }

    /// The command's constants.
    pub(super) fn variables(&self) -> &'e Variables {
        self.variables
    }

    /// The resources used by the evaluation.
    pub(super) fn meter(&self) -> &'m Meter {
        self.meter
    }

    /// A bound value: by the operator `frame` levels out, with this index.
    pub(super) fn bound(&self, frame: usize, index: usize) -> Option<&'e Bson> {
        let mut found = self.innermost?;
        for _ in 0..frame {
            found = found.outer?;
        }
        found.values.get(index)?.as_deref()
    }

    /// Binds `values`, for [`Environment::within`].
    pub(super) fn frame<'s>(&self, values: &'s [Value<'s>]) -> Frame<'s>
    where
        'e: 's,
    {
        Frame { outer: self.innermost, values }
    }

    /// The environment inside of the operator that bound `frame`.
    pub(super) fn within<'s>(&self, frame: &'s Frame<'s>) -> Environment<'s, 'm>
    where
        'e: 's,
    {
        Environment { innermost: Some(frame), ..*self }
    }
}
