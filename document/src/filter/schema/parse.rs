//! Reads schemas.

use std::collections::BTreeSet;

use bson::{Bson, Document, doc};

use super::{
    Rule, Schema,
    divisor::Divisor,
    instance::Measure,
    test::{Dependency, OtherProperties, Test},
    unordered::canonical,
};
use crate::{
    Collation, DocumentError,
    compare::type_name,
    filter::{comparison::Comparison, parse::Parser, type_set::TypeSet, value_set::ValueSet, whole_number},
    number::Number,
};

/// A partly parsed schema.
struct Reader<'a> {
    schema: &'a Document,
    /// Counts the regular expressions of the whole filter.
    parser: Parser<'a>,
}

impl Schema {
    /// Parses a schema; `parser` is that of the enclosing filter. The caller has limited its nesting.
    ///
    /// # Errors
    ///
    /// `FailedToParse` for unknown and unsupported keywords and invalid arguments, `TypeMismatch` for arguments of the
    /// wrong type, `BadValue` for unknown types and empty lists of schemas.
    pub(in crate::filter) fn parse(schema: &Document, parser: Parser<'_>) -> Result<Self, DocumentError> {
        let reader = Reader { schema, parser };
        let mut annotations = Document::new();
        let mut rules = Vec::with_capacity(schema.len());
        for (keyword, value) in schema {
            if matches!(keyword.as_str(), "title" | "description") {
                if !matches!(value, Bson::String(_)) {
                    return Err(wrong_type(keyword, "of type string", value));
                }
                annotations.insert(keyword.clone(), value.clone());
            } else if let Some(test) = reader.test(keyword, value)? {
                let is_leaf = test.schemas().is_empty();
                let specified = if is_leaf { reader.specified(keyword, value) } else { Document::new() };
                rules.push(Rule { keyword: keyword.clone(), specified, test });
            }
        }
        Ok(Self { annotations, rules })
    }
}

impl Reader<'_> {
    /// A keyword as written, with its companion.
    fn specified(&self, keyword: &str, value: &Bson) -> Document {
        let mut specified = doc! {keyword: value.clone()};
        let exclusive = match keyword {
            "minimum" => "exclusiveMinimum",
            "maximum" => "exclusiveMaximum",
            _ => return specified,
        };
        if let Some(value) = self.schema.get(exclusive) {
            specified.insert(exclusive, value.clone());
        }
        specified
    }

    /// The rule of a keyword; None if another keyword includes it or it has no effect.
    fn test(&self, keyword: &str, value: &Bson) -> Result<Option<Test>, DocumentError> {
        let natural = || whole_number::parse_natural(keyword, value);
        Ok(Some(match keyword {
            "type" | "bsonType" => Test::Type(self.types(keyword, value)?),
            "enum" => Test::Enum(values(keyword, value)?),
            "minimum" => self.bound(
                keyword,
                value,
                "exclusiveMinimum",
                [Comparison::GreaterOrEqual, Comparison::Greater],
            )?,
            "maximum" => {
                self.bound(keyword, value, "exclusiveMaximum", [Comparison::LessOrEqual, Comparison::Less])?
            }
            "exclusiveMinimum" => return self.needs(keyword, "minimum"),
            "exclusiveMaximum" => return self.needs(keyword, "maximum"),
            "multipleOf" => {
                let number = Number::of(value).ok_or_else(|| wrong_type(keyword, "a number", value))?;
                Test::MultipleOf(
                    Divisor::new(number).ok_or_else(|| invalid(keyword, "must have a positive value"))?,
                )
            }
            "minLength" => Test::AtLeast(Measure::Characters, natural()?),
            "maxLength" => Test::AtMost(Measure::Characters, natural()?),
            "minItems" => Test::AtLeast(Measure::Items, natural()?),
            "maxItems" => Test::AtMost(Measure::Items, natural()?),
            "minProperties" => Test::AtLeast(Measure::Properties, natural()?),
            "maxProperties" => Test::AtMost(Measure::Properties, natural()?),
            "pattern" => match value {
                Bson::String(text) => Test::Pattern(self.parser.pattern(text)?),
                _ => return Err(wrong_type(keyword, "a string", value)),
            },
            "uniqueItems" => match value {
                Bson::Boolean(true) => Test::UniqueItems,
                Bson::Boolean(false) => return Ok(None),
                _ => return Err(wrong_type(keyword, "a boolean", value)),
            },
            "items" => match value {
                Bson::Document(schema) => Test::Items(Box::new(self.parse(schema)?)),
                Bson::Array(schemas) => Test::ItemsInTurn(self.schemas(keyword, schemas)?),
                _ => return Err(wrong_type(keyword, "an array or an object", value)),
            },
            "additionalItems" => match (self.rest(keyword, value)?, self.schema.get("items")) {
                (Some(schema), Some(Bson::Array(schemas))) => Test::AdditionalItems(schemas.len(), schema),
                _ => return Ok(None),
            },
            "required" => Test::Required(names(keyword, value)?),
            "properties" => Test::Properties(
                fields(keyword, value)?
                    .iter()
                    .map(|(name, schema)| Ok((name.clone(), self.subschema(keyword, schema)?)))
                    .collect::<Result<_, DocumentError>>()?,
            ),
            "patternProperties" => Test::PatternProperties(
                fields(keyword, value)?
                    .iter()
                    .map(|(text, schema)| {
                        Ok((text.clone(), self.parser.pattern(text)?, self.subschema(keyword, schema)?))
                    })
                    .collect::<Result<_, DocumentError>>()?,
            ),
            "additionalProperties" => match self.rest(keyword, value)? {
                Some(schema) => Test::AdditionalProperties(self.other_properties(schema)?),
                None => return Ok(None),
            },
            "dependencies" => Test::Dependencies(
                fields(keyword, value)?
                    .iter()
                    .map(|(name, value)| Ok((name.clone(), self.dependency(keyword, value)?)))
                    .collect::<Result<_, DocumentError>>()?,
            ),
            "allOf" => Test::AllOf(self.alternatives(keyword, value)?),
            "anyOf" => Test::AnyOf(self.alternatives(keyword, value)?),
            "oneOf" => Test::OneOf(self.alternatives(keyword, value)?),
            "not" => Test::Not(Box::new(self.subschema(keyword, value)?)),
            "$ref" | "$schema" | "default" | "definitions" | "format" | "id" | "encrypt"
            | "encryptMetadata" => return Err(invalid(keyword, "is not currently supported")),
            _ => {
                return Err(DocumentError::failed_to_parse(format!(
                    "Unknown $jsonSchema keyword: {keyword}"
                )));
            }
        }))
    }

    fn parse(&self, schema: &Document) -> Result<Schema, DocumentError> {
        Schema::parse(schema, self.parser)
    }

    fn subschema(&self, keyword: &str, value: &Bson) -> Result<Schema, DocumentError> {
        match value {
            Bson::Document(schema) => self.parse(schema),
            _ => Err(wrong_type(keyword, "given schemas that are objects", value)),
        }
    }

    fn schemas(&self, keyword: &str, values: &[Bson]) -> Result<Vec<Schema>, DocumentError> {
        values.iter().map(|value| self.subschema(keyword, value)).collect()
    }

    fn alternatives(&self, keyword: &str, value: &Bson) -> Result<Vec<Schema>, DocumentError> {
        match value {
            Bson::Array(schemas) if schemas.is_empty() => Err(DocumentError::bad_value(format!(
                "$jsonSchema keyword '{keyword}' must be a non-empty array"
            ))),
            Bson::Array(schemas) => self.schemas(keyword, schemas),
            _ => Err(wrong_type(keyword, "an array", value)),
        }
    }

    /// The schema of additional items; None if they are unrestricted, the inner None if there must be none.
    fn rest(&self, keyword: &str, value: &Bson) -> Result<Option<Option<Box<Schema>>>, DocumentError> {
        match value {
            Bson::Boolean(true) => Ok(None),
            Bson::Boolean(false) => Ok(Some(None)),
            Bson::Document(schema) => Ok(Some(Some(Box::new(self.parse(schema)?)))),
            _ => Err(wrong_type(keyword, "an object or a boolean", value)),
        }
    }

    fn other_properties(&self, schema: Option<Box<Schema>>) -> Result<OtherProperties, DocumentError> {
        // Values that aren't objects are rejected with their own keyword.
        let names = |keyword| match self.schema.get(keyword) {
            Some(Bson::Document(fields)) => fields.keys().cloned().collect(),
            _ => BTreeSet::new(),
        };
        let patterns = names("patternProperties");
        let patterns = patterns.iter().map(|text| self.parser.pattern(text)).collect::<Result<_, _>>()?;
        Ok(OtherProperties { named: names("properties"), patterns, schema })
    }

    fn dependency(&self, keyword: &str, value: &Bson) -> Result<Dependency, DocumentError> {
        match value {
            Bson::Document(schema) => self.parse(schema).map(Dependency::Schema),
            Bson::Array(_) => names(keyword, value).map(Dependency::Properties),
            _ => Err(wrong_type(keyword, "given schemas or arrays of names", value)),
        }
    }

    fn bound(
        &self,
        keyword: &str,
        value: &Bson,
        exclusive: &str,
        [with, without]: [Comparison; 2],
    ) -> Result<Test, DocumentError> {
        if Number::of(value).is_none() {
            return Err(wrong_type(keyword, "a number", value));
        }
        match self.schema.get(exclusive) {
            None | Some(Bson::Boolean(false)) => Ok(Test::Compare(with, value.clone())),
            Some(Bson::Boolean(true)) => Ok(Test::Compare(without, value.clone())),
            Some(other) => Err(wrong_type(exclusive, "a boolean", other)),
        }
    }

    /// A keyword that only modifies another one.
    fn needs(&self, keyword: &str, other: &str) -> Result<Option<Test>, DocumentError> {
        if self.schema.contains_key(other) {
            return Ok(None);
        }
        Err(invalid(other, &format!("must be present if {keyword} is present")))
    }

    fn types(&self, keyword: &str, value: &Bson) -> Result<TypeSet, DocumentError> {
        if self.schema.contains_key("type") && self.schema.contains_key("bsonType") {
            return Err(DocumentError::failed_to_parse(
                "Cannot specify both $jsonSchema keywords 'type' and 'bsonType'",
            ));
        }
        let one = std::slice::from_ref(value);
        let list = if let Bson::Array(list) = value { list } else { one };
        let mut names = BTreeSet::new();
        let mut types = TypeSet::EMPTY;
        for value in list {
            let Bson::String(name) = value else {
                return Err(wrong_type(keyword, "a string or an array of strings", value));
            };
            if !names.insert(name) {
                return Err(invalid(keyword, &format!("has duplicate value: {name}")));
            }
            types = types.union(type_of(keyword, name)?);
        }
        if names.is_empty() {
            return Err(invalid(keyword, "must name at least one type"));
        }
        Ok(types)
    }
}

/// The type with this name. `type` uses JSON's names.
fn type_of(keyword: &str, name: &str) -> Result<TypeSet, DocumentError> {
    match (keyword, name) {
        (_, "integer") => Err(DocumentError::failed_to_parse(
            "$jsonSchema type 'integer' is not currently supported; use bsonType 'int' or 'long'",
        )),
        ("type", "boolean") => TypeSet::named("bool"),
        ("type", "array" | "null" | "number" | "object" | "string") => TypeSet::named(name),
        ("type", _) => Err(DocumentError::bad_value(format!("Unknown type name alias: {name}"))),
        _ => TypeSet::named(name),
    }
}

fn values(keyword: &str, value: &Bson) -> Result<ValueSet, DocumentError> {
    let Bson::Array(values) = value else { return Err(wrong_type(keyword, "an array", value)) };
    if values.is_empty() {
        return Err(invalid(keyword, "cannot be an empty array"));
    }
    let set =
        ValueSet::new(values.iter().map(|value| canonical(value).into_owned()).collect(), Collation::SIMPLE);
    if set.iter().count() < values.len() {
        return Err(invalid(keyword, "array cannot contain duplicate values"));
    }
    Ok(set)
}

fn names(keyword: &str, value: &Bson) -> Result<Vec<String>, DocumentError> {
    let Bson::Array(values) = value else { return Err(wrong_type(keyword, "an array", value)) };
    if values.is_empty() {
        return Err(invalid(keyword, "cannot be an empty array"));
    }
    let mut seen = BTreeSet::new();
    values
        .iter()
        .map(|value| match value {
            Bson::String(name) if seen.insert(name) => Ok(name.clone()),
            Bson::String(_) => Err(invalid(keyword, "array cannot contain duplicate values")),
            _ => Err(wrong_type(keyword, "an array of strings", value)),
        })
        .collect()
}

fn fields<'v>(keyword: &str, value: &'v Bson) -> Result<&'v Document, DocumentError> {
    match value {
        Bson::Document(fields) => Ok(fields),
        _ => Err(wrong_type(keyword, "an object", value)),
    }
}

fn wrong_type(keyword: &str, expected: &str, found: &Bson) -> DocumentError {
    DocumentError::type_mismatch(format!(
        "$jsonSchema keyword '{keyword}' must be {expected}, but found an element of type {}",
        type_name(found)
    ))
}

fn invalid(keyword: &str, problem: &str) -> DocumentError {
    DocumentError::failed_to_parse(format!("$jsonSchema keyword '{keyword}' {problem}"))
}
