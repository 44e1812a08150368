//! `$count`.

use std::collections::VecDeque;

use bson::Bson;

use super::AccumulatorState;
use crate::{DocumentError, int_or_long};

/// The number of documents.
#[derive(Default)]
pub(super) struct Count(i64);

impl AccumulatorState for Count {
    fn add(&mut self, _: Option<Bson>) -> Result<(), DocumentError> {
        self.0 += 1;
        Ok(())
    }

    fn remove(&mut self, _: &Option<Bson>, _: &VecDeque<Option<Bson>>) -> bool {
        self.0 -= 1;
        true
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        Ok(int_or_long(self.0))
    }

    fn held(&self) -> usize {
        size_of::<Self>()
    }
}
