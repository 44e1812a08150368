//! Finds the documents that a join needs, for one row after the other.
//!
//! | the other collection has | a row gets its documents by |
//! | --- | --- |
//! | an index of the field | its entries, without a plan; by a table, once that is cheaper; by a search, if they are many |
//! | no index that helps | a table, from the second row on |
//! | another index that helps | a search |
//!
//! Invariant: a table gives the documents in the order of the index or the scan that it replaces.

use super::{
    SubPipeline,
    table::{Documents, Table},
    values::{is_plain, keys_of, one_of},
};
use crate::{
    DocumentError, FieldSet, RowBytes, Sort,
    path::FieldPath,
    pipeline::{Host, JoinIndex, Take, context::Context},
    raw::{EMPTY, RawValue, append},
};

/// From this many documents of a value on, planning a search costs little beside them, and can spare most.
const MAX_PROBED: usize = 16;

/// The limits for all values of a row. Their documents are copied, where a search would lend them.
const MAX_PROBED_TOGETHER: usize = 256;
const MAX_PROBED_BYTES: usize = 1 << 20;

/// As [`MAX_PROBED`], for documents from a table.
const MAX_TESTED: usize = 256;

/// Costs, in documents of a scan: a seek, a fetched document, and a plan.
const PROBE_COST: u64 = 12;
const FETCH_COST: u64 = 6;
const PLAN_COST: u64 = 60;

/// The same for one of many keys, and for its documents: they share an iterator.
const LISTED_COST: u64 = 2;

/// The documents after which the size of a table is estimated.
const SAMPLED: usize = 512;

/// The state of a join.
pub(in crate::pipeline) struct Finder<H: Host> {
    /// Whether the first filter of the other pipeline is the same for all rows.
    is_fixed: bool,
    /// Which of [`SubPipeline::correlations`] it follows.
    correlation: usize,
    way: Way<H>,
}

enum Way<H: Host> {
    /// No row has come yet.
    Unknown,
    Index(Box<ByIndex<H>>),
    /// By a search that reports whether it scans the collection.
    Trial,
    Search,
    /// By a table, which has yet to be created.
    Gather,
    Table(Box<Table>),
}

impl<H: Host> Finder<H> {
    pub(in crate::pipeline) fn new(is_fixed: bool) -> Self {
        Self { is_fixed, correlation: 0, way: Way::Unknown }
    }

    /// Runs `other` over its documents with one of `values` at `field`, where null includes missing.
    pub(in crate::pipeline) fn find_equal(
        &mut self,
        other: &SubPipeline,
        field: &FieldPath,
        values: &[RawValue<'_>],
        context: &Context<H>,
        take: Take<'_, H>,
    ) -> Result<(), H::Error> {
        self.choose(other, [field], context)?;
        if self.find_unplanned(other, field, values, context, take)? {
            return Ok(());
        }
        self.search(other, Some(&equal_to_one_of(field, values)?), context, take)
    }

    /// Runs `other`, whose own filter can require a field to equal a variable.
    pub(in crate::pipeline) fn find_correlated(
        &mut self,
        other: &SubPipeline,
        context: &Context<H>,
        take: Take<'_, H>,
    ) -> Result<(), H::Error> {
        self.choose(other, other.correlations.iter().map(|(field, _)| field), context)?;
        if let Some((field, variable)) = other.correlations.get(self.correlation) {
            let no_row = context.row(RowBytes::plain(EMPTY));
            let value = variable.of_row(&no_row)?;
            // For these, a filter's equality includes that of an expression, which is then tested.
            if is_plain(value) && self.find_unplanned(other, field, &[value], context, take)? {
                return Ok(());
            }
        }
        self.search(other, None, context, take)
    }

    /// For the first row: looks for an index of one of the fields.
    fn choose<'f>(
        &mut self,
        other: &SubPipeline,
        fields: impl IntoIterator<Item = &'f FieldPath>,
        context: &Context<H>,
    ) -> Result<(), H::Error> {
        let Way::Unknown = self.way else { return Ok(()) };
        self.way = Way::Trial;
        for (correlation, field) in fields.into_iter().enumerate() {
            if let Some(index) = other.index_of(field, context)? {
                self.correlation = correlation;
                self.way = Way::Index(Box::new(ByIndex::new(index, other, context)));
                break;
            }
        }
        Ok(())
    }

    /// Returns false if it takes a search.
    fn find_unplanned(
        &mut self,
        other: &SubPipeline,
        field: &FieldPath,
        values: &[RawValue<'_>],
        context: &Context<H>,
        take: Take<'_, H>,
    ) -> Result<bool, H::Error> {
        let keys = || keys_of(values, context.variables.collation());
        if let Way::Gather = self.way {
            let table = other.table(field, &[], self.is_fixed, context, |table| table.held.is_within_share());
            self.way = table.map_or(Way::Search, |table| Way::Table(Box::new(table)));
        }
        match &mut self.way {
            Way::Index(index) if values.iter().copied().all(is_plain) => {
                index.find(other, field, &keys()?, context, take)
            }
            Way::Table(table) => {
                other.run_over(&table.find_any(&keys()?), self.is_fixed, context, take).map(|()| true)
            }
            _ => Ok(false),
        }
    }

    fn search(
        &mut self,
        other: &SubPipeline,
        filter: Option<&bson::Document>,
        context: &Context<H>,
        take: Take<'_, H>,
    ) -> Result<(), H::Error> {
        let mut found = other.start(filter, context.clone())?;
        if let Way::Trial = self.way {
            self.way = if found.reads_all() { Way::Gather } else { Way::Search };
        }
        found.run(take)
    }
}

/// The filter for the documents with one of `values` at `field`, where null includes missing.
pub(in crate::pipeline) fn equal_to_one_of(
    field: &FieldPath,
    values: &[RawValue<'_>],
) -> Result<bson::Document, DocumentError> {
    Ok(one_of(field.text(), values.iter().map(|value| value.decode()).collect::<Result<_, _>>()?))
}

/// A join by an index.
struct ByIndex<H: Host> {
    index: JoinIndex<H::Index>,
    /// The order among the entries of one value, unless it is that of the collection.
    order: Option<Sort>,
    fields: Option<FieldSet>,
    /// What reading the index may still cost before a table is made; `None` if none will be.
    credit: Option<u64>,
    table: Option<Table>,
}

impl<H: Host> ByIndex<H> {
    fn new(index: JoinIndex<H::Index>, other: &SubPipeline, context: &Context<H>) -> Self {
        let order = match index.key_pattern.len() {
            1 => Ok(None),
            _ => Sort::parse_with(&index.key_pattern, context.variables.collation()).map(Some),
        };
        let least_cost = context.variables.thresholds.join_table_cost;
        // A table takes memory from other stages, which must then be able to spill.
        let allows_table = context.memory.may_spill() && order.is_ok();
        Self {
            order: order.unwrap_or_default(),
            fields: other.tested_fields().into_paths().map(FieldSet::of_paths),
            credit: index.documents.filter(|_| allows_table).map(|documents| documents.max(least_cost)),
            table: None,
            index,
        }
    }

    /// As [`Finder::find_unplanned`], for ascending keys.
    fn find(
        &mut self,
        other: &SubPipeline,
        field: &FieldPath,
        keys: &[Vec<u8>],
        context: &Context<H>,
        take: Take<'_, H>,
    ) -> Result<bool, H::Error> {
        // A document could be found twice.
        if keys.len() > 1 && self.index.is_multikey {
            return Ok(false);
        }
        let is_listed = keys.len() >= MAX_PROBED;
        let count = keys.len() as u64;
        self.spend(count * if is_listed { LISTED_COST } else { PROBE_COST });
        if self.credit.take_if(|credit| *credit == 0).is_some() {
            self.table = self.gather(other, field, context);
        }
        if let Some(table) = &self.table {
            if other.selects() && keys.iter().any(|key| table.count_of(key) > MAX_TESTED) {
                return Ok(false);
            }
            let mut found = Vec::new();
            keys.iter().for_each(|key| table.find(key, &mut found));
            return other.run_over(&self.in_order(found, context)?, false, context, take).map(|()| true);
        }
        let Some(found) = self.probe(keys, context)? else {
            self.spend(PLAN_COST + (FETCH_COST * MAX_PROBED as u64).max(LISTED_COST * count));
            return Ok(false);
        };
        self.spend(found.count() as u64 * if is_listed { LISTED_COST } else { FETCH_COST });
        let found = Vec::from_iter((0..found.count()).map(|index| found.get(index)));
        other.run_over(&found, false, context, take).map(|()| true)
    }

    fn spend(&mut self, cost: u64) {
        self.credit = self.credit.map(|credit| credit.saturating_sub(cost));
    }

    /// The documents with these keys, if they are few.
    fn probe(&self, keys: &[Vec<u8>], context: &Context<H>) -> Result<Option<Documents>, H::Error> {
        let mut found = Documents::default();
        let most = (keys.len() * MAX_PROBED).min(MAX_PROBED_TOGETHER);
        let is_complete = keys.len() <= most
            && context.host.probe(&self.index.handle, keys, most, &mut |document| {
                found.add(|out| match &self.fields {
                    Some(fields) => fields.copy(document, out),
                    None => append(out, document),
                })?;
                Ok(found.size() < MAX_PROBED_BYTES)
            })?;
        Ok(is_complete.then_some(found))
    }

    fn gather(&self, other: &SubPipeline, field: &FieldPath, context: &Context<H>) -> Option<Table> {
        let documents = usize::try_from(self.index.documents?).ok()?;
        let room = context.memory.spare();
        let indexed = Vec::from_iter(self.index.key_pattern.keys().map(String::as_str));
        other.table(field, &indexed, false, context, |table| match table.count() % SAMPLED {
            0 => {
                (table.size() / table.count()).saturating_mul(documents) <= room
                    && !coffer_memory::is_scarce()
            }
            _ => table.size() <= room,
        })
    }

    fn in_order<'t>(
        &self,
        documents: Vec<&'t [u8]>,
        context: &Context<H>,
    ) -> Result<Vec<&'t [u8]>, DocumentError> {
        let Some(order) = self.order.as_ref().filter(|_| documents.len() > 1) else { return Ok(documents) };
        let mut keys = Documents::default();
        for document in &documents {
            keys.add(|key| order.write_key(&context.row(RowBytes::plain(document)), Sort::key_with, key))?;
        }
        let mut indexes = Vec::from_iter(0..documents.len());
        indexes.sort_by_key(|index| keys.get(*index));
        Ok(indexes.into_iter().map(|index| documents[index]).collect())
    }
}
