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
//! 'u' space                            how far the vectors are placed in partitions
//! 'p' space id                         the block of a partition
//! 'q' space id                         the patch of a partition
//! 'g' space id                         a table of centres; the table 0 has the centres of the other tables
//! 'w' space copy                       the id of the partition that has a copy of a vector's code
//!
//! field = [0xff scope] path 0x00 role variant 0x00
//! scope = the place of a field of the type embeddedDocuments in the definition, from 1 on (1)
//! copy  = twice the number for the code in the home of the vector, and one more for the other code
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
pub const PLACEMENTS: u8 = b'u';
pub const PARTITIONS: u8 = b'p';
pub const PATCHES: u8 = b'q';
pub const CENTRES: u8 = b'g';
pub const HOMES: u8 = b'w';

/// What the terms of a field stand for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The words of strings.
    Words = b'w' as isize,
    /// Parts of words, for `autocomplete`.
    Grams = b'g' as isize,
    /// Whole values.
    Values = b'v' as isize,
    /// Without terms: the documents that have the path. In a text index of the second format, each payload is the document's
    /// [column](crate::column) of values.
    ///
    /// Every document has the empty path. There, the payload of an embedded document is the ordinal of its parent document.
    Present = b'p' as isize,
    /// Without terms: the documents that have more than one value at the path.
    Several = b's' as isize,
    /// Without terms: the documents whose column has values for which the index has no terms.
    Unlisted = b'u' as isize,
    /// Without terms: the documents that have GeoJSON at the path. Each payload is a column of geometries.
    Places = b'o' as isize,
}

/// Which documents a field belongs to: [`ROOT`] for those of the collection, or else those of one field of the type embeddedDocuments.
pub type Scope = u8;

pub const ROOT: Scope = 0;

/// No path begins with this byte, because UTF-8 doesn't use it.
const EMBEDDED: u8 = 0xff;

/// The start of the names of a field's lists. `variant` names one of several analyzers of the path, and is usually empty.
pub fn field(scope: Scope, path: &str, role: Role, variant: &str) -> Vec<u8> {
    let scope: &[u8] = if scope == ROOT { &[] } else { &[EMBEDDED, scope] };
    [scope, path.as_bytes(), &[0, role as u8], variant.as_bytes(), &[0]].concat()
}

/// The path of a field of `scope` that has the role [`Role::Words`] and no variant.
pub fn path_of_words(scope: Scope, field: &[u8]) -> Option<&str> {
    let field = if scope == ROOT { field } else { field.strip_prefix(&[EMBEDDED, scope])? };
    str::from_utf8(field.strip_suffix(&[0, Role::Words as u8, 0])?).ok()
}

/// Whether the field or the list with this `name` has `role`.
pub fn has_role(name: &[u8], role: Role) -> bool {
    name.iter().skip_while(|byte| **byte != 0).nth(1) == Some(&(role as u8))
}

/// Whether the payloads of a list are columns.
pub fn is_column(list: &[u8]) -> bool {
    has_role(list, Role::Present) || has_role(list, Role::Places)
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
