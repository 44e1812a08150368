//! Collects the entries of a file, and writes them.

use bson::Document;
use coffer_client::Collection;

use super::earlier::FileChoice;
use super::ids::{needs_derived_id, with_id};
use super::insert::insert;
use super::modes;
use super::reader::Entry;
use super::tally::Tally;
use crate::args::{Import, ImportMode};
use crate::ext_json::to_line;
use crate::failure::Failure;

/// Bytes of documents in one write, unless a single document is larger. Smaller writes lose less when interrupted;
/// larger ones gain nothing, since a member splits them at 2 MiB.
const BATCH_BYTES: usize = 2 * 1024 * 1024;

/// What the next write contains.
pub struct Batch<'a> {
    args: &'a Import,
    file: FileChoice,
    /// The position of the next entry.
    pub position: u64,
    inserts: Vec<(u64, Document)>,
    /// Those of them whose ids are derived, without these.
    derived: Vec<(u64, Vec<u8>)>,
    changes: Vec<(u64, Document, Document)>,
    bytes: usize,
}

/// The BSON of a document that is inserted with a derived id.
pub fn derived_bytes(args: &Import, document: &Document) -> Option<Vec<u8>> {
    let is_inserted = match args.mode() {
        ImportMode::Insert => true,
        ImportMode::Upsert | ImportMode::Merge => {
            modes::counterpart(document, &args.match_fields()).is_none()
        }
        ImportMode::Delete => false,
    };
    (is_inserted && needs_derived_id(document, args.id_field.as_deref()))
        .then(|| document.to_vec().ok())
        .flatten()
}

impl<'a> Batch<'a> {
    /// An empty one, at the start of the file.
    pub fn new(args: &'a Import, file: FileChoice) -> Self {
        Self {
            args,
            file,
            position: 0,
            inserts: Vec::new(),
            derived: Vec::new(),
            changes: Vec::new(),
            bytes: 0,
        }
    }

    /// Adds the next entry, or counts it.
    ///
    /// # Errors
    /// The file of refused documents can't be written.
    pub fn add(&mut self, entry: Entry, tally: &mut Tally) -> Result<(), Failure> {
        tally.fixed += u64::from(matches!(entry, Entry::Fixed(_)));
        match entry {
            Entry::Document(document) | Entry::Fixed(document) => self.add_document(document, tally)?,
            Entry::Refused { why, text } => tally.refuse(self.position, &why, || text)?,
            Entry::Skipped => tally.skipped += 1,
            Entry::Note(note) => {
                tally.notes.push(note);
                return Ok(());
            }
        }
        self.position += 1;
        Ok(())
    }

    fn add_document(&mut self, document: Document, tally: &mut Tally) -> Result<(), Failure> {
        let args = self.args;
        let position = self.position;
        let id_field = self.args.id_field.as_deref();
        let derived = derived_bytes(args, &document);
        self.bytes +=
            derived.as_ref().map_or_else(|| document.to_vec().map_or(0, |bytes| bytes.len()), Vec::len);
        // A document that replaces another keeps that one's id.
        let keeps_id =
            args.mode() != ImportMode::Insert && derived.is_none() && needs_derived_id(&document, id_field);
        let document = match keeps_id {
            true => document,
            false => match with_id(document, id_field, derived.as_deref(), position, self.file.number) {
                Ok(document) => document,
                Err((document, why)) => return tally.refuse(position, &why, || to_line(document, true)),
            },
        };
        let is_change = args.mode() != ImportMode::Insert && derived.is_none();
        match is_change.then(|| modes::counterpart(&document, &args.match_fields())).flatten() {
            Some(filter) => self.changes.push((position, document, filter)),
            None if args.mode() == ImportMode::Delete => tally.skipped += 1,
            None => {
                self.inserts.push((position, document));
                self.derived.extend(derived.map(|bytes| (position, bytes)));
            }
        }
        Ok(())
    }

    /// Whether it is time to write.
    pub fn is_full(&self) -> bool {
        self.inserts.len() + self.changes.len() >= self.args.batch as usize || self.bytes >= BATCH_BYTES
    }

    /// Writes and empties it.
    ///
    /// # Errors
    /// A call fails, or the file is an edited copy of an earlier one.
    pub async fn write(&mut self, collection: &Collection, tally: &mut Tally) -> Result<(), Failure> {
        self.bytes = 0;
        self.file.check(collection, &std::mem::take(&mut self.derived)).await?;
        if !self.inserts.is_empty() {
            insert(collection, std::mem::take(&mut self.inserts), tally).await?;
        }
        if !self.changes.is_empty() {
            modes::write(collection, self.args.mode(), std::mem::take(&mut self.changes), tally).await?;
        }
        Ok(())
    }
}
