//! Follows the needed fields from the last stage to the first.

use std::{mem, sync::Arc};

use bson::{Bson, Document};

use super::origin::{flag, includes};
use crate::{
    FieldSet,
    path::{UsedFields, first_name},
    pipeline::{
        parse::Written,
        stages::{Prune, Stage},
    },
};

/// The fields that `stages` need to give the `wanted` ones. Joins and unions learn which of their fields are read, and a join
/// without a pipeline goes if none is. A field is pruned behind its last reader, if a later stage would copy it.
pub(in crate::pipeline) fn narrow(stages: &mut Vec<Written>, wanted: UsedFields) -> UsedFields {
    stages.retain(|written| !matches!(written.stage, Stage::Prune(_)));
    let mut needed = wanted;
    let mut is_copied = false;
    for at in (0..stages.len()).rev() {
        match &stages[at].stage {
            Stage::Lookup(lookup) if lookup.other.is_plain() && !needed.touches(lookup.result.text()) => {
                stages.remove(at);
            }
            Stage::AddFields(_) | Stage::Match(_) if is_copied && needed.is_few() => {
                let later = needed.clone();
                needed = before(&mut stages[at], needed);
                if let Some(prune) = prune(&needed, &later) {
                    stages.insert(at + 1, prune);
                }
            }
            stage => {
                is_copied = match stage {
                    Stage::Unwind(_) | Stage::Sort(_, None) | Stage::WindowFields(_) => true,
                    Stage::Group(_) | Stage::BucketAuto(_) | Stage::Project(_) | Stage::ReplaceRoot(_) => {
                        false
                    }
                    _ => is_copied,
                };
                needed = before(&mut stages[at], needed);
            }
        }
    }
    needed
}

/// The stage that removes what is `needed`, but not `later`.
fn prune(needed: &UsedFields, later: &UsedFields) -> Option<Written> {
    let mut names = needed.top_level();
    // A late fetch and the caller need the `_id`.
    names.retain(|name| *name != "_id" && !later.touches(name));
    (!names.is_empty()).then(|| Written {
        name: "prune".to_owned(),
        argument: Arc::new(Bson::Null),
        stage: Stage::Prune(Prune(Arc::new(FieldSet::of_paths(names)))),
    })
}

/// The fields that `stages` read of their rows. Unlike [`narrow`], it takes no time for the pipelines of joins.
pub(in crate::pipeline) fn read_fields(stages: &[Written]) -> UsedFields {
    let mut used = UsedFields::default();
    for written in stages.iter().rev() {
        match written.stage {
            Stage::Lookup(_) => add_joined_by(written.argument.as_document(), &mut used),
            _ => used = before(&mut written.clone(), used),
        }
    }
    used
}

/// Adds the local fields of a `$lookup` with these `options`.
fn add_joined_by(options: Option<&Document>, used: &mut UsedFields) {
    let option = |name: &str| options?.get(name);
    option("localField").and_then(Bson::as_str).into_iter().for_each(|path| used.add_path(path));
    option("let").into_iter().for_each(|definitions| used.add_expression(definitions));
}

/// The fields that a stage needs to give the `used` ones.
fn before(written: &mut Written, mut used: UsedFields) -> UsedFields {
    let (replaced, changed): (Vec<_>, Vec<_>) =
        set_fields(written).partition(|(path, value)| is_replaced(path, value));
    if !replaced.is_empty() {
        used.replace(&replaced.into_iter().map(|(name, _)| name.as_str()).collect());
    }
    changed.into_iter().for_each(|(path, _)| used.add_path(first_name(path)));
    let Written { name, argument, stage } = written;
    let options = argument.as_document();
    let option = |name: &str| options.and_then(|options| options.get(name));
    match stage {
        Stage::Limit(_) | Stage::Skip(_) | Stage::Sample(..) | Stage::Prune(_) => {}
        Stage::Match(_) => options.into_iter().for_each(|filter| used.add_filter(filter)),
        Stage::Sort(sort, _) => used.add_sort(sort),
        Stage::Unwind(unwind) => {
            used.add_outline(unwind.path.text());
            // A field that is set takes the position of the present one, and keeps the other fields of its parents.
            unwind.index.iter().for_each(|index| used.add_path(first_name(index.text())));
        }
        Stage::AddFields(_) | Stage::WindowFields(_) | Stage::Score(_) => used.add_expression(argument),
        Stage::Project(_) => {
            if let Some(fields) = options.filter(|fields| includes(fields)) {
                used = sources(fields, &used);
                // What it computes whole comes last, whatever the row has.
                let kept =
                    fields.iter().filter(|(path, value)| flag(value).is_some() || !is_replaced(path, value));
                for (path, value) in kept.filter(|(path, _)| *path != "_id") {
                    used.add_path(if flag(value).is_some() { path } else { first_name(path) });
                    used.keep_order();
                }
                used.add_path("_id");
            }
        }
        Stage::Count(_) => used = UsedFields::default(),
        Stage::Group(_) if let ("$group", Some(fields)) = (name.as_str(), options) => {
            // All of the key decides the group.
            used.add_path("_id");
            used = sources(fields, &used);
        }
        Stage::Group(_) | Stage::BucketAuto(_) => used = UsedFields::of_expression(argument),
        Stage::ReplaceRoot(_) => {
            let inner = mem::take(&mut used);
            used.add_source(option("newRoot").filter(|_| name == "$replaceRoot").unwrap_or(argument), inner);
        }
        Stage::Facet(facet) => {
            used = UsedFields::default();
            facet.pipelines.iter().for_each(|(_, pipeline)| used.add_paths(pipeline.leading.fields.as_ref()));
        }
        Stage::Lookup(_) | Stage::GraphLookup(_) | Stage::UnionWith(_) if used.is_all() => {}
        Stage::Lookup(lookup) => {
            let joined = used.within(lookup.result.text());
            Arc::make_mut(lookup).other.narrow(joined);
            used.add_place(lookup.result.text());
            add_joined_by(options, &mut used);
        }
        Stage::GraphLookup(lookup) => {
            let mut joined = used.within(lookup.result.text());
            let own =
                ["connectFromField", "depthField"].into_iter().filter_map(|name| option(name)?.as_str());
            own.chain(["_id"]).for_each(|path| joined.add_path(first_name(path)));
            Arc::make_mut(lookup).other.narrow(joined);
            used.add_place(lookup.result.text());
            option("startWith").into_iter().for_each(|start| used.add_expression(start));
        }
        Stage::UnionWith(union) => Arc::make_mut(union).other.narrow(used.clone()),
        Stage::Redact(_) => {
            used.add_expression(argument);
            // The expression reads every level.
            used.widen();
        }
        Stage::GeoNear(_) | Stage::Densify(_) => used = UsedFields::all(),
    }
    used
}

/// The paths that `$addFields` or `$setWindowFields` sets, with their definitions; none for another stage.
pub(in crate::pipeline) fn set_fields(written: &Written) -> impl Iterator<Item = (&String, &Bson)> {
    let fields = match (&written.stage, written.argument.as_document()) {
        (Stage::AddFields(_), fields) => fields,
        (Stage::WindowFields(_), Some(options)) => options.get("output").and_then(Bson::as_document),
        _ => None,
    };
    fields.into_iter().flatten()
}

/// Whether a definition computes a top-level field, instead of something within it.
fn is_replaced(path: &str, value: &Bson) -> bool {
    !path.contains('.')
        && value.as_document().is_none_or(|inner| inner.keys().any(|name| name.starts_with('$')))
}

/// What the computed `fields` read to give the `used` parts of them.
fn sources(fields: &Document, used: &UsedFields) -> UsedFields {
    let mut read = UsedFields::default();
    for (name, value) in fields {
        let is_followed = used.is_few() && !name.contains('.');
        read.add_source(value, if is_followed { used.within(name) } else { UsedFields::all() });
    }
    read
}
