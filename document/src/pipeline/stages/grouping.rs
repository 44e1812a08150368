//! Executes `$group`.
//!
//! Invariant: the inputs of a group are accumulated in their original order, so that the result doesn't depend on the
//! available memory. When the memory limit is reached, existing groups stay in memory; inputs of new groups, and of
//! groups that would grow, are written sorted by key. At the end both are merged.

use std::{borrow::Cow, iter::Peekable, sync::Arc};

use indexmap::map::IntoIter;

use super::{accumulation::Accumulation, group_syntax::Group};
use crate::{
    DocumentError, RowBytes,
    accumulator::Packed,
    pipeline::{
        Host, KeyMap,
        context::Context,
        memory::Reservation,
        merge::Merge,
        operator::{Flow, Operator},
        sink::{Keying, Sink},
        sorter::Sorter,
    },
    raw::{RawValue, Row},
};

/// Memory per group in the map besides its key, its `_id` and its accumulators: pointers, and free slots of the map.
const GROUP_BYTES: usize = 96;

/// [`Group`] at work.
pub(super) struct Grouping<H: Host> {
    stage: Arc<Group>,
    groups: Groups<H>,
}

struct Groups<H: Host> {
    held: Reservation,
    /// Whether accumulators can grow after their first input.
    grows: bool,
    state: GroupPhase<H>,
}

enum GroupPhase<H: Host> {
    /// The groups by the keys of their `_id`s, and the inputs that exceeded the memory.
    Taking(KeyMap<Gathered>, Option<Sorter<H>>),
    /// The remaining ones.
    Giving(Peekable<IntoIter<Vec<u8>, Gathered>>, Option<Merge<H>>),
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

/// [`Group`]'s inputs from one row.
enum Inputs<'r> {
    /// With the `_id` of its group.
    Row(&'r Row<'r>, RawValue<'r>),
    Record(&'r [u8]),
}

impl<'r> Inputs<'r> {
    fn id(&self) -> Result<RawValue<'r>, DocumentError> {
        match *self {
            Self::Row(_, id) => Ok(id),
            Self::Record(record) => Accumulation::id_of(record),
        }
    }

    #[inline]
    fn add_to(&self, values: &mut Accumulation, stage: &Group) -> Result<(), DocumentError> {
        match *self {
            Self::Row(row, _) => values.take(&stage.fields, row),
            Self::Record(record) => values.take_record(record),
        }
    }

    fn record(&self, stage: &Group) -> Result<Cow<'r, [u8]>, DocumentError> {
        match *self {
            Self::Row(row, id) => {
                let mut record = Vec::with_capacity(64);
                Accumulation::record(&stage.fields, id, row, &mut record).map(|()| record.into())
            }
            Self::Record(record) => Ok(record.into()),
        }
    }
}

impl Keying for Group {
    fn write_keyed(&self, row: &Row<'_>, out: &mut Vec<u8>) -> Result<Option<usize>, DocumentError> {
        let id = self.key.of(row)?;
        id.write_key(row.variables().collation(), out)?;
        let key_length = out.len();
        Accumulation::record(&self.fields, id, row, out).map(|()| Some(key_length))
    }
}

impl<H: Host> Grouping<H> {
    pub(super) fn new(stage: Arc<Group>, context: &Context<H>) -> Self {
        let grows = stage.fields.iter().any(|(_, accumulator)| accumulator.grows());
        let state = GroupPhase::Taking(KeyMap::default(), None);
        Self { stage, groups: Groups { held: context.memory.reserve(), grows, state } }
    }
}

impl<H: Host> Groups<H> {
    #[inline]
    fn add(
        &mut self,
        stage: &Group,
        key: &[u8],
        inputs: &Inputs<'_>,
        context: &Context<H>,
    ) -> Result<(), H::Error> {
        let GroupPhase::Taking(groups, written) = &mut self.state else { return Ok(()) };
        match (groups.get_mut(key), written.as_mut()) {
            (Some(group), _) if !self.grows => return Ok(inputs.add_to(&mut group.values, stage)?),
            (_, Some(written)) => return written.push(key, &inputs.record(stage)?, context),
            (Some(group), None) => {
                let before = group.values.held();
                inputs.add_to(&mut group.values, stage)?;
                let after = group.values.held();
                self.held.add(after.saturating_sub(before));
                self.held.release(before.saturating_sub(after));
            }
            (None, None) => {
                let id = inputs.id()?;
                let mut values = Accumulation::start(&stage.fields, id, &context.variables)?;
                inputs.add_to(&mut values, stage)?;
                let group = Gathered { id: Packed::of(id)?, values };
                self.held.add(group.held(key));
                groups.insert(key.to_vec(), group);
            }
        }
        if self.held.must_spill("$group")? {
            *written = Some(Sorter::new("$group", None, context));
        }
        Ok(())
    }
}

impl<H: Host> Sink<H> for Grouping<H> {
    fn keying(&self) -> Option<Arc<dyn Keying>> {
        Some(self.stage.clone())
    }

    fn push_keyed(&mut self, key: &[u8], record: &[u8], context: &Context<H>) -> Result<(), H::Error> {
        self.groups.add(&self.stage, key, &Inputs::Record(record), context)
    }
}

impl<H: Host> Operator<H> for Grouping<H> {
    fn push(&mut self, row: RowBytes<'_>, key: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        let row = context.row(row);
        let id = self.stage.key.of(&row)?;
        id.write_key(context.variables.collation(), key)?;
        self.groups.add(&self.stage, key, &Inputs::Row(&row, id), context).map(|()| Flow::Nothing)
    }

    fn sink(&mut self) -> Option<&mut dyn Sink<H>> {
        Some(self)
    }

    fn end(&mut self, _: &Context<H>) -> Result<(), H::Error> {
        if let GroupPhase::Taking(groups, written) =
            std::mem::replace(&mut self.groups.state, GroupPhase::Turning)
        {
            let groups = groups.sorted_unstable_by(|a, _, b, _| a.cmp(b));
            self.groups.state =
                GroupPhase::Giving(groups.peekable(), written.map(Sorter::finish).transpose()?);
        }
        Ok(())
    }

    /// The group with the least key, with its written inputs.
    fn next(&mut self, out: &mut Vec<u8>, context: &Context<H>) -> Result<bool, H::Error> {
        let GroupPhase::Giving(groups, written) = &mut self.groups.state else { return Ok(false) };
        let fields = &self.stage.fields;
        let held_first = match (groups.peek(), written.as_ref().and_then(Merge::peek_key)) {
            (Some((held, _)), Some(written)) => **held <= *written,
            (held, _) => held.is_some(),
        };
        let (key, id, mut values) = if held_first && let Some((key, group)) = groups.next() {
            self.groups.held.release(group.held(&key));
            (key, group.id, group.values)
        } else {
            let Some(first) = written.as_ref().and_then(Merge::peek) else { return Ok(false) };
            let id = Accumulation::id_of(first.document())?;
            (first.key().to_vec(), Packed::of(id)?, Accumulation::start(fields, id, &context.variables)?)
        };
        if let Some(written) = written {
            while written.peek_key() == Some(&key)
                && let Some(next) = written.next_record()?
            {
                context.host.check()?;
                values.take_record(next.document())?;
            }
        }
        values.finish(fields, id.raw(), out)?;
        Ok(true)
    }
}
