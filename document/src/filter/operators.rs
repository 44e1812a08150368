//! Parses the operators on a field.

use std::sync::Arc;

use bson::{Bson, Document};

use super::{
    bit_test::{BitTest, Wanted},
    comparison::Comparison,
    condition::Condition,
    modulus::Modulus,
    parse::{Parser, is_top_level},
    predicate::Predicate,
    search::Search,
    type_set::TypeSet,
    value_set::ValueSet,
    whole_number,
};
use crate::{
    DocumentError,
    compare::type_name,
    geo::{Area, Near},
    memory,
    path::FieldPath,
    truth::is_true,
};

/// Whether a document as the value of a field contains operators instead of being the value to compare with: its first
/// name starts with `$`, and it is not a DBRef.
pub(super) fn is_operators(document: &Document) -> bool {
    document.keys().next().is_some_and(|name| name.starts_with('$'))
        && !(document.contains_key("$ref") && document.contains_key("$id"))
}

fn field(path: &FieldPath, predicate: Predicate) -> Condition {
    Condition::Field { path: path.clone(), predicate }
}

impl Parser<'_> {
    /// Adds the conditions of `operators` on the values at `path` to `parts`.
    pub(super) fn operators(
        self,
        path: &FieldPath,
        operators: &Document,
        parts: &mut Vec<Condition>,
    ) -> Result<(), DocumentError> {
        if let Some((operator, argument)) =
            operators.iter().next().filter(|(name, _)| Near::is_operator(name))
        {
            self.check_searches_known(operator)?;
            parts.push(
                self.search(Search::Near(Arc::new(Near::parse(path, operator, argument, operators)?)))?,
            );
            return Ok(());
        }
        for (operator, value) in operators {
            parts.push(match operator.as_str() {
                "$regex" => field(path, self.regex_with_options(operators, value)?),
                "$options" if operators.contains_key("$regex") => continue,
                "$options" => return Err(DocumentError::bad_value("$options needs a $regex")),
                _ => self.operator(path, operator, value)?,
            });
        }
        Ok(())
    }

    fn operator(self, path: &FieldPath, operator: &str, value: &Bson) -> Result<Condition, DocumentError> {
        let bits = |wanted| Ok(field(path, Predicate::Bits(BitTest::parse(wanted, value)?)));
        match operator {
            "$eq" => self.comparison(path, Comparison::Equal, value),
            "$ne" => match value {
                Bson::RegularExpression(_) => {
                    Err(DocumentError::bad_value("Can't have regex as arg to $ne."))
                }
                _ => self.comparison(path, Comparison::Equal, value).map(Condition::not),
            },
            "$gt" => self.range(path, Comparison::Greater, value),
            "$gte" => self.range(path, Comparison::GreaterOrEqual, value),
            "$lt" => self.range(path, Comparison::Less, value),
            "$lte" => self.range(path, Comparison::LessOrEqual, value),
            "$in" => self.set(path, operator, value),
            "$nin" => self.set(path, operator, value).map(Condition::not),
            "$exists" => {
                let exists = field(path, Predicate::Exists);
                Ok(if is_true(value) { exists } else { Condition::not(exists) })
            }
            "$not" => self.negation(path, value).map(Condition::not),
            "$all" => self.all(path, value),
            "$elemMatch" => self.elem_match(path, value),
            "$size" => Ok(field(path, Predicate::Size(size(value)?))),
            "$type" => Ok(field(path, Predicate::Type(TypeSet::parse(value)?))),
            "$mod" => Ok(field(path, Predicate::Modulus(Modulus::parse(value)?))),
            "$bitsAllSet" => bits(Wanted::AllSet),
            "$bitsAnySet" => bits(Wanted::AnySet),
            "$bitsAllClear" => bits(Wanted::AllClear),
            "$bitsAnyClear" => bits(Wanted::AnyClear),
            "$near" | "$nearSphere" | "$geoNear" | "$maxDistance" | "$minDistance" => {
                Err(DocumentError::bad_value("$near or $nearSphere must be the first operator of its field"))
            }
            "$geoWithin" | "$within" | "$geoIntersects" => {
                self.check_searches_known(operator)?;
                Ok(field(path, Predicate::Area(Arc::new(Area::parse(operator, value)?))))
            }
            "$where" | "$expr" | "$text" => Err(DocumentError::bad_value(format!(
                "{operator} can only be applied to the top-level document"
            ))),
            _ => Err(DocumentError::bad_value(format!("unknown operator: {operator}"))),
        }
    }

    pub(super) fn comparison(
        self,
        path: &FieldPath,
        comparison: Comparison,
        value: &Bson,
    ) -> Result<Condition, DocumentError> {
        if *value == Bson::Undefined {
            return Err(DocumentError::bad_value("cannot compare to undefined"));
        }
        Ok(field(path, Predicate::Compare(comparison, memory::copy(value)?)))
    }

    fn range(self, path: &FieldPath, order: Comparison, value: &Bson) -> Result<Condition, DocumentError> {
        if matches!(value, Bson::RegularExpression(_)) {
            return Err(DocumentError::bad_value(format!(
                "Can't have RegEx as arg to predicate over field '{}' ({})",
                path.text(),
                order.name()
            )));
        }
        self.comparison(path, order, value)
    }

    fn set(self, path: &FieldPath, operator: &str, value: &Bson) -> Result<Condition, DocumentError> {
        let Bson::Array(members) = value else {
            return Err(DocumentError::bad_value(format!("{operator} needs an array")));
        };
        memory::reserve::<Bson>(members.len())?;
        let mut values = Vec::with_capacity(members.len());
        let mut patterns = Vec::new();
        for member in members {
            match member {
                Bson::Document(document) if is_operators(document) => {
                    return Err(DocumentError::bad_value(format!("cannot nest $ under {operator}")));
                }
                Bson::RegularExpression(regex) => {
                    patterns.push(self.regex(regex.pattern.as_str(), regex.options.as_str())?);
                }
                Bson::Undefined => return Err(DocumentError::bad_value("cannot compare to undefined")),
                _ => values.push(memory::copy(member)?),
            }
        }
        let mut predicates = match values.as_slice() {
            [] if !patterns.is_empty() => Vec::new(),
            // Simplified as in MongoDB, which is visible in upserts: they use the value.
            [only] => vec![Predicate::Compare(Comparison::Equal, memory::copy(only)?)],
            _ => vec![Predicate::In(ValueSet::new(values, self.variables.collation()))],
        };
        predicates.append(&mut patterns);
        let predicate = if predicates.len() == 1 { predicates.remove(0) } else { Predicate::Any(predicates) };
        Ok(field(path, predicate))
    }

    fn negation(self, path: &FieldPath, value: &Bson) -> Result<Condition, DocumentError> {
        match value {
            Bson::Document(operators) if operators.is_empty() => {
                Err(DocumentError::bad_value("$not cannot be empty"))
            }
            Bson::Document(operators) => {
                let mut parts = Vec::with_capacity(operators.len());
                self.operators(path, operators, &mut parts)?;
                Ok(Condition::all(parts))
            }
            Bson::RegularExpression(regex) => {
                Ok(field(path, self.regex(regex.pattern.as_str(), regex.options.as_str())?))
            }
            _ => Err(DocumentError::bad_value(format!(
                "$not needs a regex or a document, not {}",
                type_name(value)
            ))),
        }
    }

    /// `$regex` and its `$options`, which may come first.
    fn regex_with_options(self, operators: &Document, value: &Bson) -> Result<Predicate, DocumentError> {
        let options = match operators.get("$options") {
            Some(Bson::String(options)) => Some(options.as_str()),
            Some(_) => return Err(DocumentError::bad_value("$options has to be a string")),
            None => None,
        };
        let regex = match value {
            Bson::String(text) => return self.regex(text, options.unwrap_or_default()),
            Bson::RegularExpression(regex) => regex,
            _ => return Err(DocumentError::bad_value("$regex has to be a string")),
        };
        let text = regex.pattern.as_str();
        let own_options = regex.options.as_str();
        let options_first = operators
            .keys()
            .find(|name| matches!(name.as_str(), "$regex" | "$options"))
            .is_some_and(|name| name == "$options");
        match options {
            None => self.regex(text, own_options),
            Some(options) if own_options.is_empty() => self.regex(text, options),
            Some("") if options_first => self.regex(text, own_options),
            // MongoDB has a different code for each order.
            Some(_) => Err(DocumentError::location(
                if options_first { 51074 } else { 51075 },
                "options set in both $regex and $options",
            )),
        }
    }

    /// `$all` is an `$and` of equalities, or of `$elemMatch`es; an empty one matches nothing.
    fn all(self, path: &FieldPath, value: &Bson) -> Result<Condition, DocumentError> {
        let Bson::Array(members) = value else {
            return Err(DocumentError::bad_value("$all needs an array"));
        };
        let with_elem_match = members.first().is_some_and(|first| elem_match(first).is_some());
        let mut parts = Vec::with_capacity(members.len());
        for member in members {
            parts.push(match (member, elem_match(member)) {
                (_, Some(argument)) if with_elem_match => self.elem_match(path, argument)?,
                _ if with_elem_match => {
                    return Err(DocumentError::bad_value("$all/$elemMatch has to be consistent"));
                }
                (Bson::Document(document), _) if has_condition(document) => {
                    return Err(DocumentError::bad_value("no $ expressions in $all"));
                }
                (Bson::RegularExpression(regex), _) => {
                    field(path, self.regex(regex.pattern.as_str(), regex.options.as_str())?)
                }
                _ => self.comparison(path, Comparison::Equal, member)?,
            });
        }
        Ok(if parts.is_empty() { Condition::Or(parts) } else { Condition::all(parts) })
    }

    fn elem_match(self, path: &FieldPath, value: &Bson) -> Result<Condition, DocumentError> {
        let Bson::Document(argument) = value else {
            return Err(DocumentError::bad_value("$elemMatch needs an Object"));
        };
        let inner = self.within(path);
        if !asks_elements_themselves(argument) {
            return Ok(field(path, Predicate::ElementWith(Box::new(inner.parse(argument)?))));
        }
        let mut parts = Vec::with_capacity(argument.len());
        inner.operators(&FieldPath::parse("")?, argument, &mut parts)?;
        Ok(field(path, Predicate::ElementThat(Box::new(Condition::all(parts)))))
    }
}

/// Whether an `$elemMatch`, or the `$pull` of an update, contains operators for the elements instead of conditions on
/// their fields. The fields of a DBRef are fields, even a single one.
pub(crate) fn asks_elements_themselves(argument: &Document) -> bool {
    argument.keys().next().is_some_and(|name| name.starts_with('$') && !is_top_level(name))
        && !["$ref", "$id", "$db"].iter().any(|name| argument.contains_key(name))
}

/// Whether a member of an `$all` is a condition, which is invalid. As in MongoDB, all other names with a dollar sign
/// are field names, including `$eq` and `$not`.
fn has_condition(member: &Document) -> bool {
    member.keys().next().is_some_and(|name| {
        matches!(
            name.as_str(),
            "$all"
                | "$bitsAllClear"
                | "$bitsAllSet"
                | "$bitsAnyClear"
                | "$bitsAnySet"
                | "$elemMatch"
                | "$exists"
                | "$geoIntersects"
                | "$geoNear"
                | "$geoWithin"
                | "$gt"
                | "$gte"
                | "$in"
                | "$lt"
                | "$lte"
                | "$mod"
                | "$ne"
                | "$near"
                | "$nearSphere"
                | "$nin"
                | "$options"
                | "$regex"
                | "$size"
                | "$type"
                | "$within"
        )
    })
}

/// The `$elemMatch` argument of an `$all` member.
fn elem_match(member: &Bson) -> Option<&Bson> {
    let (name, argument) = member.as_document()?.iter().next()?;
    (name == "$elemMatch").then_some(argument)
}

fn size(value: &Bson) -> Result<usize, DocumentError> {
    match whole_number::parse_count("$size", value) {
        Ok(size) => Ok(size as usize),
        Err(error) => Err(DocumentError::bad_value(format!("Failed to parse $size. {error}"))),
    }
}
