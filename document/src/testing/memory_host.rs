//! An in-memory store for pipelines.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    vec,
};

use bson::{Bson, Document};

use crate::{
    Collation, DocumentError, Host, IndexSpec, JoinIndex, Leading, Lent, Metadata, Preparation, Projection,
    ScanRows, SearchStage, Take, Temporary, Variables, raw::encoded,
};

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
    /// Documents with their metadata.
    type Rows = vec::IntoIter<(Document, Option<Document>)>;
    /// Each document after its keys.
    type Index = Vec<(Vec<Vec<u8>>, Vec<u8>)>;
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
        let rows: Vec<_> = found.into_iter().map(|document| (document, None)).collect();
        Ok(ScanRows { rows: rows.into_iter(), sorted: self.sorts, reads_all: !self.sorts })
    }

    fn example(&self, collection: &str, take: Take<'_, Self>) -> Result<(), DocumentError> {
        let documents = self.collections.get(collection).map_or(&[][..], Vec::as_slice);
        // Its indexes leave out the `_id`.
        let is_fetchable = !self.sorts && self.has_unique_ids(collection)?;
        documents.first().filter(|_| is_fetchable).map_or(Ok(()), |first| take(&encoded(first)?).map(drop))
    }

    fn fetch(&self, collection: &str, id: &[u8]) -> Result<Vec<u8>, DocumentError> {
        encoded(self.collections[collection].iter().find(|document| id_key(document) == id).unwrap())
    }

    fn has_unique_ids(&self, collection: &str) -> Result<bool, DocumentError> {
        let mut ids = BTreeSet::new();
        Ok(self
            .collections
            .get(collection)
            .into_iter()
            .flatten()
            .all(|document| ids.insert(id_key(document))))
    }

    fn lend(
        rows: &mut Self::Rows,
        preparation: &Preparation,
        mut take: impl FnMut(Lent<'_>) -> Result<bool, DocumentError>,
    ) -> Result<(), DocumentError> {
        let mut prepared = Vec::new();
        while let Some((row, metadata)) = rows.next() {
            let row = encoded(&row)?;
            // Both forms in turns, as a store mixes them.
            let lent = match &metadata {
                Some(metadata) => Lent::WithMetadata(&row, metadata),
                None if rows.len() % 3 == 1 && preparation.apply(&row, &mut prepared) => {
                    Lent::Prepared(&prepared)
                }
                None => Lent::Stored(&row),
            };
            if !take(lent)? {
                break;
            }
        }
        Ok(())
    }

    fn join_index(
        &self,
        collection: &str,
        field: &str,
        collation: &Collation,
    ) -> Result<Option<JoinIndex<Self::Index>>, DocumentError> {
        let Some(documents) = self.collections.get(collection).filter(|_| self.sorts) else {
            return Ok(None);
        };
        let key_pattern = bson::doc! {field: 1};
        let Ok(spec) = IndexSpec::parse_in(&bson::doc! {"key": &key_pattern}, collation) else {
            return Ok(None);
        };
        let mut handle = Vec::new();
        for document in documents {
            let Ok(entries) = spec.entries(document) else { return Ok(None) };
            handle.push((entries.keys, encoded(document)?));
        }
        // Several values then take a search, whose order is the same as without an index here.
        Ok(Some(JoinIndex {
            handle,
            key_pattern,
            is_multikey: true,
            documents: Some(documents.len() as u64),
        }))
    }

    fn probe(
        &self,
        index: &Self::Index,
        keys: &[Vec<u8>],
        most: usize,
        take: Take<'_, Self>,
    ) -> Result<bool, DocumentError> {
        let mut found =
            keys.iter().flat_map(|key| index.iter().filter(move |(entries, _)| entries.contains(key)));
        let is_few = found.clone().count() <= most;
        found.try_fold(is_few, |goes_on, (_, document)| Ok(goes_on && take(document)?))
    }

    fn pass(rows: &mut Self::Rows, most: u64) -> Result<u64, DocumentError> {
        Ok(rows.take(most as usize).count() as u64)
    }

    fn statistics(&self, collection: &str, stage: &str, _: &Document) -> Result<Self::Rows, DocumentError> {
        let count = self.collections.get(collection).map_or(0, Vec::len) as i64;
        Ok(vec![(bson::doc! {"stage": stage, "count": count}, None)].into_iter())
    }

    /// Finds the documents that have a score in the field that the stage names as its `path`. It stops after the `wanted` rows, so that
    /// too low a number shows.
    fn search_index(
        &self,
        collection: &str,
        stage: &SearchStage,
        wanted: Option<u64>,
        scores: Metadata,
    ) -> Result<Self::Rows, DocumentError> {
        let path = stage.specification.get_str("path").unwrap_or_default();
        let documents = self.collections.get(collection).into_iter().flatten();
        let mut found: Vec<_> =
            documents.filter_map(|document| Some((document.get_f64(path).ok()?, document.clone()))).collect();
        found.sort_by(|a, b| b.0.total_cmp(&a.0));
        found.truncate(wanted.map_or(usize::MAX, |rows| rows as usize));
        let rows = found
            .into_iter()
            .map(|(score, document)| (document, (!scores.is_empty()).then(|| scores.with_score(score))));
        Ok(rows.collect::<Vec<_>>().into_iter())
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

fn id_key(document: &Document) -> Vec<u8> {
    crate::encode_key(document.get("_id").unwrap_or(&Bson::Null)).unwrap()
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
