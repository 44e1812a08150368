//! The rules that move stages. Each looks at one stage and those next to it.

use std::sync::Arc;

use bson::{Bson, Document, doc};

use super::origin::{origin, origin_of_path};
use crate::{
    DocumentError, Variables, memory,
    path::UsedFields,
    pipeline::{
        parse::Written,
        stages::{Scope, Stage},
    },
};

/// Limit on the moves of stages in one pipeline, so that optimizing a long one takes bounded time.
const MAX_MOVES: usize = 10_000;

/// A sort that keeps more rows stays where it is: earlier, its rows can be larger.
const MAX_MOVED_SORT: u64 = 10_000;

/// Rewrites the stages for the one at an index, which is not the first. Returns the first index that has changed.
type Rule = fn(&mut Vec<Written>, usize, &Arc<Variables>) -> Result<Option<usize>, DocumentError>;

const RULES: [Rule; 5] = [drop_empty_filter, filter_ahead, limit_ahead, sort_ahead, sort_into_union];

/// Applies the rules until none fits, and tells each sort how many rows are needed, and each unwind which.
pub(in crate::pipeline) fn reorder(
    stages: &mut Vec<Written>,
    variables: &Arc<Variables>,
) -> Result<(), DocumentError> {
    let mut moves = 0;
    let mut at = 1;
    while at < stages.len() && moves < MAX_MOVES {
        memory::check()?;
        let changed = RULES.iter().find_map(|rule| rule(stages, at, variables).transpose()).transpose()?;
        moves += usize::from(changed.is_some());
        // A limit can have arrived behind a sort and a skip.
        at = changed.map_or(at + 1, |first| first.saturating_sub(2).max(1));
    }
    for at in 0..stages.len() {
        let rows = first_rows(&stages[at + 1..]);
        if let Stage::Sort(_, wanted) = &mut stages[at].stage {
            *wanted = rows;
        }
        if let [Written { stage: Stage::Unwind(unwind), .. }, Written { stage: Stage::Match(next), .. }, ..] =
            &mut stages[at..]
        {
            Arc::make_mut(unwind).precede(next.filter());
        }
    }
    Ok(())
}

/// How many of the first rows the stages need; `None` for all.
pub(in crate::pipeline) fn first_rows(stages: &[Written]) -> Option<u64> {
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

/// A filter without conditions goes, so that it holds up no other rule. A find of all rows of a view has one.
#[expect(clippy::unnecessary_wraps, reason = "all rules have one signature")]
fn drop_empty_filter(
    stages: &mut Vec<Written>,
    at: usize,
    _: &Arc<Variables>,
) -> Result<Option<usize>, DocumentError> {
    let Written { stage: Stage::Match(_), argument, .. } = &stages[at] else { return Ok(None) };
    if !argument.as_document().is_some_and(Document::is_empty) {
        return Ok(None);
    }
    stages.remove(at);
    Ok(Some(at))
}

/// A condition goes ahead of a stage that keeps or renames its fields, and into both sides of a union. An `$expr` passes no
/// other filter, which may guard it against an error.
fn filter_ahead(
    stages: &mut Vec<Written>,
    at: usize,
    variables: &Arc<Variables>,
) -> Result<Option<usize>, DocumentError> {
    let argument = stages[at].argument.clone();
    let (Stage::Match(_), Bson::Document(filter)) = (&stages[at].stage, &*argument) else { return Ok(None) };
    let target = stages[..at].iter().rposition(|earlier| !matches!(earlier.stage, Stage::Match(_)));
    let Some(target) = target.filter(|target| lets_filters_pass(&stages[*target].stage)) else {
        return Ok(None);
    };
    let passed = &stages[target];
    let mut going = Vec::new();
    let mut staying = Vec::new();
    let mut is_renamed = false;
    for (name, condition) in conditions(filter) {
        let used = UsedFields::of_condition(name, condition);
        let earlier_name = match name.starts_with('$') {
            false => origin_of_path(passed, name),
            // The store tests its filter before a document has metadata.
            true if used.has_metadata() => None,
            true if used.is_all() || used.has_expression() && target + 1 < at => None,
            true => used
                .top_level()
                .iter()
                .all(|field| origin(passed, field) == Some(field))
                .then(|| name.clone()),
        };
        is_renamed |= earlier_name.as_ref().is_some_and(|earlier| earlier != name);
        match earlier_name {
            Some(name) => going.push((name, condition)),
            None => staying.push((name.clone(), condition)),
        }
    }
    if going.is_empty() {
        return Ok(None);
    }
    let (moved, rest) = match (staying.is_empty(), is_renamed) {
        (true, false) => (Some(stages[at].clone()), None),
        (true, true) => (match_stage(going, variables), None),
        (false, _) => match_stage(going, variables).zip(match_stage(staying, variables)).unzip(),
    };
    let Some(moved) = moved else { return Ok(None) };
    stages.splice(at..=at, rest);
    extend_union(&mut stages[target], std::slice::from_ref(&moved), variables)?;
    stages.insert(target, moved);
    Ok(Some(target))
}

/// A limit, a skip or a sample goes ahead of a stage that has one row for each row.
#[expect(clippy::ptr_arg, reason = "all rules have one signature")]
fn limit_ahead(
    stages: &mut Vec<Written>,
    at: usize,
    _: &Arc<Variables>,
) -> Result<Option<usize>, DocumentError> {
    let selects =
        matches!(stages[at].stage, Stage::Limit(_) | Stage::Skip(_) | Stage::Sample(..=MAX_MOVED_SORT, _));
    if !selects || !is_one_to_one(&stages[at - 1].stage) {
        return Ok(None);
    }
    stages.swap(at - 1, at);
    Ok(Some(at - 1))
}

/// A sort with a limit goes ahead of such a stage, if that keeps or renames its fields. The limit follows by its own rule.
#[expect(clippy::ptr_arg, reason = "all rules have one signature")]
fn sort_ahead(
    stages: &mut Vec<Written>,
    at: usize,
    variables: &Arc<Variables>,
) -> Result<Option<usize>, DocumentError> {
    let passed = &stages[at - 1];
    let Some((sort, _)) = limited_sort(&stages[at..]).filter(|_| is_one_to_one(&passed.stage)) else {
        return Ok(None);
    };
    let earlier =
        sort.iter().map(|(path, direction)| Some((origin_of_path(passed, path)?, direction.clone())));
    // A sort by `_id` alone has its own order of arrays.
    let is_by_id = |sort: &Document| sort.len() == 1 && sort.contains_key("_id");
    let earlier = earlier
        .collect::<Option<Document>>()
        .filter(|earlier| earlier.len() == sort.len() && is_by_id(earlier) == is_by_id(sort));
    let Some(moved) = earlier.and_then(|earlier| new_stage("$sort", earlier.into(), variables)) else {
        return Ok(None);
    };
    stages[at] = moved;
    stages.swap(at - 1, at);
    Ok(Some(at - 1))
}

/// A sort with a limit behind a union needs only that many first rows of each side.
fn sort_into_union(
    stages: &mut Vec<Written>,
    at: usize,
    variables: &Arc<Variables>,
) -> Result<Option<usize>, DocumentError> {
    let Some((_, rows)) = limited_sort(&stages[at..]) else { return Ok(None) };
    let Stage::UnionWith(union) = &mut stages[at - 1].stage else { return Ok(None) };
    if union.is_limited || !union.other.takes_stages() {
        return Ok(None);
    }
    Arc::make_mut(union).is_limited = true;
    let Some(limit) = new_stage("$limit", crate::int_or_long(rows.cast_signed()), variables) else {
        return Ok(None);
    };
    let copies = [stages[at].clone(), limit];
    extend_union(&mut stages[at - 1], &copies, variables)?;
    stages.splice(at - 1..at - 1, copies);
    Ok(Some(at - 1))
}

fn is_one_to_one(stage: &Stage) -> bool {
    matches!(
        stage,
        Stage::Project(_)
            | Stage::AddFields(_)
            | Stage::ReplaceRoot(_)
            | Stage::Lookup(_)
            | Stage::GraphLookup(_)
    )
}

fn lets_filters_pass(stage: &Stage) -> bool {
    match stage {
        Stage::UnionWith(union) => union.other.takes_stages(),
        Stage::Sort(..) | Stage::Unwind(_) => true,
        other => is_one_to_one(other),
    }
}

/// The argument of the first stage and its number of rows, if it is a sort by fields that may move.
fn limited_sort(stages: &[Written]) -> Option<(&Document, u64)> {
    let (first, later) = stages.split_first().filter(|(first, _)| matches!(first.stage, Stage::Sort(..)))?;
    let sort = first
        .argument
        .as_document()
        .filter(|sort| sort.values().all(|order| order.as_document().is_none()))?;
    Some((sort, first_rows(later).filter(|rows| *rows <= MAX_MOVED_SORT)?))
}

/// The conditions that must all hold. An `$and` with an `$expr` stays whole, because its order can guard against an error.
fn conditions(filter: &Document) -> Vec<(&String, &Bson)> {
    let mut all = Vec::new();
    for (name, value) in filter {
        match value {
            Bson::Array(parts)
                if name == "$and" && !UsedFields::of_condition(name, value).has_expression() =>
            {
                all.extend(parts.iter().filter_map(Bson::as_document).flatten());
            }
            _ => all.push((name, value)),
        }
    }
    all
}

fn match_stage(conditions: Vec<(String, &Bson)>, variables: &Arc<Variables>) -> Option<Written> {
    let mut parts = vec![Document::new()];
    for (name, condition) in conditions {
        if parts.last()?.contains_key(&name) {
            parts.push(Document::new());
        }
        parts.last_mut()?.insert(name, memory::copy(condition).ok()?);
    }
    let filter = if parts.len() == 1 {
        parts.remove(0)
    } else {
        doc! {"$and": parts}
    };
    new_stage("$match", filter.into(), variables)
}

/// `None` if it exceeds a limit that the original has kept.
fn new_stage(name: &str, argument: Bson, variables: &Arc<Variables>) -> Option<Written> {
    let stage = Stage::parse(name, &argument, &Scope { variables, depth: 0, index: 1 }).ok()?;
    Some(Written { name: name.to_owned(), argument: Arc::new(argument), stage })
}

/// Appends stages to the pipeline of `stage`, if that is a union.
fn extend_union(
    stage: &mut Written,
    more: &[Written],
    variables: &Arc<Variables>,
) -> Result<(), DocumentError> {
    let Stage::UnionWith(union) = &mut stage.stage else { return Ok(()) };
    Arc::make_mut(union).other.extend(more, variables)?;
    // For explanations.
    let argument = Arc::make_mut(&mut stage.argument);
    if let Bson::String(collection) = argument {
        *argument = doc! {"coll": &*collection}.into();
    }
    if let Bson::Document(options) = argument
        && let Bson::Array(pipeline) = options.entry("pipeline").or_insert(Bson::Array(Vec::new()))
    {
        pipeline.extend(more.iter().map(|stage| stage.to_document().into()));
    }
    Ok(())
}
