//! The accumulators of one group.

use bson::{Bson, Document};

use crate::{
    DocumentError, Variables,
    accumulator::{Accumulator, AccumulatorState, check_held},
    pipeline::operator::check_row,
    raw::{RawValue, Row, Writer},
};

/// The operator to which the limit of one accumulator applies.
const TOGETHER: &str = "the accumulators of one group together";

/// In a record of inputs, the name of one that is missing. Others have none.
const MISSING: &[u8] = b"?";

/// The states of one group's accumulators.
pub(super) struct Accumulation {
    states: Box<[Box<dyn AccumulatorState>]>,
}

impl Accumulation {
    /// Starts with the group of `id`, whose fields `n` of an accumulator can read.
    pub(super) fn start(
        fields: &[(String, Accumulator)],
        id: RawValue<'_>,
        variables: &Variables,
    ) -> Result<Self, DocumentError> {
        let is_read = fields.iter().any(|(_, accumulator)| accumulator.depends_on_group());
        let group = match is_read.then(|| id.decode()).transpose()? {
            Some(Bson::Document(group)) => group,
            _ => Document::new(),
        };
        let mut states = Vec::with_capacity(fields.len());
        for (_, accumulator) in fields {
            states.push(accumulator.start(&group, variables)?);
        }
        Ok(Self { states: states.into() })
    }

    /// Takes a row.
    pub(super) fn take(
        &mut self,
        fields: &[(String, Accumulator)],
        row: &Row<'_>,
    ) -> Result<(), DocumentError> {
        self.add_each(fields.iter().map(|(_, accumulator)| accumulator.input(row)))
    }

    /// Appends `id` and the inputs from `row`, which wait in a sort.
    pub(super) fn record(
        fields: &[(String, Accumulator)],
        id: RawValue<'_>,
        row: &Row<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), DocumentError> {
        let mut record = Writer::new(out);
        record.field(b"", id)?;
        for (_, accumulator) in fields {
            let input = accumulator.input(row)?;
            record.field(if input.is_missing() { MISSING } else { b"" }, input.or_null())?;
            check_held(TOGETHER, record.size())?;
        }
        record.finish();
        Ok(())
    }

    /// The `id` in a [record](Accumulation::record).
    pub(super) fn id_of(record: &[u8]) -> Result<RawValue<'_>, DocumentError> {
        Ok(RawValue::Array(record).at(0)?)
    }

    /// Takes the inputs in a [record](Accumulation::record).
    pub(super) fn take_record(&mut self, record: &[u8]) -> Result<(), DocumentError> {
        self.add_each(RawValue::Document(record).members()?.skip(1).map(|member| {
            let (name, input) = member?;
            Ok(if name == MISSING { RawValue::Missing } else { input })
        }))
    }

    fn add_each<'r>(
        &mut self,
        inputs: impl Iterator<Item = Result<RawValue<'r>, DocumentError>>,
    ) -> Result<(), DocumentError> {
        let mut held = 0;
        for (state, input) in self.states.iter_mut().zip(inputs) {
            state.add_raw(input?)?;
            held += state.held();
            check_held(TOGETHER, held)?;
        }
        Ok(())
    }

    /// Their approximate memory in bytes.
    pub(super) fn held(&self) -> usize {
        self.states.iter().map(|state| size_of::<Box<dyn AccumulatorState>>() + state.held()).sum()
    }

    /// Writes the row of the group.
    pub(super) fn finish(
        &self,
        fields: &[(String, Accumulator)],
        id: RawValue<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), DocumentError> {
        let results = fields.iter().map(|(name, _)| name).zip(&self.states);
        let mut row = Writer::new(out);
        // The output of a bucket can replace it.
        match results.clone().find(|(name, _)| *name == "_id") {
            Some((_, state)) => state.write(b"_id", &mut row)?,
            None => row.field(b"_id", id)?,
        }
        for (name, state) in results.filter(|(name, _)| *name != "_id") {
            state.write(name.as_bytes(), &mut row)?;
        }
        row.finish();
        check_row(out)
    }
}
