//! Moves stages to reduce the work without changing the result: filters towards the documents, limits towards sorts.

use std::{collections::BTreeSet, sync::Arc};

use bson::{Bson, Document};

use super::{
    parse::Written,
    stages::{Match, Stage},
};
use crate::{
    DocumentError, Filter, Variables,
    number::Number,
    path::{UsedFields, is_operator_name},
    truth::is_true,
};

/// Limit on the moves of stages in one pipeline, so that optimizing a long one takes bounded time.
const MOVES: usize = 10_000;

/// Stages with exactly one output row per input row.
const ONE_TO_ONE: [&str; 8] =
    ["$project", "$addFields", "$set", "$unset", "$replaceRoot", "$replaceWith", "$lookup", "$graphLookup"];

/// Moves the stages.
pub(super) fn reorder(stages: &mut Vec<Written>, variables: &Arc<Variables>) -> Result<(), DocumentError> {
    let mut moves = MOVES;
    let mut index = 1;
    while index < stages.len() {
        if let Stage::Match(_) = stages[index].stage {
            index += usize::from(move_match(stages, index, variables, &mut moves)?);
        }
        index += 1;
    }
    for index in 1..stages.len() {
        let mut at = index;
        while at > 0
            && moves > 0
            && matches!(stages[at].stage, Stage::Limit(_) | Stage::Skip(_))
            && ONE_TO_ONE.contains(&stages[at - 1].name.as_str())
        {
            stages.swap(at - 1, at);
            at -= 1;
            moves -= 1;
        }
    }
    for index in 0..stages.len() {
        let rows = first_rows(&stages[index + 1..]);
        if let Stage::Sort(_, wanted) = &mut stages[index].stage {
            *wanted = rows;
        }
    }
    Ok(())
}

/// How many of the first rows the stages need; `None` for all.
pub(super) fn first_rows(stages: &[Written]) -> Option<u64> {
    let mut skipped = 0u64;
    for stage in stages {
        match stage.stage {
            Stage::Skip(skip) => skipped = skipped.saturating_add(skip),
            Stage::Limit(limit) => return Some(skipped.saturating_add(limit)),
            _ => return None,
        }
    }
    None
}

/// Moves the `$match` at `index` forward, or those of its conditions that can be moved. Returns true if that added a
/// stage.
fn move_match(
    stages: &mut Vec<Written>,
    index: usize,
    variables: &Arc<Variables>,
    moves: &mut usize,
) -> Result<bool, DocumentError> {
    let Some(filter) = stages[index].argument.as_document() else { return Ok(false) };
    let (mut going, mut staying) = (Document::new(), Document::new());
    for (name, condition) in filter {
        let mut part = Document::new();
        part.insert(name.clone(), crate::memory::copy(condition)?);
        let goes = passes(&stages[index - 1], &UsedFields::of_filter(&part));
        if goes { &mut going } else { &mut staying }.extend(part);
    }
    if going.is_empty() || *moves == 0 {
        return Ok(false);
    }
    let split = !staying.is_empty();
    if split {
        stages[index] = match_stage(staying, variables)?;
    } else {
        stages.remove(index);
    }
    let used = UsedFields::of_filter(&going);
    let mut at = index - 1;
    *moves -= 1;
    while at > 0 && *moves > 0 && passes(&stages[at - 1], &used) {
        at -= 1;
        *moves -= 1;
    }
    stages.insert(at, match_stage(going, variables)?);
    Ok(split)
}

fn match_stage(filter: Document, variables: &Arc<Variables>) -> Result<Written, DocumentError> {
    let stage = Stage::Match(Arc::new(Match::from(Filter::parse_with(&filter, variables.clone())?)));
    Ok(Written { name: "$match".to_owned(), argument: Bson::Document(filter), stage })
}

/// Whether a filter that reads `used` can be moved from behind `stage` to before it.
fn passes(stage: &Written, used: &UsedFields) -> bool {
    if used.is_all() || used.touches(crate::Metadata::FIELD) {
        return false;
    }
    let untouched = |path: &str| !used.touches(path.strip_prefix('$').unwrap_or(path));
    let all_untouched = |fields: &Document| fields.keys().all(|path| untouched(path));
    let field = |name: &str| stage.argument.as_document().and_then(|fields| fields.get(name));
    match (stage.name.as_str(), &stage.argument) {
        ("$sort", _) => true,
        ("$addFields" | "$set", Bson::Document(fields)) => all_untouched(fields),
        ("$unset", Bson::String(path)) => untouched(path),
        ("$unset", Bson::Array(paths)) => paths.iter().all(|path| path.as_str().is_some_and(untouched)),
        ("$project", Bson::Document(fields)) => match included(fields) {
            Some(included) => used.top_level().is_subset(&included),
            None => all_untouched(fields),
        },
        ("$unwind", Bson::String(path)) => untouched(path),
        ("$unwind", Bson::Document(_)) => ["path", "includeArrayIndex"]
            .iter()
            .all(|name| field(name).and_then(Bson::as_str).is_none_or(untouched)),
        ("$lookup" | "$graphLookup", Bson::Document(_)) => {
            field("as").and_then(Bson::as_str).is_some_and(untouched)
        }
        _ => false,
    }
}

/// Whether the value of a projection includes the field or excludes it; `None` for an expression.
pub(super) fn flag(value: &Bson) -> Option<bool> {
    match value {
        Bson::Boolean(shown) => Some(*shown),
        value => Number::of(value).map(|_| is_true(value)),
    }
}

/// The top-level fields that an including projection returns unchanged; `None` for an excluding one.
fn included(projection: &Document) -> Option<BTreeSet<&str>> {
    let id = projection.get("_id").and_then(flag);
    let mut others =
        projection.iter().filter(|(name, value)| *name != "_id" && !is_metadata(value)).peekable();
    let excludes = match others.peek() {
        Some((_, value)) => is_exclusion(value),
        None => id == Some(false) && !projection.values().any(is_metadata),
    };
    if excludes {
        return None;
    }
    let shown = others.filter(|(_, value)| flag(value) == Some(true)).map(|(name, _)| name.as_str());
    let mut shown: BTreeSet<&str> = shown.collect();
    if id != Some(false) && (id.is_some() || !projection.contains_key("_id")) {
        shown.insert("_id");
    }
    Some(shown)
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

/// The first field of a path.
fn top_level(path: &str) -> &str {
    path.split('.').next().unwrap_or(path)
}

/// The fields that the stages read; `None` for all.
pub(super) fn needed_fields(stages: &[Written]) -> Option<BTreeSet<String>> {
    let mut used = UsedFields::default();
    for Written { name, argument, stage } in stages {
        if let Stage::Facet(facet) = stage {
            for (_, pipeline) in &facet.pipelines {
                pipeline.leading.fields.as_ref()?.iter().for_each(|path| used.add_path(path));
            }
            return used.into_paths();
        }
        match (name.as_str(), argument) {
            ("$limit" | "$skip" | "$sample", _) => {}
            ("$match", Bson::Document(filter)) => used.add_filter(filter),
            ("$sort", Bson::Document(sort)) => {
                sort.keys().for_each(|path| used.add_path(path));
                used.add_expression(argument);
            }
            ("$unwind", _) => used.add_expression(argument),
            ("$addFields" | "$set", Bson::Document(fields)) => {
                // Setting a field within another one keeps that one's other fields.
                fields.keys().for_each(|path| used.add_path(top_level(path)));
                used.add_expression(argument);
            }
            // These remove everything that they don't name.
            ("$count", _) => return used.into_paths(),
            ("$group" | "$bucket" | "$bucketAuto" | "$replaceRoot" | "$replaceWith", _) => {
                used.add_expression(argument);
                return used.into_paths();
            }
            ("$project", Bson::Document(fields)) if included(fields).is_some() => {
                for (path, value) in fields {
                    // A field computed within another one takes that one's position, whatever it contains.
                    used.add_path(if flag(value).is_some() { path } else { top_level(path) });
                }
                used.add_path("_id");
                used.add_expression(argument);
                return used.into_paths();
            }
            _ => return None,
        }
    }
    None
}
