//! The stage `$addFields`, also known as `$set`.

use std::fmt;

use bson::{Bson, Document};

use super::{
    computed::{Computed, Source},
    shape::Shape,
    tree::{Node, Tree},
};
use crate::{
    DocumentError, Expression, Variables,
    path::check_expression_path,
    raw::{Declined, Row},
};

/// `$addFields` of a pipeline: adds computed fields and keeps all others.
///
/// ```
/// use bson::doc;
/// use coffer_document::{AddFields, Variables};
/// let variables = Variables::default();
/// let stage = AddFields::parse(&doc! {"box.height": "$height"}, &variables)?;
/// let document = doc! {"height": 2, "box": {"width": 3}};
/// assert_eq!(stage.apply(&document, &variables)?, doc! {"height": 2, "box": {"width": 3, "height": 2}});
/// # Ok::<(), coffer_document::DocumentError>(())
/// ```
#[derive(Clone)]
pub struct AddFields {
    shape: Shape,
}

impl AddFields {
    /// Parses the argument of the stage. Its expressions may use the variables in `variables`. An empty one has no
    /// effect. An empty document in it is a value that replaces the field, while other documents name fields within it.
    ///
    /// # Errors
    ///
    /// 40176 if one path lies within another; 40181 for an operator next to other fields; 40183 for a dotted name in a
    /// nested document; 15998, 16410, 40352 and 40353 for invalid paths; those of [`Expression::parse`]; `Overflow` if
    /// nested too deep. Under the rules of feature version 4 also 40177 if it is empty, and 40180 for an empty document
    /// in it.
    pub fn parse(specification: &Document, variables: &Variables) -> Result<Self, DocumentError> {
        crate::decode::measure(specification)?;
        let takes_empty = !variables.rules().refuses_empty_added_fields();
        if specification.is_empty() && !takes_empty {
            return Err(DocumentError::location(40177, "specification must have at least one field"));
        }
        let mut parser = Parser { variables, takes_empty, tree: Tree::default(), slots: 0 };
        for (name, value) in specification {
            parser.field(name, value)?;
        }
        Ok(Self { shape: Shape { tree: parser.tree, including: false, positional: None } })
    }

    /// Applies the stage to a document. Existing fields keep their positions, new ones follow; a path through an array
    /// sets the field in each of its elements.
    ///
    /// # Errors
    ///
    /// Those of its expressions; 10334 if they compute more than [`crate::MAX_COMPUTED_BYTES`].
    pub fn apply(&self, document: &Document, variables: &Variables) -> Result<Document, DocumentError> {
        self.shape.apply(document, variables)
    }

    /// Appends the result for an encoded document.
    pub(crate) fn write(&self, row: &Row<'_>, out: &mut Vec<u8>) -> Result<(), Declined> {
        self.shape.apply_in_place(row, out)
    }
}

struct Parser<'v> {
    variables: &'v Variables,
    /// Whether an empty document is a value.
    takes_empty: bool,
    tree: Tree,
    slots: usize,
}

impl Parser<'_> {
    fn field(&mut self, text: &str, value: &Bson) -> Result<(), DocumentError> {
        match value {
            Bson::Document(inner) if inner.is_empty() && !self.takes_empty => Err(DocumentError::location(
                40180,
                format!("an empty object is not a valid value. Found empty object at path {text}"),
            )),
            Bson::Document(inner) if !inner.is_empty() && !inner.keys().any(|name| name.starts_with('$')) => {
                inner.iter().try_for_each(|(name, value)| {
                    if name.contains('.') {
                        return Err(DocumentError::location(
                            40183,
                            format!("cannot use dotted field name '{name}' in a sub object"),
                        ));
                    }
                    self.field(&format!("{text}.{name}"), value)
                })
            }
            Bson::Document(inner) if inner.len() > 1 => Err(DocumentError::location(
                40181,
                format!(
                    "an expression specification must contain exactly one field, the name of the expression. Found {} \
                     fields at path {text}",
                    inner.len()
                ),
            )),
            expression => {
                let path = check_expression_path(text)?;
                let source = Source::Expression(Expression::parse(expression, self.variables)?);
                let computed = Computed { slot: self.slots, source };
                self.slots += 1;
                self.tree.add(path.components(), Node::Computed(computed)).map_err(|_| {
                    DocumentError::location(
                        40176,
                        format!(
                            "specification contains two conflicting paths: '{text}' is specified already, or a part of it"
                        ),
                    )
                })
            }
        }
    }
}

impl fmt::Debug for AddFields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AddFields").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;
    use crate::MAX_NESTING;

    #[test]
    fn adds_fields() {
        let variables = Variables::default();
        let document = doc! {"_id": 1, "a": 2, "b": {"c": 3}, "e": [{"c": 5}, 6, [7]]};
        let with = |fields: Document| {
            let mut document = document.clone();
            document.extend(fields);
            Ok(document)
        };
        for (specification, expected) in [
            (doc! {"x": "$a", "y": 1, "z": true}, with(doc! {"x": 2, "y": 1, "z": true})),
            (doc! {"a": "$b.c"}, with(doc! {"a": 3})),
            (doc! {"b.d": "$a"}, with(doc! {"b": {"c": 3, "d": 2}})),
            (doc! {"b": {"d": "$a"}}, with(doc! {"b": {"c": 3, "d": 2}})),
            (doc! {"a.x.y": 1}, with(doc! {"a": {"x": {"y": 1}}})),
            (doc! {"e.d": "$a"}, with(doc! {"e": [{"c": 5, "d": 2}, {"d": 2}, [{"d": 2}]]})),
            (doc! {"n": ["$a", "$none"]}, with(doc! {"n": [2, Bson::Null]})),
            (doc! {"n": "$none", "m.n": "$none"}, with(doc! {"m": {}})),
            (doc! {"e": "$$REMOVE", "b": "$$REMOVE"}, Ok(doc! {"_id": 1, "a": 2})),
            // All of them read the original document.
            (doc! {"a": 7, "x": "$a"}, with(doc! {"a": 7, "x": 2})),
            (doc! {}, Ok(document.clone())),
            // An empty document replaces the existing value; others are merged into it.
            (doc! {"a": {}}, with(doc! {"a": {}})),
            (doc! {"b": {}, "e": []}, with(doc! {"b": {}, "e": []})),
            (doc! {"b": {"d": {}}}, with(doc! {"b": {"c": 3, "d": {}}})),
            (doc! {"b.d": {}, "x.y": {}}, with(doc! {"b": {"c": 3, "d": {}}, "x": {"y": {}}})),
            (doc! {"a": {"b": {}}}, with(doc! {"a": {"b": {}}})),
            (doc! {"e.c": {}}, with(doc! {"e": [{"c": {}}, {"c": {}}, [{"c": {}}]]})),
            (doc! {"x": [{}, [], [{}]]}, with(doc! {"x": [{}, [], [{}]]})),
            (
                doc! {"b": {"$literal": {}}, "x": {"$literal": {"c.d": "$a"}}},
                with(doc! {"b": {}, "x": {"c.d": "$a"}}),
            ),
            (doc! {"b": {"$literal": {"x": 1}}}, with(doc! {"b": {"x": 1}})),
            (doc! {"a": {}, "a.b": 1}, Err(40176)),
            (doc! {"a.b": 1, "a": {}}, Err(40176)),
            (doc! {"a": 1, "a.b": 1}, Err(40176)),
            (doc! {"a.b": 1, "a": 1}, Err(40176)),
            (doc! {"a": {"$literal": 1, "b": 1}}, Err(40181)),
            (doc! {"a": {"b.c": 1}}, Err(40183)),
            (doc! {"$a": 1}, Err(16410)),
            (doc! {"a..b": 1}, Err(15998)),
            (doc! {"a.".repeat(MAX_NESTING) + "a": 1}, Err(15)),
        ] {
            let result = AddFields::parse(&specification, &variables)
                .and_then(|stage| stage.apply(&document, &variables))
                .map_err(|error| error.code);
            assert_eq!(
                result.as_ref().map(Document::to_string),
                expected.as_ref().map(Document::to_string),
                "{specification}"
            );
        }
    }

    /// A document that doubles in each stage is rejected long before it exhausts the memory.
    #[test]
    fn growth_is_bounded() {
        let variables = Variables::default();
        let stage = AddFields::parse(&doc! {"a": ["$a", "$a"]}, &variables).unwrap();
        let mut document = doc! {"a": "x".repeat(1000)};
        let error = (0..100).find_map(|_| match stage.apply(&document, &variables) {
            Ok(doubled) => {
                document = doubled;
                None
            }
            Err(error) => Some(error.code),
        });
        assert_eq!(error, Some(10334));
    }
}
