//! What a document adds to an index.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow::{self, Break, Continue},
};

use ahash::{AHashMap, AHashSet};
use bson::{Bson, RawArray, RawBsonRef, RawDocument};
use coffer_document::{Place, decode_document};

use crate::{
    Definition, Format, IndexKind, Number, ORDINAL_BITS,
    analysis::{Analyzer, lower_case},
    codec::{varints, write_varint},
    column::{self, StoredPlace},
    definition::{Mapping, Places},
    error::{Result, SearchError},
    grams::GramsField,
    keys::{self, ROOT, Role, Scope},
    options::MAX_PATH_BYTES,
    text::encode_length,
    value::{ValueType, is_too_long, shortened, term_of, term_of_facet_string, term_of_string},
    vector::Vector,
};

/// A document with more distinct terms is left out, because its write would hold up all others of its database for seconds.
pub const MAX_TERMS: usize = 200_000;

/// The same for its words and their parts, with repetitions.
const MAX_POSITIONS: usize = 8_000_000;

/// A document whose distinct words and paths have more bytes is left out. Indexes of the first format have no such limit.
const MAX_TERM_BYTES: usize = 24 << 20;

/// The positions between two strings of an array, which keep a phrase from spanning them.
pub const POSITION_GAP: u32 = 100;

/// A dynamic mapping takes a longer array of numbers for an embedding, unless they are whole numbers.
const MAX_DYNAMIC_NUMBERS: usize = 64;

/// The check is called once for so many tokens.
const CHECKED_TOGETHER: usize = 256;

/// Ends long work with an error, as [`Store::check`](crate::Store::check) does.
pub type Check<'c> = &'c dyn Fn() -> Result<()>;

/// What a document adds to an index.
#[derive(Default)]
pub struct Entries {
    /// In order.
    pub postings: Vec<Posting>,
    /// The number of words in each field that has some. A field occurs once for each embedded document.
    pub lengths: Vec<(Vec<u8>, u32)>,
    /// By their places in the definition.
    pub vectors: BTreeMap<u8, Vector>,
    /// Whether a vector, a geometry, the end of a long string or all terms were left out.
    pub is_unfit: bool,
}

/// The place of a document in a list.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Posting {
    pub list: Vec<u8>,
    /// The ordinal of an embedded document, from 1 on; 0 for the top-level document.
    pub ordinal: u32,
    /// For a word: the encoded length of its field, its frequency, and the distances between its positions. See [`Role`] for the others.
    pub payload: Vec<u8>,
}

/// The number that the posting with this `ordinal` has in its list.
pub fn number_in_list(document: Number, ordinal: u32) -> Number {
    if ordinal == 0 { document } else { (document << ORDINAL_BITS) | Number::from(ordinal) }
}

/// The words of one field so far.
#[derive(Default)]
struct Words {
    positions: AHashMap<String, Vec<u32>>,
    next_position: u32,
    length: u32,
}

/// The values of one path so far.
#[derive(Default)]
struct Values {
    /// How many of them have lists.
    listed: usize,
    column: BTreeSet<Vec<u8>>,
    places: Vec<Vec<u8>>,
}

/// The document itself, or one embedded document, while it is being read.
#[derive(Default)]
struct Part {
    scope: Scope,
    ordinal: u32,
    /// The lists without payloads.
    lists: AHashSet<Vec<u8>>,
    /// By the paths that it has.
    values: BTreeMap<String, Values>,
    words: BTreeMap<Vec<u8>, Words>,
}

/// What a document has used of its limits.
#[derive(Default)]
struct Used {
    terms: usize,
    positions: usize,
    term_bytes: usize,
}

/// Walks through a document.
struct Collector<'d> {
    definition: &'d Definition,
    check: Check<'d>,
    /// Whether the values at a path, and below it, are collected.
    is_wanted: &'d dyn Fn(&str) -> bool,
    path: String,
    part: Part,
    last_ordinal: u32,
    used: Used,
    entries: Entries,
}

impl Entries {
    /// The entries of an encoded document.
    pub fn of(definition: &Definition, document: &[u8], check: Check<'_>) -> Result<Self> {
        Self::of_paths(definition, document, &|_| true, check)
    }

    /// The entries of the wanted paths of an encoded document. A nested path is reached only if its parents are wanted too.
    pub fn of_paths(
        definition: &Definition,
        document: &[u8],
        is_wanted: &dyn Fn(&str) -> bool,
        check: Check<'_>,
    ) -> Result<Self> {
        let mut collector = Collector {
            definition,
            check,
            is_wanted,
            path: String::new(),
            part: Part::default(),
            last_ordinal: 0,
            used: Used::default(),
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

    fn add_part(&mut self, part: Part) {
        let Part { scope, ordinal, lists, values, words } = part;
        let mut add = |list, payload| self.postings.push(Posting { list, ordinal, payload });
        lists.into_iter().for_each(|list| add(list, Vec::new()));
        for (path, values) in values {
            add(keys::field(scope, &path, Role::Present, ""), column::encode(Vec::from_iter(values.column)));
            if !values.places.is_empty() {
                add(keys::field(scope, &path, Role::Places, ""), column::encode(values.places));
            }
        }
        for (field, words) in words.into_iter().filter(|(_, words)| words.length > 0) {
            for (term, mut positions) in words.positions {
                // Shingles of several sizes don't come in the order of their positions.
                if !positions.is_sorted() {
                    positions.sort_unstable();
                    positions.dedup();
                }
                let mut payload = vec![encode_length(words.length)];
                write_varint(&mut payload, positions.len() as u64);
                let mut last = 0;
                for position in positions {
                    write_varint(&mut payload, u64::from(position - std::mem::replace(&mut last, position)));
                }
                add(keys::list(&field, term.as_bytes()), payload);
            }
            self.lengths.push((field, words.length));
        }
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

pub fn unreadable(_: bson::error::Error) -> SearchError {
    SearchError::Damaged("a document can't be read")
}

impl Used {
    /// Counts a path or a whole value of so many `bytes`. The first format counts each repetition as a term.
    fn count(&mut self, format: Format, is_new: bool, bytes: usize) {
        if is_new || format == Format::First {
            self.terms += 1;
            self.term_bytes += bytes;
        }
    }

    fn is_too_much(&self, format: Format) -> bool {
        self.terms > MAX_TERMS
            || self.positions > MAX_POSITIONS
            || self.term_bytes > MAX_TERM_BYTES && format > Format::First
    }
}

impl<'d> Collector<'d> {
    fn is_full(&self) -> bool {
        self.used.is_too_much(self.definition.format)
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
            if (self.is_wanted)(&self.path) {
                self.add_field(value, mapping, is_in_array)?;
            }
            self.path.truncate(parent_length);
        }
        Ok(())
    }

    /// Adds the `value` of the field at the current path.
    fn add_field(&mut self, value: RawBsonRef<'_>, mapping: &'d Mapping, is_in_array: bool) -> Result<()> {
        if let Some(place) = mapping.vector {
            self.add_vector(place, value, is_in_array);
        }
        if mapping.vector.is_none() || !mapping.values.is_empty() || !mapping.children.is_empty() {
            let is_new = !self.part.values.contains_key(&self.path);
            self.used.count(self.definition.format, is_new, self.path.len());
            if !self.is_full() {
                self.values();
            }
            self.add_value(value, mapping, is_in_array)?;
        }
        Ok(())
    }

    /// The values of the current path, which from now on counts as present.
    fn values(&mut self) -> &mut Values {
        if !self.part.values.contains_key(&self.path) {
            self.part.values.insert(self.path.clone(), Values::default());
        }
        self.part.values.get_mut(&self.path).expect("the path was just added")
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
            RawBsonRef::Document(document) => {
                mapping.places.into_iter().for_each(|places| self.add_place(document, places));
                mapping.embedded.map_or(Ok(()), |scope| self.add_embedded(document, scope))?;
                self.add_fields(document, mapping, is_in_array)?;
            }
            RawBsonRef::Array(array) => {
                let is_dynamic = std::ptr::eq(mapping, &self.definition.dynamic);
                let is_embedding = is_dynamic && is_embedding(array, self.definition.format);
                if is_embedding && self.definition.format == Format::First {
                    return Ok(());
                }
                if is_embedding {
                    self.add_list(Role::Unlisted, &[]);
                }
                for element in array.iter_elements() {
                    match element.map_err(unreadable)?.value() {
                        Ok(RawBsonRef::Double(number)) if is_embedding => self.add_unlisted(number),
                        Ok(element) => self.add_value(element, mapping, true)?,
                        Err(_) => {}
                    }
                }
            }
            RawBsonRef::String(text) => self.add_string(text, mapping)?,
            // Only a UUID can be compared, so a larger one isn't worth a copy.
            RawBsonRef::Binary(binary) if binary.bytes.len() != 16 => {}
            _ => {
                let value = Bson::try_from(value).ok();
                let value = value
                    .filter(|value| ValueType::of(value).is_some_and(|own| mapping.values.contains(&own)));
                if let Some(term) = value.as_ref().and_then(term_of) {
                    self.add_whole(term);
                }
            }
        }
        Ok(())
    }

    /// Adds a number of an embedding to the column alone. A list for each would make every write of an embedding a thousand writes.
    fn add_unlisted(&mut self, number: f64) {
        // The term takes as much memory as this.
        self.used.term_bytes += 48;
        if !self.is_full() {
            self.values().column.extend(term_of(&number.into()));
        }
    }

    fn add_place(&mut self, geojson: &RawDocument, places: Places) {
        let bytes = geojson.as_bytes();
        match decode_document(bytes).ok().and_then(|geojson| Place::parse(&geojson.into()).ok()) {
            Some(place) if place.point().is_some() || places == Places::All => {
                self.used.terms += 1;
                self.values().places.push(StoredPlace::encode(&place, bytes));
            }
            Some(_) => {}
            None => self.entries.is_unfit = true,
        }
    }

    fn add_embedded(&mut self, document: &RawDocument, scope: Scope) -> Result<()> {
        // Each embedded document counts as a term, so the ordinals fit into their bits.
        self.used.terms += 1;
        self.last_ordinal += 1;
        let ordinal = self.last_ordinal;
        let outer = std::mem::replace(&mut self.part, Part { scope, ordinal, ..Part::default() });
        let list = keys::field(scope, "", Role::Present, "");
        self.entries.postings.push(Posting { list, ordinal, payload: varints(&[outer.ordinal.into()]) });
        self.add_fields(document, &self.definition.embedded_field(scope).mapping, true)?;
        self.entries.add_part(std::mem::replace(&mut self.part, outer));
        Ok(())
    }

    fn add_list(&mut self, role: Role, term: &[u8]) {
        let list = keys::list(&keys::field(self.part.scope, &self.path, role, ""), term);
        self.used.count(self.definition.format, !self.part.lists.contains(&list), list.len());
        if !self.is_full() {
            self.part.lists.insert(list);
        }
    }

    fn add_whole(&mut self, term: Vec<u8>) {
        self.add_list(Role::Values, &term);
        let has_columns = self.definition.has_columns();
        let values = self.values();
        values.column.extend(has_columns.then_some(term));
        values.listed += 1;
        if values.listed == 2 {
            self.add_list(Role::Several, &[]);
        }
    }

    fn add_string(&mut self, text: &str, mapping: &Mapping) -> Result<()> {
        if mapping.values.contains(&ValueType::String) {
            self.entries.is_unfit |= self.definition.has_columns() && is_too_long(text);
            self.add_whole(term_of_string(&if mapping.lowers_strings {
                lower_case(text)
            } else {
                text.into()
            }));
        }
        if mapping.has_facet_strings {
            let is_new = self.values().column.insert(term_of_facet_string(text));
            self.used.count(self.definition.format, is_new, 0);
        }
        for field in &mapping.words {
            if field.max_characters.is_none_or(|most| text.chars().nth(most).is_none()) {
                self.add_words(text, &field.analyzer, &field.variant, None)?;
            }
        }
        mapping.grams.as_ref().map_or(Ok(()), |grams| self.add_words(text, &grams.analyzer, "", Some(grams)))
    }

    /// Adds the words of `text`, or their `grams`, while there is room.
    fn add_words(
        &mut self,
        text: &str,
        analyzer: &Analyzer,
        variant: &str,
        grams: Option<&GramsField>,
    ) -> Result<()> {
        (self.check)()?;
        let format = self.definition.format;
        let role = if grams.is_some() { Role::Grams } else { Role::Words };
        let field = keys::field(self.part.scope, &self.path, role, variant);
        let field_bytes = field.len();
        let words = self.part.words.entry(field).or_default();
        let used = &mut self.used;
        let mut add = |term: &str, position: u32| -> ControlFlow<()> {
            used.positions += 1;
            if used.is_too_much(format) {
                return Break(());
            }
            self.entries.is_unfit |= format > Format::First && is_too_long(term);
            let term = shortened(term);
            let position = words.next_position.saturating_add(position);
            match words.positions.get_mut(&*term) {
                // A word can have the same gram twice.
                Some(positions) if positions.last() == Some(&position) => {}
                Some(positions) => positions.push(position),
                None => {
                    used.terms += 1;
                    used.term_bytes += field_bytes + term.len();
                    words.positions.insert(term.into_owned(), vec![position]);
                }
            }
            Continue(())
        };
        let mut tokens: usize = 0;
        let mut length = 0;
        let mut last_position = None;
        let mut checked = Ok(());
        let analysis = analyzer.analyze(text, &mut |token| {
            tokens += 1;
            if tokens.is_multiple_of(CHECKED_TOGETHER) {
                checked = (self.check)();
                checked.as_ref().map_or(Break(()), |()| Continue(()))?;
            }
            // As in Lucene, further terms at a position don't make a field longer.
            // A shingle comes after later tokens, and the second format counts its position again.
            let is_new = match format >= Format::Third {
                true => last_position < Some(token.position),
                false => last_position != Some(token.position),
            };
            if is_new {
                length += 1;
                last_position = Some(token.position);
            }
            match grams {
                Some(grams) => grams.each_term(token.term, &mut |gram| add(gram, token.position)),
                None => add(token.term, token.position),
            }
        });
        match analysis {
            Continue(positions) => {
                words.length += length;
                words.next_position = words.next_position.saturating_add(positions + POSITION_GAP);
            }
            // The analyzer's own limit of work leaves the document out like the other limits.
            Break(()) => {
                used.positions = MAX_POSITIONS + 1;
                (self.check)()?;
            }
        }
        checked
    }

    fn finish(mut self) -> Entries {
        let is_text = self.definition.kind() == IndexKind::Text;
        if self.is_full() {
            // Without its values, a filter would take the document for one that lacks them.
            return Entries { is_unfit: true, ..Entries::default() };
        }
        self.part.lists.extend(is_text.then(|| keys::field(ROOT, "", Role::Present, "")));
        self.entries.add_part(self.part);
        self.entries.postings.sort_unstable();
        self.entries.postings.dedup();
        self.entries
    }
}

/// The first format takes whole numbers for an embedding too.
fn is_embedding(array: &RawArray, format: Format) -> bool {
    let first = || array.into_iter().take(MAX_DYNAMIC_NUMBERS + 1);
    let is_number =
        |value| matches!(value, Ok(RawBsonRef::Double(_) | RawBsonRef::Int32(_) | RawBsonRef::Int64(_)));
    let has_fraction = |value| matches!(value, Ok(RawBsonRef::Double(number)) if number.fract() != 0.0);
    first().map_while(|value| is_number(value).then_some(())).count() > MAX_DYNAMIC_NUMBERS
        && (format == Format::First || first().any(has_fraction))
}
