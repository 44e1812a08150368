//! Searches for a valid order of the operations on one bank.

use std::collections::HashSet;

use super::bank::{Balances, Effect, Transfer, some_lead};
use crate::checkers::partial_order::{Interval, PartialOrder};

/// The expected balances, and those that a read returned.
type Difference = (Balances, Balances);

/// An operation on the accounts of one bank.
#[derive(Clone, Copy, Debug)]
pub(super) struct BankOperation {
    /// Place of its invocation.
    pub(super) invoked: u64,
    /// The index of its completion, `u64::MAX` if its outcome is unknown: then it is optional.
    pub(super) returned: u64,
    /// Its effect, known or possible.
    pub(super) effect: Effect,
    /// The index of the operation in the history.
    pub(super) source: usize,
}

impl Interval for BankOperation {
    fn invoked(&self) -> u64 {
        self.invoked
    }

    fn returned(&self) -> u64 {
        self.returned
    }
}

/// What a search came to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SearchResult {
    /// There is an order.
    Linearizable,
    /// There is none.
    Stuck(Stuck),
    /// The limit of steps was reached.
    GaveUp,
}

/// The end of the longest order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Stuck {
    /// The number of operations in it.
    pub(super) placed: usize,
    /// The [`BankOperation::source`] of the one that fits nowhere.
    pub(super) blocked: usize,
    /// The balances at that point.
    pub(super) balances: Balances,
}

/// Most steps to decide whether a read is still possible.
const STEPS_OF_A_READ: usize = 5_000;

/// The additional cost of a configuration, in such steps.
const STEPS_OF_A_CONFIGURATION: usize = 100;

/// One step of the current order, with the data to undo it.
#[derive(Clone, Copy, Debug)]
struct Step {
    optional: bool,
    place: usize,
    balances: Balances,
    base: usize,
}

/// Depth-first search over configurations (the operations already in the order), each visited once: Wing & Gong 1993,
/// with the cache of Lowe 2017. Two properties of accounts make it fast without missing an order:
///
/// - An operation that only reads is added as soon as it fits.
/// - A read returns all accounts, so the operations before it must add up to them: a configuration from which no set of
///   transfers leads to the next read is abandoned at once. Otherwise transfers of unknown outcome would be tried in
///   all combinations.
pub(super) struct Search {
    order: PartialOrder<BankOperation>,
    balances: Balances,
    trail: Vec<Step>,
    seen: HashSet<Box<[u32]>>,
    best: Option<Stuck>,
}

impl Search {
    /// A search over the operations on a bank with the `initial` balances.
    pub(super) fn new(operations: Vec<BankOperation>, initial: Balances) -> Self {
        Self {
            order: PartialOrder::new(operations),
            balances: initial,
            trail: Vec::new(),
            seen: HashSet::new(),
            best: None,
        }
    }

    /// Searches, for about this many steps at most.
    pub(super) fn run(mut self, most: usize) -> SearchResult {
        let mut left = most;
        // Remaining alternatives: the length of the trail before each, and the untried operations.
        let mut choices: Vec<(usize, Vec<(bool, usize)>)> = Vec::new();
        while left > 0 {
            self.put_in_observers();
            if self.order.is_whole() {
                return SearchResult::Linearizable;
            }
            let mut steps = STEPS_OF_A_READ;
            let (hopeless, wanted) = self.next_read(&mut steps);
            left = left.saturating_sub(STEPS_OF_A_CONFIGURATION + STEPS_OF_A_READ - steps);
            self.note_best(hopeless);
            if hopeless.is_none() && self.remember() {
                choices.push((self.trail.len(), self.candidates(wanted)));
            }
            loop {
                let Some((mark, rest)) = choices.last_mut() else {
                    return SearchResult::Stuck(self.best.expect("a search that ends was somewhere"));
                };
                let mark = *mark;
                let next = rest.pop();
                self.undo_to(mark);
                if let Some((optional, place)) = next {
                    self.put_in(optional, place);
                    break;
                }
                choices.pop();
            }
        }
        SearchResult::GaveUp
    }

    fn put_in_observers(&mut self) {
        loop {
            let before = self.trail.len();
            for place in self.order.window().0 {
                if self.order.required[place].effect.only_observes(&self.balances) {
                    self.put_in(false, place);
                }
            }
            if self.trail.len() == before {
                return;
            }
        }
    }

    /// The possible next operations, the best last: among optional ones, the one that alone explains the next read.
    fn candidates(&self, wanted: Option<Difference>) -> Vec<(bool, usize)> {
        let (mut required, first_return) = self.order.window();
        let possible = |operation: &BankOperation| match operation.effect {
            Effect::Moved(transfer) => transfer.is_covered(&self.balances),
            Effect::Uncovered(_) | Effect::Read(_) => false,
        };
        let mut tried = HashSet::new();
        let early = self.order.optional_left().take_while(|(_, one)| one.invoked < first_return);
        // Among equal operations, the first invoked fits wherever the others do.
        let optional = early.filter(|(_, one)| possible(one) && tried.insert(one.effect));
        let mut found: Vec<(bool, usize)> = optional.map(|(place, _)| (true, place)).collect();
        let explains = |place: usize| match (wanted, self.order.optional[place].effect) {
            (Some((due, seen)), Effect::Moved(transfer)) => transfer.applied(due) == seen,
            _ => false,
        };
        found.sort_by_key(|(_, place)| explains(*place));
        required.retain(|place| possible(&self.order.required[*place]));
        required.sort_by_key(|place| std::cmp::Reverse(self.order.required[*place].returned));
        found.extend(required.into_iter().map(|place| (false, place)));
        found
    }

    /// The read that returns next: its index and the balances expected by then, if no set of transfers leads to its
    /// result; and both these balances and the result.
    fn next_read(&self, steps: &mut usize) -> (Option<(usize, Balances)>, Option<Difference>) {
        let mut next: Option<(usize, &BankOperation, Balances)> = None;
        for (place, operation) in self.order.required_left() {
            if next.is_some_and(|(_, read, _)| read.returned < operation.invoked) {
                break;
            }
            if let Effect::Read(seen) = operation.effect
                && next.is_none_or(|(_, read, _)| operation.returned < read.returned)
            {
                next = Some((place, operation, seen));
            }
        }
        let Some((place, read, seen)) = next else { return (None, None) };
        let mut due: Balances = self.balances;
        let mut free: Vec<Transfer> = Vec::new();
        let left = self.order.required_left().chain(self.order.optional_left());
        for (_, operation) in left.filter(|(_, operation)| operation.invoked < read.returned) {
            match operation.effect {
                Effect::Moved(transfer) if operation.returned < read.invoked => due = transfer.applied(due),
                Effect::Moved(transfer) => free.push(transfer),
                Effect::Uncovered(_) | Effect::Read(_) => {}
            }
        }
        let hopeless = !some_lead(&due, &seen, &free, steps);
        (hopeless.then_some((place, due)), Some((due, seen)))
    }

    fn put_in(&mut self, optional: bool, place: usize) {
        let operation = if optional { self.order.optional[place] } else { self.order.required[place] };
        let base = self.order.put_in(optional, place);
        self.trail.push(Step { optional, place, balances: self.balances, base });
        if let Effect::Moved(transfer) = operation.effect {
            self.balances = transfer.applied(self.balances);
        }
    }

    fn undo_to(&mut self, mark: usize) {
        while self.trail.len() > mark {
            let Some(step) = self.trail.pop() else { return };
            self.balances = step.balances;
            self.order.take_out(step.optional, step.place, step.base);
        }
    }

    /// Whether this configuration is new. The balances follow from the operations in it.
    fn remember(&mut self) -> bool {
        self.seen.insert(self.order.configuration(&[]))
    }

    fn note_best(&mut self, hopeless: Option<(usize, Balances)>) {
        if self.best.as_ref().is_some_and(|best| best.placed >= self.order.placed()) {
            return;
        }
        let first = self.order.most_urgent();
        if let Some((place, balances)) = hopeless.or(first.map(|place| (place, self.balances))) {
            let blocked = self.order.required[place].source;
            self.best = Some(Stuck { placed: self.order.placed(), blocked, balances });
        }
    }
}
