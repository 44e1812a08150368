//! The index that serves a query best: its equalities, then its sort, then a range.

use bson::{Bson, Document, RawBsonRef};

use super::shape::{Query, branches, fields, operators};
use crate::arguments::as_double;

/// Of an index, and the branches of an `$or`. More cost writes more than they save.
const MAX_FIELDS: usize = 5;
const MAX_BRANCHES: usize = 4;
/// These limit the time and the memory for a query.
const MAX_CONDITIONS: usize = 64;
const MAX_PATH_BYTES: usize = 128;

/// The fields of an index, and whether each descends.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct IndexKey {
    fields: Vec<(String, bool)>,
    /// How many of them are for equalities, and for the sort after those.
    equal: usize,
    sorted: usize,
}

#[derive(Default)]
struct Conditions<'a> {
    equal: Vec<String>,
    ranges: Vec<String>,
    alternatives: Vec<&'a [u8]>,
    /// It has an operator that comes with an index of its own.
    is_special: bool,
    seen: usize,
}

/// All of them are needed.
pub(super) fn indexes_for(query: &Query) -> Vec<IndexKey> {
    let (mut conditions, mut sort) = (Conditions::default(), &query.sort[..]);
    conditions.add("", &query.filter);
    for stage in query.pipeline.iter().take(MAX_CONDITIONS) {
        match fields(stage).next() {
            Some(("$match", RawBsonRef::Document(filter))) => conditions.add("", filter.as_bytes()),
            Some(("$sort", RawBsonRef::Document(order))) => sort = order.as_bytes(),
            _ => break,
        }
    }
    let alternatives = &conditions.alternatives;
    if query.is_constrained || conditions.is_special {
        return Vec::new();
    }
    if conditions.selects() || !(1..=MAX_BRANCHES).contains(&alternatives.len()) {
        return conditions.key(sort).into_iter().collect();
    }
    let mut keys = Vec::new();
    for branch in alternatives {
        let mut own = Conditions::default();
        own.add("", branch);
        if !own.selects() {
            return Vec::new();
        }
        keys.extend(own.key(sort).filter(|key| !keys.contains(key)));
    }
    keys
}

impl<'a> Conditions<'a> {
    /// Adds a filter, or the operators on `path`.
    fn add(&mut self, path: &str, filter: &'a [u8]) {
        for (name, value) in fields(filter) {
            self.seen += 1;
            if self.seen > MAX_CONDITIONS || path.len() + name.len() > MAX_PATH_BYTES {
                return;
            }
            match name {
                "$and" => branches(value).take(MAX_CONDITIONS).for_each(|branch| self.add(path, branch)),
                "$or" if path.is_empty() => {
                    self.alternatives = branches(value).take(MAX_BRANCHES + 1).collect()
                }
                "$text" | "$near" | "$nearSphere" => self.is_special = true,
                "$elemMatch" => {
                    value.as_document().into_iter().for_each(|inner| self.add(path, inner.as_bytes()))
                }
                "$eq" | "$in" | "$all" => self.equal.push(path.to_owned()),
                "$gt" | "$gte" | "$lt" | "$lte" | "$regex" => self.ranges.push(path.to_owned()),
                _ if name.starts_with('$') => {}
                _ => {
                    let path = if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
                    match (operators(value), value) {
                        (Some(inner), _) => self.add(&path, inner),
                        (None, RawBsonRef::RegularExpression(_)) => self.ranges.push(path),
                        (None, _) => self.equal.push(path),
                    }
                }
            }
        }
    }

    fn selects(&self) -> bool {
        self.equal.len() + self.ranges.len() > 0
    }

    fn key(&self, sort: &[u8]) -> Option<IndexKey> {
        let mut key = IndexKey::default();
        self.equal.iter().for_each(|path| key.push(path, false));
        key.equal = key.fields.len();
        for (path, direction) in fields(sort).take(MAX_FIELDS) {
            let is_plain = !path.starts_with('$') && path.len() <= MAX_PATH_BYTES;
            let Some(direction) = as_double(direction).filter(|_| is_plain) else { break };
            key.push(path, direction < 0.0);
        }
        key.sorted = key.fields.len() - key.equal;
        self.ranges.iter().take(1).for_each(|path| key.push(path, false));
        (!key.fields.is_empty() && !self.equal.iter().any(|path| path == "_id")).then_some(key)
    }
}

impl IndexKey {
    fn push(&mut self, path: &str, descends: bool) {
        if self.fields.len() < MAX_FIELDS && self.fields.iter().all(|(known, _)| known != path) {
            self.fields.push((path.to_owned(), descends));
        }
    }

    /// Whether an index with this key pattern does as well.
    pub fn is_served_by(&self, pattern: &Document) -> bool {
        let descends = |direction: &Bson| direction.to_string().starts_with('-');
        let (mut theirs, (equal, rest)) = (pattern.iter(), self.fields.split_at(self.equal));
        let mut is_backward = None;
        pattern.len() >= self.fields.len()
            && theirs.by_ref().take(self.equal).all(|(name, _)| equal.iter().any(|(path, _)| path == name))
            && rest.iter().zip(theirs).enumerate().all(|(place, ((path, own), (name, direction)))| {
                let differs = *own != descends(direction);
                path == name && (place >= self.sorted || *is_backward.get_or_insert(differs) == differs)
            })
    }

    pub fn to_json(&self) -> String {
        let field = |(path, descends): &(String, bool)| {
            format!("{}: {}", serde_json::json!(path), if *descends { -1 } else { 1 })
        };
        format!("{{{}}}", self.fields.iter().map(field).collect::<Vec<_>>().join(", "))
    }
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;
    use crate::monitor::shape::tests::query;

    fn keys(filter: Document, sort: Document) -> Vec<IndexKey> {
        indexes_for(&query(doc! { "find": "c", "filter": filter, "sort": sort }))
    }

    #[test]
    fn equalities_come_first_then_the_sort_then_a_range() {
        for (filter, sort, wanted) in [
            (doc! { "r": { "$gt": 1 }, "e": 1 }, doc! { "s": -1 }, r#"{"e": 1, "s": -1, "r": 1}"#),
            (doc! { "$and": [{ "a": { "$elemMatch": { "b": { "$in": [1] } } } }] }, doc! {}, r#"{"a.b": 1}"#),
            (doc! { "$or": [{ "a": 1 }, { "b\"": 1 }, { "a": 2 }] }, doc! {}, r#"{"a": 1}{"b\"": 1}"#),
            (doc! { "$or": [{ "a": 1 }, { "b": { "$ne": 1 } }] }, doc! {}, ""),
            (doc! { "_id": 1, "a": 1 }, doc! {}, ""),
            (doc! { "$text": { "$search": "x" }, "a": 1 }, doc! {}, ""),
            (doc! {}, doc! { "$natural": -1 }, ""),
        ] {
            assert_eq!(keys(filter, sort).iter().map(IndexKey::to_json).collect::<String>(), wanted);
        }
    }

    #[test]
    fn an_index_serves_with_equalities_in_any_order_and_the_sort_in_either_direction() {
        let key = &keys(doc! { "a": 1, "b": 1 }, doc! { "s": 1, "t": -1 })[0];
        assert!(key.is_served_by(&doc! { "b": -1, "a": 1, "s": -1, "t": 1, "u": 1 }));
        assert!(!key.is_served_by(&doc! { "a": 1, "b": 1, "s": 1, "t": 1 }));
        assert!(!key.is_served_by(&doc! { "a": 1, "b": 1, "s": 1 }));
    }
}
