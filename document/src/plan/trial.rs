//! Chooses among plans by evidence. They advance in step, always the one that would have worked least so far, and the
//! first to finish wins.
//!
//! A trial costs a fraction of its winner, because it mostly passes keys. Documents are read only where the filter decides
//! how far a plan must go, and then soon only a sample of them. A scan of a whole index for its order is judged by the pace
//! of its matches, so that a hopeless one stops early. One that will soon have its page tests every document, and its
//! execution goes on from there.

use super::{IndexCandidate, Lead, Matches, Plan, PlanRequest, ReadCollection, Source, matches::Probed};

/// What a plan pays, in steps from one key to the next: for a document of an index, one of a range of `_id`s, the start
/// of a range or a jump, and a document in a sort.
const FETCH: u64 = 8;
const PASS: u64 = 3;
const SEEK: u64 = 6;
const SORT: u64 = 2;

/// The first keys of a plan, which are all tested.
const UNSAMPLED: u64 = 64;

/// One in so many of the later ones is.
const STRIDE: u64 = 8;

/// The keys for each wanted match that the first plan passes before the others begin.
const HEAD_START: u64 = 4;

/// The pace of its matches raises a plan's cost at most so many times. If they are all just ahead, the trial errs by as much.
const MAX_OUTLOOK: u64 = 4;

/// A page that is further away is reached sooner by an execution, which has more threads.
const MAX_LEAD_KEYS: u64 = 2048;

/// The result of a trial.
#[derive(Debug, Default)]
pub struct Winner {
    /// Among the plans.
    pub place: usize,
    /// The work that its execution need not repeat.
    pub lead: Option<Lead>,
}

struct Contender<'v, V: ReadCollection> {
    plan: &'v Plan,
    matches: Matches<'v, V>,
    /// The matches after which it would stop.
    wanted: Option<u64>,
    /// Whether only those can end it early.
    reads_all: bool,
    /// Whether some documents are rejected by their index entries.
    filters_entries: bool,
    fetch: u64,
    keys: u64,
    /// Estimates of its matches and its cost so far.
    found: u64,
    cost: u64,
    lead: Option<Lead>,
}

/// The cheapest of `plans`, which are those of [`super::plans`]. None of them passes more than `max_keys`.
///
/// # Errors
///
/// Those of the store and of the filter.
pub fn best_by_trial<V: ReadCollection>(
    plans: &[Plan],
    view: &V,
    request: &PlanRequest<'_>,
    candidates: &[IndexCandidate<'_>],
    max_keys: u64,
) -> Result<Winner, V::Error> {
    let mut contenders: Vec<_> =
        plans.iter().map(|plan| Contender::new(plan, view, request, candidates)).collect();
    // If the most promising plan soon has all that is wanted, no other one is worth opening.
    if let Some(first) = contenders.first_mut()
        && let Some(wanted) = first.wanted
    {
        // Each key is a match, and opening its merged scans would be most of its work.
        if first.plan.scans.len() > 1 && first.plan.counts_by_keys() && wanted <= UNSAMPLED {
            return Ok(first.win(0));
        }
        for _ in 0..wanted.saturating_mul(HEAD_START).min(UNSAMPLED) {
            if !first.advance()? {
                break;
            }
            if first.found >= wanted {
                return Ok(first.win(0));
            }
        }
    }
    while let Some((place, next)) = contenders
        .iter_mut()
        .enumerate()
        .filter(|(_, one)| one.keys < max_keys)
        .min_by_key(|(_, one)| one.outlook())
    {
        if !next.advance()? {
            return Ok(next.win(place));
        }
    }
    Ok(Winner::default())
}

impl<'v, V: ReadCollection> Contender<'v, V> {
    fn new(
        plan: &'v Plan,
        view: &'v V,
        request: &PlanRequest<'v>,
        candidates: &'v [IndexCandidate<'v>],
    ) -> Self {
        let is_by_id = plan.scans.iter().all(|scan| scan.source == Source::Collection);
        Self {
            plan,
            matches: plan.matches(view, request.filter, candidates),
            lead: plan.fetching_scan(candidates).map(|_| Lead::default()),
            wanted: request.limit.filter(|_| !plan.sorts),
            reads_all: plan.reads_all(),
            filters_entries: plan
                .scans
                .iter()
                .any(|scan| scan.entry_filter.is_some() || scan.jumps.is_some()),
            fetch: if is_by_id { PASS } else { FETCH * u64::from(!plan.covered) },
            keys: 0,
            found: 0,
            cost: plan.scans.iter().map(|scan| SEEK * scan.ranges.len() as u64).sum(),
        }
    }

    fn win(&mut self, place: usize) -> Winner {
        Winner { place, lead: self.lead.take().filter(|lead| lead.keys > 0) }
    }

    /// Whether the pace of its matches promises all that are wanted within a lead.
    fn is_near_end(&self) -> bool {
        self.wanted.is_some_and(|wanted| self.keys.saturating_mul(wanted) <= MAX_LEAD_KEYS * self.found)
    }

    /// What it will probably cost at least.
    fn outlook(&self) -> u64 {
        let Some(wanted) = self.wanted.filter(|_| self.reads_all) else { return self.cost };
        // The next key of the sample may be a match.
        (self.cost.saturating_mul(wanted) / (self.found + STRIDE)).clamp(self.cost, self.cost * MAX_OUTLOOK)
    }

    /// Passes a key. False if the plan would have finished.
    fn advance(&mut self) -> Result<bool, V::Error> {
        if self.wanted.is_some_and(|wanted| self.found >= wanted) {
            return Ok(false);
        }
        let tests = self.filters_entries || (self.wanted.is_some() && !self.plan.counts_by_keys());
        let tests_all = tests && (self.keys < UNSAMPLED || self.is_near_end());
        let lead = self.lead.as_mut().filter(|lead| tests_all && lead.keys == self.keys && lead.has_room());
        let weight = match lead {
            Some(_) => 1,
            None if tests => sample_weight(self.keys),
            None => 0,
        };
        let read = self.matches.documents_examined();
        let Some(probed) = self.matches.probe(weight > 0, lead)? else { return Ok(false) };
        let fetched =
            if self.filters_entries { weight * (self.matches.documents_examined() - read) } else { 1 };
        self.keys += 1;
        self.found += if tests { weight * u64::from(probed == Probed::Match) } else { 1 };
        self.cost += 1 + fetched * (self.fetch + SORT * u64::from(self.plan.sorts));
        self.cost += SEEK * u64::from(probed == Probed::Jump);
        Ok(true)
    }
}

/// For how many keys the one with this number stands; 0 if it is not in the sample.
fn sample_weight(number: u64) -> u64 {
    // Multiples of the golden ratio are spread evenly, and have no period that the data could share.
    let is_drawn = number.wrapping_mul(0x9E37_79B9_7F4A_7C15) < u64::MAX / STRIDE;
    if number < UNSAMPLED { 1 } else { STRIDE * u64::from(is_drawn) }
}
