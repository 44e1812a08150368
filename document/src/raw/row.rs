//! An encoded document while a filter or a stage works on it.

use std::{
    borrow::Cow,
    cell::{Cell, OnceCell},
    cmp::Ordering,
};

use bson::{Bson, Document};
use bumpalo::{Bump, collections};

use super::{Damaged, Declined, Elements, InPlace, RawValue, RowBytes, same_name, write::unencodable};
use crate::{DocumentError, ErrorCode, Metadata, Variables, decode::decode_own, encode, memory};

/// The steps in place for one row. It is so far below the limits of expressions that only decoded documents meet those.
const MAX_STEPS: usize = 1 << 20;

/// The same for a [light](Row::light) row.
const MAX_LIGHT_STEPS: usize = 1 << 17;

/// A step allocates or copies about this much, so steps bound the memory too.
const BYTES_IN_STEP: usize = 16;

/// Levels of computed documents and arrays, which bound the recursion of whoever gets them.
const MAX_COMPUTED_LEVELS: usize = 32;

/// An encoded document, with the memory of the values that are computed from it.
pub(crate) struct Row<'a> {
    bytes: &'a [u8],
    /// Encoded; no bytes if it has none.
    metadata: &'a [u8],
    variables: &'a Variables,
    /// Where the last field was found. Most are asked for again, or in their order.
    position: Cell<usize>,
    arena: Bump,
    steps_left: Cell<usize>,
    is_light: bool,
    decoded: OnceCell<Box<Document>>,
}

impl<'a> Row<'a> {
    #[inline]
    pub(crate) fn new(bytes: &'a [u8], variables: &'a Variables) -> Self {
        Self {
            bytes,
            metadata: &[],
            variables,
            position: Cell::new(0),
            arena: Bump::new(),
            steps_left: Cell::new(MAX_STEPS),
            is_light: false,
            decoded: OnceCell::new(),
        }
    }

    /// For a row between two stages.
    #[inline]
    pub(crate) fn with_metadata(row: RowBytes<'a>, variables: &'a Variables) -> Self {
        Self { metadata: row.metadata(), ..Self::new(row.document(), variables) }
    }

    /// For a thread that can't wait for memory: it takes fewer steps, and is never decoded.
    #[inline]
    pub(crate) fn light(bytes: &'a [u8], variables: &'a Variables) -> Self {
        Self { steps_left: Cell::new(MAX_LIGHT_STEPS), is_light: true, ..Self::new(bytes, variables) }
    }

    /// Works on a document within it as a row of its own, on the same steps.
    pub(crate) fn within<T>(&self, bytes: &[u8], work: impl FnOnce(&Row<'_>) -> T) -> T {
        let inner = Row {
            steps_left: self.steps_left.clone(),
            is_light: self.is_light,
            metadata: self.metadata,
            ..Row::new(bytes, self.variables)
        };
        let result = work(&inner);
        self.steps_left.set(inner.steps_left());
        result
    }

    #[inline]
    pub(crate) fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    #[inline]
    pub(crate) fn variables(&self) -> &'a Variables {
        self.variables
    }

    /// The variables for evaluating its decoded document, which have its metadata.
    pub(crate) fn decoded_variables(&self) -> Result<Cow<'a, Variables>, DocumentError> {
        Ok(match self.decoded_metadata()? {
            None => Cow::Borrowed(self.variables),
            Some(metadata) => Cow::Owned(self.variables.clone().with_metadata(metadata)),
        })
    }

    /// All its metadata, if it has any.
    pub(crate) fn decoded_metadata(&self) -> Result<Option<Document>, DocumentError> {
        (!self.metadata.is_empty()).then(|| decode_own(self.metadata)).transpose()
    }

    /// Its metadata of this kind.
    pub(crate) fn metadata(&self, kind: Metadata) -> Result<RawValue<'a>, Damaged> {
        match self.metadata {
            [] => Ok(RawValue::Missing),
            metadata => RawValue::Document(metadata).field(kind.name().as_bytes()),
        }
    }

    /// The top-level field with this name.
    #[inline]
    pub(crate) fn field(&self, name: &[u8]) -> Result<RawValue<'a>, Damaged> {
        let all = Elements::of(self.bytes)?.rest();
        let position = self.position.get();
        let mut earlier = Elements(&all[..position]);
        let mut later = Elements(&all[position..]);
        // Both parts are searched in step, which the processor overlaps: each field must wait for the length of the one before.
        let (element, end) = loop {
            match later.take()? {
                Some(element) if same_name(element.name, name) => {
                    break (element, all.len() - later.rest().len());
                }
                None if earlier.rest().is_empty() => return Ok(RawValue::Missing),
                _ => {}
            }
            if let Some(element) = earlier.take()?
                && same_name(element.name, name)
            {
                break (element, position - earlier.rest().len());
            }
        };
        self.position.set(end - element.whole.len());
        element.read()
    }

    /// Fails for a light row.
    pub(crate) fn check_may_decode(&self) -> Result<(), DocumentError> {
        if self.is_light {
            return Err(DocumentError::new(
                ErrorCode::ExceededMemoryLimit,
                "this thread decodes no document",
            ));
        }
        Ok(())
    }

    /// The decoded document.
    pub(crate) fn document(&self) -> Result<&Document, DocumentError> {
        self.check_may_decode()?;
        if let Some(document) = self.decoded.get() {
            return Ok(document);
        }
        let document = Box::new(decode_own(self.bytes)?);
        Ok(self.decoded.get_or_init(|| document))
    }

    pub(crate) fn steps_left(&self) -> usize {
        self.steps_left.get()
    }

    /// Counts steps, and asks the request's budget once in 32.
    #[inline(always)]
    pub(crate) fn spend(&self, steps: usize) -> Result<(), Declined> {
        let before = self.steps_left.get();
        let left = before.checked_sub(steps).ok_or(Declined)?;
        self.steps_left.set(left);
        if (before ^ left) >= 32 { coffer_memory::check().map_err(|_| Declined) } else { Ok(()) }
    }

    #[inline]
    pub(crate) fn spend_bytes(&self, bytes: usize) -> Result<(), Declined> {
        self.spend(bytes / BYTES_IN_STEP)
    }

    /// Counts one pass over the members of `value`.
    #[inline]
    pub(crate) fn spend_pass(&self, value: RawValue<'_>) -> Result<(), Declined> {
        match value {
            RawValue::Document(bytes) | RawValue::Array(bytes) => self.spend(bytes.len() / 256),
            RawValue::Fields(fields) => self.spend(fields.len() / 8),
            _ => Ok(()),
        }
    }

    /// Counts a copy of `value`. Computed values share their parts, so that one can be far larger than what it has taken so far.
    #[inline]
    pub(crate) fn spend_copy(&self, value: RawValue<'_>) -> Result<(), Declined> {
        self.weigh(value, 1, MAX_COMPUTED_LEVELS)
    }

    /// Counts decoding `value`.
    #[inline]
    pub(crate) fn spend_decoding(&self, value: RawValue<'_>) -> Result<(), Declined> {
        self.weigh(value, 8, MAX_COMPUTED_LEVELS)
    }

    #[inline]
    fn weigh(&self, value: RawValue<'_>, factor: usize, levels: usize) -> Result<(), Declined> {
        match value {
            RawValue::Text(bytes)
            | RawValue::Document(bytes)
            | RawValue::Array(bytes)
            | RawValue::Other(_, bytes) => self.spend_bytes(bytes.len() * factor),
            RawValue::Fields(_) | RawValue::List(_) => self.weigh_members(value, factor, levels),
            _ => Ok(()),
        }
    }

    fn weigh_members(&self, value: RawValue<'_>, factor: usize, levels: usize) -> Result<(), Declined> {
        let below = levels.checked_sub(1).ok_or(Declined)?;
        for member in value.members()? {
            let (name, value) = member?;
            self.spend(factor + name.len() / BYTES_IN_STEP)?;
            self.weigh(value, factor, below)?;
        }
        Ok(())
    }

    /// The order of two values in an expression.
    #[inline]
    pub(crate) fn compare(&self, a: RawValue<'_>, b: RawValue<'_>) -> Result<Ordering, Declined> {
        if let RawValue::Text(text) = a {
            self.spend(text.len() / 256)?;
        }
        if let Some(order) = a.compare_undecoded(b, self.variables.collation()) {
            return Ok(order);
        }
        self.spend_decoding(a)?;
        self.spend_decoding(b)?;
        Ok(a.compare(b, self.variables.collation())?)
    }

    /// A list that lives as long as the row. The caller counts steps for what it adds.
    #[inline]
    pub(crate) fn list<T: Copy>(&self, capacity: usize) -> collections::Vec<'_, T> {
        collections::Vec::with_capacity_in(capacity, &self.arena)
    }

    /// A copy that lives as long as the row.
    #[inline]
    pub(crate) fn keep<T: Copy>(&self, items: &[T]) -> &[T] {
        self.arena.alloc_slice_copy(items)
    }

    /// An array of `values`, none of which is missing.
    #[inline]
    pub(crate) fn collect<'r, E>(
        &'r self,
        values: impl Iterator<Item = Result<RawValue<'r>, E>>,
    ) -> InPlace<'r>
    where
        Declined: From<E>,
    {
        let mut list = self.list(8);
        for value in values {
            self.spend(2)?;
            list.push(value?);
        }
        Ok(RawValue::List(list.into_bump_slice()))
    }

    /// A decoded value that outlives the row, such as a constant.
    #[inline]
    pub(crate) fn borrow<'r>(&'r self, value: &'r Bson) -> InPlace<'r> {
        RawValue::of_scalar(value).map_or_else(|| self.borrow_nested(value), Ok)
    }

    fn borrow_nested<'r>(&'r self, value: &'r Bson) -> InPlace<'r> {
        match value {
            Bson::Array(elements) => self.collect(elements.iter().map(|element| self.borrow(element))),
            Bson::Document(document) => {
                self.spend(3 * document.len())?;
                let mut fields = self.list(document.len());
                for (name, value) in document {
                    fields.push((name.as_bytes(), self.borrow(value)?));
                }
                Ok(RawValue::Fields(fields.into_bump_slice()))
            }
            other => {
                let value = self.encode(other)?;
                self.spend_copy(value).map(|()| value)
            }
        }
    }

    /// A copy of a decoded value.
    pub(crate) fn encode(&self, value: &Bson) -> Result<RawValue<'_>, DocumentError> {
        if let Some(fixed) = RawValue::of_fixed(value) {
            return Ok(fixed);
        }
        if let Bson::String(text) = value {
            return memory::reserve::<u8>(text.len()).map(|()| RawValue::Text(self.keep(text.as_bytes())));
        }
        let mut bytes = Vec::new();
        encode::value(&mut bytes, value).ok_or_else(unencodable)?;
        memory::reserve::<u8>(bytes.len())?;
        Ok(RawValue::read(value.element_type() as u8, self.keep(&bytes))?)
    }
}
