//! `$redact`.

use bson::{Bson, Document, bson};

use super::Scope;
use crate::{
    DocumentError, Variables,
    expression::Expression,
    pipeline::operator::{Flow, Transform},
    raw::{Declined, Elements, RawValue, Row, Writer, append, kind},
    work,
};

/// The values of the stage's three variables.
const DECISIONS: [(&str, &str); 3] = [("DESCEND", "descend"), ("PRUNE", "prune"), ("KEEP", "keep")];

/// Contains the current level for expressions that also read the whole row.
const LEVEL: &str = "LEVEL";

/// Removes the documents, at every level, for which an expression returns `$$PRUNE`.
pub(in crate::pipeline) struct Redact {
    decision: Expression,
    /// The same expression with the level as `$$CURRENT` and the row as `$$ROOT`, if it uses `$$ROOT`.
    with_root: Option<Expression>,
}

impl Redact {
    pub(super) fn parse(argument: &Bson, scope: &Scope<'_>) -> Result<Self, DocumentError> {
        let variables = with_decisions(scope.variables);
        let decision = Expression::parse(argument, &variables)?;
        let with_root = mentions_root(argument).then(|| {
            let variables = variables.with(LEVEL, None);
            let level = bson!({"$let": {"vars": {"CURRENT": format!("$${LEVEL}")}, "in": argument.clone()}});
            Expression::parse(&level, &variables)
        });
        Ok(Self { decision, with_root: with_root.transpose()? })
    }

    /// The remaining part of `document`. The recursion is as deep as the document.
    fn redact(
        &self,
        document: Document,
        root: Option<&Document>,
        variables: &Variables,
    ) -> Result<Option<Document>, DocumentError> {
        // Each level has its own limit of steps; a change event also has one for all of them.
        work::spend(0)?;
        let decision = match (&self.with_root, root) {
            (Some(expression), Some(root)) => {
                let level = variables.clone().with(LEVEL, Some(Bson::Document(document.clone())));
                expression.evaluate(root, &level)?
            }
            _ => self.decision.evaluate(&document, variables)?,
        };
        match decision.as_ref().and_then(Bson::as_str) {
            Some("keep") => return Ok(Some(document)),
            Some("prune") => return Ok(None),
            Some("descend") => {}
            _ => {
                return Err(DocumentError::location(
                    17053,
                    "$redact's expression should not return anything aside from the variables $$KEEP, $$DESCEND, and \
                     $$PRUNE",
                ));
            }
        }
        let mut left = Document::new();
        for (name, value) in document {
            if let Some(value) = self.redact_value(value, root, variables)? {
                left.insert(name, value);
            }
        }
        Ok(Some(left))
    }

    fn redact_value(
        &self,
        value: Bson,
        root: Option<&Document>,
        variables: &Variables,
    ) -> Result<Option<Bson>, DocumentError> {
        Ok(match value {
            Bson::Document(inner) => self.redact(inner, root, variables)?.map(Bson::Document),
            Bson::Array(elements) => {
                let mut left = Vec::with_capacity(elements.len());
                for element in elements {
                    left.extend(self.redact_value(element, root, variables)?);
                }
                Some(Bson::Array(left))
            }
            other => Some(other),
        })
    }

    /// The decision on an encoded `level`; `Written` is to descend.
    fn flow(&self, level: &Row<'_>) -> Result<Flow, Declined> {
        match self.decision.in_place(level)? {
            RawValue::Text(b"keep") => Ok(Flow::Same),
            RawValue::Text(b"prune") => Ok(Flow::Nothing),
            RawValue::Text(b"descend") if self.with_root.is_none() => Ok(Flow::Written),
            _ => Err(Declined),
        }
    }

    /// Appends what remains within a document or an array of `row`.
    fn descend(&self, of: u8, bytes: &[u8], row: &Row<'_>, out: &mut Vec<u8>) -> Result<(), Declined> {
        let mut elements = Elements::of(bytes)?;
        let mut left = Writer::new(out);
        while let Some(element) = elements.take()? {
            let flow = match element.kind {
                kind::DOCUMENT => row.within(element.value, |level| self.flow(level))?,
                kind::ARRAY => Flow::Written,
                _ => Flow::Same,
            };
            let out = match (flow, of) {
                (Flow::Nothing, _) => continue,
                (_, kind::ARRAY) => left.begin_element(element.kind),
                _ => left.begin_field(element.kind, element.name),
            };
            match flow {
                Flow::Written => self.descend(element.kind, element.value, row, out)?,
                _ => append(out, element.value)?,
            }
        }
        left.finish();
        Ok(())
    }
}

/// Whether an expression reads `$$ROOT`. The recursion is as deep as the expression.
fn mentions_root(expression: &Bson) -> bool {
    match expression {
        Bson::String(text) => text == "$$ROOT" || text.starts_with("$$ROOT."),
        Bson::Array(elements) => elements.iter().any(mentions_root),
        Bson::Document(fields) => fields.values().any(mentions_root),
        _ => false,
    }
}

fn with_decisions(variables: &Variables) -> Variables {
    DECISIONS
        .iter()
        .fold(variables.clone(), |variables, (name, value)| variables.with(*name, Some((*value).into())))
}

impl Transform for Redact {
    fn apply(&self, row: Document, variables: &Variables) -> Result<Option<Document>, DocumentError> {
        let root = self.with_root.as_ref().map(|_| crate::memory::copy_document(&row)).transpose()?;
        self.redact(row, root.as_ref(), variables)
    }

    fn in_place(&self, row: &Row<'_>, out: &mut Vec<u8>) -> Result<Option<Flow>, DocumentError> {
        Ok(self.flow(row).ok().filter(|flow| {
            *flow != Flow::Written || self.descend(kind::DOCUMENT, row.bytes(), row, out).is_ok()
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::random_document;

    #[test]
    fn an_encoded_row_loses_what_the_decoded_one_does() {
        let mut random = coffer_testkit::seeded();
        let variables = Default::default();
        let text = bson!({"$cond": [{"$isNumber": "$a"}, "$$PRUNE", {"$cond": [{"$isArray": "$b"}, "$$KEEP", "$$DESCEND"]}]});
        let stage = Redact::parse(&text, &Scope { variables: &variables, depth: 0, index: 0 }).unwrap();
        for _ in 0..10_000 {
            let document = random_document(&mut random, 4);
            let bytes = document.to_vec().unwrap();
            let mut out = Vec::new();
            let flow = stage.in_place(&Row::new(&bytes, &variables), &mut out).unwrap().unwrap();
            let left = (flow != Flow::Nothing).then_some(if flow == Flow::Same { bytes } else { out });
            assert_eq!(left, stage.apply(document, &variables).unwrap().map(|left| left.to_vec().unwrap()));
        }
    }
}
