//! The partial order of operations that a linearizability search is building, shared by both searches.

/// The time interval of an operation.
pub(super) trait Interval {
    /// The index of its invocation.
    fn invoked(&self) -> u64;
    /// The index of its completion, `u64::MAX` if its outcome is unknown: then it is optional.
    fn returned(&self) -> u64;
}

/// Operations, and whether each is in the order. They are identified by `optional` and their index.
pub(super) struct PartialOrder<O> {
    /// Operations that must have happened, sorted by invocation.
    pub(super) required: Vec<O>,
    /// Operations with unknown outcome, sorted by invocation.
    pub(super) optional: Vec<O>,
    required_done: Vec<bool>,
    optional_done: Vec<bool>,
    /// All required operations before this one are in the order.
    base: usize,
    done: usize,
}

impl<O: Interval> PartialOrder<O> {
    pub(super) fn new(operations: impl IntoIterator<Item = O>) -> Self {
        let (mut optional, mut required): (Vec<O>, Vec<O>) =
            operations.into_iter().partition(|operation| operation.returned() == u64::MAX);
        required.sort_by_key(O::invoked);
        optional.sort_by_key(O::invoked);
        let required_done = vec![false; required.len()];
        let optional_done = vec![false; optional.len()];
        Self { required, optional, required_done, optional_done, base: 0, done: 0 }
    }

    /// Whether it contains all required operations.
    pub(super) fn is_whole(&self) -> bool {
        self.base == self.required.len()
    }

    /// The number of required operations in it.
    pub(super) fn placed(&self) -> usize {
        self.done
    }

    /// The remaining required operations, with their indexes.
    pub(super) fn required_left(&self) -> impl Iterator<Item = (usize, &O)> {
        let all = self.required.iter().enumerate().skip(self.base);
        all.filter(|(place, _)| !self.required_done[*place])
    }

    /// The remaining optional operations, with their indexes.
    pub(super) fn optional_left(&self) -> impl Iterator<Item = (usize, &O)> {
        self.optional.iter().enumerate().filter(|(place, _)| !self.optional_done[*place])
    }

    /// The required operations that could be next: those that no other remaining one precedes. Also returns the first
    /// completion among the rest.
    pub(super) fn window(&self) -> (Vec<usize>, u64) {
        let mut places = Vec::new();
        let mut first_return = u64::MAX;
        for (place, operation) in self.required_left() {
            if operation.invoked() > first_return {
                break;
            }
            first_return = first_return.min(operation.returned());
            places.push(place);
        }
        // An operation invoked before the first completion was known may still come after it.
        places.retain(|place| self.required[*place].invoked() < first_return);
        (places, first_return)
    }

    /// The remaining required operation that completed first.
    pub(super) fn most_urgent(&self) -> Option<usize> {
        let (window, first_return) = self.window();
        window.into_iter().find(|place| self.required[*place].returned() == first_return)
    }

    /// Appends an operation to the order. Returns the `base` for [`PartialOrder::take_out`].
    pub(super) fn put_in(&mut self, optional: bool, place: usize) -> usize {
        let base = self.base;
        if optional {
            self.optional_done[place] = true;
            return base;
        }
        self.required_done[place] = true;
        self.done += 1;
        while self.required_done.get(self.base) == Some(&true) {
            self.base += 1;
        }
        base
    }

    /// Undoes the last [`PartialOrder::put_in`], which returned `base`.
    pub(super) fn take_out(&mut self, optional: bool, place: usize, base: usize) {
        self.base = base;
        if optional {
            self.optional_done[place] = false;
        } else {
            self.required_done[place] = false;
            self.done -= 1;
        }
    }

    /// Identifies this configuration, together with the resulting `state`.
    pub(super) fn configuration(&self, state: &[u32]) -> Box<[u32]> {
        let number = |place: usize| u32::try_from(place).unwrap_or(u32::MAX);
        // Everything in the order after the base overlaps the operation at the base, so this is short.
        let mut key = state.to_vec();
        key.push(number(self.base));
        let done = (self.base..self.required.len()).filter(|place| self.required_done[*place]);
        key.extend(done.take(self.done - self.base).map(number));
        key.push(u32::MAX);
        let optional = self.optional_done.iter().enumerate().filter(|(_, done)| **done);
        key.extend(optional.map(|(place, _)| number(place)));
        key.into_boxed_slice()
    }
}
