//! Parses filters: their fields and their top-level operators.

use std::{cell::Cell, sync::Arc};

use bson::{Bson, Document, bson};

use super::{
    comparison::Comparison, condition::Condition, operators::is_operators, predicate::Predicate,
    regex_test::RegexTest, schema::Schema, search::Search, whole_number,
};
use crate::ErrorCode;
use crate::{
    DocumentError, Pattern, Variables,
    compare::type_name,
    expression::Expression,
    limits::{MAX_FILTER_PATTERNS, MAX_PATH_INDEXES},
    number::Number,
    path::FieldPath,
    text::TextQuery,
};

/// What a filter applies to, which determines the allowed operators.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// Whole documents.
    Documents,
    /// The elements of an array, by `$elemMatch`.
    Elements,
    /// The elements selected by an array filter or a `$pull` of an update.
    ArrayFilter,
}

/// Parses a filter, or a part of one. The recursion is as deep as the filter, which the caller has limited.
#[derive(Clone, Copy)]
pub(super) struct Parser<'v> {
    pub(super) variables: &'v Variables,
    pub(super) scope: Scope,
    /// Array indexes in the paths of the enclosing `$elemMatch`es. Each can double the number of ways to a value, so
    /// [`MAX_PATH_INDEXES`] applies to all together.
    indexes: usize,
    /// The number of regular expressions so far. Compiling each takes time and memory, so they are counted during
    /// parsing.
    patterns: &'v Cell<usize>,
}

/// Whether `name` is a top-level operator.
pub(super) fn is_top_level(name: &str) -> bool {
    matches!(
        name,
        "$and"
            | "$or"
            | "$nor"
            | "$expr"
            | "$jsonSchema"
            | "$comment"
            | "$alwaysTrue"
            | "$alwaysFalse"
            | "$where"
            | "$text"
            | "$sampleRate"
    )
}

impl<'v> Parser<'v> {
    /// `patterns` counts regular expressions, starting at zero for a new filter.
    pub(super) fn new(variables: &'v Variables, scope: Scope, patterns: &'v Cell<usize>) -> Self {
        Self { variables, scope, indexes: 0, patterns }
    }

    /// Parses a whole filter, or a part of `$and`, `$or` and `$nor`.
    pub(super) fn parse(self, filter: &Document) -> Result<Condition, DocumentError> {
        let mut parts = Vec::with_capacity(filter.len());
        for (name, value) in filter {
            match name.as_str() {
                // The fields of a DBRef, for a search in an array of them.
                "$ref" | "$id" | "$db" => {
                    parts.push(self.comparison(&self.path(name)?, Comparison::Equal, value)?);
                }
                _ if name.starts_with('$') => parts.extend(self.top_level(name, value)?),
                _ => self.field(name, value, &mut parts)?,
            }
        }
        Ok(Condition::all(parts))
    }

    fn top_level(self, operator: &str, value: &Bson) -> Result<Option<Condition>, DocumentError> {
        Ok(Some(match operator {
            "$and" => Condition::And(self.list(operator, value)?),
            "$or" => Condition::Or(self.list(operator, value)?),
            "$nor" => Condition::not(Condition::Or(self.list(operator, value)?)),
            "$expr" => {
                self.check_whole_documents(operator)?;
                Condition::Computed(Expression::parse(value, self.variables)?)
            }
            "$jsonSchema" => {
                if self.scope == Scope::ArrayFilter {
                    self.check_whole_documents(operator)?;
                }
                match value {
                    Bson::Document(schema) => Condition::Schema(Schema::parse(schema, self)?),
                    _ => {
                        return Err(DocumentError::type_mismatch(format!(
                            "$jsonSchema must be an object, not {}",
                            type_name(value)
                        )));
                    }
                }
            }
            "$alwaysTrue" => always(operator, value, Condition::And(Vec::new()))?,
            "$alwaysFalse" => always(operator, value, Condition::Or(Vec::new()))?,
            // For readers of the query; without effect.
            "$comment" => return Ok(None),
            "$where" => return Err(unsupported(operator, "Coffer runs no JavaScript; use $expr")),
            "$text" => {
                self.check_searches_known(operator)?;
                self.search(Search::Query(Arc::new(TextQuery::parse(value)?)))?
            }
            "$sampleRate" => {
                self.check_searches_known(operator)?;
                let rate = Number::of(value).map(Number::to_double).filter(|rate| (0.0..=1.0).contains(rate));
                let rate =
                    rate.ok_or_else(|| DocumentError::bad_value("$sampleRate must be a number from 0 to 1"))?;
                return self.top_level("$expr", &bson!({"$lt": [{"$rand": {}}, rate]}));
            }
            _ => {
                return Err(DocumentError::bad_value(format!(
                    "unknown top level operator: {operator}. If you have a field name that starts with a '$' symbol, \
                     consider using $getField or $setField."
                )));
            }
        }))
    }

    /// Older members would refuse `operator`, so all must.
    pub(super) fn check_searches_known(self, operator: &str) -> Result<(), DocumentError> {
        match self.variables.rules().lacks_searches() {
            true => Err(unsupported(operator, "to use it in a write, upgrade all members")),
            false => Ok(()),
        }
    }

    /// Searches apply to whole documents only.
    pub(super) fn search(self, search: Search) -> Result<Condition, DocumentError> {
        if self.scope == Scope::Documents { Ok(Condition::Search(search)) } else { Err(search.misplaced()) }
    }

    /// Rejects an operator that applies to whole documents only.
    fn check_whole_documents(self, operator: &str) -> Result<(), DocumentError> {
        match self.scope {
            Scope::Documents => Ok(()),
            Scope::Elements => Err(DocumentError::bad_value(format!(
                "{operator} can only be applied to the top-level document"
            ))),
            Scope::ArrayFilter => Err(DocumentError::new(
                ErrorCode::QueryFeatureNotAllowed,
                format!("{operator} is not allowed in this context"),
            )),
        }
    }

    fn list(self, operator: &str, value: &Bson) -> Result<Vec<Condition>, DocumentError> {
        let entries = match value {
            Bson::Array(entries) if !entries.is_empty() => entries,
            Bson::Array(_) => {
                return Err(DocumentError::bad_value(format!("{operator} must be a nonempty array")));
            }
            _ => return Err(DocumentError::bad_value(format!("{operator} must be an array"))),
        };
        entries
            .iter()
            .map(|entry| match entry {
                Bson::Document(filter) => self.parse(filter),
                _ => Err(DocumentError::bad_value(format!("{operator} entries need to be full objects"))),
            })
            .collect()
    }

    fn field(self, name: &str, value: &Bson, parts: &mut Vec<Condition>) -> Result<(), DocumentError> {
        let path = self.path(name)?;
        match value {
            Bson::Document(operators) if is_operators(operators) => self.operators(&path, operators, parts),
            Bson::RegularExpression(regex) => {
                let predicate = self.regex(regex.pattern.as_str(), regex.options.as_str())?;
                parts.push(Condition::Field { path, predicate });
                Ok(())
            }
            _ => {
                parts.push(self.comparison(&path, Comparison::Equal, value)?);
                Ok(())
            }
        }
    }

    fn path(self, text: &str) -> Result<FieldPath, DocumentError> {
        let path = FieldPath::parse(text)?;
        let indexes = self.indexes + count_indexes(&path);
        if indexes > MAX_PATH_INDEXES {
            return Err(DocumentError::bad_value(format!(
                "the path '{text}' and those of the surrounding $elemMatch have {indexes} array indexes; \
                 the limit is {MAX_PATH_INDEXES}"
            )));
        }
        Ok(path)
    }

    /// Parses a regular expression as a condition.
    pub(super) fn regex(self, text: &str, options: &str) -> Result<Predicate, DocumentError> {
        self.count_pattern()?;
        RegexTest::parse(text, options, self.variables.rules()).map(Predicate::Regex)
    }

    /// Parses a regular expression of a schema.
    pub(super) fn pattern(self, text: &str) -> Result<Pattern, DocumentError> {
        self.count_pattern()?;
        Pattern::parse_by(text, "", self.variables.rules())
    }

    fn count_pattern(self) -> Result<(), DocumentError> {
        if self.patterns.get() == MAX_FILTER_PATTERNS {
            return Err(DocumentError::bad_value(format!(
                "the filter has more than {MAX_FILTER_PATTERNS} regular expressions: combine them with |, \
                 or use several calls"
            )));
        }
        self.patterns.set(self.patterns.get() + 1);
        Ok(())
    }

    /// The parser for an `$elemMatch` on `path`.
    pub(super) fn within(self, path: &FieldPath) -> Self {
        let scope = match self.scope {
            Scope::Documents => Scope::Elements,
            inner => inner,
        };
        Self { scope, indexes: self.indexes + count_indexes(path), ..self }
    }
}

fn count_indexes(path: &FieldPath) -> usize {
    path.components().iter().filter(|component| component.index.is_some()).count()
}

fn always(operator: &str, value: &Bson, condition: Condition) -> Result<Condition, DocumentError> {
    match whole_number::parse(operator, value)? {
        1 => Ok(condition),
        _ => Err(DocumentError::failed_to_parse(format!("{operator} must be an integer value of 1"))),
    }
}

/// The error for an operator that MongoDB supports and Coffer doesn't.
fn unsupported(operator: &str, instead: &str) -> DocumentError {
    DocumentError::bad_value(format!("{operator} is not supported: {instead}"))
}
