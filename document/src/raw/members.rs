//! What a document or an array contains, whether it is encoded or computed.

use std::slice;

use super::{Damaged, Element, Elements, RawValue, same_name};

/// Names and values. The names of an array's elements have no meaning.
pub(crate) enum Members<'a> {
    Encoded(Elements<'a>),
    Fields(slice::Iter<'a, (&'a [u8], RawValue<'a>)>),
    List(slice::Iter<'a, RawValue<'a>>),
}

impl<'a> Iterator for Members<'a> {
    type Item = Result<(&'a [u8], RawValue<'a>), Damaged>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Encoded(elements) => match elements.take() {
                Ok(None) => None,
                Ok(Some(element)) => Some(element.read().map(|value| (element.name, value))),
                Err(damaged) => {
                    *elements = Elements(&[]);
                    Some(Err(damaged))
                }
            },
            Self::Fields(fields) => fields.next().map(|field| Ok(*field)),
            Self::List(values) => values.next().map(|value| Ok((&[][..], *value))),
        }
    }
}

/// [`Members`] without their names.
pub(crate) struct Values<'a>(Members<'a>);

impl<'a> Iterator for Values<'a> {
    type Item = Result<RawValue<'a>, Damaged>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        Some(self.0.next()?.map(|(_, value)| value))
    }
}

impl<'a> RawValue<'a> {
    /// The fields of a document or the elements of an array; none for another type.
    #[inline]
    pub(crate) fn members(self) -> Result<Members<'a>, Damaged> {
        Ok(match self {
            Self::Document(bytes) | Self::Array(bytes) => Members::Encoded(Elements::of(bytes)?),
            Self::Fields(fields) => Members::Fields(fields.iter()),
            Self::List(values) => Members::List(values.iter()),
            _ => Members::List([].iter()),
        })
    }

    #[inline]
    pub(crate) fn values(self) -> Result<Values<'a>, Damaged> {
        self.members().map(Values)
    }

    /// The values without the first `count`.
    pub(crate) fn values_from(self, count: usize) -> Result<Values<'a>, Damaged> {
        Ok(Values(match self.members()? {
            Members::Encoded(mut elements) => {
                let mut left = count;
                while left > 0 && elements.take()?.is_some() {
                    left -= 1;
                }
                Members::Encoded(elements)
            }
            Members::Fields(fields) => {
                Members::Fields(fields.as_slice().get(count..).unwrap_or_default().iter())
            }
            Members::List(values) => Members::List(values.as_slice().get(count..).unwrap_or_default().iter()),
        }))
    }

    /// The number of its members.
    pub(crate) fn length(self) -> Result<usize, Damaged> {
        Ok(match self.members()? {
            Members::Encoded(mut elements) => {
                let mut count = 0;
                while elements.take()?.is_some() {
                    count += 1;
                }
                count
            }
            Members::Fields(fields) => fields.len(),
            Members::List(values) => values.len(),
        })
    }

    /// The element of an array at this index, which can be missing.
    pub(crate) fn at(self, index: usize) -> Result<Self, Damaged> {
        self.values_from(index)?.next().unwrap_or(Ok(Self::Missing))
    }

    /// The field of a document; missing for another type.
    #[inline]
    pub(crate) fn field(self, name: &[u8]) -> Result<Self, Damaged> {
        match self {
            Self::Document(bytes) => {
                Elements::of(bytes)?.find(name)?.map_or(Ok(Self::Missing), Element::read)
            }
            Self::Fields(fields) => Ok(fields
                .iter()
                .find(|(known, _)| same_name(known, name))
                .map_or(Self::Missing, |field| field.1)),
            _ => Ok(Self::Missing),
        }
    }
}
