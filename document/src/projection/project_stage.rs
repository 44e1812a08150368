//! The stages `$project` and `$unset`.

use std::fmt;

use bson::{Bson, Document};

use super::{
    parse::{self, Language, Parser},
    shape::Shape,
};
use crate::{
    DocumentError, Variables,
    raw::{Declined, Row},
};

/// `$project` of a pipeline: fields included, excluded or computed; and `$unset`, which excludes.
///
/// ```
/// use bson::doc;
/// use coffer_document::{ProjectStage, Variables};
/// let variables = Variables::default();
/// let stage = ProjectStage::parse(&doc! {"_id": 0, "size": "$box.width"}, &variables)?;
/// assert_eq!(stage.apply(&doc! {"_id": 1, "box": {"width": 3}}, &variables)?, doc! {"size": 3});
/// # Ok::<(), coffer_document::DocumentError>(())
/// ```
#[derive(Clone)]
pub struct ProjectStage {
    shape: Shape,
}

impl ProjectStage {
    /// Parses the argument of `$project`. Its expressions may use the variables in `variables`.
    ///
    /// # Errors
    ///
    /// 51272 if it is empty, 31324 for `a.$`, otherwise as [`crate::Projection::parse`].
    pub fn parse(specification: &Document, variables: &Variables) -> Result<Self, DocumentError> {
        if specification.is_empty() {
            return Err(DocumentError::location(
                51272,
                "Invalid $project :: caused by :: projection specification must have at least one field",
            ));
        }
        Ok(Self { shape: parse::parse(specification, Language::Stage(variables))? })
    }

    /// Parses the argument of `$unset`: a path or a list of paths.
    ///
    /// # Errors
    ///
    /// 31002, 31119 and 31120 if it is neither; 31249 and 31250 if one path lies within another; 15998, 16410, 40352
    /// and 40353 for invalid paths.
    pub fn parse_unset(specification: &Bson) -> Result<Self, DocumentError> {
        let paths = match specification {
            Bson::String(_) => std::slice::from_ref(specification),
            Bson::Array(paths) if paths.is_empty() => {
                return Err(DocumentError::location(
                    31119,
                    "$unset specification must be a string or an array with at least one field",
                ));
            }
            Bson::Array(paths) => paths,
            _ => {
                return Err(DocumentError::location(
                    31002,
                    "$unset specification must be a string or an array",
                ));
            }
        };
        let variables = Variables::default();
        let mut parser = Parser::new(Language::Stage(&variables));
        for path in paths {
            let Bson::String(path) = path else {
                return Err(DocumentError::location(
                    31120,
                    "$unset specification must be a string or an array containing only string values",
                ));
            };
            parser.field(path, &Bson::Boolean(false))?;
        }
        Ok(Self { shape: parser.finish()? })
    }

    /// Applies the stage to a document.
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

impl fmt::Debug for ProjectStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProjectStage").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;

    /// The resulting document, or the code of the error.
    fn project(specification: Document) -> Result<Document, i32> {
        let variables = Variables::default().with("v", Some(Bson::Int32(9)));
        let document = doc! {"a": 1, "_id": 2, "b": {"c": 3, "d": 4}, "e": [{"c": 5}, 6]};
        ProjectStage::parse(&specification, &variables)
            .and_then(|stage| stage.apply(&document, &variables))
            .map_err(|error| error.code)
    }

    #[test]
    fn projects() {
        for (specification, expected) in [
            (doc! {"b.c": 1}, Ok(doc! {"_id": 2, "b": {"c": 3}})),
            (doc! {"b": {"c": 1}, "_id": false}, Ok(doc! {"b": {"c": 3}})),
            (doc! {"b": 0, "e.c": 0}, Ok(doc! {"a": 1, "_id": 2, "e": [{}, 6]})),
            (doc! {"x": "$$v", "_id": 0}, Ok(doc! {"x": 9})),
            (doc! {"b": {"x": "$a"}, "_id": 0}, Ok(doc! {"b": {"x": 1}})),
            (doc! {"a": "$$REMOVE", "_id": 1}, Ok(doc! {"_id": 2})),
            (doc! {"x.y": "$$REMOVE", "_id": 0}, Ok(doc! {"x": {}})),
            (doc! {"n": {"$literal": 1}, "_id": 0}, Ok(doc! {"n": 1})),
            (doc! {"a.$": 1}, Err(31324)),
            (doc! {"e": {"$elemMatch": {"c": 5}}}, Err(168)),
            (doc! {"e": {"$fake": 1}}, Err(31325)),
            (doc! {"a": 1, "b": 0}, Err(31254)),
            (doc! {"a": 0, "b": "$a"}, Err(31310)),
            (doc! {}, Err(51272)),
        ] {
            let shown = project(specification.clone());
            assert_eq!(
                shown.as_ref().map(Document::to_string),
                expected.as_ref().map(Document::to_string),
                "{specification}"
            );
        }
    }

    #[test]
    fn unsets() {
        let document = doc! {"_id": 1, "a": 2, "b": {"c": 3, "d": 4}};
        for (specification, expected) in [
            (Bson::from("a"), Ok(doc! {"_id": 1, "b": {"c": 3, "d": 4}})),
            (Bson::from(vec!["b.c", "_id"]), Ok(doc! {"a": 2, "b": {"d": 4}})),
            (Bson::from("_id"), Ok(doc! {"a": 2, "b": {"c": 3, "d": 4}})),
            (Bson::from("none"), Ok(document.clone())),
            (Bson::Int32(1), Err(31002)),
            (Bson::Array(vec![]), Err(31119)),
            (Bson::from(vec![1]), Err(31120)),
            (Bson::from(vec!["a", "a"]), Err(31250)),
            (Bson::from("$a"), Err(16410)),
        ] {
            let result = ProjectStage::parse_unset(&specification)
                .and_then(|stage| stage.apply(&document, &Variables::default()))
                .map_err(|error| error.code);
            assert_eq!(result, expected, "{specification}");
        }
    }
}
