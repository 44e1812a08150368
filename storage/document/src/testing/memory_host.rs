//! An in-memory store for pipelines.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    vec,
};

use bson::{Bson, Document};

use crate::{DocumentError, Host, Leading, Lent, Projection, ScanRows, Temporary, Variables};

/// Collections in memory. Clones share them, and the counts.
#[derive(Clone, Default)]
pub(crate) struct MemoryHost {
    collections: Arc<BTreeMap<String, Vec<Document>>>,
    /// Whether scans return the requested order, as from an index.
    sorts: bool,
    /// The maximum number of steps of a pipeline; unlimited if not set.
    steps: Option<usize>,
    taken: Arc<AtomicUsize>,
    records: Arc<AtomicUsize>,
}

impl MemoryHost {
    pub(crate) fn new(collections: impl IntoIterator<Item = (&'static str, Vec<Document>)>) -> Self {
        let collections = collections.into_iter().map(|(name, documents)| (name.to_owned(), documents));
        Self { collections: Arc::new(collections.collect()), ..Self::default() }
    }

    /// The same store with an index for every request.
    pub(crate) fn indexed(&self) -> Self {
        Self { sorts: true, ..self.clone() }
    }

    /// The same store, cancelled after this many steps.
    pub(crate) fn stopping_after(&self, steps: usize) -> Self {
        Self { steps: Some(steps), taken: Arc::default(), ..self.clone() }
    }

    /// The number of temporary records written.
    pub(crate) fn records(&self) -> usize {
        self.records.load(Ordering::Relaxed)
    }

    /// The number of documents that passed.
    pub(crate) fn taken(&self) -> usize {
        self.taken.load(Ordering::Relaxed)
    }
}

impl Host for MemoryHost {
    type Error = DocumentError;
    type Rows = vec::IntoIter<Result<Document, DocumentError>>;
    type Temporary = MemoryRecords;

    fn scan(
        &self,
        collection: &str,
        leading: &Leading,
        variables: &Arc<Variables>,
    ) -> Result<ScanRows<Self::Rows>, DocumentError> {
        let mut found = Vec::new();
        for document in self.collections.get(collection).into_iter().flatten() {
            if leading.filter.matches_with(document, variables)? {
                found.push(document.clone());
            }
        }
        if self.sorts {
            found.sort_by(|a, b| leading.sort.compare(a, b));
            found.truncate(leading.rows.map_or(usize::MAX, |rows| rows as usize));
            if let Some(fields) = &leading.fields {
                // As from an index that has only these fields.
                let mut shown: Document = fields.iter().map(|path| (path.clone(), Bson::Int32(1))).collect();
                shown.entry("_id".to_owned()).or_insert(Bson::Int32(0));
                let shown = Projection::parse(&shown)?;
                found = found.iter().map(|document| shown.apply(document)).collect::<Result<_, _>>()?;
            }
        }
        let rows: Vec<_> = found.into_iter().map(Ok).collect();
        Ok(ScanRows { rows: rows.into_iter(), sorted: self.sorts, reads_all: !self.sorts })
    }

    fn lend(
        rows: &mut Self::Rows,
        mut take: impl FnMut(Lent<'_>) -> Result<(), DocumentError>,
    ) -> Result<(), DocumentError> {
        // Both forms in turns, as a store may mix them.
        for (number, row) in rows.enumerate() {
            let row = row?;
            match row.to_vec() {
                Ok(bytes) if number % 3 != 2 => take(Lent::Encoded(&bytes))?,
                _ => take(Lent::Decoded(&row))?,
            }
        }
        Ok(())
    }

    fn pass(rows: &mut Self::Rows, most: u64) -> Result<u64, DocumentError> {
        Ok(rows.take(most as usize).count() as u64)
    }

    fn statistics(&self, collection: &str, stage: &str, _: &Document) -> Result<Self::Rows, DocumentError> {
        let count = self.collections.get(collection).map_or(0, Vec::len) as i64;
        Ok(vec![Ok(bson::doc! {"stage": stage, "count": count})].into_iter())
    }

    fn temporary(&self) -> Result<MemoryRecords, DocumentError> {
        Ok(MemoryRecords { records: Vec::new(), count: self.records.clone() })
    }

    fn check(&self) -> Result<(), DocumentError> {
        let taken = self.taken.fetch_add(1, Ordering::Relaxed);
        match self.steps {
            Some(steps) if taken >= steps => Err(DocumentError::location(11601, "operation was interrupted")),
            _ => Ok(()),
        }
    }
}

/// Temporary records in memory.
pub(crate) struct MemoryRecords {
    records: Vec<Vec<u8>>,
    count: Arc<AtomicUsize>,
}

impl Temporary for MemoryRecords {
    type Error = DocumentError;
    type Records = vec::IntoIter<Result<Vec<u8>, DocumentError>>;

    fn append(&mut self, record: &[u8]) -> Result<(), DocumentError> {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.records.push(record.to_vec());
        Ok(())
    }

    fn records(&mut self) -> Result<Self::Records, DocumentError> {
        Ok(self.records.iter().cloned().map(Ok).collect::<Vec<_>>().into_iter())
    }
}
