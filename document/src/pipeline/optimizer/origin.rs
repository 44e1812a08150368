//! Where the fields of a stage's rows come from.

use bson::{Bson, Document};

use crate::{
    number::Number,
    path::{first_name, is_operator_name},
    pipeline::parse::Written,
    truth::is_true,
};

/// The top-level field before `stage` whose value `name` has after it; `None` if the stage changes it, or does more than
/// reshape, repeat and reorder rows.
pub(super) fn origin<'a>(stage: &'a Written, name: &'a str) -> Option<&'a str> {
    let is_other = |path: &Bson| {
        path.as_str().is_some_and(|path| first_name(path.strip_prefix('$').unwrap_or(path)) != name)
    };
    let is_kept = match (stage.name.as_str(), &*stage.argument) {
        _ if name.starts_with('$') => false,
        ("$sort" | "$unionWith", _) => true,
        (kind @ ("$project" | "$addFields" | "$set"), Bson::Document(fields)) => match fields.get(name) {
            Some(Bson::String(path)) => {
                return path.strip_prefix('$').filter(|path| !path.contains(['$', '.']));
            }
            Some(value) => kind == "$project" && flag(value) == Some(true),
            None if fields.keys().any(|path| first_name(path) == name) => false,
            None => kind != "$project" || name == "_id" || !includes(fields),
        },
        ("$unset", Bson::Array(paths)) => paths.iter().all(is_other),
        ("$unwind", Bson::Document(options)) => {
            ["path", "includeArrayIndex"].iter().filter_map(|option| options.get(option)).all(is_other)
        }
        ("$unset" | "$unwind", path) => is_other(path),
        ("$lookup" | "$graphLookup", Bson::Document(options)) => options.get("as").is_some_and(is_other),
        _ => false,
    };
    is_kept.then_some(name)
}

/// As [`origin`], for a dotted path.
pub(super) fn origin_of_path(stage: &Written, path: &str) -> Option<String> {
    let first = first_name(path);
    Some([origin(stage, first)?, &path[first.len()..]].concat())
}

/// Whether a projection omits the fields that it doesn't name.
pub(super) fn includes(projection: &Document) -> bool {
    match projection.iter().find(|(name, value)| *name != "_id" && !is_metadata(value)) {
        Some((_, value)) => !is_exclusion(value),
        None => !projection.get("_id").is_some_and(is_exclusion) || projection.values().any(is_metadata),
    }
}

/// Whether the value of a projection includes the field or excludes it; `None` for an expression.
pub(in crate::pipeline) fn flag(value: &Bson) -> Option<bool> {
    match value {
        Bson::Boolean(shown) => Some(*shown),
        value => Number::of(value).map(|_| is_true(value)),
    }
}

/// Whether it is `{$meta: ...}`, which can stand in both kinds of projections.
fn is_metadata(value: &Bson) -> bool {
    value.as_document().is_some_and(|inner| inner.contains_key("$meta") || inner.values().all(is_metadata))
}

/// Whether the first specification of a field, or of one within it, excludes it.
fn is_exclusion(value: &Bson) -> bool {
    match value {
        Bson::Document(inner) => inner
            .iter()
            .find(|(_, value)| !is_metadata(value))
            .is_some_and(|(name, value)| !is_operator_name(name) && is_exclusion(value)),
        value => flag(value) == Some(false),
    }
}
