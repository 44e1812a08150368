//! The fields of a document that a part of a pipeline reads.
//!
//! Invariant: determined from the syntax, and never too few. Anything that looks like a path counts as one.

use std::collections::BTreeSet;

use bson::{Bson, Document};

use super::{first_name, lies_within};
use crate::Sort;

/// Of all paths that are followed to their sources, because each stage can make every one longer.
const MAX_FOLLOWED_BYTES: usize = 512;

/// The most arguments of a `$mergeObjects` that are followed, because each gets all paths.
const MAX_MERGED: usize = 4;

/// The named argument whose documents an operator returns without looking into them.
fn passed_argument(operator: &str) -> Option<&'static str> {
    match operator {
        "$top" | "$topN" | "$bottom" | "$bottomN" => Some("output"),
        "$firstN" | "$lastN" => Some("input"),
        _ => None,
    }
}

/// Fields by their dotted paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UsedFields {
    paths: BTreeSet<String>,
    /// Fields of which only the position, the type and the number of elements matter.
    outlines: BTreeSet<String>,
    all: bool,
    /// Whether the order of the fields shows in the result.
    is_ordered: bool,
    has_expression: bool,
    has_metadata: bool,
}

impl UsedFields {
    /// The fields that an expression reads.
    pub(crate) fn of_expression(expression: &Bson) -> Self {
        let mut used = Self::default();
        used.add_expression(expression);
        used
    }

    /// Whole documents.
    pub(crate) fn all() -> Self {
        Self { all: true, ..Self::default() }
    }

    /// The fields that one condition of a filter reads.
    pub(crate) fn of_condition(name: &str, value: &Bson) -> Self {
        let mut used = Self::default();
        used.add_condition(name, value);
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
                        ("$getField", Bson::Document(named)) if named.contains_key("input") => {}
                        // One names a field without a dollar sign; the other returns a number that depends on the whole
                        // document.
                        ("$getField" | "$rand", _) => self.all = true,
                        ("$meta", _) => self.has_metadata = true,
                        ("$size", Bson::String(path)) if path.starts_with('$') && !path.starts_with("$$") => {
                            self.add_outline(&path[1..]);
                            continue;
                        }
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

    /// As [`UsedFields::add_expression`], if only `inner` is read of the documents that it gives. Also for an accumulator.
    pub(crate) fn add_source(&mut self, expression: &Bson, mut inner: Self) {
        let operator = expression
            .as_document()
            .filter(|fields| fields.len() == 1)
            .and_then(|fields| fields.iter().next());
        match (expression.as_str(), operator.map(|(name, argument)| (name.as_str(), argument))) {
            _ if !inner.is_few() => self.add_expression(expression),
            (Some("$$ROOT"), _) => {
                self.is_ordered |= inner.is_ordered;
                self.paths.extend(inner.paths);
                self.outlines.extend(inner.outlines);
            }
            (Some(text), _)
                if text.starts_with('$') && !text.starts_with("$$") && text.len() <= MAX_FOLLOWED_BYTES =>
            {
                let below = |name| format!("{}.{name}", &text[1..]);
                self.add_outline(&text[1..]);
                self.is_ordered |= inner.is_ordered;
                self.paths.extend(inner.paths.into_iter().map(below));
                self.outlines.extend(inner.outlines.into_iter().map(below));
            }
            (_, Some(("$first" | "$last" | "$push" | "$reverseArray", source))) => {
                self.add_source(source, inner)
            }
            (_, Some(("$arrayElemAt" | "$slice", Bson::Array(arguments)))) if !arguments.is_empty() => {
                self.add_source(&arguments[0], inner);
                arguments[1..].iter().for_each(|number| self.add_expression(number));
            }
            (_, Some(("$mergeObjects", Bson::Array(sources)))) if sources.len() <= MAX_MERGED => {
                // A field hides an earlier one, whatever it contains.
                inner.widen();
                sources.iter().for_each(|source| self.add_source(source, inner.clone()));
            }
            (_, Some((name, Bson::Document(named)))) if let Some(passed) = passed_argument(name) => {
                for (name, value) in named {
                    match value {
                        _ if name == passed => self.add_source(value, inner.clone()),
                        Bson::Document(sort) if name == "sortBy" => {
                            sort.keys().for_each(|path| self.add_path(path))
                        }
                        _ => self.add_expression(value),
                    }
                }
            }
            _ => self.add_expression(expression),
        }
    }

    /// Adds the fields that a filter reads.
    pub(crate) fn add_filter(&mut self, filter: &Document) {
        filter.iter().for_each(|(name, value)| self.add_condition(name, value));
    }

    fn add_condition(&mut self, name: &str, value: &Bson) {
        let is_empty_array = |value: &Bson| value.as_array().is_some_and(Vec::is_empty);
        let counts = |(operator, operand): (&String, &Bson)| {
            operator == "$size" || operator == "$ne" && is_empty_array(operand)
        };
        match (name, value) {
            ("$and" | "$or" | "$nor", Bson::Array(parts)) => {
                parts.iter().filter_map(Bson::as_document).for_each(|part| self.add_filter(part));
            }
            ("$expr", expression) => {
                self.has_expression = true;
                self.add_expression(expression);
            }
            ("$comment", _) => {}
            (operator, _) if operator.starts_with('$') => self.all = true,
            (path, Bson::Document(operators)) if !operators.is_empty() && operators.iter().all(counts) => {
                self.add_outline(path)
            }
            (path, _) if is_empty_array(value) => self.add_outline(path),
            (path, _) => self.add_path(path),
        }
    }

    /// Adds a field.
    pub(crate) fn add_path(&mut self, path: &str) {
        self.paths.insert(path.to_owned());
    }

    /// Adds those of [`UsedFields::into_paths`].
    pub(crate) fn add_paths(&mut self, paths: Option<&BTreeSet<String>>) {
        self.all |= paths.is_none();
        self.is_ordered = true;
        self.paths.extend(paths.into_iter().flatten().cloned());
    }

    pub(crate) fn add_sort(&mut self, sort: &Sort) {
        sort.paths().for_each(|path| self.add_path(path.text()));
    }

    /// Adds a field, but none within it or its elements.
    pub(crate) fn add_outline(&mut self, path: &str) {
        self.outlines.insert(path.to_owned());
    }

    /// Adds a field that is replaced, for its position and that of its parents.
    pub(crate) fn add_place(&mut self, path: &str) {
        if !path.contains('.') {
            return self.replace(&BTreeSet::from([path]));
        }
        self.add_outline(path);
        self.add_outline(first_name(path));
    }

    /// Adds all of each top-level field of which it has a part.
    pub(crate) fn widen(&mut self) {
        self.paths = self.names().map(str::to_owned).collect();
    }

    /// Notes that the result has fields in the order of the row.
    pub(crate) fn keep_order(&mut self) {
        self.is_ordered = true;
    }

    /// For the rows before a stage that replaces these top-level fields: at most their positions matter. Looking for one
    /// that is absent, as most are, takes the whole document.
    pub(crate) fn replace(&mut self, names: &BTreeSet<&str>) {
        if self.is_ordered {
            let read: Vec<_> = self.names().filter(|name| names.contains(name)).map(str::to_owned).collect();
            self.outlines.extend(read);
        } else {
            self.paths.retain(|path| !names.contains(first_name(path)));
            self.outlines.retain(|path| !names.contains(first_name(path)));
        }
    }

    /// What it reads of the documents in the array at `path`.
    pub(crate) fn within(&self, path: &str) -> Self {
        let below = |paths: &BTreeSet<String>| {
            paths
                .iter()
                .filter_map(|used| Some(used.strip_prefix(path)?.strip_prefix('.')?.to_owned()))
                .collect()
        };
        let inner = Self {
            paths: below(&self.paths),
            outlines: below(&self.outlines),
            is_ordered: self.is_ordered,
            ..Self::default()
        };
        // A number can select an element, or a field of each.
        let is_ambiguous = inner.names().any(|name| name.starts_with(|first: char| first.is_ascii_digit()));
        if self.all || is_ambiguous || self.paths.iter().any(|used| lies_within(path, used)) {
            Self::all()
        } else {
            inner
        }
    }

    /// Whether its paths are so few and short that they are followed to their sources.
    pub(crate) fn is_few(&self) -> bool {
        let mut paths = self.paths.iter().chain(&self.outlines);
        !self.all && paths.try_fold(MAX_FOLLOWED_BYTES, |left, path| left.checked_sub(path.len())).is_some()
    }

    /// Whether it reads nothing of a row: neither fields nor metadata.
    pub(crate) fn is_empty(&self) -> bool {
        !self.all && !self.has_metadata && self.names().next().is_none()
    }

    /// Whether one of its filters has an `$expr`.
    pub(crate) fn has_expression(&self) -> bool {
        self.has_expression
    }

    /// Whether one of its expressions has a `$meta`.
    pub(crate) fn has_metadata(&self) -> bool {
        self.has_metadata
    }

    /// Whether it reads anything in the top-level field of `path`.
    pub(crate) fn touches(&self, path: &str) -> bool {
        self.all || self.names().any(|name| name == first_name(path))
    }

    /// The names of the top-level fields; none if it reads all of them.
    pub(crate) fn top_level(&self) -> BTreeSet<&str> {
        self.names().collect()
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        self.paths.iter().chain(&self.outlines).map(|path| first_name(path))
    }

    /// Whether it reads all fields, or something that can't be determined.
    pub(crate) fn is_all(&self) -> bool {
        self.all
    }

    /// The paths, without those that lie within another; `None` for all.
    pub(crate) fn into_paths(mut self) -> Option<BTreeSet<String>> {
        self.paths.append(&mut self.outlines);
        let within = |path: &str| path.match_indices('.').any(|(dot, _)| self.paths.contains(&path[..dot]));
        (!self.all).then(|| self.paths.iter().filter(|path| !within(path)).cloned().collect())
    }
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
            let mut used = UsedFields::default();
            used.add_filter(&filter);
            assert_eq!(paths(used), expected, "{filter}");
        }
    }
}
