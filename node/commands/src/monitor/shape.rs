//! A query without its values. It is read before it is validated, so nothing here can fail.

use bson::{RawBsonRef, RawDocument};
use bytes::Bytes;

use crate::arguments::{Arguments, as_double};
use crate::spec::Form;
use crate::spec::OpClass;
use crate::spec::Spec;

/// Longer shapes are cut, which also limits the time and the depth of a walk.
const MAX_BYTES: usize = 1024;

/// What decides the cost of an operation, as BSON; no bytes for what it lacks.
#[derive(Clone, Default)]
pub struct Query {
    /// The filter.
    pub filter: Bytes,
    /// The sort.
    pub sort: Bytes,
    /// The stages.
    pub pipeline: Vec<Bytes>,
    /// The matches after which it stops, including skipped ones.
    pub limit: Option<u64>,
    /// Whether it names a collation or an index, so that a plain new index would not be used.
    pub is_constrained: bool,
}

impl Query {
    /// That of a command. A batch is judged by its first statement, which is returned too.
    pub(crate) fn of_command(spec: &Spec, arguments: &Arguments<'_>) -> (Self, Option<Bytes>) {
        let all = |field| arguments.only(field).documents(field).ok().flatten().unwrap_or_default();
        let statements = match spec.form {
            Form::Filter(field) => return (Self::of(arguments, field), None),
            Form::Modification => return (Self { limit: Some(1), ..Self::of(arguments, "query") }, None),
            Form::Pipeline => return (Self { pipeline: all("pipeline"), ..Self::of(arguments, "") }, None),
            Form::Statements(field) => all(field),
            Form::Other | Form::Plain => Vec::new(),
        };
        let first = statements.into_iter().next();
        let query = first.as_ref().and_then(|first| {
            let statement = Arguments::read(spec.name, first).ok()?;
            let is_single =
                spec.class == OpClass::Update && statement.peek("multi") != Some(RawBsonRef::Boolean(true));
            let query = Self::of(&statement, "q");
            Some(Self { limit: is_single.then_some(1).or(query.limit), ..query })
        });
        (query.unwrap_or_default(), first)
    }

    fn of(arguments: &Arguments<'_>, filter: &str) -> Self {
        let part = |field| Some(arguments.bytes_of(arguments.peek(field)?.as_document()?.as_bytes()));
        let count = |field| arguments.peek(field).map_or(0, as_count);
        Self {
            limit: stop_after(count("skip"), count("limit")),
            filter: part(filter).unwrap_or_default(),
            sort: part("sort").unwrap_or_default(),
            pipeline: Vec::new(),
            is_constrained: arguments.peek("collation").or(arguments.peek("hint")).is_some(),
        }
    }

    /// Such as `{status: ?, at: {$gt: ?}} sort {at: -1}`.
    pub(super) fn shape(&self) -> String {
        let mut text = Text(String::with_capacity(128));
        if text.query(self).is_none() {
            text.0.push('…');
        }
        text.0
    }
}

/// [`Query::limit`] for a skip, and a limit that is 0 for none.
pub fn stop_after(skip: u64, limit: u64) -> Option<u64> {
    (limit > 0).then(|| skip.saturating_add(limit))
}

/// A skip or a limit; 0 if it is no number.
pub(super) fn as_count(value: RawBsonRef<'_>) -> u64 {
    as_double(value).map_or(0, |number| number.abs() as u64)
}

/// The fields of a document, as far as they are valid.
pub(super) fn fields(bytes: &[u8]) -> impl Iterator<Item = (&str, RawBsonRef<'_>)> {
    let document = (!bytes.is_empty()).then(|| RawDocument::from_bytes(bytes).ok()).flatten();
    document.into_iter().flatten().map_while(Result::ok).map(|(name, value)| (name.as_str(), value))
}

/// A document of operators. Any other is a value, with the names in it.
pub(super) fn operators(value: RawBsonRef<'_>) -> Option<&[u8]> {
    let bytes = value.as_document()?.as_bytes();
    fields(bytes).next().filter(|(name, _)| name.starts_with('$') && *name != "$ref").map(|_| bytes)
}

/// The documents of an array.
pub(super) fn branches(value: RawBsonRef<'_>) -> impl Iterator<Item = &[u8]> {
    let items = value.as_array().into_iter().flatten();
    items.map_while(|item| Some(item.ok()?.as_document()?.as_bytes()))
}

/// Its methods return `None` when it is full.
struct Text(String);

/// Writes the value of a field.
type Value = fn(&mut Text, &str, RawBsonRef<'_>) -> Option<()>;

impl Text {
    fn query(&mut self, query: &Query) -> Option<()> {
        if !query.pipeline.is_empty() {
            return self.list(query.pipeline.iter().map(|stage| &stage[..]), Self::stage);
        }
        self.document(&query.filter, Self::condition)?;
        if fields(&query.sort).next().is_some() {
            self.push(" sort ")?;
            self.document(&query.sort, Self::direction)?;
        }
        Some(())
    }

    fn stage(&mut self, name: &str, value: RawBsonRef<'_>) -> Option<()> {
        match (name, value.as_document()) {
            ("$match", Some(filter)) => self.document(filter.as_bytes(), Self::condition),
            ("$sort", Some(sort)) => self.document(sort.as_bytes(), Self::direction),
            _ => self.push("?"),
        }
    }

    fn condition(&mut self, name: &str, value: RawBsonRef<'_>) -> Option<()> {
        let inner = match name {
            "$and" | "$or" | "$nor" => return self.list(branches(value), Self::condition),
            "$elemMatch" | "$not" => value.as_document().map(RawDocument::as_bytes),
            _ if name.starts_with('$') => None,
            _ => operators(value),
        };
        match (inner, value) {
            (Some(inner), _) => self.document(inner, Self::condition),
            (None, RawBsonRef::RegularExpression(_)) => self.push("/?/"),
            (None, _) => self.push("?"),
        }
    }

    fn direction(&mut self, _: &str, value: RawBsonRef<'_>) -> Option<()> {
        self.push(as_double(value).map_or("?", |direction| if direction < 0.0 { "-1" } else { "1" }))
    }

    fn document(&mut self, bytes: &[u8], write: Value) -> Option<()> {
        self.push("{")?;
        for (place, (name, value)) in fields(bytes).enumerate() {
            [if place > 0 { ", " } else { "" }, name, ": "]
                .into_iter()
                .try_for_each(|part| self.push(part))?;
            write(self, name, value)?;
        }
        self.push("}")
    }

    fn list<'a>(&mut self, documents: impl Iterator<Item = &'a [u8]>, write: Value) -> Option<()> {
        self.push("[")?;
        for (place, document) in documents.enumerate() {
            self.push(if place > 0 { ", " } else { "" })?;
            self.document(document, write)?;
        }
        self.push("]")
    }

    fn push(&mut self, part: &str) -> Option<()> {
        (self.0.len() + part.len() <= MAX_BYTES).then(|| self.0.push_str(part))
    }
}

#[cfg(test)]
mod tests {
    use bson::{Document, doc};

    use super::*;

    fn query(command: Document) -> Query {
        let body = Bytes::from(command.to_vec().unwrap());
        let (name, arguments) = crate::table::read(&body, Vec::new()).unwrap();
        Query::of_command(crate::spec_of(name).unwrap(), &arguments).0
    }

    #[test]
    fn a_shape_has_names_and_operators_but_no_values() {
        let find = |filter| doc! { "find": "c", "filter": filter };
        for (command, shape) in [
            (doc! { "find": "c", "sort": { "at": -1 } }, "{} sort {at: -1}"),
            (find(doc! { "a": "secret", "b": { "$in": [1, 2] } }), "{a: ?, b: {$in: ?}}"),
            (find(doc! { "a": { "secret": 1 }, "b": { "$eq": { "$secret": 1 } } }), "{a: ?, b: {$eq: ?}}"),
            (
                find(doc! { "$or": [{ "a": { "$elemMatch": { "b": 1 } } }, { "$expr": { "$eq": [1, 2] } }] }),
                "{$or: [{a: {$elemMatch: {b: ?}}}, {$expr: ?}]}",
            ),
            (doc! { "delete": "c", "deletes": [{ "q": { "a": 1 }, "limit": 0 }] }, "{a: ?}"),
            (
                doc! { "aggregate": "c", "pipeline": [{ "$match": { "a": 1 } }, { "$set": { "b": "secret" } }] },
                "[{$match: {a: ?}}, {$set: ?}]",
            ),
        ] {
            assert_eq!(query(command).shape(), shape);
        }
    }

    #[test]
    fn long_and_damaged_queries_have_short_shapes() {
        let long = query(doc! { "find": "c", "filter": { "$or": vec![doc! { "é": 1 }; 5000] } }).shape();
        assert!(long.len() < MAX_BYTES + 4 && long.ends_with('…'));
        assert_eq!(Query { filter: vec![7, 0, 0, 0, 99, 0, 0].into(), ..Query::default() }.shape(), "{}");
    }
}
