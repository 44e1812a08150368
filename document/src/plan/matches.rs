//! Executes plans.
//!
//! A document with several keys is found several times. It counts only the first time, which its own keys determine: in
//! the first scan with one of them, at the first of them. So correctness needs no memory of earlier documents; that
//! only saves work.

use std::fmt;

use bson::Document;

use super::{
    Direction, IndexCandidate, KeyRange, Lead, Match, MetDocuments, Plan, ReadCollection, Scan, Source,
    Stored,
    ranked::{BestScores, Ranking},
    read_collection::Stream,
    rejected::Rejected,
};
use crate::{DocumentError, FieldReader, Filter, IndexEntries, IndexSpec, encode_key, split_record_key};

/// The matches of a request, in the order of the plan. Created by [`Plan::matches`].
pub struct Matches<'v, V: ReadCollection> {
    plan: &'v Plan,
    view: &'v V,
    filter: &'v Filter,
    candidates: &'v [IndexCandidate<'v>],
    /// A search decodes the document, which is then kept for its score or distance.
    tests_in_place: bool,
    /// Of the fields that the scanned indexes read, once it is needed.
    indexed: Option<FieldReader>,
    /// The open scans: all merged ones, with the least entry last, or else one.
    open: Vec<Open<'v, V>>,
    next_scan: usize,
    /// Why there is no entry after the last one, of merged scans: for callers that request more.
    failed: Option<V::Error>,
    /// The documents whose further entries don't count.
    met: MetDocuments,
    /// Whether its caller looks into the matches.
    needs_documents: bool,
    best: BestScores,
    rejected: Rejected,
    keys_examined: u64,
    documents_examined: u64,
}

/// What a key has turned out to be in a trial.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Probed {
    Match,
    /// Its scan jumps from there.
    Jump,
    Other,
}

/// An open scan.
struct Open<'v, V: ReadCollection> {
    scan: usize,
    entries: Entries<'v, V>,
    /// The next entry, if scans are merged.
    head: Option<Entry<V::Document>>,
    /// The key for comparing it with other scans.
    order: Vec<u8>,
}

enum Entries<'v, V: ReadCollection> {
    Index(Stream<'v, Vec<u8>, V::Error>),
    Collection(Stream<'v, V::Document, V::Error>),
}

/// A key and its value.
type Entry<D> = (Vec<u8>, Content<D>);

/// An entry with the number of its scan.
type Numbered<V> = (usize, Entry<<V as ReadCollection>::Document>);

enum Content<D> {
    /// The value of an index entry.
    Value(Vec<u8>),
    Document(D),
}

impl<V: ReadCollection> Entries<'_, V> {
    fn next(&mut self) -> Option<Result<Entry<V::Document>, V::Error>> {
        match self {
            Self::Index(entries) => {
                entries.next().map(|entry| entry.map(|(key, value)| (key, Content::Value(value))))
            }
            Self::Collection(documents) => {
                documents.next().map(|entry| entry.map(|(key, document)| (key, Content::Document(document))))
            }
        }
    }
}

impl<'v, V: ReadCollection> Matches<'v, V> {
    pub(super) fn new(
        plan: &'v Plan,
        view: &'v V,
        filter: &'v Filter,
        candidates: &'v [IndexCandidate<'v>],
    ) -> Self {
        let filter = if let Some((Ranking::Scores(_), rest)) = &plan.ranking { rest } else { filter };
        Self {
            plan,
            view,
            filter,
            candidates,
            tests_in_place: !filter.searches(),
            indexed: None,
            open: Vec::new(),
            next_scan: 0,
            failed: None,
            met: MetDocuments::default(),
            needs_documents: true,
            best: BestScores::default(),
            rejected: Rejected::default(),
            keys_examined: 0,
            documents_examined: 0,
        }
    }

    /// Goes on with what the plan has `met` so far. Without `needs_documents`, those of its matches can be empty.
    #[must_use]
    pub fn resuming(self, mut met: MetDocuments, needs_documents: bool) -> Self {
        // Merged scans can reach a document before the key at which it counts, and ranges of `_id` have other keys.
        met.is_complete &= self.plan.repeats
            && !self.plan.merged
            && self.plan.scans.iter().all(|scan| scan.source != Source::Collection);
        Self { met, needs_documents, ..self }
    }

    /// For [`Matches::resuming`].
    pub fn into_met(self) -> MetDocuments {
        self.met
    }

    /// Index entries read so far: `totalKeysExamined` of `executionStats`.
    pub fn keys_examined(&self) -> u64 {
        self.keys_examined
    }

    /// Documents read so far: `totalDocsExamined`.
    pub fn documents_examined(&self) -> u64 {
        self.documents_examined
    }

    /// Passes the next key. Only if it `tests` can that be a match, and can it extend a `lead`. `None` at the end.
    pub(super) fn probe(
        &mut self,
        tests: bool,
        mut lead: Option<&mut Lead>,
    ) -> Result<Option<Probed>, V::Error> {
        let Some((scan, (key, content))) = self.next_entry()? else { return Ok(None) };
        if self.plan.scans[scan].excludes(&key) {
            return Ok(Some(Probed::Jump));
        }
        if let Some(lead) = &mut lead {
            lead.add_entry(&key);
        }
        let found = if tests { self.examine(scan, key, content)? } else { None };
        let Some(found) = found else { return Ok(Some(Probed::Other)) };
        if let Some(lead) = lead {
            lead.add_match(found.id);
        }
        Ok(Some(Probed::Match))
    }

    fn open(&self, scan: usize) -> Open<'v, V> {
        let planned @ Scan { source, ranges, direction, .. } = &self.plan.scans[scan];
        let entries = match source {
            Source::Index(_) => Entries::Index(self.view.entries(planned)),
            Source::Collection => Entries::Collection(self.view.documents(ranges, *direction)),
        };
        Open { scan, entries, head: None, order: Vec::new() }
    }

    /// The next key and its value, with the number of its scan.
    fn next_entry(&mut self) -> Result<Option<Numbered<V>>, V::Error> {
        if self.plan.merged {
            return self.next_of_all();
        }
        loop {
            if let Some(open) = self.open.last_mut() {
                if let Some(entry) = open.entries.next() {
                    return Ok(Some((open.scan, entry?)));
                }
                self.open.clear();
            }
            if self.next_scan == self.plan.scans.len() {
                return Ok(None);
            }
            self.open.push(self.open(self.next_scan));
            self.next_scan += 1;
        }
    }

    /// The least entry of all scans.
    fn next_of_all(&mut self) -> Result<Option<Numbered<V>>, V::Error> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        while self.next_scan < self.plan.scans.len() {
            let mut open = self.open(self.next_scan);
            self.next_scan += 1;
            if open.advance(&self.plan.scans)? {
                self.enqueue(open);
            }
        }
        let Some(mut open) = self.open.pop() else { return Ok(None) };
        let scan = open.scan;
        let entry = open.head.take();
        match open.advance(&self.plan.scans) {
            Ok(true) => self.enqueue(open),
            Ok(false) => {}
            // The error belongs to the entry after this one, which is valid.
            Err(error) => self.failed = Some(error),
        }
        Ok(entry.map(|entry| (scan, entry)))
    }

    fn enqueue(&mut self, open: Open<'v, V>) {
        let place = self.open.partition_point(|other| (&other.order, other.scan) > (&open.order, open.scan));
        self.open.insert(place, open);
    }

    /// The score of the document of the last entry, which had this `value`. Passes its entries for other terms.
    fn sum_scores(&mut self, id: &[u8], value: &[u8]) -> Result<f64, V::Error> {
        self.failed.take().map_or(Ok(()), Err)?;
        let mut sum = IndexEntries::score_in(value).ok_or_else(damaged)?;
        while let Some(mut open) = self.open.pop_if(|open| open.order == id) {
            if let Some((_, Content::Value(value))) = &open.head {
                sum += IndexEntries::score_in(value).ok_or_else(damaged)?;
            }
            self.keys_examined += 1;
            if open.advance(&self.plan.scans)? {
                self.enqueue(open);
            }
        }
        Ok(sum)
    }

    /// As [`Matches::is_first`], decoding as little as possible.
    fn is_first_stored(
        &mut self,
        scan: usize,
        key: &[u8],
        document: &mut V::Document,
    ) -> Result<bool, DocumentError> {
        let Some(bytes) = document.encoded() else { return self.is_first(scan, key, document.document()?) };
        let index_of = |scan: &Scan| match scan.source {
            Source::Index(index) => Some(self.candidates[index]),
            Source::Collection => None,
        };
        if scan == 0
            && index_of(&self.plan.scans[0]).is_none_or(|index| index.multikey == 0 && index.spec.is_plain())
        {
            return Ok(true);
        }
        let mut fields = self.indexed.take().unwrap_or_else(|| {
            IndexSpec::field_reader(self.plan.scans.iter().filter_map(index_of).map(|index| index.spec))
        });
        let is_first = self.is_first(scan, key, fields.read(bytes)?);
        self.indexed = Some(fields);
        is_first
    }

    /// Whether no earlier key of the plan belongs to `document`.
    fn is_first(&self, scan: usize, key: &[u8], document: &Document) -> Result<bool, DocumentError> {
        let mut known: Vec<(Source, Vec<Vec<u8>>)> = Vec::new();
        for (number, earlier @ Scan { source, ranges, direction, .. }) in
            self.plan.scans[..=scan].iter().enumerate()
        {
            let position = match known.iter().position(|(known, _)| known == source) {
                Some(position) => position,
                None => {
                    known.push((*source, self.keys_of(*source, document)?));
                    known.len() - 1
                }
            };
            let mut found =
                known[position].1.iter().filter(|key| contain(ranges, key) && !earlier.excludes(key));
            let first = match direction {
                Direction::Forward => found.next(),
                Direction::Backward => found.next_back(),
            };
            if first.is_some() {
                return Ok(number == scan && first.is_some_and(|first| first == key));
            }
        }
        Ok(false)
    }

    /// The sorted keys of `document` in a source.
    fn keys_of(&self, source: Source, document: &Document) -> Result<Vec<Vec<u8>>, DocumentError> {
        let id = encode_key(document.get("_id").unwrap_or(&bson::Bson::Null))?;
        Ok(match source {
            Source::Collection => vec![id],
            Source::Index(index) => {
                let mut keys = self.candidates[index].spec.entries(document)?.keys;
                for key in &mut keys {
                    key.extend(&id);
                }
                keys
            }
        })
    }

    /// The match of an entry, unless it isn't one or was already found.
    fn examine(
        &mut self,
        scan: usize,
        mut key: Vec<u8>,
        content: Content<V::Document>,
    ) -> Result<Option<Match<V::Document>>, V::Error> {
        let mut rank = None;
        // The record key is the end of the key, or all of it.
        let (id_start, mut document) = match (content, self.plan.scans[scan].source) {
            (Content::Value(value), Source::Index(index)) => {
                self.keys_examined += 1;
                let IndexCandidate { spec, multikey, .. } = self.candidates[index];
                let id = spec.id_of_entry(&key).ok_or_else(damaged)?;
                if self.met.contains(id) || self.plan.scans[scan].excludes(&key) {
                    return Ok(None);
                }
                if let Some((Ranking::Scores(wanted), _)) = self.plan.ranking {
                    let score = *rank.insert(self.sum_scores(id, &value)?);
                    if wanted.is_some_and(|wanted| self.best.beat(score, wanted)) {
                        return Ok(None);
                    }
                }
                let shown = || spec.shown(&key, &value, multikey).ok_or_else(damaged);
                if let Some(filter) = &self.plan.scans[scan].entry_filter {
                    let fields = value.is_empty().then(|| &key[..key.len() - id.len()]);
                    if !self.rejected.passes(scan, filter, fields, shown)? {
                        return Ok(None);
                    }
                }
                let is_new = self.met.is_complete || !self.plan.repeats;
                let is_only_counted = is_new && !self.needs_documents && !self.plan.filters;
                let document = if is_only_counted || self.plan.covered && rank.is_some() {
                    Document::new().into()
                } else if self.plan.covered {
                    Stored::from_encoded(spec.shown_encoded(&key, value, multikey).ok_or_else(damaged)?)?
                } else if spec.holds_documents() && !value.is_empty() {
                    self.documents_examined += 1;
                    Stored::from_encoded(value)?
                } else {
                    self.documents_examined += 1;
                    self.view.document(id)?
                };
                (key.len() - id.len(), document)
            }
            (Content::Document(document), _) => {
                self.documents_examined += 1;
                (0, document)
            }
            (Content::Value(_), Source::Collection) => return Ok(None),
        };
        if self.met.is_complete {
            self.met.insert(&key[id_start..]);
        } else if self.plan.repeats {
            // The document doesn't know its sequence number.
            let (fields, record_key) = key.split_at(id_start);
            let own = [fields, split_record_key(record_key).1].concat();
            let is_first = self.is_first_stored(scan, &own, &mut document)?;
            // Merged scans can reach a document before the key at which it counts.
            if is_first || !self.plan.merged {
                self.met.insert(record_key);
            }
            if !is_first {
                return Ok(None);
            }
        }
        if self.plan.filters {
            let is_match = match document.encoded() {
                Some(bytes) if self.tests_in_place => self.filter.matches_encoded(bytes)?,
                _ => self.filter.matches(document.document()?)?,
            };
            if !is_match {
                return Ok(None);
            }
        }
        let id = if id_start == 0 { key } else { key.split_off(id_start) };
        if let (Some((Ranking::Scores(Some(wanted)), _)), Some(score)) = (&self.plan.ranking, rank) {
            self.best.add(score, *wanted);
        }
        Ok(Some(Match { id, document, rank }))
    }
}

impl<V: ReadCollection> Open<'_, V> {
    /// Reads the next entry; false if there is none.
    fn advance(&mut self, scans: &[Scan]) -> Result<bool, V::Error> {
        self.head = self.entries.next().transpose()?;
        let Some((key, _)) = &self.head else { return Ok(false) };
        let Scan { fixed, direction, .. } = scans[self.scan];
        self.order.clear();
        // When reading backward, lower keys have higher complements.
        let mask = if direction == Direction::Backward { 0xFF } else { 0 };
        self.order.extend(key.iter().skip(fixed).map(|byte| byte ^ mask));
        Ok(true)
    }
}

impl<V: ReadCollection> Iterator for Matches<'_, V> {
    type Item = Result<Match<V::Document>, V::Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let (scan, (key, content)) = match self.next_entry() {
                Ok(Some(entry)) => entry,
                Ok(None) => return None,
                Err(error) => return Some(Err(error)),
            };
            if let Some(found) = self.examine(scan, key, content).transpose() {
                return Some(found);
            }
        }
    }
}

impl<V: ReadCollection> fmt::Debug for Matches<'_, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Matches")
            .field("keys_examined", &self.keys_examined)
            .field("documents_examined", &self.documents_examined)
            .finish_non_exhaustive()
    }
}

/// Whether one of the ascending ranges contains `key`.
pub(super) fn contain(ranges: &[KeyRange], key: &[u8]) -> bool {
    let before = ranges.partition_point(|range| range.upper.as_slice() <= key);
    ranges.get(before).is_some_and(|range| range.contains(key))
}

pub(super) fn damaged() -> DocumentError {
    DocumentError::invalid_bson("an index entry is corrupted: drop the index and create it again")
}
