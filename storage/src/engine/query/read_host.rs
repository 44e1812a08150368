//! The store as seen by a pipeline: one snapshot of a database, and disk space.

use std::sync::{Arc, Mutex, PoisonError};

use bson::Document;
use coffer_document::{Hint, Host, Leading, Lent, ScanRows, Variables};

use super::{
    demand::Demand,
    host_rows::HostRows,
    search::{Reader, Search, SearchRequest},
    statistics::{Observer, Statistics},
};
use crate::engine::state::State;
use crate::{
    engine::query::spill::{Spill, SpilledRecords},
    error::StorageError,
};

/// The store as one aggregation sees it. Clones share everything.
#[derive(Clone)]
pub struct ReadHost {
    /// The state that is read.
    pub database: State,
    /// Its cancellation and its statistics.
    pub reader: Reader,
    /// For the first scan, that of the pipeline itself. Taken when it starts.
    pub first: Arc<Mutex<Option<FirstScan>>>,
    /// Temporary files.
    pub spill: Arc<Spill>,
    /// The name of the database.
    pub name: Arc<str>,
    /// For statistics.
    pub observer: Option<Arc<dyn Observer>>,
    /// The pipeline's current demand.
    pub demand: Arc<Demand>,
}

/// The settings of the pipeline's own scan, which don't apply to its joins.
pub struct FirstScan {
    /// The index to use.
    pub hint: Option<Hint>,
    /// Where it is counted.
    pub reader: Reader,
}

impl ReadHost {
    /// The search for the documents of a pipeline.
    pub fn search(
        &self,
        collection: &str,
        leading: &Leading,
        filter: coffer_document::Filter,
        hint: Option<&Hint>,
        reader: &Reader,
    ) -> Result<Option<Search>, StorageError> {
        let needed: Option<Vec<String>> =
            leading.fields.as_ref().map(|fields| fields.iter().cloned().collect());
        let wanted = SearchRequest {
            sort: Some(&leading.sort).filter(|sort| !sort.is_empty()),
            needed: needed.as_deref(),
            hint,
            limit: leading.rows,
            ..SearchRequest::new(filter)
        };
        Search::new(&self.database, collection, wanted, reader)
    }
}

impl Host for ReadHost {
    type Error = StorageError;
    type Rows = HostRows;
    type Temporary = SpilledRecords;

    fn scan(
        &self,
        collection: &str,
        leading: &Leading,
        variables: &Arc<Variables>,
    ) -> Result<ScanRows<HostRows>, StorageError> {
        let first = self.first.lock().unwrap_or_else(PoisonError::into_inner).take();
        let FirstScan { hint, reader } =
            first.unwrap_or_else(|| FirstScan { hint: None, reader: self.reader.clone() });
        let filter = leading.filter.with_variables(variables);
        let Some(search) = self.search(collection, leading, filter, hint.as_ref(), &reader)? else {
            let rows = HostRows::Ready(Vec::new().into_iter());
            return Ok(ScanRows { rows, sorted: true, reads_all: false });
        };
        let (sorted, reads_all) = (!search.plan().needs_sort(), search.plan().reads_all());
        let wanted = leading.rows.filter(|_| sorted);
        let rows = HostRows::new(search, leading.fields.as_ref(), wanted, &self.demand);
        Ok(ScanRows { rows, sorted, reads_all })
    }

    fn lend(
        rows: &mut HostRows,
        take: impl FnMut(Lent<'_>) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        rows.lend(take)
    }

    fn statistics(
        &self,
        collection: &str,
        stage: &str,
        specification: &Document,
    ) -> Result<HostRows, StorageError> {
        let (database, cancel, observer) = (&self.database, &self.reader.cancel, self.observer.as_deref());
        let rows = Statistics { database, name: &self.name, collection, observer, cancel }
            .rows(stage, specification)?;
        Ok(HostRows::Ready(rows.into_iter()))
    }

    fn temporary(&self) -> Result<SpilledRecords, StorageError> {
        SpilledRecords::new(&self.spill)
    }

    fn check(&self) -> Result<(), StorageError> {
        self.database.instance.check_open()?;
        match self.reader.cancel.is_cancelled() {
            true => Err(StorageError::Cancelled),
            false => Ok(coffer_memory::check()?),
        }
    }
}
