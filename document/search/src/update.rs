//! Changes an index for the documents that one command has written, so that a block is rewritten once for all of them.

use std::collections::BTreeMap;

use ahash::AHashMap;
use coffer_document::DocumentError;
use coffer_keyring::planted;

use crate::{
    Definition, Difference, KeyChanges, Number, Store, Totals,
    codec::{read_varints, varints},
    counters::FieldTotals,
    entries::number_in_list,
    error::Result,
    keys,
    postings::{PostingChange, change_list},
    vector::{Space, VectorChanges, change_vectors},
};

/// What a command has done to one document.
pub struct DocumentChange<'a> {
    /// Its record key.
    pub record_key: &'a [u8],
    /// Whether the index has the document before the command.
    pub is_known: bool,
    /// The encoded document after the command; `None` if it was deleted.
    pub after: Option<&'a [u8]>,
    /// Between the document as the index has it, and `after`.
    pub difference: Difference,
}

/// The changes of the keys of an index. Each document may occur once. Each changed list is subtracted from `lists_left`.
///
/// # Errors
/// The documents change more lists than are left; the store fails, or the index is damaged.
pub fn update<'a>(
    store: &dyn Store,
    definition: &Definition,
    documents: impl IntoIterator<Item = DocumentChange<'a>>,
    lists_left: &mut usize,
) -> Result<KeyChanges> {
    let mut update = Update::default();
    for document in documents {
        store.check()?;
        update.add(store, definition, document)?;
        if update.lists.len() > *lists_left {
            let message = "the documents have too many different terms to be indexed at once: write fewer of them together";
            return Err(DocumentError::cannot_build_index_keys(message).into());
        }
    }
    *lists_left -= update.lists.len();
    update.finish(store, definition)
}

#[derive(Default)]
struct Update {
    /// As they are stored and as they become, once a document has needed them.
    totals: Option<(Totals, Totals)>,
    lists: AHashMap<Vec<u8>, Vec<PostingChange>>,
    /// The changes of the documents and the words of each field.
    fields: BTreeMap<Vec<u8>, (i64, i64)>,
    vectors: BTreeMap<Space, VectorChanges>,
    out: KeyChanges,
}

impl Update {
    fn add(
        &mut self,
        store: &dyn Store,
        definition: &Definition,
        document: DocumentChange<'_>,
    ) -> Result<()> {
        let DocumentChange { record_key, is_known, after, mut difference } = document;
        if is_known && after.is_some() && difference.is_empty() {
            return Ok(());
        }
        let number_key = keys::key(keys::NUMBERS, record_key);
        let stored = if is_known { store.get(&number_key)? } else { None };
        // An index that has lost a document must not block its writes. A validation reports it.
        if is_known && stored.is_none() {
            difference = Difference::of(definition, None, after, &|| store.check())?;
        }
        if stored.is_none() && after.is_none() {
            return Ok(());
        }
        let (_, totals) = match &mut self.totals {
            Some(totals) => totals,
            None => self.totals.insert(Totals::read(store).map(|totals| (totals, totals))?),
        };
        let [mut number] = read_varints(stored.as_deref())?;
        if stored.is_none() {
            totals.last_number += 1;
            totals.documents += 1;
            number = totals.last_number;
            self.out.push((number_key, Some(varints(&[number]))));
            self.out.push((keys::numbered(&[keys::RECORD_KEYS], number), Some(record_key.to_vec())));
        } else if after.is_none() {
            totals.documents = totals.documents.saturating_sub(1);
            self.out.push((number_key, None));
            self.out.push((keys::numbered(&[keys::RECORD_KEYS], number), None));
        }
        totals.unfit = totals.unfit.saturating_add_signed(difference.unfit);
        self.add_difference(number, difference);
        Ok(())
    }

    fn add_difference(&mut self, number: Number, difference: Difference) {
        for (field, documents, words) in difference.lengths {
            let totals = self.fields.entry(field).or_default();
            *totals = (totals.0 + documents, totals.1 + words);
        }
        for (list, ordinal, payload) in difference.postings {
            // Most lists of a large change get one posting, and a vector would begin with room for four.
            let changes = self.lists.entry(list).or_insert_with(|| Vec::with_capacity(1));
            changes.push((number_in_list(number, ordinal), payload));
        }
        let mut vectors = difference.new_vectors;
        for (place, vector) in difference.old_vectors {
            if vectors.get(&place) == Some(&vector) {
                vectors.remove(&place);
            } else if !(planted!(SearchKeepsOldVector) && vectors.remove(&place).is_some()) {
                self.vectors.entry(Space::of(place, &vector)).or_default().remove(number);
            }
        }
        for (place, vector) in vectors {
            self.vectors.entry(Space::of(place, &vector)).or_default().put(number, vector);
        }
    }

    fn finish(mut self, store: &dyn Store, definition: &Definition) -> Result<KeyChanges> {
        if let Some((_, totals)) = self.totals.filter(|(before, after)| before != after) {
            self.out.push((keys::TOTALS.to_vec(), Some(totals.encode())));
        }
        for (field, (documents, words)) in self.fields.into_iter().filter(|(_, change)| *change != (0, 0)) {
            let before = FieldTotals::read(store, &field)?;
            let after = FieldTotals {
                documents: before.documents.saturating_add_signed(documents),
                words: before.words.saturating_add_signed(words),
            };
            self.out.push((keys::key(keys::FIELDS, &field), after.encode()));
        }
        // In order, neighbouring heads are read from the same block of the store.
        let mut lists = Vec::from_iter(self.lists);
        lists.sort_unstable_by(|(first, _), (second, _)| first.cmp(second));
        for (list, mut changes) in lists {
            store.check()?;
            changes.sort_unstable_by_key(|(number, _)| *number);
            let is_column = definition.has_columns() && keys::is_column(&list);
            change_list(store, (&list, is_column), &changes, &mut self.out)?;
        }
        let (_, totals) = self.totals.unwrap_or_default();
        for (space, changes) in self.vectors {
            change_vectors(store, space.field(definition)?, space, (changes, totals), &mut self.out)?;
        }
        Ok(self.out)
    }
}
