//! Lists the schema rules that an instance violates.

use bson::{Bson, Document, doc};

use super::{
    Rule, Schema,
    instance::{Instance, Measure},
    test::{Dependency, Test, allows},
};
use crate::{decode::measure, filter::explain::Room};

impl Schema {
    /// The failed rules, one entry each. Rules that can't be evaluated count as failed.
    pub(in crate::filter) fn explain(&self, instance: Instance<'_>, room: &mut Room) -> Vec<Bson> {
        let mut entries = Vec::new();
        for rule in &self.rules {
            if !matches!(rule.test.accepts(instance), Ok(true)) && room.take(Room::ENTRY) {
                entries.push(rule.explain(instance, room).into());
            }
        }
        entries
    }

    /// Adds `title` and `description` to an entry.
    pub(in crate::filter) fn add_annotations(&self, entry: &mut Document, room: &mut Room) {
        if room.take(size(&self.annotations)) {
            entry.extend(self.annotations.clone());
        }
    }

    /// `entry` with the reasons why `instance` fails; None if the schema accepts it.
    fn failure(&self, mut entry: Document, instance: Instance<'_>, room: &mut Room) -> Option<Bson> {
        if matches!(self.accepts(instance), Ok(true)) || !room.take(Room::ENTRY + size(&entry)) {
            return None;
        }
        self.add_annotations(&mut entry, room);
        entry.insert("details", self.explain(instance, room));
        Some(entry.into())
    }
}

impl Rule {
    /// Why the rule failed.
    fn explain(&self, instance: Instance<'_>, room: &mut Room) -> Document {
        let mut entry = doc! {"operatorName": &self.keyword};
        if !self.specified.is_empty() && room.take(size(&self.specified)) {
            entry.insert("specifiedAs", self.specified.clone());
        }
        let (name, value): (&str, Bson) = match (&self.test, instance) {
            (Test::Required(names), Instance::Document(fields)) => {
                ("missingProperties", missing(fields, names, room))
            }
            (Test::Properties(schemas), Instance::Document(fields)) => {
                let failures = schemas.iter().filter_map(|(name, schema)| {
                    schema.failure(doc! {"propertyName": name}, fields.get(name)?.into(), room)
                });
                ("propertiesNotSatisfied", Bson::Array(failures.collect()))
            }
            (Test::PatternProperties(patterns), Instance::Document(fields)) => {
                let mut failures = Vec::new();
                for (name, value) in fields {
                    for (text, pattern, schema) in patterns {
                        if matches!(pattern.is_match(name), Ok(true)) {
                            let entry = doc! {"propertyName": name, "regexMatched": text};
                            failures.extend(schema.failure(entry, value.into(), room));
                        }
                    }
                }
                ("details", Bson::Array(failures))
            }
            (Test::AdditionalProperties(others), Instance::Document(fields)) => {
                let mut names = Vec::new();
                for (name, value) in fields {
                    let fails = matches!(others.include(name), Ok(true))
                        && !matches!(allows(&others.schema, value), Ok(true));
                    if fails && room.take(name.len() + 8) {
                        names.push(Bson::from(name));
                    }
                }
                ("additionalProperties", Bson::Array(names))
            }
            (Test::Dependencies(dependencies), Instance::Document(fields)) => {
                let present = dependencies.iter().filter(|(name, _)| fields.contains_key(name));
                let failures = present.filter_map(|(name, dependency)| {
                    let mut entry = doc! {"conditionalProperty": name};
                    match dependency {
                        _ if matches!(dependency.accepts(fields), Ok(true)) => None,
                        Dependency::Schema(schema) => schema.failure(entry, instance, room),
                        Dependency::Properties(names) => {
                            entry.insert("missingProperties", missing(fields, names, room));
                            Some(entry.into())
                        }
                    }
                });
                ("failingDependencies", Bson::Array(failures.collect()))
            }
            (Test::Items(schema), Instance::Array(elements)) => {
                let schemas = std::iter::repeat(schema.as_ref());
                ("details", first_failure(schemas.zip(elements).enumerate(), room))
            }
            (Test::ItemsInTurn(schemas), Instance::Array(elements)) => {
                ("details", first_failure(schemas.iter().zip(elements).enumerate(), room))
            }
            (Test::AdditionalItems(from, Some(schema)), Instance::Array(elements)) => {
                let schemas = std::iter::repeat(schema.as_ref());
                ("details", first_failure(schemas.zip(elements).enumerate().skip(*from), room))
            }
            (Test::AllOf(schemas) | Test::AnyOf(schemas), _) => {
                ("schemasNotSatisfied", not_satisfied(schemas, instance, room))
            }
            (Test::OneOf(schemas), _) => {
                let accepts = |(index, schema): (usize, &Schema)| {
                    matches!(schema.accepts(instance), Ok(true)).then_some(Bson::Int64(index as i64))
                };
                let matching: Vec<Bson> = schemas.iter().enumerate().filter_map(accepts).collect();
                if matching.is_empty() {
                    ("schemasNotSatisfied", not_satisfied(schemas, instance, room))
                } else {
                    entry.insert("reason", "more than one subschema matched");
                    ("matchingSchemaIndexes", Bson::Array(matching))
                }
            }
            (test, _) => ("reason", reason(test).into()),
        };
        entry.insert(name, value);
        entry
    }
}

fn reason(test: &Test) -> &'static str {
    match test {
        Test::Type(_) => "type did not match",
        Test::Enum(_) => "value was not found in enum",
        Test::Compare(..) => "comparison failed",
        Test::MultipleOf(_) => "considered value is not a multiple of the specified value",
        Test::Pattern(_) => "regular expression did not match",
        Test::AtLeast(measure, _) | Test::AtMost(measure, _) => match measure {
            Measure::Characters => "specified string length was not satisfied",
            Measure::Items => "array did not match specified length",
            Measure::Properties => "specified number of properties was not satisfied",
        },
        Test::UniqueItems => "found a duplicate item",
        Test::AdditionalItems(..) => "found additional items",
        Test::Not(_) => "child expression matched",
        // The others are explained by their content.
        _ => "value did not match",
    }
}

/// Of numbered pairs of a schema and an element, the first that fails.
fn first_failure<'a>(
    mut pairs: impl Iterator<Item = (usize, (&'a Schema, &'a Bson))>,
    room: &mut Room,
) -> Bson {
    let failure = pairs.find_map(|(index, (schema, element))| {
        schema.failure(doc! {"itemIndex": index as i64}, element.into(), room)
    });
    Bson::Array(failure.into_iter().collect())
}

fn not_satisfied(schemas: &[Schema], instance: Instance<'_>, room: &mut Room) -> Bson {
    let failures = schemas
        .iter()
        .enumerate()
        .filter_map(|(index, schema)| schema.failure(doc! {"index": index as i64}, instance, room));
    Bson::Array(failures.collect())
}

fn missing(fields: &Document, names: &[String], room: &mut Room) -> Bson {
    let missing =
        names.iter().filter(|name| !fields.contains_key(name.as_str()) && room.take(name.len() + 8));
    Bson::Array(missing.map(Bson::from).collect())
}

/// The bytes of `document`, which comes from a filter and so isn't nested too deep.
fn size(document: &Document) -> usize {
    measure(document).unwrap_or(usize::MAX)
}
