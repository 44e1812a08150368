//! `$rank`, `$denseRank` and `$documentNumber`.

use bson::Bson;

use crate::number::int_or_long;

/// How places are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ranking {
    /// Equal rows have the same rank, and the next rank counts all of them.
    WithGaps,
    /// Equal rows have the same rank, and the next rank is the next number.
    Dense,
    /// Every row has its own.
    Number,
}

/// The ranks of the current row.
#[derive(Default)]
pub(super) struct Places {
    key: Option<Vec<u8>>,
    number: i64,
    with_gaps: i64,
    dense: i64,
}

impl Places {
    /// Advances to the next row, whose sort key is `key`.
    pub(super) fn advance(&mut self, key: &[u8]) {
        self.number += 1;
        if self.key.as_deref() != Some(key) {
            self.with_gaps = self.number;
            self.dense += 1;
            key.clone_into(self.key.get_or_insert_default());
        }
    }

    /// The rank of the current row.
    pub(super) fn of(&self, ranking: Ranking) -> Bson {
        let place = match ranking {
            Ranking::WithGaps => self.with_gaps,
            Ranking::Dense => self.dense,
            Ranking::Number => self.number,
        };
        int_or_long(place)
    }
}
