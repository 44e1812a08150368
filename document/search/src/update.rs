//! Changes an index for the documents that one command has written, so that a block is rewritten once for all of them.

use std::collections::BTreeMap;

use ahash::AHashMap;
use coffer_keyring::planted;

use crate::{
    Definition, KeyChanges, Number, Store, Totals,
    codec::{read_varints, varints},
    counters::FieldTotals,
    entries::Entries,
    error::Result,
    keys,
    postings::{PostingChange, change_list},
    vector::{Space, VectorChanges, change_vectors},
};

/// What a command has done to one document.
#[derive(Clone, Copy)]
pub struct DocumentChange<'a> {
    /// Its record key.
    pub record_key: &'a [u8],
    /// The encoded document as the index has it; `None` if it is new to the index.
    pub before: Option<&'a [u8]>,
    /// `None` if it was deleted.
    pub after: Option<&'a [u8]>,
}

/// The changes of the keys of an index. Each document may occur once.
///
/// # Errors
/// The store fails, or the index is damaged.
pub fn update<'a>(
    store: &dyn Store,
    definition: &Definition,
    documents: impl IntoIterator<Item = DocumentChange<'a>>,
) -> Result<KeyChanges> {
    let mut update = Update::default();
    for document in documents {
        store.check()?;
        update.add(store, definition, document)?;
    }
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
        let DocumentChange { record_key, mut before, after } = document;
        if let Some((before, after)) = before.zip(after)
            && Entries::are_same(definition, before, after)?
        {
            return Ok(());
        }
        let number_key = keys::key(keys::NUMBERS, record_key);
        let stored = if before.is_some() { store.get(&number_key)? } else { None };
        // An index that has lost a document must not block its writes. A validation reports it.
        before.take_if(|_| stored.is_none());
        if before.is_none() && after.is_none() {
            return Ok(());
        }
        let (_, totals) = match &mut self.totals {
            Some(totals) => totals,
            None => self.totals.insert(Totals::read(store).map(|totals| (totals, totals))?),
        };
        let [mut number] = read_varints(stored.as_deref())?;
        if before.is_none() {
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
        let entries = |document: Option<&[u8]>| {
            document.map_or(Ok(Entries::default()), |bytes| Entries::of(definition, bytes))
        };
        let old = entries(before)?;
        let new = entries(after)?;
        totals.unfit = (totals.unfit + u64::from(new.is_unfit)).saturating_sub(u64::from(old.is_unfit));
        self.add_entries(number, old, new);
        Ok(())
    }

    fn add_entries(&mut self, number: Number, old: Entries, new: Entries) {
        for (lengths, sign) in [(old.lengths, -1), (new.lengths, 1)] {
            for (field, length) in lengths {
                let (documents, words) = self.fields.entry(field).or_default();
                *documents += sign;
                *words += sign * i64::from(length);
            }
        }
        let mut change = |list, payload| self.lists.entry(list).or_default().push((number, payload));
        let mut gone = old.postings.into_iter().peekable();
        for (list, payload) in new.postings {
            while let Some((earlier, _)) = gone.next_if(|(earlier, _)| *earlier < list) {
                change(earlier, None);
            }
            if gone.next_if(|(same, _)| *same == list).is_none_or(|(_, before)| before != payload) {
                change(list, Some(payload));
            }
        }
        gone.for_each(|(list, _)| change(list, None));

        let mut vectors = new.vectors;
        for (place, vector) in old.vectors {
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
            change_list(store, &list, &changes, &mut self.out)?;
        }
        for (space, changes) in self.vectors {
            change_vectors(store, space.field(definition)?, space, changes, &mut self.out)?;
        }
        Ok(self.out)
    }
}
