//! Applies a schema to an encoded value. The rules that lead into documents and arrays leave those encoded.
//!
//! Invariant: the result is that of [`Schema::accepts`].

use super::{
    Schema,
    test::{Test, every},
};
use crate::{
    DocumentError,
    filter::type_set::TypeSet,
    raw::{RawValue, Row},
    work,
};

/// Each name takes a walk over the document. For more, decoding it is quicker.
const MAX_NAMES: usize = 16;

impl Schema {
    /// As [`Schema::accepts`], for a `value` of `row`.
    pub(in crate::filter) fn accepts_encoded(
        &self,
        value: RawValue<'_>,
        row: &Row<'_>,
    ) -> Result<bool, DocumentError> {
        let stays_encoded = |test: &Test| match test {
            Test::Required(names) => names.len() <= MAX_NAMES,
            Test::Properties(schemas) => schemas.len() <= MAX_NAMES,
            other => matches!(other, Test::Type(_) | Test::Items(_)),
        };
        if !value.is_nested() {
            return self.accepts((&value.decode()?).into());
        }
        if !self.rules.iter().all(|rule| stays_encoded(&rule.test)) {
            if matches!(value, RawValue::Document(bytes) if std::ptr::eq(bytes, row.bytes())) {
                return self.accepts(super::Instance::Document(row.document()?));
            }
            row.check_may_decode()?;
            return self.accepts((&value.decode()?).into());
        }
        work::spend(1)?;
        let is_array = value.is_array();
        every(&self.rules, |rule| match &rule.test {
            Test::Type(types) => {
                Ok(types.intersects(if is_array { TypeSet::ARRAY } else { TypeSet::OBJECT }))
            }
            Test::Items(schema) if is_array => {
                every(value.values()?, |item| schema.accepts_encoded(item?, row))
            }
            Test::Required(names) if !is_array => {
                every(names, |name| Ok(!value.field(name.as_bytes())?.is_missing()))
            }
            Test::Properties(schemas) => every(schemas, |(name, schema)| {
                let property = value.field(name.as_bytes())?;
                Ok(property.is_missing() || schema.accepts_encoded(property, row)?)
            }),
            _ => Ok(true),
        })
    }
}
