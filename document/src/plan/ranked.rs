//! The plans of reads with `$text` or `$near`, which must use their index.
//!
//! The entries of each term are in the order of their records. Merged, those of one document are adjacent: its score needs
//! no document, and its single appearance no memory.

use std::{cmp::Reverse, collections::BinaryHeap, sync::Arc};

use bson::{Document, doc};

use super::{
    Clause, Direction, Hint, IndexCandidate, Match, Plan, PlanRequest, Stored, access::Access,
    choice::Choice, conjunction::Conjunction, indexed::Indexed, nearest::NearPlan, ranges::ranges,
};
use crate::ErrorCode;
use crate::{DocumentError, Filter, Metadata};

/// The greatest limit for which the best scores are kept.
const MAX_BEST: u64 = 100_000;

#[derive(Clone)]
pub(super) enum Ranking {
    /// Each scan is a term. With the number of the best matches, if no others are wanted.
    Scores(Option<usize>),
    Distances(Arc<NearPlan>),
}

/// The plan for the search of the request; `None` if it has none, or only within an `$or`.
pub(super) fn plan<'c>(
    request: &PlanRequest<'_>,
    conjunction: &Conjunction<'c>,
    sources: &[Indexed<'c>],
) -> Result<Option<Plan>, DocumentError> {
    match (request.filter.has_text(), request.filter.orders_by_distance(), request.hint) {
        (true, _, Some(_)) | (_, true, Some(Hint::Natural(_))) => Err(DocumentError::bad_value(
            "$text and $near need their own index: remove the hint, or the sort by $natural",
        )),
        (true, ..) if conjunction.text.is_some() => by_scores(request, conjunction, sources).map(Some),
        (_, true, _) => by_distances(request, conjunction, sources).map(Some).ok_or_else(no_near_index),
        _ => Ok(None),
    }
}

pub(crate) fn no_near_index() -> DocumentError {
    DocumentError::new(
        ErrorCode::NoQueryExecutionPlans,
        "unable to find index for $geoNear query: create a 2dsphere index for GeoJSON or a 2d index for pairs, and filter by the fields before it",
    )
}

fn by_scores<'c>(
    request: &PlanRequest<'_>,
    conjunction: &Conjunction<'c>,
    sources: &[Indexed<'c>],
) -> Result<Plan, DocumentError> {
    let access = sources
        .iter()
        .find(|index| index.spec.text().is_some())
        .map(|index| Access::new(conjunction, *index));
    let is_usable = |access: &Access<'_>| {
        access.is_complete(conjunction)
            && access.bounds.len() == access.index.fields().len()
            && access.combinations(access.bounds.len() - 1) <= 1
    };
    let access = access.filter(is_usable).ok_or_else(|| {
        DocumentError::new(ErrorCode::NoQueryExecutionPlans, "$text can't use its index: that must not be hidden, and the filter needs one value for each field before the text, and its partial filter")
    })?;
    let terms = ranges(&access, access.bounds.len());
    let rest = request.filter.after_search();
    let rest_clause: Clause = rest.clause();
    let filters = !access.answers(&Conjunction::new(&rest_clause));
    let mut plan = Plan::new(Choice { accesses: vec![(access, None)] }, request);
    let all = plan.scans.remove(0);
    plan.scans = terms
        .into_iter()
        .map(|(fixed, ranges)| super::Scan { ranges, fixed, direction: Direction::Forward, ..all.clone() })
        .collect();
    let first = request.sort.and_then(crate::Sort::first_metadata);
    let is_best_first = first.is_some_and(|kind| kind.has_any(Metadata::TEXT_SCORE | Metadata::SCORE));
    let best = request.limit.filter(|limit| is_best_first && *limit <= MAX_BEST);
    Ok(Plan {
        merged: plan.scans.len() > 1,
        repeats: false,
        filters,
        covered: !filters && request.needed.is_some_and(<[String]>::is_empty) && !plan.sorts,
        ranking: Some((Ranking::Scores(best.map(|best| best as usize)), rest)),
        ..plan
    })
}

fn by_distances<'c>(
    request: &PlanRequest<'_>,
    conjunction: &Conjunction<'c>,
    sources: &[Indexed<'c>],
) -> Option<Plan> {
    let near = request.filter.near()?;
    let finds_nearest = request.sort.is_none_or(|sort| sort.is_empty());
    let usable = sources.iter().filter_map(|index| {
        let (path, _) = index
            .spec
            .geo_fields()
            .find(|(path, surface)| near.path.as_ref() == Some(path) && *surface == near.surface)?;
        let position = index.fields().iter().position(|field| field.path == *path)?;
        let access = Access::new(conjunction, Indexed { finds_nearest, ..*index });
        (access.is_complete(conjunction) && !access.bounds.is_empty()).then_some((access, position))
    });
    let (access, position) =
        usable.max_by_key(|(access, position)| (access.bounds.len() > *position, *position))?;
    let nearest = finds_nearest.then(|| Arc::new(NearPlan::new(near.clone(), &access, position)));
    let ranking = nearest.map(|nearest| (Ranking::Distances(nearest), request.filter.after_search()));
    Some(Plan { ranking, ..Plan::new(Choice { accesses: vec![(access, None)] }, request) })
}

/// The best scores so far, by their bits, which positive doubles order as themselves.
#[derive(Default)]
pub(super) struct BestScores(BinaryHeap<Reverse<u64>>);

impl BestScores {
    pub(super) fn beat(&self, score: f64, wanted: usize) -> bool {
        self.0.len() >= wanted && self.0.peek().is_some_and(|worst| worst.0 > score.to_bits())
    }

    pub(super) fn add(&mut self, score: f64, wanted: usize) {
        self.0.push(Reverse(score.to_bits()));
        if self.0.len() > wanted {
            self.0.pop();
        }
    }
}

impl Plan {
    /// The metadata of one of its matches. `filter` and `candidates` must be those of the request.
    ///
    /// # Errors
    /// None for a stored document.
    pub fn metadata<D: Stored>(
        &self,
        found: &mut Match<D>,
        wanted: Metadata,
        filter: &Filter,
        candidates: &[IndexCandidate<'_>],
    ) -> Result<Document, DocumentError> {
        let mut metadata = match found.rank.filter(|_| !wanted.has_any(Metadata::POINT)) {
            Some(score) if filter.has_text() => {
                (Metadata::TEXT_SCORE | Metadata::SCORE).within(wanted).with_score(score)
            }
            Some(distance) => doc! { Metadata::DISTANCE.name(): distance },
            None => filter.metadata(found.document.document()?, wanted),
        };
        if wanted.has_any(Metadata::INDEX_KEY) && !filter.has_text() {
            let key = self.returned_key(found.document.document()?, candidates)?;
            metadata.extend((!key.is_empty()).then(|| (Metadata::INDEX_KEY.name().to_owned(), key.into())));
        }
        Ok(metadata)
    }
}
