//! Reads projections.

use std::sync::Arc;

use bson::{Bson, Document, doc};

use super::{
    computed::{Computed, Source},
    shape::Shape,
    slice::Slice,
    tree::{Collision, Node, Tree},
};
use crate::ErrorCode;
use crate::{
    DocumentError, Expression, Filter, Variables,
    number::Number,
    path::{FieldPath, check_expression_path, is_operator_name},
    truth::is_true,
};

/// The kind of projection, with the variables of its expressions.
#[derive(Clone, Copy)]
pub(super) enum Language<'v> {
    /// That of a find, which supports `a.$`, `$elemMatch` and its own `$slice`.
    Find(&'v Arc<Variables>),
    /// That of the stage `$project`.
    Stage(&'v Variables),
}

/// Parses a projection within the nesting limit.
pub(super) fn parse(projection: &Document, language: Language<'_>) -> Result<Shape, DocumentError> {
    crate::decode::measure(projection)?;
    let mut parser = Parser::new(language);
    for (name, value) in projection {
        parser.field(name, value)?;
    }
    parser.finish()
}

/// A partly parsed projection.
pub(super) struct Parser<'v> {
    language: Language<'v>,
    tree: Tree,
    /// Whether fields are included, once a field other than `_id` has determined it.
    including: Option<bool>,
    /// The specification of `_id` as a whole, which can differ from that of the others.
    id: Option<bool>,
    positional: Option<FieldPath>,
    /// Whether a field has a `$slice`.
    slices: bool,
    /// Whether a field has an `$elemMatch`.
    matches_elements: bool,
    has_metadata: bool,
    slots: usize,
}

impl<'v> Parser<'v> {
    pub(super) fn new(language: Language<'v>) -> Self {
        Self {
            language,
            tree: Tree::default(),
            including: None,
            id: None,
            positional: None,
            slices: false,
            matches_elements: false,
            has_metadata: false,
            slots: 0,
        }
    }

    fn variables(&self) -> &'v Variables {
        match self.language {
            Language::Find(variables) => variables,
            Language::Stage(variables) => variables,
        }
    }

    /// Parses the specification of the path `text`; nested documents specify longer ones.
    pub(super) fn field(&mut self, text: &str, value: &Bson) -> Result<(), DocumentError> {
        let positional = self.positional_path(text)?;
        match value {
            Bson::Document(_) if positional.is_some() => Err(DocumentError::location(
                31271,
                format!("positional projection '{text}' cannot be used with an expression or sub object"),
            )),
            Bson::Document(inner) => match inner.keys().next() {
                None => Err(DocumentError::new(
                    ErrorCode::ProjectionEmpty,
                    format!(
                        "An empty sub-projection is not a valid value. Found empty object at path {text}"
                    ),
                )),
                // An operator must be the only name. Otherwise it is a field name, which is rejected.
                Some(name) if inner.len() == 1 && is_operator_name(name) => self.operator(text, name, inner),
                Some(_) => {
                    check_expression_path(text)?;
                    inner.iter().try_for_each(|(name, value)| self.field(&format!("{text}.{name}"), value))
                }
            },
            value if matches!(value, Bson::Boolean(_)) || Number::of(value).is_some() => {
                match (positional, is_true(value)) {
                    (None, included) => self.whole(text, included),
                    (Some(path), true) => self.include_matched(path),
                    (Some(_), false) => Err(DocumentError::location(
                        31395,
                        format!("positional projection '{text}' cannot be used with exclusion"),
                    )),
                }
            }
            _ if positional.is_some() => Err(DocumentError::location(
                31308,
                format!("positional projection '{text}' cannot be used with a literal"),
            )),
            literal => {
                if self.including == Some(false) {
                    return Err(DocumentError::location(
                        31310,
                        format!("Cannot use an expression for '{text}' in an exclusion projection"),
                    ));
                }
                self.expression(text, literal)
            }
        }
    }

    /// The part of `text` before a final `.$`.
    fn positional_path<'t>(&self, text: &'t str) -> Result<Option<&'t str>, DocumentError> {
        let path = text.strip_suffix(".$");
        if path.is_some() && matches!(self.language, Language::Stage(_)) {
            return Err(DocumentError::location(
                31324,
                format!("Cannot use positional projection in aggregation projection: '{text}'"),
            ));
        }
        if path.unwrap_or(text).split('.').skip(1).any(|name| name == "$") {
            return Err(DocumentError::location(
                31394,
                format!(
                    "positional projection may only be used at the end of a path, for example: a.b.$; remove the parts \
                     after the first '$' of '{text}'"
                ),
            ));
        }
        Ok(path)
    }

    /// `path: 1` and `path: 0`.
    fn whole(&mut self, text: &str, included: bool) -> Result<(), DocumentError> {
        let path = check_expression_path(text)?;
        if text == "_id" {
            self.id = Some(included);
        } else {
            match (self.including, included) {
                (Some(true), false) => {
                    return Err(DocumentError::new(
                        ErrorCode::ExclusionInInclusion,
                        format!("Cannot do exclusion on field {text} in inclusion projection"),
                    ));
                }
                (Some(false), true) => {
                    return Err(DocumentError::new(
                        ErrorCode::InclusionInExclusion,
                        format!("Cannot do inclusion on field {text} in exclusion projection"),
                    ));
                }
                _ => self.including = Some(included),
            }
        }
        self.add(&path, Node::Whole)
    }

    /// `path.$: 1`.
    fn include_matched(&mut self, path: &str) -> Result<(), DocumentError> {
        if self.positional.is_some() {
            return Err(DocumentError::location(
                31276,
                "Cannot specify more than one positional projection per query.",
            ));
        }
        refuse_both(self.matches_elements, 31256)?;
        self.positional = Some(check_expression_path(path)?);
        self.whole(path, true)
    }

    /// `path: {$operator: ...}`.
    fn operator(&mut self, text: &str, name: &str, operator: &Document) -> Result<(), DocumentError> {
        // It can stand in an exclusion too.
        if name == "$meta" {
            self.has_metadata = true;
            let expression = Expression::parse(&operator.into(), self.variables())?;
            return self.compute(&check_expression_path(text)?, Source::Expression(expression));
        }
        if let Language::Find(variables) = self.language {
            match name {
                "$slice" => {
                    if let Some(slice) = Slice::parse(operator)? {
                        self.slices = true;
                        return self.add(&check_expression_path(text)?, Node::Sliced(slice));
                    }
                }
                "$elemMatch" => return self.element_match(text, operator, variables),
                _ => {}
            }
        }
        if self.including == Some(false) {
            return Err(DocumentError::location(
                31252,
                format!("Cannot use the expression {name} for '{text}' in an exclusion projection"),
            ));
        }
        self.expression(text, &Bson::Document(crate::memory::copy_document(operator)?)).map_err(|error| {
            // Only for the outermost operator, which is in the message, projections have a different code.
            let unknown = error.code == ErrorCode::InvalidPipelineOperator
                && error.message.contains(&format!("'{name}'"));
            if unknown && name != "$elemMatch" {
                DocumentError::location(31325, format!("Unknown expression {name}"))
            } else {
                error
            }
        })
    }

    fn expression(&mut self, text: &str, expression: &Bson) -> Result<(), DocumentError> {
        let path = check_expression_path(text)?;
        let expression = Expression::parse(expression, self.variables())?;
        self.including = Some(true);
        self.compute(&path, Source::Expression(expression))
    }

    fn element_match(
        &mut self,
        text: &str,
        operator: &Document,
        variables: &Arc<Variables>,
    ) -> Result<(), DocumentError> {
        if !matches!(operator.get("$elemMatch"), Some(Bson::Document(_))) {
            return Err(DocumentError::location(
                31274,
                format!("elemMatch: Invalid argument for '{text}', object required"),
            ));
        }
        refuse_both(self.positional.is_some(), 31255)?;
        let path = check_expression_path(text)?;
        if path.components().len() > 1 {
            return Err(DocumentError::location(
                31275,
                format!("Cannot use $elemMatch projection on a nested field: '{text}'"),
            ));
        }
        self.matches_elements = true;
        let filter = Filter::parse_with(&doc! {text: operator.clone()}, variables.clone())?;
        self.compute(&path, Source::ElementMatch { name: text.to_owned(), filter: Box::new(filter) })
    }

    fn compute(&mut self, path: &FieldPath, source: Source) -> Result<(), DocumentError> {
        let slot = self.slots;
        self.slots += 1;
        self.add(path, Node::Computed(Computed { slot, source }))
    }

    fn add(&mut self, path: &FieldPath, node: Node) -> Result<(), DocumentError> {
        let text = path.text();
        self.tree.add(path.components(), node).map_err(|collision| match collision {
            Collision::Same => {
                DocumentError::new(ErrorCode::ProjectionCollision, format!("Path collision at {text}"))
            }
            Collision::Within => DocumentError::new(
                ErrorCode::ProjectionCollisionWithin,
                format!("Path collision at {text}: a part of it is already projected"),
            ),
        })
    }

    /// Completes the projection.
    pub(super) fn finish(mut self) -> Result<Shape, DocumentError> {
        // If no other field decides, `_id: 1` and `$elemMatch` include; `$slice` excludes nothing and takes precedence
        // over the latter.
        let is_stage = matches!(self.language, Language::Stage(_));
        let including = self.including.unwrap_or(
            self.id == Some(true)
                || (self.matches_elements && !self.slices)
                || (self.has_metadata && is_stage),
        );
        if self.id.is_some_and(|included| included != including) {
            // In an exclusion, an included `_id` needs no entry; in an inclusion, an excluded one is omitted.
            self.tree.remove("_id");
        } else if including && !self.tree.names("_id") {
            self.add(&FieldPath::parse("_id")?, Node::Whole)?;
        }
        self.tree.settle();
        Ok(Shape { tree: self.tree, including, positional: self.positional })
    }
}

/// Rejects `a.$` together with `$elemMatch`, for which MongoDB has a different code for each order.
fn refuse_both(both: bool, code: i32) -> Result<(), DocumentError> {
    if both {
        return Err(DocumentError::location(code, "Cannot specify positional operator and $elemMatch."));
    }
    Ok(())
}
