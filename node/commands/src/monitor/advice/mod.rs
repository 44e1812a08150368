//! The indexes that a query lacks. Its equalities, its sort and its ranges give candidates, which are built on a sample of
//! the collection and compared there with the indexes that exist.
//!
//! Invariant: nothing is advised that the planner has not used on the sample, to examine a fraction of what it does now.

mod conditions;
mod example;
mod trial;

use std::sync::Arc;

use bson::{Document, doc};
use coffer_document::{Collation, Filter, IndexSpec, Sort, Variables, decode_document};
use coffer_keyring::DatabaseId;
use coffer_proto::v1::{AdvisedIndex, IndexAdvice};
use coffer_replica::Deadline;
use coffer_storage::{Engine, Sample};

use self::conditions::{Conditions, MAX_BRANCHES};
pub(super) use self::example::Example;
use self::trial::{Built, Estimate, Search, Trial};

/// An index is advised if it divides what a call examines by this.
pub(super) const MIN_GAIN: u64 = 5;

/// The size of a sample.
const SAMPLE_DOCUMENTS: u64 = 2000;
const SAMPLE_BYTES: usize = 4 << 20;

/// Of an index. More cost writes more than they save.
const MAX_FIELDS: usize = 5;

/// The equalities of a query that are tried, and the ranges.
const MAX_TRIED: usize = 8;

/// Unhiding an index is preferred to building one that is up to this many times better.
const HIDDEN_BONUS: u64 = 2;

/// Advises on the queries of one collection.
pub(super) struct Adviser {
    trial: Trial,
    collation: Collation,
    /// Also those that are still being built.
    visible: Vec<Built>,
    /// As they would be if they were not hidden.
    hidden: Vec<Built>,
    /// All, as they are.
    existing: Vec<IndexSpec>,
}

/// An index that a query could get.
struct Choice {
    index: Built,
    is_hidden: bool,
    estimate: Estimate,
}

impl Adviser {
    /// Draws a sample; `None` if that fails or takes too long. Blocks.
    pub(super) fn new(
        engine: &Engine,
        database: DatabaseId,
        collection: &str,
        deadline: Deadline,
    ) -> Option<Self> {
        let sample =
            engine.statistics().sample(database, collection, SAMPLE_DOCUMENTS, SAMPLE_BYTES).ok()??;
        let Sample { documents, total, collation, indexes } = sample;
        let trial = Trial::new(documents, total, deadline);
        let existing = indexes.iter().map(|(spec, _)| spec.clone()).collect();
        let mut visible = Vec::new();
        let mut hidden = Vec::new();
        for (spec, multikey) in indexes.into_iter().filter(|(spec, _)| !spec.is_text()) {
            if spec.is_hidden() {
                let mut shown = spec.to_document();
                shown.remove("hidden");
                hidden.push(trial.build(IndexSpec::parse_stored(&shown).ok()?, multikey).ok()?);
            } else {
                visible.push(trial.build(spec, multikey).ok()?);
            }
        }
        Some(Self { trial, collation, visible, hidden, existing })
    }

    /// `None` if no index is known to help. Blocks.
    pub(super) fn advise(&self, example: &Example) -> Option<IndexAdvice> {
        let filter = example.filter()?;
        let sort = example.sort()?;
        let encoded = filter.to_vec().ok()?;
        let conditions = Conditions::of(&encoded);
        if conditions.is_special {
            return None;
        }
        let search = self.search(&filter, &sort, example)?;
        let before = self.estimate(&search, &[])?;
        let mut chosen = Vec::from_iter(self.choose(&search, &conditions, &sort));
        let mut after = chosen.first().map_or(before, |choice| choice.estimate);
        if let Some(each) = self.choose_for_branches(&conditions.alternatives, &sort, example)
            && let Some(together) = self.estimate(&search, &Vec::from_iter(each.iter().map(|one| &one.index)))
            && together.examined.saturating_mul(each.len() as u64) < after.examined
        {
            (chosen, after) = (each, together);
        }
        // What ran out of time may have been the best.
        self.trial.proceed().ok()?;
        if chosen.is_empty() || after.examined.max(1).saturating_mul(MIN_GAIN) > before.examined {
            return None;
        }
        Some(IndexAdvice {
            indexes: chosen.iter().map(|choice| self.describe(choice)).collect::<Option<_>>()?,
            examined_before: before.examined,
            examined_after: after.examined,
            sampled: self.trial.sampled(),
        })
    }

    fn search(&self, filter: &Document, sort: &Document, example: &Example) -> Option<Search> {
        let variables = Arc::new(Variables::default().with_collation(self.collation.clone()));
        Some(Search {
            filter: Filter::parse_with(filter, variables).ok()?,
            sort: Sort::parse_with(sort, &self.collation).ok()?,
            limit: example.limit,
            matches: example.matches,
        })
    }

    /// With the visible indexes and `more`.
    fn estimate(&self, search: &Search, more: &[&Built]) -> Option<Estimate> {
        self.trial.estimate(search, &Vec::from_iter(self.visible.iter().chain(more.iter().copied()))).ok()
    }

    /// A new index; `None` if it can't be built, as over two arrays.
    fn try_key(&self, search: &Search, key: Document) -> Option<Choice> {
        let spec = IndexSpec::parse_in(&doc! { "key": key }, &self.collation).ok()?;
        let index = self.trial.build(spec, 0).ok()?;
        Some(Choice { estimate: self.estimate(search, &[&index])?, index, is_hidden: false })
    }

    /// The best single index: the equalities, with or without the sort, and with each range or none.
    fn choose(&self, search: &Search, conditions: &Conditions<'_>, sort: &Document) -> Option<Choice> {
        let equal = self.equalities(search, &conditions.equal);
        let mut starts = vec![equal.clone()];
        if !sort.is_empty() {
            let descends = |direction: &bson::Bson| direction.to_string().starts_with('-');
            let order = sort.iter().map(|(path, direction)| (path, if descends(direction) { -1 } else { 1 }));
            starts.push(order.fold(equal, |key, (path, direction)| extended(key, path, direction)));
        }
        let mut keys = starts.clone();
        for path in conditions.ranges.iter().take(MAX_TRIED) {
            keys.extend(starts.iter().map(|start| extended(start.clone(), path, 1)));
            // The equalities may be on another array.
            keys.push(doc! { path: 1 });
        }
        let mut tried = Vec::new();
        keys.retain(|key| {
            // Documents are equal in any order of their fields.
            let text = key.to_string();
            let is_new = !key.is_empty() && !tried.contains(&text);
            tried.push(text);
            is_new
        });
        let new = keys.into_iter().filter_map(|key| self.try_key(search, key));
        let new = new.min_by_key(|choice| (choice.estimate, choice.index.spec.key_pattern().len()));
        let hidden = self.hidden.iter().filter_map(|index| Some((self.estimate(search, &[index])?, index)));
        let hidden = hidden.min_by_key(|(estimate, _)| *estimate).filter(|(estimate, _)| {
            new.as_ref()
                .is_none_or(|new| estimate.examined <= new.estimate.examined.saturating_mul(HIDDEN_BONUS))
        });
        hidden.map(|(estimate, index)| Choice { index: index.clone(), is_hidden: true, estimate }).or(new)
    }

    /// As many of them as fit into one index, the most selective first.
    fn equalities(&self, search: &Search, paths: &[String]) -> Document {
        let alone = |path: &String| Some((self.try_key(search, doc! { path: 1 })?.estimate, path.clone()));
        let mut ranked: Vec<_> = paths.iter().take(MAX_TRIED).filter_map(alone).collect();
        ranked.sort_by_key(|(estimate, _)| *estimate);
        ranked.iter().fold(Document::new(), |key, (_, path)| {
            let longer = extended(key.clone(), path, 1);
            if key.is_empty() || self.try_key(search, longer.clone()).is_some() { longer } else { key }
        })
    }

    /// An index for each branch of an `$or` that lacks one.
    fn choose_for_branches(
        &self,
        branches: &[&[u8]],
        sort: &Document,
        example: &Example,
    ) -> Option<Vec<Choice>> {
        let mut chosen: Vec<Choice> = Vec::new();
        for branch in (branches.len() <= MAX_BRANCHES).then_some(branches)? {
            let search = self.search(&decode_document(branch).ok()?, sort, example)?;
            let before = self.estimate(&search, &Vec::from_iter(chosen.iter().map(|one| &one.index)))?;
            let best = self.choose(&search, &Conditions::of(branch), sort);
            chosen.extend(best.filter(|best| best.estimate.examined.saturating_mul(2) < before.examined));
        }
        Some(chosen).filter(|chosen| !chosen.is_empty())
    }

    /// `None` if the collection would refuse it, as with too many indexes.
    fn describe(&self, choice: &Choice) -> Option<AdvisedIndex> {
        let spec = &choice.index.spec;
        let field = |(path, direction)| format!("{}: {direction}", serde_json::json!(path));
        let key = format!("{{{}}}", Vec::from_iter(spec.key_pattern().iter().map(field)).join(", "));
        if choice.is_hidden {
            return Some(AdvisedIndex { key, name: spec.name().to_owned(), hidden: true });
        }
        // A partial or a sparse index of the same fields has its default name.
        let is_free = |name: &String| self.existing.iter().all(|other| other.name() != name);
        let mut names = [spec.name().to_owned()]
            .into_iter()
            .chain((2..).map(|number| format!("{}_v{number}", spec.name())));
        let name = names.find(is_free)?;
        let named = doc! { "key": spec.key_pattern().clone(), "name": &name };
        let is_new = IndexSpec::parse_in(&named, &self.collation).ok()?.is_new(self.existing.iter()).ok()?;
        is_new.then(|| AdvisedIndex {
            key,
            name: if name == spec.name() { String::new() } else { name },
            hidden: false,
        })
    }
}

/// `key` with another field, if it has room and lacks it.
fn extended(mut key: Document, path: &str, direction: i32) -> Document {
    if key.len() < MAX_FIELDS && !key.contains_key(path) {
        key.insert(path, direction);
    }
    key
}
