//! What a document adds to an index.

use std::collections::BTreeMap;

use ahash::AHashMap;
use bson::{Bson, RawArray, RawBsonRef, RawDocument};

use crate::{
    Definition,
    analyzer::{lower_case, without_diacritics},
    codec::write_varint,
    definition::{GramsField, Mapping, WordPart},
    error::{Result, SearchError},
    keys::{self, Role},
    options::MAX_PATH_BYTES,
    text::encode_length,
    value::{ValueType, shortened, term_of, term_of_string},
    vector::Vector,
};

/// A document with more distinct terms is left out, because its write would hold up all others of its database for seconds.
pub const MAX_TERMS: usize = 200_000;

/// The same for its words and their parts, with repetitions.
const MAX_POSITIONS: usize = 8_000_000;

/// The positions between two strings of an array, which keep a phrase from spanning them.
const POSITION_GAP: u32 = 100;

/// A dynamic mapping takes a longer array of numbers for an embedding, and leaves it out.
const MAX_DYNAMIC_NUMBERS: usize = 64;

/// What a document adds to an index.
#[derive(Default)]
pub struct Entries {
    /// The lists that have the document, in order, each with the payload of its posting. That of a word is the encoded length of its field, its
    /// frequency, and the distances between its positions. Other payloads are empty.
    pub postings: Vec<(Vec<u8>, Vec<u8>)>,
    /// The number of words in each field that has some.
    pub lengths: Vec<(Vec<u8>, u32)>,
    /// By their places in the definition.
    pub vectors: BTreeMap<u8, Vector>,
    /// Whether a vector or all terms were left out.
    pub is_unfit: bool,
}

/// The words of one field so far.
#[derive(Default)]
struct Words {
    positions: AHashMap<String, Vec<u32>>,
    next_position: u32,
    length: u32,
}

/// Walks through a document.
struct Collector<'d> {
    definition: &'d Definition,
    path: String,
    /// The lists without payloads, with repetitions.
    lists: Vec<Vec<u8>>,
    /// How many values each field has.
    values: BTreeMap<String, usize>,
    words: BTreeMap<Vec<u8>, Words>,
    terms: usize,
    positions: usize,
    entries: Entries,
}

impl Entries {
    /// The entries of an encoded document.
    pub fn of(definition: &Definition, document: &[u8]) -> Result<Self> {
        let mut collector = Collector {
            definition,
            path: String::new(),
            lists: Vec::new(),
            values: BTreeMap::new(),
            words: BTreeMap::new(),
            terms: 0,
            positions: 0,
            entries: Self::default(),
        };
        collector.add_fields(
            RawDocument::from_bytes(document).map_err(unreadable)?,
            &definition.root,
            false,
        )?;
        Ok(collector.finish())
    }

    /// Whether two encoded documents surely have the same entries, which is quicker to see than what they are.
    pub fn are_same(definition: &Definition, before: &[u8], after: &[u8]) -> Result<bool> {
        Ok(indexed_fields(definition, before)? == indexed_fields(definition, after)?)
    }
}

/// The fields at the top level that the definition covers, as they are encoded.
fn indexed_fields<'a>(definition: &Definition, document: &'a [u8]) -> Result<Vec<&'a [u8]>> {
    let mut fields = Vec::new();
    let mut start = size_of::<i32>();
    for element in RawDocument::from_bytes(document).map_err(unreadable)?.iter_elements() {
        let element = element.map_err(unreadable)?;
        let name = element.key().as_str();
        // The type, the name with its terminator, and the value.
        let end = start + 1 + name.len() + 1 + element.size();
        fields.extend(definition.child(&definition.root, name).map(|_| &document[start..end]));
        start = end;
    }
    Ok(fields)
}

fn unreadable(_: bson::error::Error) -> SearchError {
    SearchError::Damaged("a document can't be read")
}

impl<'d> Collector<'d> {
    fn is_full(&self) -> bool {
        self.terms > MAX_TERMS || self.positions > MAX_POSITIONS
    }

    fn add_fields(&mut self, document: &RawDocument, parent: &'d Mapping, is_in_array: bool) -> Result<()> {
        let parent_length = self.path.len();
        for element in document.iter_elements() {
            let element = element.map_err(unreadable)?;
            let name = element.key().as_str();
            // No query can name the empty path, or a longer one.
            let is_nameable = !name.is_empty()
                && parent_length + name.len() + usize::from(parent_length > 0) <= MAX_PATH_BYTES;
            let Some(mapping) = self.definition.child(parent, name).filter(|_| is_nameable) else { continue };
            // Stored documents can have values that the library refuses, such as patterns with unsorted options.
            let Ok(value) = element.value() else { continue };
            self.path.extend((parent_length > 0).then_some('.'));
            self.path.push_str(name);
            if let Some(place) = mapping.vector {
                self.add_vector(place, value, is_in_array);
            }
            if mapping.vector.is_none() || !mapping.values.is_empty() || !mapping.children.is_empty() {
                self.add_list(Role::Present, &[]);
                self.add_value(value, mapping, is_in_array)?;
            }
            self.path.truncate(parent_length);
        }
        Ok(())
    }

    fn add_vector(&mut self, place: u8, value: RawBsonRef<'_>, is_in_array: bool) {
        let field = &self.definition.vectors[usize::from(place)];
        match Vector::from_raw(value).filter(|vector| !is_in_array && vector.check(field).is_ok()) {
            Some(vector) => drop(self.entries.vectors.insert(place, vector)),
            // As a missing field, null stands for an embedding that is yet to come.
            None => self.entries.is_unfit |= !matches!(value, RawBsonRef::Null),
        }
    }

    fn add_value(&mut self, value: RawBsonRef<'_>, mapping: &'d Mapping, is_in_array: bool) -> Result<()> {
        match value {
            _ if self.is_full() => {}
            RawBsonRef::Document(document) => self.add_fields(document, mapping, is_in_array)?,
            RawBsonRef::Array(array)
                if std::ptr::eq(mapping, &self.definition.dynamic) && is_embedding(array) => {}
            RawBsonRef::Array(array) => {
                for element in array.iter_elements() {
                    if let Ok(element) = element.map_err(unreadable)?.value() {
                        self.add_value(element, mapping, true)?;
                    }
                }
            }
            RawBsonRef::String(text) => self.add_string(text, mapping),
            // Only a UUID can be compared, so a larger one isn't worth a copy.
            RawBsonRef::Binary(binary) if binary.bytes.len() != 16 => {}
            _ => {
                let value = Bson::try_from(value).ok();
                let value = value
                    .filter(|value| ValueType::of(value).is_some_and(|own| mapping.values.contains(&own)));
                if let Some(term) = value.as_ref().and_then(term_of) {
                    self.add_whole(&term);
                }
            }
        }
        Ok(())
    }

    fn add_list(&mut self, role: Role, term: &[u8]) {
        let list = keys::list(&keys::field(&self.path, role, ""), term);
        self.terms += 1;
        if !self.is_full() {
            self.lists.push(list);
        }
    }

    fn add_whole(&mut self, term: &[u8]) {
        self.add_list(Role::Values, term);
        let count = self.values.entry(self.path.clone()).or_default();
        *count += 1;
        if *count == 2 {
            self.add_list(Role::Several, &[]);
        }
    }

    fn add_string(&mut self, text: &str, mapping: &Mapping) {
        if mapping.values.contains(&ValueType::String) {
            self.add_whole(&term_of_string(&if mapping.lowers_strings {
                lower_case(text)
            } else {
                text.into()
            }));
        }
        for field in &mapping.words {
            if field.max_characters.is_none_or(|most| text.chars().nth(most).is_none()) {
                self.add_words(Role::Words, &field.variant, |add| {
                    let mut length = 0;
                    let positions = field.analyzer.analyze(text, &mut |term, position| {
                        length += 1;
                        add(term, position);
                    });
                    (length, positions)
                });
            }
        }
        if let Some(field) = &mapping.grams {
            self.add_words(Role::Grams, "", |add| {
                let mut length = 0;
                let mut has_room = true;
                let positions = field.analyzer.analyze(text, &mut |word, position| {
                    length += 1;
                    has_room = has_room && field.each_gram(word, &mut |gram| add(gram, position));
                });
                (length, positions)
            });
        }
    }

    /// `analyze` adds terms with their positions, while there is room. It returns the number of words, and that of positions.
    fn add_words(
        &mut self,
        role: Role,
        variant: &str,
        analyze: impl FnOnce(&mut dyn FnMut(&str, u32) -> bool) -> (u32, u32),
    ) {
        let words = self.words.entry(keys::field(&self.path, role, variant)).or_default();
        let (length, positions) = analyze(&mut |term, position| {
            self.positions += 1;
            if self.terms > MAX_TERMS || self.positions > MAX_POSITIONS {
                return false;
            }
            let term = shortened(term);
            let position = words.next_position.saturating_add(position);
            match words.positions.get_mut(&*term) {
                // A word can have the same part twice.
                Some(positions) if positions.last() == Some(&position) => {}
                Some(positions) => positions.push(position),
                None => {
                    self.terms += 1;
                    words.positions.insert(term.into_owned(), vec![position]);
                }
            }
            true
        });
        words.length += length;
        words.next_position = words.next_position.saturating_add(positions + POSITION_GAP);
    }

    fn finish(mut self) -> Entries {
        if self.is_full() {
            // Without its values, a filter would take the document for one that lacks them.
            return Entries { is_unfit: true, ..Entries::default() };
        }
        if self.definition.vectors.is_empty() {
            self.lists.push(keys::field("", Role::Present, ""));
        }
        let mut postings: Vec<_> = self.lists.into_iter().map(|list| (list, Vec::new())).collect();
        for (field, words) in self.words.into_iter().filter(|(_, words)| words.length > 0) {
            for (term, positions) in &words.positions {
                let mut payload = vec![encode_length(words.length)];
                write_varint(&mut payload, positions.len() as u64);
                let mut last = 0;
                for position in positions {
                    write_varint(&mut payload, u64::from(position - std::mem::replace(&mut last, *position)));
                }
                postings.push((keys::list(&field, term.as_bytes()), payload));
            }
            self.entries.lengths.push((field, words.length));
        }
        postings.sort_unstable();
        postings.dedup();
        Entries { postings, ..self.entries }
    }
}

fn is_embedding(array: &RawArray) -> bool {
    let is_number =
        |value| matches!(value, Ok(RawBsonRef::Double(_) | RawBsonRef::Int32(_) | RawBsonRef::Int64(_)));
    array.into_iter().take(MAX_DYNAMIC_NUMBERS + 1).map_while(|value| is_number(value).then_some(())).count()
        > MAX_DYNAMIC_NUMBERS
}

impl GramsField {
    /// Passes the parts of a word to `add` until that returns false. Returns whether it has passed all.
    ///
    /// Parts below the minimal length are included, because a query of several words can end with one.
    fn each_gram(&self, word: &str, add: &mut dyn FnMut(&str) -> bool) -> bool {
        let word = if self.folds_diacritics { without_diacritics(word) } else { word.into() };
        let mut starts = word.char_indices().map(|(start, _)| start);
        if self.part == WordPart::End {
            return starts.rev().take(self.max_length).all(|start| add(&word[start..]));
        }
        let count = if self.part == WordPart::Start { 1 } else { usize::MAX };
        starts.by_ref().take(count).all(|start| {
            let rest = &word[start..];
            rest.char_indices().take(self.max_length).all(|(at, last)| add(&rest[..at + last.len_utf8()]))
        })
    }

    /// The longest indexed part of a word in a query.
    pub fn gram_of(&self, word: &str) -> String {
        let word = if self.folds_diacritics { without_diacritics(word) } else { word.into() };
        let skipped =
            if self.part == WordPart::End { word.chars().count().saturating_sub(self.max_length) } else { 0 };
        word.chars().skip(skipped).take(self.max_length).collect()
    }
}
