//! Copies the fields that a read needs, so that all its later steps pass fewer.

use std::fmt;

use super::{Elements, MAX_SEARCHED_NAMES, Writer, name_bit, same_name};
use crate::{DocumentError, path::first_name};

/// Up to this many names are compared one by one.
const FEW: usize = 16;

/// After so many fields, it looks whether those that are still missing can come at all.
const WALKED: usize = 16;

/// Names of top-level fields.
#[derive(Clone)]
pub struct FieldSet {
    sorted: Vec<Box<[u8]>>,
    mask: u64,
}

impl FieldSet {
    /// The fields in which these dotted paths start.
    pub fn of_paths(paths: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let mut sorted: Vec<Box<[u8]>> =
            paths.into_iter().map(|path| first_name(path.as_ref()).as_bytes().into()).collect();
        sorted.sort_unstable();
        sorted.dedup();
        Self { mask: sorted.iter().fold(0, |mask, name| mask | name_bit(name)), sorted }
    }

    #[inline]
    pub(crate) fn contains(&self, name: &[u8]) -> bool {
        self.position(name).is_some()
    }

    #[inline(always)]
    fn position(&self, name: &[u8]) -> Option<usize> {
        if self.mask & name_bit(name) == 0 { None } else { self.search(name) }
    }

    fn search(&self, name: &[u8]) -> Option<usize> {
        match self.sorted.len() {
            ..=FEW => self.sorted.iter().position(|known| same_name(known, name)),
            _ => self.sorted.binary_search_by(|known| (**known).cmp(name)).ok(),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.sorted.len()
    }

    /// Appends a document with these fields of `document`.
    ///
    /// # Errors
    /// `InvalidBSON` if the store is corrupted; those of the request's budget.
    pub fn copy(&self, document: &[u8], out: &mut Vec<u8>) -> Result<(), DocumentError> {
        let mut elements = Elements::of(document)?;
        let mut writer = Writer::new(out);
        let mut missing = self.count();
        let mut met = 0_u64;
        let mut walked = 0_usize;
        while missing > 0
            && let Some(element) = elements.take()?
        {
            if let Some(position) = self.position(element.name) {
                writer.copy(element.whole)?;
                missing -= 1;
                met |= 1_u64.wrapping_shl(position as u32);
            }
            walked = walked.wrapping_add(1);
            if walked == WALKED && missing <= MAX_SEARCHED_NAMES {
                missing = missing.saturating_sub(self.absent(met, elements));
            }
        }
        writer.finish();
        Ok(())
    }

    /// How many names without a bit in `met` are surely not among `elements`.
    fn absent(&self, met: u64, elements: Elements<'_>) -> usize {
        let unmet = (0..u64::BITS).zip(&self.sorted).filter(|(position, _)| met >> position & 1 == 0);
        unmet.filter(|(_, name)| elements.surely_lack(name)).count()
    }
}

impl fmt::Debug for FieldSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FieldSet").field("count", &self.count()).finish_non_exhaustive()
    }
}
