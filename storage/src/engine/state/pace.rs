//! Whether an iterator should try to reach its next target by steps, before it seeks.

/// Steps from key to key that take as long as a seek.
const STEPS_IN_SEEK: u64 = 18;

/// After so many moves in a row for which steps were too slow, only every eighth move tries them.
const FAR_MOVES: u64 = 3;

/// How far the last targets were.
#[derive(Clone, Copy, Default)]
pub(super) struct Pace {
    /// The last moves that ended with a seek.
    far_moves: u64,
}

impl Pace {
    /// The keys that the next move looks at.
    pub fn steps(self) -> u64 {
        if self.far_moves < FAR_MOVES || self.far_moves.is_multiple_of(8) { STEPS_IN_SEEK } else { 1 }
    }

    pub fn note(&mut self, was_near: bool) {
        self.far_moves = if was_near { 0 } else { self.far_moves + 1 };
    }
}
