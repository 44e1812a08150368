//! Selects the documents of a command, within limits.
//!
//! A command must neither block other writes for long nor create an unbounded effect. Therefore it examines a limited
//! window, and its result says where the next one continues.
//!
//! Invariant: a write of many documents changes one that matches from its start to its end exactly once. So it follows an index
//! only while nothing else can change that, and otherwise a [worklist](super::worklist).

mod record_order;
mod selected;

use bson::Document;
use coffer_document::ErrorCode;
use coffer_document::{
    Direction, DocumentError, Excerpt, Filter, Hint, Match, Metadata, Plan, PlanRequest, ReadCollection as _,
    Sort, SortKey,
};
use coffer_keyring::planted;
use coffer_proto::internal::v1::{CollectionRecord, IndexReference, ScanPosition, ScanWindow};

pub use self::selected::Selected;
use super::{
    Evaluation, Evaluator, Worklist, position, prescan,
    window::{Pause, Window, max_documents},
    worklist::has_entries,
};
use crate::Feature;
use crate::Features;
use crate::{
    engine::state::{Cancel, CollectionReader, Effort, State, read_sort},
    error::StorageError,
    instance::{CollectionCatalog, CollectionId, Index},
    raft_types::wire::WireError,
};

/// How many candidates a sort over several windows keeps, in case the first ones are deleted before the end. If all
/// are, the search starts again.
const FIRST_DOCUMENTS: usize = 16;

/// The cells and documents that the search for the nearest match reads, before windows take over.
const NEAREST_STEPS: usize = 2048;

/// What a command searches for.
#[derive(Clone)]
pub struct Selection {
    /// The filter.
    pub filter: Filter,
    /// The sort order that selects one of several matches.
    pub sort: Option<Sort>,
    /// Whether that is the order of its `$near`.
    takes_nearest: bool,
    /// The index that the caller requests.
    pub hint: Option<Hint>,
    /// Whether it takes all.
    pub multi: bool,
    /// How far it may look.
    pub window: ScanWindow,
    /// The fields of a match that the command needs; `None` for all.
    pub excerpt: Option<Excerpt>,
}

impl Selection {
    /// Parses the parts of a command.
    ///
    /// # Errors
    /// Those of the sort and of the hint.
    pub fn new(
        filter: Filter,
        sort: &[u8],
        hint: Option<&IndexReference>,
        multi: bool,
        window: Option<&ScanWindow>,
    ) -> Result<Self, DocumentError> {
        let mut hint = hint.map(parse_hint).transpose()?.flatten();
        let sort = match sort.is_empty() || multi {
            true => None,
            false => {
                let sort = coffer_document::decode_document(sort)?;
                let parsed = read_sort(&sort, filter.variables(), &mut hint)?;
                filter.check_metadata(Metadata::used_by(&sort)).map(|()| parsed)?
            }
        };
        let takes_nearest = sort.is_none() && !multi && filter.orders_by_distance();
        let sort = if takes_nearest { Some(Sort::by_distance()) } else { sort };
        Ok(Self {
            filter: filter.with_expressions_last(),
            sort,
            takes_nearest,
            hint,
            multi,
            window: window.cloned().unwrap_or_default(),
            excerpt: None,
        })
    }

    fn sort_key(&self, sort: &Sort, document: &Document) -> SortKey {
        sort.key_with(document, self.filter.metadata_of(document).as_ref())
    }
}

fn parse_hint(hint: &IndexReference) -> Result<Option<Hint>, DocumentError> {
    if hint.key_pattern.is_empty() {
        return Ok(Some(Hint::Name(hint.name.clone())));
    }
    Hint::parse(&coffer_document::decode_document(&hint.key_pattern)?.into())
}

/// How the search of a command is explained.
pub struct DryRun<'a> {
    /// The paths that it changes: see [`WriteTarget::take`].
    pub changes: Option<&'a dyn Fn(&str) -> bool>,
    /// Whether it is executed.
    pub runs: bool,
    /// Ends it.
    pub cancel: &'a Cancel,
}

/// The collection in which a command searches.
pub struct WriteTarget<'a> {
    state: &'a State,
    record: &'a CollectionRecord,
    /// Those of the command.
    features: Features,
    /// Whether plans are chosen by trial.
    tries: bool,
    evaluator: Evaluator,
    worklist: Option<&'a Worklist>,
}

/// How a window has ended.
pub enum WindowEnd {
    /// The next one starts at this position; there is none if it is empty.
    Next(Vec<u8>),
    /// Its changes must be undone: the command needs several windows, and starts again at this position.
    Restart(Vec<u8>),
}

impl<'a> WriteTarget<'a> {
    pub fn new(evaluation: &Evaluation<'a>, record: &'a CollectionRecord) -> Self {
        let Evaluation { state, features, evaluator, worklist, .. } = *evaluation;
        Self { state, record, features, evaluator, worklist, tries: evaluator != Evaluator::Members }
    }

    /// See [`Filter::for_indexes`], which a selection needs before it is searched.
    pub fn bound(&self, filter: &Filter) -> Result<Filter, DocumentError> {
        filter.for_indexes(self.state.catalog().collection(CollectionId(self.record.id)).ready_specs())
    }

    /// The nearest match, if a short search finds it.
    fn nearest(
        &self,
        wanted: &Selection,
        view: &CollectionReader<'_>,
    ) -> Result<Option<Match>, StorageError> {
        let request = PlanRequest {
            ranks: true,
            hint: wanted.hint.as_ref(),
            ..PlanRequest::new(&wanted.filter, self.record.documents)
        };
        let (Some(mut nearest), candidates) = (view.agreed_plan(&request)?.nearest(), view.candidates())
        else {
            return Ok(None);
        };
        (0..NEAREST_STEPS).find_map(|_| nearest.step(view, &candidates).transpose()).transpose()
    }

    /// Passes the documents selected by `wanted` to `take`, which returns the number of written bytes: all in the
    /// window, or one.
    ///
    /// `changes` says whether taking a document may change a path; `None` if taken documents are deleted. A command
    /// that changes many documents never follows an index on changed fields, because it could find a document again.
    ///
    /// # Errors
    /// Those of `take` and of the filter's expressions; earlier changes remain. `BadValue` for a hint without an index;
    /// `QueryPlanKilled` if the index of an earlier window was dropped.
    pub fn take(
        &self,
        wanted: &Selection,
        changes: Option<&dyn Fn(&str) -> bool>,
        mut take: impl FnMut(Selected<'_>) -> Result<usize, StorageError>,
    ) -> Result<WindowEnd, StorageError> {
        let id = CollectionId(self.record.id);
        let catalog = self.state.catalog().collection(id);
        let mut begun = position::decode(&wanted.window.after)?;
        match &begun {
            Some(position) if position.in_record_order && self.tries && wanted.multi => {
                return self.take_in_record_order(wanted, &catalog, position.scans.first(), None, &mut take);
            }
            Some(_) => {}
            None => {
                if let Some(plan) = self.plan_for_worklist(wanted, &catalog, changes)? {
                    self.with_all_indexes(&catalog).count_usage(&plan);
                    return self.take_in_record_order(wanted, &catalog, None, Some(plan), &mut take);
                }
            }
        }
        let usable = |path: &str| !(wanted.multi && changes.is_some_and(|changes| changes(path)));
        let indexes = usable_indexes(&catalog, &usable, begun.as_ref());
        let hint = hint(wanted, &catalog, &indexes, begun.as_ref());
        let view = CollectionReader::new(self.state, self.record, indexes);
        if wanted.takes_nearest
            && begun.is_none()
            && let Some(found) = self.nearest(wanted, &view)?
        {
            return take(Selected::whole(found.id, found.document)).map(|_| WindowEnd::Next(Vec::new()));
        }
        let in_record_order = begun.as_ref().is_some_and(|begun| begun.in_record_order);
        let plan = self.plan(wanted, hint.as_ref(), begun.as_ref(), &view, changes.is_some())?;
        let begins_in_index = wanted.multi && begun.is_none() && plan.collection_scan().is_none();
        // Planted: other writes move a document's keys past the position of the scan.
        let must_end_at_once = self.evaluator == Evaluator::Sequencer
            && self.tries
            && begins_in_index
            && !planted!(KeyMovesBetweenWindows);
        if let Some(position) = &begun
            && !follows(&plan, &view, position)
        {
            if wanted.multi && changes.is_some() {
                return Err(other_way().into());
            }
            // Nothing was taken, or it no longer exists: restarting the search is safe.
            begun = None;
        }
        if begun.is_none() && !in_record_order {
            view.count_usage(&plan);
        }
        let most = u64::from(max_documents(&wanted.window));
        if must_end_at_once && self.record.documents >= most && has_entries(&view, &plan, most)? {
            return self.take_in_record_order(wanted, &catalog, None, None, &mut take);
        }
        let begun = ScanPosition { in_record_order, ..begun.unwrap_or_default() };
        let next = self.take_window(wanted, &view, &plan, begun, &mut take)?;
        Ok(match must_end_at_once && !next.is_empty() {
            true => WindowEnd::Restart(position::at_record(Vec::new())),
            false => WindowEnd::Next(next),
        })
    }

    /// Runs `plan` for one window from the position `begun`. Returns where the next one starts, if there are more.
    fn take_window(
        &self,
        wanted: &Selection,
        view: &CollectionReader<'_>,
        plan: &Plan,
        begun: ScanPosition,
        take: &mut dyn FnMut(Selected<'_>) -> Result<usize, StorageError>,
    ) -> Result<Vec<u8>, StorageError> {
        let ScanPosition { scans: mut places, first: best, in_record_order, .. } = begun;
        let mut first = FirstDocuments::default();
        let sort = wanted.sort.as_ref().filter(|_| plan.needs_sort());
        if let Some(sort) = sort {
            for id in &best {
                if let Some(document) = view.get(id)?
                    && wanted.filter.matches(&document)?
                {
                    first.offer(wanted.sort_key(sort, &document), id.to_vec());
                }
            }
            if first.0.is_empty() && !best.is_empty() {
                places.clear();
            }
        }
        if let (Evaluator::Prescan, None, Some(scan), [from]) =
            (self.evaluator, sort, plan.collection_scan(), &places[..])
            && let Some(place) = prescan::next_place(self.state, self.record, scan, &wanted.filter, from)?
        {
            return Ok(position::encode(&ScanPosition {
                scans: vec![place],
                in_record_order,
                ..ScanPosition::default()
            }));
        }
        let mut window = Window::new(view, plan, &places, &wanted.window, wanted.filter.conditions());
        // Matches are then tested twice, which would move the ends of windows in older logs.
        if self.features.has(Feature::Effects) && plan.collection_scan().is_some() && plan.needs_filter() {
            window.test_in_place(&wanted.filter);
        }
        // On encoded documents, filters count other steps than older logs did, and expressions none that end a window.
        let may_stay_encoded = self.evaluator != Evaluator::Members && wanted.filter.tests_only_fields();
        let excerpt = wanted.excerpt.as_ref().filter(|_| may_stay_encoded && sort.is_none());
        window.decodes = excerpt.is_none();
        let candidates = view.candidates();
        for found in plan.matches(&window, &wanted.filter, &candidates) {
            match found.and_then(|found| Ok(Selected::new(found, excerpt)?)) {
                Ok(found) => match sort {
                    Some(sort) => first.offer(wanted.sort_key(sort, &found.fields), found.id),
                    None => {
                        window.spend(take(found)?);
                        // One match is all that a prescan looks for.
                        if !wanted.multi || self.evaluator == Evaluator::Prescan {
                            return Ok(Vec::new());
                        }
                    }
                },
                Err(Pause::WindowEnds) => {
                    // Only scans merged for a sort read ahead.
                    let again = plan.is_merged();
                    let first = first.0.into_iter().map(|(_, id)| id.into()).collect();
                    return Ok(position::encode(&ScanPosition {
                        first,
                        ranges: checksum(plan),
                        in_record_order,
                        ..window.position(again)
                    }));
                }
                Err(Pause::Failed(error)) => return Err(self.not_of_the_request(error)),
            }
        }
        if let Some((_, id)) = first.0.into_iter().next() {
            let document = view.document(&id)?;
            take(Selected::whole(id, document))?;
        }
        Ok(Vec::new())
    }

    /// The stages of the plan with which a command starts. With [`DryRun::runs`], the search is executed: the documents
    /// go to `seen`, and the numbers of examined index entries and documents are returned.
    ///
    /// # Errors
    /// As [`WriteTarget::take`]; the call was cancelled.
    pub fn explain(
        &self,
        wanted: &Selection,
        dry_run: &DryRun<'_>,
        seen: &mut dyn FnMut(Match) -> Result<(), StorageError>,
    ) -> Result<(Document, u64, u64), StorageError> {
        let wanted = &Selection { filter: self.bound(&wanted.filter)?, ..wanted.clone() };
        let id = CollectionId(self.record.id);
        let catalog = self.state.catalog().collection(id);
        let usable = |path: &str| !(wanted.multi && dry_run.changes.is_some_and(|changes| changes(path)));
        let indexes = usable_indexes(&catalog, &usable, None);
        let hint = hint(wanted, &catalog, &indexes, None);
        let view = CollectionReader::new(self.state, self.record, indexes).cancelled_by(dry_run.cancel);
        let (plan, view) = match self.plan_for_worklist(wanted, &catalog, dry_run.changes)? {
            Some(plan) => (plan, self.with_all_indexes(&catalog).cancelled_by(dry_run.cancel)),
            None => (self.plan(wanted, hint.as_ref(), None, &view, dry_run.changes.is_some())?, view),
        };
        let candidates = view.candidates();
        let request = PlanRequest {
            sort: wanted.sort.as_ref(),
            ..PlanRequest::new(&wanted.filter, self.record.documents)
        };
        let tree = plan.explain(&request, &candidates, &Document::new(), &Document::new());
        let mut matches = plan.matches(&view, &wanted.filter, &candidates);
        let mut first: Option<(SortKey, Match)> = None;
        while dry_run.runs
            && let Some(found) = matches.next().transpose()?
        {
            match wanted.sort.as_ref().filter(|_| plan.needs_sort()) {
                Some(sort) => {
                    let key = wanted.sort_key(sort, &found.document);
                    if first.as_ref().is_none_or(|(least, _)| key < *least) {
                        first = Some((key, found));
                    }
                }
                None => {
                    seen(found)?;
                    if !wanted.multi {
                        break;
                    }
                }
            }
        }
        let keys = matches.keys_examined();
        let documents = matches.documents_examined();
        first.map_or(Ok(()), |(_, found)| seen(found))?;
        Ok((tree, keys, documents))
    }

    fn plan(
        &self,
        wanted: &Selection,
        hint: Option<&Hint>,
        begun: Option<&ScanPosition>,
        view: &CollectionReader<'_>,
        updates: bool,
    ) -> Result<Plan, StorageError> {
        let request = PlanRequest {
            sort: wanted.sort.as_ref(),
            hint,
            limit: (!wanted.multi).then_some(1),
            // A single scan in the first window stays one.
            one_scan: begun.is_some_and(|position| position.scans.len() == 1),
            ..PlanRequest::new(&wanted.filter, self.record.documents)
        };
        match begun {
            None if self.tries => {
                let effort = if updates && wanted.multi { Effort::Repeatable } else { Effort::Write };
                view.best_plan(&request, effort).map(|(plan, _)| plan)
            }
            Some(position) if self.tries => {
                let same = view.plans(&request)?.into_iter().find(|plan| follows(plan, view, position));
                same.map_or_else(|| view.agreed_plan(&request), Ok)
            }
            _ => view.agreed_plan(&request),
        }
    }

    /// An unreadable entry is corrupted: that is an error of this member, whose result must not differ from the
    /// others'.
    fn not_of_the_request(&self, error: StorageError) -> StorageError {
        match error {
            StorageError::Document(error) if error.code == ErrorCode::InvalidBSON => {
                self.state.instance.record(WireError::refused("a document or an index entry", &error))
            }
            other => other,
        }
    }
}

/// The planner's constraints. Later windows continue the plan of the first.
fn hint(
    wanted: &Selection,
    catalog: &CollectionCatalog,
    usable: &[&Index],
    begun: Option<&ScanPosition>,
) -> Option<Hint> {
    if let Some(position) = begun {
        if position.in_record_order {
            return Some(Hint::Natural(Direction::Forward));
        }
        // The position alone doesn't define the direction of the scan.
        if let Some(Hint::Natural(_)) = &wanted.hint {
            return wanted.hint.clone();
        }
        // Naming the index of several scans would also allow a full scan of it.
        if let [scan] = &position.scans[..] {
            let [only] = usable else { return None };
            return (scan.index_id == only.id.0).then(|| Hint::Name(only.spec.name().to_owned()));
        }
    }
    let hint = wanted.hint.as_ref()?;
    let answers = |index: &Index| match hint {
        Hint::Name(name) => index.spec.name() == name,
        Hint::Keys(keys) => index.spec.has_keys(keys),
        Hint::Natural(_) | Hint::Range(_) => false,
    };
    // If this command can't use an existing index, another one is used: the documents are the same.
    let is_there = catalog.indexes.iter().any(|index| is_shown(index) && answers(index));
    let gives_way = is_there && !usable.iter().any(|index| answers(index));
    (!gives_way).then(|| hint.clone())
}

/// Whether plans may use the index at all.
fn is_shown(index: &Index) -> bool {
    index.is_ready() && !index.spec.is_hidden()
}

/// Whether all its fields are `usable`. No update changes an `_id`.
fn has_only(index: &Index, usable: &dyn Fn(&str) -> bool) -> bool {
    index.spec.is_id_index()
        || index.spec.paths().map_or_else(|| usable(""), |paths| paths.into_iter().all(usable))
}

/// The indexes available to a plan: ready and visible, with only `usable` fields, and in later windows only those that
/// the first one used.
fn usable_indexes<'c>(
    catalog: &'c CollectionCatalog,
    usable: &dyn Fn(&str) -> bool,
    begun: Option<&ScanPosition>,
) -> Vec<&'c Index> {
    let is_usable = |index: &&Index| {
        is_shown(index)
            && has_only(index, usable)
            && begun.is_none_or(|position| position.scans.iter().any(|scan| scan.index_id == index.id.0))
    };
    catalog.indexes.iter().map(|index| &**index).filter(is_usable).collect()
}

/// Whether a plan has the scans of a position.
fn follows(plan: &Plan, view: &CollectionReader<'_>, position: &ScanPosition) -> bool {
    let ids = plan.scans().iter().map(|scan| view.index_id(scan.source));
    ids.eq(position.scans.iter().map(|place| place.index_id)) && position.ranges == checksum(plan)
}

/// Distinguishes the ranges of several scans from others of the same indexes.
fn checksum(plan: &Plan) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    if plan.scans().len() < 2 {
        return 0;
    }
    for scan in plan.scans() {
        // They decide in which scan a document counts.
        if scan.has_jumps() {
            hasher.update(b"jumps");
        }
        hasher.update(&(scan.ranges.len() as u64).to_be_bytes());
        for bound in scan.ranges.iter().flat_map(|range| [&range.lower, &range.upper]) {
            hasher.update(&(bound.len() as u64).to_be_bytes());
            hasher.update(bound);
        }
    }
    hasher.finalize()
}

fn other_way() -> DocumentError {
    DocumentError::new(
        ErrorCode::QueryPlanKilled,
        "an index used by the command was dropped while it ran, or another one would be better now: earlier changes \
         remain; send the command again for the rest",
    )
}

/// The first documents in sort order, by their encoded `_id`s.
#[derive(Default)]
struct FirstDocuments(Vec<(SortKey, Vec<u8>)>);

impl FirstDocuments {
    fn offer(&mut self, key: SortKey, id: Vec<u8>) {
        if self.0.iter().any(|(_, known)| *known == id) {
            return;
        }
        // Equal ones keep the order in which they were found.
        let place = self.0.partition_point(|(known, _)| *known <= key);
        self.0.insert(place, (key, id));
        self.0.truncate(FIRST_DOCUMENTS);
    }
}
