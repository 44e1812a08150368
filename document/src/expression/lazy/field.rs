//! `$getField`, `$setField` and `$unsetField`, for names with dots and dollar signs.

use std::{borrow::Cow, sync::Arc};

use bson::{Bson, Document};

use super::Lazy;
use crate::{
    DocumentError,
    compare::type_name,
    expression::{
        Value,
        environment::Environment,
        in_place::Bindings,
        node::{Node, Root},
        parse::{self, Named, Scope},
        value::{is_nullish, null, type_of},
    },
    raw::{Declined, InPlace, RawValue},
};

/// A field of a document.
struct GetField {
    input: Node,
    field: Node,
}

/// Replaces a field of a document, or removes it if the value is missing.
struct SetField {
    input: Node,
    field: String,
    value: Node,
}

/// Parses the short form, a name in the current document, or a document with `field` and `input`. The name can be an
/// expression.
pub(super) fn parse_get(name: &str, argument: &Bson, scope: &Scope<'_>) -> Result<Node, DocumentError> {
    let is_named = matches!(argument, Bson::Document(document)
        if document.keys().next().is_none_or(|first| !first.starts_with('$')));
    let (field, input) = if is_named {
        let given = Named::read(name, argument, &["field", "input"], 3_041_701, 3_041_701)?;
        let field = parse::node(given.required("field", 3_041_702)?, scope)?;
        (field, parse::node(given.required("input", 3_041_703)?, scope)?)
    } else {
        let current = Bson::String("$$CURRENT".to_owned());
        (parse::node(argument, scope)?, parse::node(&current, scope)?)
    };
    match (input, field) {
        // A field of the current document is a path of one name, which needs no copy of the document.
        (Node::Path(root @ Root::Document, path), Node::Constant(Some(Bson::String(field))))
            if path.is_empty() =>
        {
            Ok(Node::Path(root, vec![field]))
        }
        (_, Node::Constant(field)) if !matches!(field, Some(Bson::String(_))) => {
            Err(not_a_name(name, 3_041_704, field.as_ref().map_or("missing", type_name)))
        }
        (input, field) => Ok(Node::Lazy(Arc::new(GetField { input, field }))),
    }
}

pub(super) fn parse_set(name: &str, argument: &Bson, scope: &Scope<'_>) -> Result<Node, DocumentError> {
    let removes = name == "$unsetField";
    let names: &[&str] = if removes { &["field", "input"] } else { &["field", "input", "value"] };
    let given = Named::read(name, argument, names, 4_161_100, 4_161_101)?;
    let field = given.required("field", 4_161_102)?;
    let value =
        if removes { Node::Constant(None) } else { parse::node(given.required("value", 4_161_103)?, scope)? };
    let input = parse::node(given.required("input", 4_161_109)?, scope)?;
    let field = written_name(name, field, scope)?;
    Ok(Node::Lazy(Arc::new(SetField { input, field, value })))
}

/// Parses a name that must be a literal; even a constant expression is an error.
fn written_name(operator: &str, name: &Bson, scope: &Scope<'_>) -> Result<String, DocumentError> {
    let is_literal = |document: &Document| {
        matches!(document.keys().next().map(String::as_str), Some("$literal" | "$const"))
    };
    let (code, found) = match (name, parse::node(name, scope)?) {
        (Bson::String(text), _) if text.starts_with('$') => {
            (4_161_108, "a path; if it is the name, write {$literal: ..}")
        }
        (Bson::Document(document), _) if !is_literal(document) => (4_161_106, "an expression"),
        (_, Node::Constant(Some(Bson::String(name)))) if name.contains('\0') => {
            (9_534_700, "a string with the NUL character")
        }
        (_, Node::Constant(Some(Bson::String(name)))) => return Ok(name),
        (Bson::Array(_), _) => (4_161_106, "an array"),
        (_, Node::Constant(value)) => (4_161_107, value.as_ref().map_or("missing", type_name)),
        _ => (4_161_106, "an expression"),
    };
    Err(not_a_name(operator, code, found))
}

fn not_a_name(operator: &str, code: i32, found: &str) -> DocumentError {
    DocumentError::location(code, format!("{operator} requires 'field' to be of type String, found: {found}"))
}

impl Lazy for GetField {
    fn evaluate<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<Value<'e>, DocumentError> {
        let field = self.field.evaluate(environment)?;
        let Some(Bson::String(field)) = field.as_deref() else {
            return Err(not_a_name("$getField", 3_041_704, type_of(&field)));
        };
        Ok(match self.input.evaluate(environment)? {
            Some(Cow::Borrowed(Bson::Document(document))) => document.get(field).map(Cow::Borrowed),
            Some(Cow::Owned(Bson::Document(mut document))) => document.remove(field).map(Cow::Owned),
            None => None,
            value if is_nullish(&value) => null(),
            _ => None,
        })
    }

    fn in_place<'r>(&'r self, bindings: &Bindings<'r, '_>) -> InPlace<'r> {
        let RawValue::Text(name) = self.field.in_place(bindings)? else { return Err(Declined) };
        let input = self.input.in_place(bindings)?;
        bindings.row.spend_pass(input)?;
        Ok(if input.is_nullish() && !input.is_missing() { RawValue::Null } else { input.field(name)? })
    }
}

impl Lazy for SetField {
    fn evaluate<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<Value<'e>, DocumentError> {
        let input = self.input.evaluate(environment)?;
        if is_nullish(&input) {
            return Ok(null());
        }
        let meter = environment.meter();
        let mut document = match input {
            Some(value) if matches!(*value, Bson::Document(_)) => meter.own(value)?,
            other => {
                return Err(DocumentError::location(
                    4_161_105,
                    format!(
                        "$setField requires 'input' to evaluate to type Object, found: {}",
                        type_of(&other)
                    ),
                ));
            }
        };
        if let Bson::Document(fields) = &mut document {
            match self.value.evaluate(environment)? {
                Some(value) => fields.insert(self.field.clone(), meter.own(value)?),
                None => fields.remove(&self.field),
            };
        }
        Ok(Some(Cow::Owned(document)))
    }

    fn in_place<'r>(&'r self, bindings: &Bindings<'r, '_>) -> InPlace<'r> {
        let input = self.input.in_place(bindings)?;
        if !input.is_document() {
            return if input.is_nullish() { Ok(RawValue::Null) } else { Err(Declined) };
        }
        let own = self.field.as_bytes();
        let mut new = Some((own, self.value.in_place(bindings)?)).filter(|(_, value)| !value.is_missing());
        let mut fields = bindings.row.list(8);
        for member in input.members()? {
            bindings.row.spend(3)?;
            let member = member?;
            fields.extend(if member.0 == own { new.take() } else { Some(member) });
        }
        fields.extend(new);
        Ok(RawValue::Fields(fields.into_bump_slice()))
    }
}
