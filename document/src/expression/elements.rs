//! Iterates over a borrowed or an owned array.

use std::{borrow::Cow, slice, vec};

use bson::Bson;

/// The elements of an array: references if it is borrowed, values if it was computed, so that nothing is copied.
pub(super) enum Elements<'v> {
    Borrowed(slice::Iter<'v, Bson>),
    Owned(vec::IntoIter<Bson>),
}

impl<'v> Iterator for Elements<'v> {
    type Item = Cow<'v, Bson>;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Borrowed(elements) => elements.next().map(Cow::Borrowed),
            Self::Owned(elements) => elements.next().map(Cow::Owned),
        }
    }

    fn nth(&mut self, index: usize) -> Option<Self::Item> {
        match self {
            Self::Borrowed(elements) => elements.nth(index).map(Cow::Borrowed),
            Self::Owned(elements) => elements.nth(index).map(Cow::Owned),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match self {
            Self::Borrowed(elements) => elements.size_hint(),
            Self::Owned(elements) => elements.size_hint(),
        }
    }
}

impl DoubleEndedIterator for Elements<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        match self {
            Self::Borrowed(elements) => elements.next_back().map(Cow::Borrowed),
            Self::Owned(elements) => elements.next_back().map(Cow::Owned),
        }
    }
}

impl ExactSizeIterator for Elements<'_> {}
