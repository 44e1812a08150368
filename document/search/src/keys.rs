//! The keys of an index. Numbers in keys have 8 bytes, big-endian.
//!
//! ```text
//! 'h'                                  the totals
//! 'r' record key                       the document's number
//! 'n' number                           the document's record key
//! 's' field                            how many documents have words in the field, and how many words
//! 'l' field term                       the head of a posting list
//! 'b' length (2) field term number     a block of that list, with postings up to this number
//! 'v' space number                     a vector
//! 'c' space number                     a block of codes, with vectors up to this number
//! 't' space                            where the blocks of codes end, and how many vectors follow them
//!
//! field = path 0x00 role variant 0x00
//! space = the place of the vector field in the definition (1), the type of its elements (1)
//! ```

use crate::{
    Number,
    error::{Result, SearchError},
};

pub const TOTALS: &[u8] = b"h";
pub const NUMBERS: u8 = b'r';
pub const RECORD_KEYS: u8 = b'n';
pub const FIELDS: u8 = b's';
pub const HEADS: u8 = b'l';
pub const BLOCKS: u8 = b'b';
pub const VECTORS: u8 = b'v';
pub const CODES: u8 = b'c';
pub const TAILS: u8 = b't';

/// What the terms of a field stand for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The words of strings.
    Words = b'w' as isize,
    /// Parts of words, for `autocomplete`.
    Grams = b'g' as isize,
    /// Whole values.
    Values = b'v' as isize,
    /// Without terms: the documents that have the path. Every document has the empty path.
    Present = b'p' as isize,
    /// Without terms: the documents that have more than one value at the path.
    Several = b's' as isize,
}

/// The start of the names of a field's lists. `variant` names one of several analyzers of the path, and is usually empty.
pub fn field(path: &str, role: Role, variant: &str) -> Vec<u8> {
    [path.as_bytes(), &[0, role as u8], variant.as_bytes(), &[0]].concat()
}

/// The path of a field that has the role [`Role::Words`] and no variant.
pub fn path_of_words(field: &[u8]) -> Option<&str> {
    str::from_utf8(field.strip_suffix(&[0, Role::Words as u8, 0])?).ok()
}

/// The name of the list of `term` in `field`.
pub fn list(field: &[u8], term: &[u8]) -> Vec<u8> {
    [field, term].concat()
}

pub fn key(kind: u8, rest: &[u8]) -> Vec<u8> {
    [&[kind], rest].concat()
}

/// The start of the keys of a list's blocks. The length keeps them apart from those of longer terms.
pub fn blocks_of(list: &[u8]) -> Vec<u8> {
    let length = u16::try_from(list.len()).expect("paths and terms are limited");
    [&[BLOCKS], &length.to_be_bytes()[..], list].concat()
}

pub fn numbered(prefix: &[u8], number: Number) -> Vec<u8> {
    [prefix, &number.to_be_bytes()].concat()
}

/// The number with which a key ends.
pub fn number_of(key: &[u8]) -> Result<Number> {
    key.last_chunk()
        .map(|bytes| Number::from_be_bytes(*bytes))
        .ok_or(SearchError::Damaged("a key is cut off"))
}

/// The first key after all that start with `prefix`.
pub fn after_prefix(prefix: &[u8]) -> Vec<u8> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX).expect("every key begins with a letter");
    [&prefix[..last], &[prefix[last] + 1]].concat()
}
