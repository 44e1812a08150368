//! The stages `$replaceRoot` and `$replaceWith`.

use std::fmt;

use bson::{Bson, Document};

use crate::{
    DocumentError, Expression, Variables,
    compare::type_name,
    raw::{Declined, Row},
};

/// `$replaceRoot` of a pipeline: replaces the document with a computed one.
#[derive(Clone)]
pub struct ReplaceRoot {
    new_root: Expression,
}

impl ReplaceRoot {
    /// Parses the argument of `$replaceRoot`, `{newRoot: <expression>}`.
    ///
    /// # Errors
    ///
    /// 40229, 40414 and 40415 for invalid arguments; those of [`Expression::parse`].
    pub fn parse(specification: &Bson, variables: &Variables) -> Result<Self, DocumentError> {
        let Bson::Document(options) = specification else {
            return Err(DocumentError::location(
                40229,
                format!(
                    "expected an object as specification for $replaceRoot stage, got {}",
                    type_name(specification)
                ),
            ));
        };
        if let Some(option) = options.keys().find(|name| *name != "newRoot") {
            let message = format!("BSON field '$replaceRoot.{option}' is an unknown field.");
            return Err(DocumentError::location(40415, message));
        }
        let Some(new_root) = options.get("newRoot") else {
            let message = "BSON field '$replaceRoot.newRoot' is missing but a required field";
            return Err(DocumentError::location(40414, message));
        };
        Self::parse_with(new_root, variables)
    }

    /// Parses the argument of `$replaceWith`, an expression.
    ///
    /// # Errors
    ///
    /// Those of [`Expression::parse`].
    pub fn parse_with(expression: &Bson, variables: &Variables) -> Result<Self, DocumentError> {
        Ok(Self { new_root: Expression::parse(expression, variables)? })
    }

    /// The replacement for `document`.
    ///
    /// # Errors
    ///
    /// 40228 if the expression doesn't return a document, 10334 if it is larger than [`crate::MAX_COMPUTED_BYTES`]; those of
    /// the expression.
    pub fn apply(&self, document: &Document, variables: &Variables) -> Result<Document, DocumentError> {
        let value = self.new_root.evaluate(document, variables)?;
        if variables.limits.value_length(value.as_ref())? > variables.limits.computed_bytes {
            return Err(DocumentError::bson_object_too_large(format!(
                "the document of 'newRoot' exceeds {} bytes",
                variables.limits.computed_bytes
            )));
        }
        match value {
            Some(Bson::Document(document)) => Ok(document),
            other => Err(DocumentError::location(
                40228,
                format!(
                    "'newRoot' expression must evaluate to an object, but the resulting value was of type {}",
                    other.as_ref().map_or("missing", type_name)
                ),
            )),
        }
    }

    /// Appends the result for an encoded document.
    pub(crate) fn write(&self, row: &Row<'_>, out: &mut Vec<u8>) -> Result<(), Declined> {
        let root = self.new_root.in_place(row)?;
        root.check_nesting(crate::MAX_NESTING - 1)?;
        if root.is_document() { Ok(root.write(out)?) } else { Err(Declined) }
    }
}

impl fmt::Debug for ReplaceRoot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplaceRoot").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use bson::{bson, doc};

    use super::*;

    #[test]
    fn replaces_roots() {
        let variables = Variables::default();
        let document = doc! {"a": 1, "b": {"c": 2}};
        for (specification, expected) in [
            (bson!({"newRoot": "$b"}), Ok(doc! {"c": 2})),
            (bson!({"newRoot": {"x": "$a", "y": "$none"}}), Ok(doc! {"x": 1})),
            (bson!({"newRoot": "$$ROOT"}), Ok(document.clone())),
            (bson!({"newRoot": "$a"}), Err(40228)),
            (bson!({"newRoot": "$none"}), Err(40228)),
            (bson!("$b"), Err(40229)),
            (bson!({"newRoot": "$b", "x": 1}), Err(40415)),
            (bson!({}), Err(40414)),
        ] {
            let result = ReplaceRoot::parse(&specification, &variables)
                .and_then(|stage| stage.apply(&document, &variables))
                .map_err(|error| error.code);
            assert_eq!(result, expected, "{specification}");
        }
    }
}
