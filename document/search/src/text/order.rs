//! The order of a search's rows, and the tokens with which a later search continues it.
//!
//! A match has a *position*: bytes that sort as the rows do. It has a part for each key of the sort, and ends with the document's number,
//! so no two matches have the same.

use base64::{Engine, engine::general_purpose::STANDARD};
use bson::Bson;
use sha2::{Digest, Sha256};

use super::{plan::not_indexed, scorer::Scorer};
use crate::{
    Definition, Hit, Number, Store,
    column::Column,
    counters::FieldTotals,
    error::{Result, invalid_query},
    keys::{self, ROOT, Role},
    options::{Options, Parsed, as_number, checked_path},
    value::{ValueType, rank_of_type},
};

const MAX_KEYS: usize = 32;

/// A token begins with so many bytes of a hash of its order and its position, which expose a token of another sort, or a cut one.
const CHECKSUM_BYTES: usize = 4;

pub struct Order {
    keys: Vec<Key>,
    /// The rows come after this position, or before it if the order `is_reversed`.
    pub start: Option<Vec<u8>>,
    /// `searchBefore` returns the rows before its token, the nearest first.
    pub is_reversed: bool,
}

struct Key {
    /// `None` for the score.
    path: Option<String>,
    is_descending: bool,
    /// Whether a document without a value counts as the highest.
    is_missing_highest: bool,
}

const BY_SCORE: Key = Key { path: None, is_descending: true, is_missing_highest: false };

/// Computes the positions of the matches of one round.
pub struct Positions<'s> {
    /// Each with its column.
    keys: Vec<(&'s Key, Option<Column<'s>>)>,
}

impl Order {
    /// Reads `sort`, `searchAfter` and `searchBefore`.
    pub fn parse(stage: &Options<'_>) -> Parsed<Self> {
        let keys = match stage.document("sort")? {
            None => vec![BY_SCORE],
            Some(sort) if (1..=MAX_KEYS).contains(&sort.len()) => {
                sort.iter().map(|(path, direction)| Key::parse(path, direction)).collect::<Parsed<_>>()?
            }
            Some(_) => return Err(stage.wrong("sort", &format!("a document with 1 to {MAX_KEYS} fields"))),
        };
        let mut order = Self { keys, start: None, is_reversed: stage.get("searchBefore").is_some() };
        if order.is_reversed || stage.get("searchAfter").is_some() {
            let (option, token) = stage.one_of(&["searchAfter", "searchBefore"])?;
            let position = token.as_str().and_then(|token| order.position_in(token));
            let expected = "the searchSequenceToken of a row of a search with the same sort";
            order.start = Some(position.ok_or_else(|| stage.wrong(option, expected))?);
        }
        Ok(order)
    }

    /// Whether the best scores come first, so that a search can skip the matches with low ones.
    pub fn is_best_first(&self) -> bool {
        !self.is_reversed && matches!(self.keys[..], [Key { path: None, is_descending: true, .. }])
    }

    /// The `searchSequenceToken` of the row at `position`.
    pub fn token(&self, position: &[u8]) -> String {
        let mut hash = Sha256::new();
        for Key { path, is_descending, is_missing_highest } in &self.keys {
            hash.update(path.as_deref().unwrap_or_default());
            hash.update([0, u8::from(*is_descending), u8::from(*is_missing_highest)]);
        }
        STANDARD.encode([&hash.chain_update(position).finalize()[..CHECKSUM_BYTES], position].concat())
    }

    fn position_in(&self, token: &str) -> Option<Vec<u8>> {
        let position = STANDARD.decode(token).ok()?.get(CHECKSUM_BYTES..)?.to_vec();
        (self.token(&position) == token).then_some(position)
    }
}

/// The position of a hit in the order that [is best first](Order::is_best_first).
pub fn position_by_score(hit: Hit) -> Vec<u8> {
    [&(!hit.score.to_bits()).to_be_bytes()[..], &hit.number.to_be_bytes()].concat()
}

/// Reverses [`position_by_score`].
pub fn hit_at(position: &[u8]) -> Option<Hit> {
    let (score, number) = position.split_first_chunk()?;
    Some(Hit {
        score: f32::from_bits(!u32::from_be_bytes(*score)),
        number: Number::from_be_bytes(number.try_into().ok()?),
    })
}

impl Key {
    fn parse(path: &str, specification: &Bson) -> Parsed<Self> {
        let is_descending = |direction: &Bson| match as_number(direction) {
            Some(1.0) => Ok(false),
            Some(-1.0) => Ok(true),
            _ => Err(invalid_query(format!("the order of \"{path}\" in \"sort\" must be 1 or -1"))),
        };
        let by_path = |is_descending, is_missing_highest| {
            Ok(Self { path: Some(checked_path(path)?.to_owned()), is_descending, is_missing_highest })
        };
        if specification.as_document().is_none() {
            return by_path(is_descending(specification)?, false);
        }
        let options =
            Options::new(&format!("the sort by \"{path}\""), specification, &["order", "noData", "$meta"])?;
        if options.choice("$meta", &[("searchScore", ())])?.is_some() {
            return Ok(Self {
                is_descending: options.get("order").map_or(Ok(true), is_descending)?,
                ..BY_SCORE
            });
        }
        let is_missing_highest =
            options.choice("noData", &[("lowest", false), ("highest", true)])? == Some(true);
        by_path(is_descending(options.need("order")?)?, is_missing_highest)
    }
}

impl<'s> Positions<'s> {
    pub fn new(store: &'s dyn Store, definition: &Definition, order: &'s Order) -> Result<Self> {
        let open = |path: &String| -> Result<Column<'s>> {
            let Some(mapping) = definition.mapping(ROOT, path) else {
                return Err(not_indexed(path, "token, number, date or another type of whole values").into());
            };
            let column = Column::open(store, definition, ROOT, path, Role::Present)?;
            // Strings that are indexed only as words sort as missing values. That suits a stray string among numbers, but no path of texts.
            let with_words = FieldTotals::read(store, &keys::field(ROOT, path, Role::Words, ""))?.documents;
            let has_text =
                mapping.has_facet_strings || mapping.grams.is_some() || 2 * with_words > column.length();
            if has_text && !mapping.values.contains(&ValueType::String) {
                return Err(not_indexed(path, "token").into());
            }
            Ok(column)
        };
        let keys = order.keys.iter().map(|key| Ok((key, key.path.as_ref().map(open).transpose()?)));
        Ok(Self { keys: keys.collect::<Result<_>>()? })
    }

    /// Writes the position of the current match of `scorer` to `out`. The numbers of the matches must ascend.
    pub fn write(&mut self, number: Number, scorer: &mut dyn Scorer, out: &mut Vec<u8>) -> Result<()> {
        out.clear();
        for (key, column) in &mut self.keys {
            let start = out.len();
            match column {
                // No score is negative, so its bits sort as it does.
                None => out.extend(scorer.score()?.to_bits().to_be_bytes()),
                Some(column) => {
                    // Null sorts as a missing value does, also as an element of an array.
                    let no_data = if key.is_missing_highest { u8::MAX } else { 0 };
                    let values = column
                        .values(number)?
                        .filter_map(|value| Some((rank_of_type(value, no_data)?, value)));
                    // An array counts as its first element in the direction of the sort.
                    match if key.is_descending { values.max() } else { values.min() } {
                        Some((rank, value)) if rank != no_data => write_value(rank, value, out),
                        _ => out.push(no_data),
                    }
                }
            }
            if key.is_descending {
                out[start..].iter_mut().for_each(|byte| *byte = !*byte);
            }
        }
        out.extend(number.to_be_bytes());
        Ok(())
    }
}

/// Writes a value so that none is the start of another.
fn write_value(rank: u8, term: &[u8], out: &mut Vec<u8>) {
    out.push(rank);
    // The keys of other types than strings have that property already.
    if rank == term[0] {
        return out.extend_from_slice(&term[1..]);
    }
    for part in term[1..].split_inclusive(|byte| *byte == 0) {
        out.extend_from_slice(part);
        out.extend(part.ends_with(&[0]).then_some(u8::MAX));
    }
    out.extend([0, 0]);
}
