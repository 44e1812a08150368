//! Searches for a valid order of the operations on one register.

use std::collections::HashSet;

use super::register_operation::{Effect, RegisterOperation};
use crate::checkers::partial_order::PartialOrder;

/// Bounds of one search.
#[derive(Clone, Copy, Debug)]
pub(super) struct SearchBounds {
    /// Most visited configurations.
    pub(super) configurations: usize,
    /// Memory limit for visited configurations.
    pub(super) bytes: usize,
}

/// What a search came to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SearchResult {
    /// There is an order.
    Linearizable,
    /// There is none.
    Stuck(Stuck),
    /// A limit was reached; the text names it.
    GaveUp(String),
}

/// The end of the longest order. Numbers are those of [`RegisterOperation::source`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Stuck {
    /// The number of required operations in it.
    pub(super) placed: usize,
    /// The remaining operation that completed first: it fits nowhere.
    pub(super) blocked: usize,
    /// The last operation in the order that changed the register.
    pub(super) last_change: Option<usize>,
}

/// One step of the current order, with the data to undo it.
#[derive(Clone, Copy, Debug)]
struct Step {
    optional: bool,
    place: usize,
    state: u32,
    owes_observer: bool,
    base: usize,
    last_change: Option<usize>,
}

/// A remaining alternative.
#[derive(Debug)]
struct Choice {
    /// Length of the trail before it.
    mark: usize,
    /// Untried operations, the next one last.
    rest: Vec<(bool, usize)>,
}

/// Depth-first search over configurations (the operations already in the order, and the register's value), each visited
/// once: Wing & Gong 1993, with the cache of Lowe 2017 (Testing for linearizability), as in Porcupine. Three properties
/// of registers make it fast without missing an order:
///
/// - An operation that only reads is added as soon as it fits: it changes nothing, so it can't prevent others.
/// - An operation of unknown outcome is added only directly before one that reads its value: if the next operation
///   overwrites it, the order is equally valid without it.
/// - Among equal operations of unknown outcome, the first invoked is used first: it fits wherever the others do.
pub(super) struct Search<'a> {
    order: PartialOrder<&'a RegisterOperation>,
    state: u32,
    owes_observer: bool,
    last_change: Option<usize>,
    trail: Vec<Step>,
    seen: HashSet<Box<[u32]>>,
    seen_bytes: usize,
    best: Option<Stuck>,
}

impl<'a> Search<'a> {
    /// A search over the operations on a register with the value `initial`.
    pub(super) fn new(operations: &'a [RegisterOperation], initial: u32) -> Self {
        Self {
            order: PartialOrder::new(operations),
            state: initial,
            owes_observer: false,
            last_change: None,
            trail: Vec::new(),
            seen: HashSet::new(),
            seen_bytes: 0,
            best: None,
        }
    }

    /// Searches.
    pub(super) fn run(mut self, bounds: SearchBounds) -> SearchResult {
        let mut choices: Vec<Choice> = Vec::new();
        let mut looked_at = 0_usize;
        loop {
            // A new configuration.
            self.put_in_observers();
            if self.order.is_whole() {
                return SearchResult::Linearizable;
            }
            self.note_best();
            looked_at += 1;
            if looked_at > bounds.configurations {
                return SearchResult::GaveUp(format!("more than {} configurations", bounds.configurations));
            }
            if self.remember() {
                if self.seen_bytes > bounds.bytes {
                    return SearchResult::GaveUp(format!("more than {} MiB of memory", bounds.bytes >> 20));
                }
                choices.push(Choice { mark: self.trail.len(), rest: self.candidates() });
            }
            // The next one.
            loop {
                let Some(choice) = choices.last_mut() else {
                    return SearchResult::Stuck(self.best.expect("a search that ends was somewhere"));
                };
                let mark = choice.mark;
                let next = choice.rest.pop();
                self.undo_to(mark);
                if let Some((optional, place)) = next {
                    self.put_in(optional, place);
                    break;
                }
                choices.pop();
            }
        }
    }

    fn put_in_observers(&mut self) {
        loop {
            let (window, _) = self.order.window();
            let before = self.trail.len();
            for place in window {
                if self.order.required[place].effect.only_observes(self.state) {
                    self.put_in(false, place);
                }
            }
            if self.trail.len() == before {
                return;
            }
        }
    }

    /// The possible next operations, the best last.
    fn candidates(&self) -> Vec<(bool, usize)> {
        let (window, first_return) = self.order.window();
        let mut found = Vec::new();
        let mut tried = HashSet::new();
        for (place, operation) in self.order.optional_left() {
            if operation.invoked > first_return {
                break;
            }
            let Some(new) = self.change(operation.effect) else { continue };
            if tried.insert(operation.effect) && self.is_observed(new, &window, first_return, place) {
                found.push((true, place));
            }
        }
        let mut required: Vec<usize> = window;
        required.retain(|place| self.change(self.order.required[*place].effect).is_some());
        // The one with the earliest completion is tried first.
        required.sort_by_key(|place| std::cmp::Reverse(self.order.required[*place].returned));
        found.extend(required.into_iter().map(|place| (false, place)));
        found
    }

    /// The register's value after `effect`, if that can be next.
    fn change(&self, effect: Effect) -> Option<u32> {
        if self.owes_observer && !matches!(effect, Effect::Swap(..)) {
            return None;
        }
        effect.change(self.state)
    }

    /// Whether an operation could directly follow the optional one at `place`, which sets `value`, and read that.
    fn is_observed(&self, value: u32, window: &[usize], first_return: u64, place: usize) -> bool {
        let sees = |effect: Effect| match effect {
            Effect::Read(_) | Effect::Mismatch(_) => effect.only_observes(value),
            Effect::Swap(old, _) => old == value,
            Effect::Write(_) => false,
        };
        window.iter().any(|place| sees(self.order.required[*place].effect))
            || self
                .order
                .optional_left()
                .take_while(|(_, operation)| operation.invoked < first_return)
                .any(|(other, operation)| other != place && sees(operation.effect))
    }

    fn put_in(&mut self, optional: bool, place: usize) {
        let operation = if optional { self.order.optional[place] } else { self.order.required[place] };
        let state = self.state;
        let owes_observer = self.owes_observer;
        let last_change = self.last_change;
        let base = self.order.put_in(optional, place);
        self.trail.push(Step { optional, place, state, owes_observer, base, last_change });
        if let Some(new) = operation.effect.change(self.state) {
            self.state = new;
            self.last_change = Some(operation.source);
        }
        self.owes_observer = optional;
    }

    fn undo_to(&mut self, mark: usize) {
        while self.trail.len() > mark {
            let Some(step) = self.trail.pop() else { return };
            (self.state, self.owes_observer) = (step.state, step.owes_observer);
            self.last_change = step.last_change;
            self.order.take_out(step.optional, step.place, step.base);
        }
    }

    /// Whether this configuration is new.
    fn remember(&mut self) -> bool {
        let configuration = self.order.configuration(&[self.state, u32::from(self.owes_observer)]);
        let bytes = configuration.len() * 4 + 32;
        let new = self.seen.insert(configuration);
        self.seen_bytes += if new { bytes } else { 0 };
        new
    }

    fn note_best(&mut self) {
        if self.best.as_ref().is_some_and(|best| best.placed >= self.order.placed()) {
            return;
        }
        if let Some(blocked) = self.order.most_urgent() {
            self.best = Some(Stuck {
                placed: self.order.placed(),
                blocked: self.order.required[blocked].source,
                last_change: self.last_change,
            });
        }
    }
}
