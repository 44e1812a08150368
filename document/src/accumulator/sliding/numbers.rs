//! An ordered multiset of numbers with access by rank.

/// Limit on the numbers in a run.
const MAX_RUN: usize = 1024;

/// Sorted numbers, including equal ones, in consecutive runs. Finding a rank only scans the lengths of the runs, and an
/// insert only moves one run.
#[derive(Default)]
pub(super) struct Numbers {
    /// None is empty.
    runs: Vec<Vec<f64>>,
    len: usize,
}

impl Numbers {
    /// How many there are.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The run that contains `number`, or would; the number of runs if all are below it.
    fn run_of(&self, number: f64) -> usize {
        self.runs.partition_point(|run| run.last().is_some_and(|last| last.total_cmp(&number).is_lt()))
    }

    /// Inserts `number`.
    pub(super) fn insert(&mut self, number: f64) {
        self.len += 1;
        let place = self.run_of(number).min(self.runs.len().saturating_sub(1));
        let Some(run) = self.runs.get_mut(place) else {
            self.runs.push(vec![number]);
            return;
        };
        run.insert(place_in(run, number), number);
        if run.len() > MAX_RUN {
            let second = run.split_off(MAX_RUN / 2);
            self.runs.insert(place + 1, second);
        }
    }

    /// Removes an existing `number`.
    pub(super) fn remove(&mut self, number: f64) {
        let place = self.run_of(number);
        let Some(run) = self.runs.get_mut(place) else { return };
        self.len -= 1;
        run.remove(place_in(run, number));
        let left = run.len();
        if left == 0 {
            self.runs.remove(place);
        } else if self.runs.get(place + 1).is_some_and(|next| left + next.len() <= MAX_RUN / 2) {
            // Otherwise there could be as many runs as numbers.
            let next = self.runs.remove(place + 1);
            self.runs[place].extend(next);
        }
    }

    /// The number at this rank, from 0.
    pub(super) fn get(&self, mut place: usize) -> Option<f64> {
        for run in &self.runs {
            match run.get(place) {
                Some(number) => return Some(*number),
                None => place -= run.len(),
            }
        }
        None
    }

    /// Their approximate memory in bytes.
    pub(super) fn held(&self) -> usize {
        self.len * size_of::<f64>() + self.runs.len() * size_of::<Vec<f64>>()
    }
}

fn place_in(run: &[f64], number: f64) -> usize {
    run.partition_point(|known| known.total_cmp(&number).is_lt())
}

#[cfg(test)]
mod tests {
    use rand::RngExt;

    use super::*;
    use coffer_testkit::seeded;

    #[test]
    fn numbers_are_found_by_their_place() {
        let mut random = seeded();
        let mut numbers = Numbers::default();
        let mut expected = Vec::new();
        for step in 0..30_000 {
            // First many, then few again.
            if step < 20_000 || expected.is_empty() {
                let number = f64::from(random.random_range(-5_000..5_000)) / 2.0;
                numbers.insert(number);
                expected.insert(place_in(&expected, number), number);
            } else {
                numbers.remove(expected.remove(random.random_range(0..expected.len())));
            }
            if step % 500 == 0 {
                let found: Vec<f64> = (0..numbers.len()).filter_map(|place| numbers.get(place)).collect();
                assert_eq!(found, expected);
            }
            assert_eq!(numbers.get(expected.len()), None);
            assert!(
                numbers.runs.len() <= 1 + expected.len() * 4 / MAX_RUN * 2,
                "{} runs",
                numbers.runs.len()
            );
        }
    }
}
