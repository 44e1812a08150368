//! Compares values without decoding the common ones.

use std::cmp::Ordering;

use bson::Bson;

use super::{EMPTY, RawValue};
use crate::{Collation, DocumentError, compare::TypeClass, number::compare_numbers};

impl RawValue<'_> {
    /// Its class, unless its type is rare.
    #[inline]
    pub(crate) fn class(self) -> Option<TypeClass> {
        Some(match self {
            Self::Missing => TypeClass::Undefined,
            Self::Null => TypeClass::Null,
            Self::Boolean(_) => TypeClass::Boolean,
            Self::Int32(_) | Self::Int64(_) | Self::Double(_) => TypeClass::Number,
            Self::Date(_) => TypeClass::DateTime,
            Self::ObjectId(_) => TypeClass::ObjectId,
            Self::Text(_) => TypeClass::String,
            Self::Document(_) | Self::Fields(_) => TypeClass::Document,
            Self::Array(_) | Self::List(_) => TypeClass::Array,
            Self::Other(..) => return None,
        })
    }

    /// The order of two common scalars of one class, of which neither is NaN; `None` for all others.
    #[inline(always)]
    pub(crate) fn compare_alike(self, other: RawValue<'_>, collation: &Collation) -> Option<Ordering> {
        match (self, other) {
            (Self::Int32(a), RawValue::Int32(b)) => Some(a.cmp(&b)),
            (Self::Int32(a), RawValue::Int64(b)) => Some(i64::from(a).cmp(&b)),
            (Self::Int64(a), RawValue::Int32(b)) => Some(a.cmp(&b.into())),
            (Self::Int64(a), RawValue::Int64(b)) | (Self::Date(a), RawValue::Date(b)) => Some(a.cmp(&b)),
            (Self::Double(a), RawValue::Double(b)) => a.partial_cmp(&b),
            (Self::Double(a), RawValue::Int32(b)) => a.partial_cmp(&b.into()),
            (Self::Int32(a), RawValue::Double(b)) => f64::from(a).partial_cmp(&b),
            (Self::Text(a), RawValue::Text(b)) if collation.is_simple() => Some(a.cmp(b)),
            (Self::Boolean(a), RawValue::Boolean(b)) => Some(a.cmp(&b)),
            (Self::ObjectId(a), RawValue::ObjectId(b)) => Some(a.cmp(&b)),
            (Self::Null, RawValue::Null) => Some(Ordering::Equal),
            _ => None,
        }
    }

    /// As [`Collation::compare`], if that needs no decoding.
    #[inline]
    pub(crate) fn compare_undecoded(self, other: RawValue<'_>, collation: &Collation) -> Option<Ordering> {
        self.compare_alike(other, collation).or_else(|| match self.number().zip(other.number()) {
            Some((a, b)) => Some(compare_numbers(a, b)),
            None => Some(self.class()?.cmp(&other.class()?)).filter(|order| order.is_ne()),
        })
    }

    /// As [`Collation::compare`].
    pub(crate) fn compare(
        self,
        other: RawValue<'_>,
        collation: &Collation,
    ) -> Result<Ordering, DocumentError> {
        match self.compare_undecoded(other, collation) {
            Some(order) => Ok(order),
            None if self.is_nested() && other.is_nested() => self.compare_members(other, collation),
            None => Ok(collation.compare(&self.shell()?, &other.shell()?)),
        }
    }

    /// The decoded value without its members, which don't matter beside another type.
    fn shell(self) -> Result<Bson, DocumentError> {
        if self.is_nested() { Self::read(self.kind(), EMPTY)? } else { self }.decode()
    }

    /// The order of two documents, or of two arrays.
    fn compare_members(self, other: RawValue<'_>, collation: &Collation) -> Result<Ordering, DocumentError> {
        let class = |value: RawValue<'_>| {
            value.class().map_or_else(|| value.decode().map(|rare| TypeClass::of(&rare)), Ok)
        };
        let mut others = other.members()?;
        for member in self.members()? {
            let (name, value) = member?;
            let Some((other_name, other)) = others.next().transpose()? else { return Ok(Ordering::Greater) };
            let order = match self.is_document() && name != other_name {
                true => class(value)?.cmp(&class(other)?).then(name.cmp(other_name)),
                false => value.compare(other, collation)?,
            };
            if order.is_ne() {
                return Ok(order);
            }
        }
        Ok(if others.next().is_some() { Ordering::Less } else { Ordering::Equal })
    }
}
