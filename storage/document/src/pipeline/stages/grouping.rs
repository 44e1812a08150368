//! Executes `$group`.
//!
//! Invariant: the inputs of a group are accumulated in their original order, so that the result doesn't depend on the
//! available memory. When the memory limit is reached, existing groups stay in memory; inputs of new groups, and of
//! groups that would grow, are written sorted by key. At the end both are merged.

use std::{iter::Peekable, sync::Arc};

use indexmap::map::IntoIter;

use super::{accumulation::Accumulation, group_syntax::Group};
use crate::{
    accumulator::Packed,
    pipeline::{
        Host, KeyMap,
        context::Context,
        memory::Reservation,
        merge::Merge,
        operator::{Flow, Operator},
        sorter::Sorter,
    },
};

/// Memory per group in the map besides its key, its `_id` and its accumulators: pointers, and free slots of the map.
const GROUP_BYTES: usize = 96;

/// [`Group`] at work.
pub(super) struct Grouping<H: Host> {
    stage: Arc<Group>,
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

impl<H: Host> Grouping<H> {
    pub(super) fn new(stage: Arc<Group>, context: &Context<H>) -> Self {
        let grows = stage.fields.iter().any(|(_, accumulator)| accumulator.grows());
        let state = GroupPhase::Taking(KeyMap::default(), None);
        Self { stage, held: context.memory.reserve(), grows, state }
    }
}

impl<H: Host> Operator<H> for Grouping<H> {
    fn push(&mut self, row: &[u8], key: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        let GroupPhase::Taking(groups, written) = &mut self.state else { return Ok(Flow::Nothing) };
        let fields = &self.stage.fields;
        let row = context.row(row);
        let id = self.stage.key.of(&row)?;
        id.write_key(context.variables.collation(), key)?;
        match (groups.get_mut(key), written.as_mut()) {
            (Some(group), _) if !self.grows => {
                return Ok(group.values.take(fields, &row).map(|()| Flow::Nothing)?);
            }
            (_, Some(written)) => {
                let mut record = Vec::with_capacity(64);
                Accumulation::record(fields, id, &row, &mut record)?;
                return written.push(key, &record, context).map(|()| Flow::Nothing);
            }
            (Some(group), None) => {
                let before = group.values.held();
                group.values.take(fields, &row)?;
                let after = group.values.held();
                self.held.add(after.saturating_sub(before));
                self.held.release(before.saturating_sub(after));
            }
            (None, None) => {
                let mut values = Accumulation::start(fields, id, &context.variables)?;
                values.take(fields, &row)?;
                let group = Gathered { id: Packed::of(id)?, values };
                self.held.add(group.held(key));
                groups.insert(key.clone(), group);
            }
        }
        if self.held.must_spill("$group")? {
            *written = Some(Sorter::new("$group", None, context));
        }
        Ok(Flow::Nothing)
    }

    fn end(&mut self, _: &Context<H>) -> Result<(), H::Error> {
        if let GroupPhase::Taking(groups, written) = std::mem::replace(&mut self.state, GroupPhase::Turning) {
            let groups = groups.sorted_unstable_by(|a, _, b, _| a.cmp(b));
            self.state = GroupPhase::Giving(groups.peekable(), written.map(Sorter::finish).transpose()?);
        }
        Ok(())
    }

    /// The group with the least key, with its written inputs.
    fn next(&mut self, out: &mut Vec<u8>, context: &Context<H>) -> Result<bool, H::Error> {
        let GroupPhase::Giving(groups, written) = &mut self.state else { return Ok(false) };
        let fields = &self.stage.fields;
        let held_first = match (groups.peek(), written.as_ref().and_then(Merge::peek_key)) {
            (Some((held, _)), Some(written)) => **held <= *written,
            (held, _) => held.is_some(),
        };
        let (key, id, mut values) = if held_first && let Some((key, group)) = groups.next() {
            self.held.release(group.held(&key));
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
