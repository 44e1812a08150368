//! The fields of a document that a part of a pipeline reads.
//!
//! Invariant: determined from the syntax, and never too few. Anything that looks like a path counts as one.

use std::collections::BTreeSet;

use bson::{Bson, Document};

/// Fields by their dotted paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UsedFields {
    paths: BTreeSet<String>,
    all: bool,
}

impl UsedFields {
    /// The fields that an expression reads.
    pub(crate) fn of_expression(expression: &Bson) -> Self {
        let mut used = Self::default();
        used.add_expression(expression);
        used
    }

    /// The fields that a filter reads.
    pub(crate) fn of_filter(filter: &Document) -> Self {
        let mut used = Self::default();
        used.add_filter(filter);
        used
    }

    /// Adds the fields that an expression reads. The recursion is as deep as the expression, which its parser has
    /// limited.
    pub(crate) fn add_expression(&mut self, expression: &Bson) {
        match expression {
            Bson::String(text) => match (text.strip_prefix("$$"), text.strip_prefix('$')) {
                (Some(variable), _) => match variable.split_once('.') {
                    Some(("ROOT" | "CURRENT", path)) => self.add_path(path),
                    None if matches!(variable, "ROOT" | "CURRENT") => self.all = true,
                    // Other variables contain what their own expressions read.
                    _ => {}
                },
                (None, Some(path)) => self.add_path(path),
                (None, None) => {}
            },
            Bson::Array(elements) => elements.iter().for_each(|element| self.add_expression(element)),
            Bson::Document(fields) => {
                for (name, value) in fields {
                    match (name.as_str(), value) {
                        // One names a field without a dollar sign; the other returns a number that depends on the whole
                        // document.
                        ("$getField" | "$rand", _) => self.all = true,
                        ("$meta", _) => self.add_path(crate::Metadata::FIELD),
                        // Of `$top` and its like.
                        ("sortBy", Bson::Document(sort)) => sort.keys().for_each(|path| self.add_path(path)),
                        _ => {}
                    }
                    self.add_expression(value);
                }
            }
            _ => {}
        }
    }

    /// Adds the fields that a filter reads.
    pub(crate) fn add_filter(&mut self, filter: &Document) {
        for (name, value) in filter {
            match (name.as_str(), value) {
                ("$and" | "$or" | "$nor", Bson::Array(parts)) => {
                    parts.iter().filter_map(Bson::as_document).for_each(|part| self.add_filter(part));
                }
                ("$expr", expression) => self.add_expression(expression),
                ("$comment", _) => {}
                (operator, _) if operator.starts_with('$') => self.all = true,
                (path, _) => self.add_path(path),
            }
        }
    }

    /// Adds a field.
    pub(crate) fn add_path(&mut self, path: &str) {
        self.paths.insert(path.to_owned());
    }

    /// Whether it reads no fields.
    pub(crate) fn is_empty(&self) -> bool {
        !self.all && self.paths.is_empty()
    }

    /// Whether it reads anything in the top-level field of `path`.
    pub(crate) fn touches(&self, path: &str) -> bool {
        self.all || self.top_level().contains(first_name(path))
    }

    /// The names of the top-level fields; none if it reads all of them.
    pub(crate) fn top_level(&self) -> BTreeSet<&str> {
        self.paths.iter().map(|path| first_name(path)).collect()
    }

    /// Whether it reads all fields, or something that can't be determined.
    pub(crate) fn is_all(&self) -> bool {
        self.all
    }

    /// The paths, without those that lie within another; `None` for all.
    pub(crate) fn into_paths(self) -> Option<BTreeSet<String>> {
        let within = |path: &str| path.match_indices('.').any(|(dot, _)| self.paths.contains(&path[..dot]));
        (!self.all).then(|| self.paths.iter().filter(|path| !within(path)).cloned().collect())
    }
}

fn first_name(path: &str) -> &str {
    path.split_once('.').map_or(path, |(first, _)| first)
}

#[cfg(test)]
mod tests {
    use bson::{bson, doc};

    use super::*;

    fn paths(used: UsedFields) -> Option<Vec<String>> {
        used.into_paths().map(|paths| paths.into_iter().collect())
    }

    #[test]
    fn of_expressions() {
        let cases = [
            (bson!("$a.b"), Some(vec!["a.b"])),
            (bson!(5), Some(vec![])),
            (bson!({"$add": ["$a", {"$size": "$b.c"}], "x": "$$v.y"}), Some(vec!["a", "b.c"])),
            (bson!("$$ROOT.a.b"), Some(vec!["a.b"])),
            (bson!(["$a.b", "$a", "$ab.c", "$a.b.c"]), Some(vec!["a", "ab.c"])),
            (bson!(["$$ROOT"]), None),
            (bson!({"$getField": "a"}), None),
            (bson!({"$top": {"output": "$a", "sortBy": {"b.c": 1}}}), Some(vec!["a", "b.c"])),
        ];
        for (expression, expected) in cases {
            let expected = expected.map(|names| names.into_iter().map(str::to_owned).collect());
            assert_eq!(paths(UsedFields::of_expression(&expression)), expected, "{expression}");
        }
    }

    #[test]
    fn of_filters() {
        let cases = [
            (doc! {"a.b": "$x", "c": {"$gt": 1}}, Some(vec!["a.b", "c"])),
            (doc! {"$or": [{"a": 1}, {"$and": [{"b": 1}]}], "$comment": "x"}, Some(vec!["a", "b"])),
            (doc! {"$expr": {"$eq": ["$a", "$b"]}}, Some(vec!["a", "b"])),
            (doc! {"$jsonSchema": {}}, None),
        ];
        for (filter, expected) in cases {
            let expected = expected.map(|names| names.into_iter().map(str::to_owned).collect());
            assert_eq!(paths(UsedFields::of_filter(&filter)), expected, "{filter}");
        }
    }
}
