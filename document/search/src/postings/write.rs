//! Changes a posting list.

use super::{Head, Postings, Skips};
use crate::{
    KeyChanges, Number, Store,
    codec::{varints, write_varint},
    error::Result,
    keys,
};

/// The postings of a head become a block when they exceed this. Each new document with the term writes the head again.
const HEAD_BYTES: usize = 320;

/// The size of a new block. One that has grown to twice this is split.
const BLOCK_BYTES: usize = 640;

/// The same for a column. Sorts and facets read most of its blocks, so these are large, and the last one is filled up.
const COLUMN_BLOCK_BYTES: usize = 3072;

/// A document with its new payload; `None` if it leaves the list.
pub type PostingChange = (Number, Option<Vec<u8>>);

type Posting<'a> = (Number, &'a [u8]);

/// Applies `changes`, whose numbers ascend, to a list. `is_column` selects the size of its blocks.
pub fn change_list(
    store: &dyn Store,
    (list, is_column): (&[u8], bool),
    changes: &[PostingChange],
    out: &mut KeyChanges,
) -> Result<()> {
    let block_bytes = if is_column { COLUMN_BLOCK_BYTES } else { BLOCK_BYTES };
    let head_key = keys::key(keys::HEADS, list);
    let stored = store.get(&head_key)?;
    let head = stored.as_deref().map(Head::decode).transpose()?.unwrap_or_default();
    let Head { mut length, mut blocks_end, .. } = head;
    let (mut older, newer) = changes.split_at(changes.partition_point(|(number, _)| *number <= blocks_end));
    let changes_blocks = !older.is_empty();
    while let Some((first, _)) = older.first() {
        let blocks = keys::blocks_of(list);
        let found = store.first(&keys::numbered(&blocks, *first)..&keys::after_prefix(&blocks))?;
        // The last blocks can have been emptied.
        let (key, block) = found.unwrap_or_else(|| (keys::numbered(&blocks, blocks_end), Vec::new()));
        let end = keys::number_of(&key)?;
        let own = older.split_off(..older.partition_point(|(number, _)| *number <= end)).unwrap_or_default();
        let postings = merge(&block, own, &mut length)?;
        let rest = write_blocks((list, is_column), &postings, (block_bytes, 2 * block_bytes), out);
        out.push((key, (!rest.is_empty()).then(|| encode_block(rest, is_column))));
    }
    let last_block;
    let mut postings = merge(head.postings, newer, &mut length)?;
    let overflows = size_of_all(&postings) > HEAD_BYTES;
    if is_column && overflows && !changes_blocks {
        let key = keys::numbered(&keys::blocks_of(list), blocks_end);
        last_block = store.get(&key)?.unwrap_or_default();
        let earlier = merge(&last_block, &[], &mut 0)?;
        // The block takes at least one more posting, and so gets another key.
        if !earlier.is_empty() && size_of_all(&earlier) + size_of_one(&postings[0]) <= block_bytes {
            postings.splice(..0, earlier);
            out.push((key, None));
        }
    }
    let mut rest = write_blocks((list, is_column), &postings, (block_bytes, block_bytes), out);
    if let Some((last, _)) = rest.last().filter(|_| size_of_all(rest) > HEAD_BYTES) {
        out.push((keys::numbered(&keys::blocks_of(list), *last), Some(encode_block(rest, is_column))));
        rest = &[];
    }
    if let Some((last, _)) = postings[..postings.len() - rest.len()].last() {
        blocks_end = *last;
    }
    out.push((head_key, (length > 0).then(|| encode(varints(&[length, blocks_end]), rest, |_, _| {}))));
    Ok(())
}

/// The `stored` postings after the `changes`, which also change the `length` of their list.
fn merge<'a>(stored: &'a [u8], changes: &'a [PostingChange], length: &mut u64) -> Result<Vec<Posting<'a>>> {
    let mut stored = Postings::new(stored)?.collect::<Result<Vec<_>>>()?.into_iter().peekable();
    let before = stored.len();
    let mut merged = Vec::with_capacity(before + changes.len());
    for (number, payload) in changes {
        merged.extend(std::iter::from_fn(|| stored.next_if(|(own, _)| own < number)));
        stored.next_if(|(own, _)| own == number);
        merged.extend(payload.as_deref().map(|payload| (*number, payload)));
    }
    merged.extend(stored);
    *length = (*length + merged.len() as u64).saturating_sub(before as u64);
    Ok(merged)
}

/// Writes blocks of `block_bytes` with the first `postings` while more than `kept_bytes` are left. Returns the rest, which is not empty unless all is.
fn write_blocks<'p, 'a>(
    (list, is_column): (&[u8], bool),
    mut postings: &'p [Posting<'a>],
    (block_bytes, kept_bytes): (usize, usize),
    out: &mut KeyChanges,
) -> &'p [Posting<'a>] {
    let mut left = size_of_all(postings);
    while left > kept_bytes && postings.len() > 1 {
        let mut bytes = 0;
        let fits = |posting: &&Posting<'_>| {
            bytes += size_of_one(posting);
            bytes <= block_bytes
        };
        let count = postings.iter().take_while(fits).count().clamp(1, postings.len() - 1);
        let (block, rest) = postings.split_at(count);
        out.push((
            keys::numbered(&keys::blocks_of(list), block[count - 1].0),
            Some(encode_block(block, is_column)),
        ));
        left -= size_of_all(block);
        postings = rest;
    }
    postings
}

/// Its distance and its length usually take three bytes.
fn size_of_one((_, payload): &Posting<'_>) -> usize {
    3 + payload.len()
}

fn size_of_all(postings: &[Posting<'_>]) -> usize {
    postings.iter().map(size_of_one).sum()
}

/// Sorts and facets read few postings of most blocks of a column, so those blocks get skips.
fn encode_block(postings: &[Posting<'_>], is_column: bool) -> Vec<u8> {
    if !is_column {
        return encode(Vec::new(), postings, |_, _| {});
    }
    let mut ends = Vec::with_capacity(postings.len());
    let encoded = encode(Vec::new(), postings, |number, end| ends.push((number, end)));
    [Skips::encode(&ends), encoded].concat()
}

/// Appends `postings` to `out`. `note` gets the number of each posting, and the offset of its end.
fn encode(mut out: Vec<u8>, postings: &[Posting<'_>], mut note: impl FnMut(Number, usize)) -> Vec<u8> {
    out.reserve(size_of_all(postings));
    let mut last = 0;
    for (number, payload) in postings {
        write_varint(&mut out, number - std::mem::replace(&mut last, *number));
        write_varint(&mut out, payload.len() as u64);
        out.extend_from_slice(payload);
        note(*number, out.len());
    }
    out
}
