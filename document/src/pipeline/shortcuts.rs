//! First stages that need few of their documents, or none: skips, counts, and groups that look at one end.

use bson::{Bson, Document};

use super::{Host, Pipeline, execution::Feed, stages::Stage};
use crate::{GroupEnds, int_or_long};

impl Pipeline {
    /// Lets the store pass the `rows` that are only skipped or counted. Returns the number of stages that are done, and after a count
    /// its result.
    pub(super) fn pass_unread<H: Host>(
        &self,
        rows: &mut H::Rows,
    ) -> Result<(usize, Option<Feed<H>>), H::Error> {
        let stage = |index: usize| self.stages.get(index).map(|written| &written.stage);
        let (skip, skips) = match stage(0) {
            Some(Stage::Skip(skip)) => (*skip, 1),
            _ => (0, 0),
        };
        let (limit, place) = match stage(skips) {
            Some(Stage::Limit(limit)) => (*limit, skips + 1),
            _ => (u64::MAX, skips),
        };
        let Some((mut row, names)) =
            self.stages.get(place).and_then(|next| counts(&next.name, &next.argument))
        else {
            H::pass(rows, skip)?;
            return Ok((skips, None));
        };
        let count = H::pass(rows, skip.saturating_add(limit))?.saturating_sub(skip);
        row.extend(names.into_iter().map(|name| (name.clone(), int_or_long(count.cast_signed()))));
        Ok((place + 1, Some(Feed::Documents(Vec::from_iter((count > 0).then_some(row)).into_iter()))))
    }
}

/// For a stage that only counts, as the drivers' `countDocuments` does: the start of its row, and the fields with the count.
fn counts<'a>(name: &str, argument: &'a Bson) -> Option<(Document, Vec<&'a String>)> {
    let group = match (name, argument) {
        ("$count", Bson::String(field)) => return Some((Document::new(), vec![field])),
        ("$group", Bson::Document(group)) => group,
        _ => return None,
    };
    let id = group.get("_id").filter(|id| match id {
        Bson::String(text) => !text.starts_with('$'),
        other => matches!(other, Bson::Null | Bson::Int32(_) | Bson::Int64(_) | Bson::Double(_)),
    })?;
    let names = accumulators(group).map(|(field, operator, input)| {
        matches!((operator, input), ("$sum", Bson::Int32(1)) | ("$count", _)).then_some(field)
    });
    Some((bson::doc! {"_id": id}, names.collect::<Option<_>>()?))
}

/// Which documents a stage needs, if it groups by one field and has only `$first` or only `$last`.
pub(super) fn group_ends(name: &str, argument: &Bson) -> Option<GroupEnds> {
    let group = argument.as_document().filter(|_| name == "$group")?;
    // With several fields, null and a missing value are different groups, but have the same index key.
    let id = match group.get("_id")? {
        Bson::Document(fields) if fields.len() == 1 => {
            fields.iter().find(|(name, _)| !name.starts_with('$'))?.1
        }
        id => id,
    };
    let path = id.as_str()?.strip_prefix('$').filter(|path| !path.starts_with('$'))?.to_owned();
    let are_all = |end: &str| accumulators(group).all(|(_, operator, _)| operator == end);
    (are_all("$first") || are_all("$last")).then(|| GroupEnds { path, is_last: !are_all("$first") })
}

/// The fields of a valid `$group`, each with its operator and its input.
fn accumulators(group: &Document) -> impl Iterator<Item = (&String, &str, &Bson)> {
    group.iter().filter(|(field, _)| *field != "_id").filter_map(|(field, accumulator)| {
        let (operator, input) = accumulator.as_document()?.iter().next()?;
        Some((field, operator.as_str(), input))
    })
}
