//! Evaluates the rules of a schema.

use std::collections::BTreeSet;

use bson::{Bson, Document};

use super::{
    Schema,
    divisor::Divisor,
    instance::{Instance, Measure},
    unordered::are_unique,
};
use crate::{
    Collation, DocumentError, Pattern,
    filter::{comparison::Comparison, type_set::TypeSet, value_set::ValueSet},
    number::Number,
    work,
};

/// Steps per element to sort an array.
const STEPS_TO_SORT: usize = 16;

/// The rule of a keyword.
#[derive(Clone)]
pub(super) enum Test {
    /// `type`, `bsonType`.
    Type(TypeSet),
    /// `enum`: one of these values in canonical form.
    Enum(ValueSet),
    /// `minimum`, `maximum`, with `exclusiveMinimum` and `exclusiveMaximum`.
    Compare(Comparison, Bson),
    /// `multipleOf`.
    MultipleOf(Divisor),
    /// `pattern`.
    Pattern(Pattern),
    /// `minLength`, `minItems`, `minProperties`.
    AtLeast(Measure, u64),
    /// `maxLength`, `maxItems`, `maxProperties`.
    AtMost(Measure, u64),
    /// `uniqueItems`.
    UniqueItems,
    /// `items`, one schema for all.
    Items(Box<Schema>),
    /// `items`, a list of schemas.
    ItemsInTurn(Vec<Schema>),
    /// `additionalItems`: those starting at an index. Without a schema there must be none.
    AdditionalItems(usize, Option<Box<Schema>>),
    /// `required`.
    Required(Vec<String>),
    /// `properties`.
    Properties(Vec<(String, Schema)>),
    /// `patternProperties`.
    PatternProperties(Vec<(String, Pattern, Schema)>),
    /// `additionalProperties`.
    AdditionalProperties(OtherProperties),
    /// `dependencies`: applies if a property exists.
    Dependencies(Vec<(String, Dependency)>),
    /// `allOf`.
    AllOf(Vec<Schema>),
    /// `anyOf`.
    AnyOf(Vec<Schema>),
    /// `oneOf`.
    OneOf(Vec<Schema>),
    /// `not`.
    Not(Box<Schema>),
}

/// The properties without their own schema.
#[derive(Clone)]
pub(super) struct OtherProperties {
    /// Names in `properties`.
    pub(super) named: BTreeSet<String>,
    /// Names in `patternProperties`.
    pub(super) patterns: Vec<Pattern>,
    /// The schema of all other properties. If there is none, there must be no others.
    pub(super) schema: Option<Box<Schema>>,
}

/// The condition on a document with a certain property.
#[derive(Clone)]
pub(super) enum Dependency {
    /// It has these too.
    Properties(Vec<String>),
    /// It conforms to a schema.
    Schema(Schema),
}

impl Test {
    /// Whether `instance` satisfies it; instances of other types always do.
    pub(super) fn accepts(&self, instance: Instance<'_>) -> Result<bool, DocumentError> {
        Ok(match (self, instance) {
            (Self::Type(types), _) => instance.is_of(*types),
            (Self::Enum(values), _) => values.contains(&instance.canonical()),
            (Self::Compare(comparison, limit), Instance::Scalar(value)) => {
                Number::of(value).is_none() || comparison.holds(Some(value), limit, Collation::SIMPLE)
            }
            (Self::MultipleOf(divisor), Instance::Scalar(value)) => {
                Number::of(value).is_none_or(|number| divisor.divides(number))
            }
            (Self::Pattern(pattern), Instance::Scalar(Bson::String(text))) => pattern.is_match(text)?,
            (Self::AtLeast(measure, limit), _) => {
                instance.length(*measure).is_none_or(|length| length >= *limit)
            }
            (Self::AtMost(measure, limit), _) => {
                instance.length(*measure).is_none_or(|length| length <= *limit)
            }
            (Self::UniqueItems, Instance::Array(elements)) => {
                // They are sorted.
                work::spend(STEPS_TO_SORT * elements.len())?;
                are_unique(elements)
            }
            (Self::Items(schema), Instance::Array(elements)) => {
                every(elements, |element| schema.accepts(element.into()))?
            }
            (Self::ItemsInTurn(schemas), Instance::Array(elements)) => {
                every(schemas.iter().zip(elements), |(schema, element)| schema.accepts(element.into()))?
            }
            (Self::AdditionalItems(from, schema), Instance::Array(elements)) => {
                every(elements.iter().skip(*from), |element| allows(schema, element))?
            }
            (Self::Required(names), Instance::Document(fields)) => has_all(fields, names),
            (Self::Properties(schemas), Instance::Document(fields)) => every(schemas, |(name, schema)| {
                fields.get(name).map_or(Ok(true), |value| schema.accepts(value.into()))
            })?,
            (Self::PatternProperties(patterns), Instance::Document(fields)) => {
                every(fields, |(name, value)| {
                    every(patterns, |(_, pattern, schema)| {
                        Ok(!pattern.is_match(name)? || schema.accepts(value.into())?)
                    })
                })?
            }
            (Self::AdditionalProperties(others), Instance::Document(fields)) => {
                every(fields, |(name, value)| Ok(!others.include(name)? || allows(&others.schema, value)?))?
            }
            (Self::Dependencies(dependencies), Instance::Document(fields)) => {
                every(dependencies, |(name, dependency)| {
                    if fields.contains_key(name) { dependency.accepts(fields) } else { Ok(true) }
                })?
            }
            (Self::AllOf(schemas), _) => every(schemas, |schema| schema.accepts(instance))?,
            (Self::AnyOf(schemas), _) => !every(schemas, |schema| Ok(!schema.accepts(instance)?))?,
            (Self::OneOf(schemas), _) => {
                let mut accepted = 0;
                every(schemas, |schema| {
                    accepted += usize::from(schema.accepts(instance)?);
                    Ok(accepted < 2)
                })?;
                accepted == 1
            }
            (Self::Not(schema), _) => !schema.accepts(instance)?,
            _ => true,
        })
    }

    /// The schemas in it.
    pub(super) fn schemas(&self) -> Vec<&Schema> {
        match self {
            Self::Items(schema) | Self::Not(schema) | Self::AdditionalItems(_, Some(schema)) => vec![schema],
            Self::AdditionalProperties(others) => others.schema.iter().map(AsRef::as_ref).collect(),
            Self::ItemsInTurn(schemas)
            | Self::AllOf(schemas)
            | Self::AnyOf(schemas)
            | Self::OneOf(schemas) => schemas.iter().collect(),
            Self::Properties(schemas) => schemas.iter().map(|(_, schema)| schema).collect(),
            Self::PatternProperties(schemas) => schemas.iter().map(|(_, _, schema)| schema).collect(),
            Self::Dependencies(dependencies) => dependencies
                .iter()
                .filter_map(|(_, dependency)| match dependency {
                    Dependency::Schema(schema) => Some(schema),
                    Dependency::Properties(_) => None,
                })
                .collect(),
            _ => Vec::new(),
        }
    }
}

impl OtherProperties {
    /// Whether the property `name` is one of the others.
    pub(super) fn include(&self, name: &str) -> Result<bool, DocumentError> {
        Ok(!self.named.contains(name) && every(&self.patterns, |pattern| Ok(!pattern.is_match(name)?))?)
    }
}

impl Dependency {
    pub(super) fn accepts(&self, fields: &Document) -> Result<bool, DocumentError> {
        match self {
            Self::Properties(names) => Ok(has_all(fields, names)),
            Self::Schema(schema) => schema.accepts(Instance::Document(fields)),
        }
    }
}

fn has_all(fields: &Document, names: &[String]) -> bool {
    names.iter().all(|name| fields.contains_key(name))
}

/// Whether a value is valid for this schema, or allowed without one.
pub(super) fn allows(schema: &Option<Box<Schema>>, value: &Bson) -> Result<bool, DocumentError> {
    schema.as_ref().map_or(Ok(false), |schema| schema.accepts(value.into()))
}

/// Whether `test` holds for all of `items`; stops at the first for which it doesn't.
pub(super) fn every<T>(
    items: impl IntoIterator<Item = T>,
    mut test: impl FnMut(T) -> Result<bool, DocumentError>,
) -> Result<bool, DocumentError> {
    for item in items {
        if !test(item)? {
            return Ok(false);
        }
    }
    Ok(true)
}
