//! Executes `$group`.
//!
//! Invariant: the inputs of a group are accumulated in their original order, so that the result doesn't depend on the
//! available memory. When the memory limit is reached, existing groups stay in memory; inputs of new groups, and of
//! groups that would grow, are written sorted by key. At the end both are merged.

use std::{
    collections::{
        BTreeMap,
        btree_map::{self, Entry},
    },
    iter::Peekable,
    sync::Arc,
};

use bson::{Bson, Document};

use super::{accumulation::Accumulation, group_syntax::Group, unwind::Unwind};
use crate::{
    accumulator::Packed,
    memory::copy_document,
    pipeline::{
        Host, Lent,
        context::Context,
        memory::Reservation,
        merge::Merge,
        operator::Operator,
        sink::{LentRow, Sink},
        sorter::Sorter,
    },
};

/// Memory per group in the map besides its key, its `_id` and its accumulators: pointers, and free slots of the map.
const GROUP_BYTES: usize = 64;

/// [`Group`] at work.
pub(super) struct Grouping<H: Host> {
    stage: Arc<Group>,
    /// The stage before it, whose rows are then never copied.
    unwind: Option<Arc<Unwind>>,
    held: Reservation,
    /// Whether accumulators can grow after their first input.
    grows: bool,
    state: GroupPhase<H>,
}

enum GroupPhase<H: Host> {
    /// The groups by the keys of their `_id`s, and the inputs that exceeded the memory.
    Taking(BTreeMap<Box<[u8]>, Gathered>, Option<Sorter<H>>),
    /// The remaining ones.
    Giving(Peekable<btree_map::IntoIter<Box<[u8]>, Gathered>>, Option<Merge<H>>),
    /// Between the two.
    Turning,
}

/// A group.
struct Gathered {
    id: Packed,
    values: Accumulation,
}

impl Gathered {
    /// Its approximate memory including its key, in bytes.
    fn held(&self, key: &[u8]) -> usize {
        GROUP_BYTES + key.len() + self.id.held() + self.values.held()
    }
}

impl<H: Host> Grouping<H> {
    pub(super) fn new(stage: Arc<Group>, context: &Context<H>) -> Self {
        let grows = stage.fields.iter().any(|(_, accumulator)| accumulator.grows());
        let state = GroupPhase::Taking(BTreeMap::new(), None);
        Self { stage, unwind: None, held: context.memory.reserve(), grows, state }
    }

    /// The same, which also does the work of an `$unwind` without options.
    pub(super) fn after(self, unwind: Arc<Unwind>) -> Self {
        Self { unwind: Some(unwind), ..self }
    }

    fn take_unwound(&mut self, row: &mut Document, context: &Context<H>) -> Result<(), H::Error> {
        match self.unwind.clone() {
            Some(unwind) => {
                unwind.lend(row, |row| context.host.check().and_then(|()| self.take(row, context)))
            }
            None => self.take(row, context),
        }
    }

    fn take(&mut self, row: &Document, context: &Context<H>) -> Result<(), H::Error> {
        let GroupPhase::Taking(groups, written) = &mut self.state else { return Ok(()) };
        let (fields, variables) = (&self.stage.fields, &context.variables);
        let id = self.stage.key.of(row, variables)?;
        let key = variables.collation().key(&id)?;
        if !self.grows
            && let Some(group) = groups.get_mut(key.as_slice())
        {
            return Ok(group.values.take(fields, row, variables)?);
        }
        let added = match (groups.entry(key.into_boxed_slice()), written.as_mut()) {
            (group, Some(written)) => {
                let inputs = Accumulation::inputs(fields, row, variables)?;
                return written.push(group.key(), &Accumulation::to_document(id, inputs), context);
            }
            (Entry::Occupied(mut group), None) => {
                let values = &mut group.get_mut().values;
                let before = values.held();
                values.take(fields, row, variables)?;
                values.held() as isize - before as isize
            }
            (Entry::Vacant(place), None) => {
                let mut values = Accumulation::start(fields, &id, variables)?;
                values.take(fields, row, variables)?;
                let group = Gathered { id: Packed::new(id)?, values };
                let added = group.held(place.key());
                place.insert(group);
                added as isize
            }
        };
        match usize::try_from(added) {
            Ok(added) => self.held.add(added),
            Err(_) => self.held.release(added.unsigned_abs()),
        }
        if self.held.must_spill("$group")? {
            *written = Some(Sorter::new("$group", None, context));
        }
        Ok(())
    }

    /// The group with the least key, with its written inputs.
    fn give(&mut self, context: &Context<H>) -> Result<Option<Document>, H::Error> {
        let GroupPhase::Giving(groups, written) = &mut self.state else { return Ok(None) };
        let fields = &self.stage.fields;
        let held_first = match (groups.peek(), written.as_ref().and_then(Merge::peek_key)) {
            (Some((held, _)), Some(written)) => **held <= *written,
            (held, _) => held.is_some(),
        };
        let (key, id, mut values) = if held_first && let Some((key, group)) = groups.next() {
            self.held.release(group.held(&key));
            (key, group.id.value(), group.values)
        } else {
            let first = written.as_mut().map(Merge::next_record).transpose()?.flatten();
            let Some(first) = first else { return Ok(None) };
            let (id, inputs) = Accumulation::of_document(first.document()?, fields.len());
            let mut values = Accumulation::start(fields, &id, &context.variables)?;
            values.add(inputs)?;
            (first.key().into(), id, values)
        };
        if let Some(written) = written {
            while written.peek_key() == Some(&*key)
                && let Some(next) = written.next_document()?
            {
                context.host.check()?;
                values.add(Accumulation::of_document(next, fields.len()).1)?;
            }
        }
        let mut row = Document::new();
        row.insert("_id", id);
        values.finish(fields, &mut row)?;
        Ok(Some(row))
    }
}

impl<H: Host> Sink<H> for Grouping<H> {
    fn take_lent(&mut self, row: LentRow<'_>, context: &Context<H>) -> Result<(), H::Error> {
        match row.stored {
            Lent::Encoded(bytes) => self.take_unwound(row.needed.read_mut(bytes)?, context),
            Lent::Decoded(row) if self.unwind.is_none() => self.take(row, context),
            Lent::Decoded(row) => self.take_unwound(&mut copy_document(row)?, context),
        }
    }
}

impl<H: Host> Operator<H> for Grouping<H> {
    fn push(&mut self, mut row: Document, context: &Context<H>) -> Result<Option<Document>, H::Error> {
        self.take_unwound(&mut row, context)?;
        Ok(None)
    }

    fn sink(&mut self) -> Option<&mut dyn Sink<H>> {
        Some(self)
    }

    fn end(&mut self, _: &Context<H>) -> Result<(), H::Error> {
        if let GroupPhase::Taking(groups, written) = std::mem::replace(&mut self.state, GroupPhase::Turning) {
            let written = written.map(Sorter::finish).transpose()?;
            self.state = GroupPhase::Giving(groups.into_iter().peekable(), written);
        }
        Ok(())
    }

    fn next(&mut self, context: &Context<H>) -> Result<Option<Document>, H::Error> {
        self.give(context)
    }
}

/// The `_id` of a group as a document, whose fields `n` of an accumulator can read.
pub(super) fn fields_of_id(id: &Bson) -> Document {
    id.as_document().cloned().unwrap_or_default()
}
