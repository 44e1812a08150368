//! Finds the terms of a field that resemble a word, or fit a pattern.

use crate::{
    Step, Store,
    error::Result,
    keys,
    postings::{Head, Union},
};

/// How much a term may differ from a word.
#[derive(Clone, Copy)]
pub struct Fuzzy {
    /// Insertions, deletions, replacements, and swaps of neighbours.
    pub max_edits: u32,
    /// So many characters at the start must be equal.
    pub prefix_length: usize,
    /// The most terms that stand in for one word.
    pub max_expansions: usize,
}

/// A term that resembles a word.
pub struct Similar {
    pub term: Vec<u8>,
    /// Up to 1, for the word itself.
    pub similarity: f32,
    pub documents: u64,
}

/// The terms of `field` that are most similar to `word`.
pub fn similar_terms(store: &dyn Store, field: &[u8], word: &str, fuzzy: Fuzzy) -> Result<Vec<Similar>> {
    let split = word.char_indices().nth(fuzzy.prefix_length).map_or(word.len(), |(at, _)| at);
    let start = keys::key(keys::HEADS, &keys::list(field, &word.as_bytes()[..split]));
    let mut distances = Distances::new(&word[split..]);
    let mut found = Vec::new();
    store.scan(&start..&keys::after_prefix(&start), false, &mut |key, head| {
        let rest = String::from_utf8_lossy(&key[start.len()..]);
        match distances.to(&rest, fuzzy.max_edits) {
            // No term that begins like this can be near enough.
            Err(hopeless) => {
                return Ok(Step::SkipTo(keys::after_prefix(&key[..key.len().min(start.len() + hopeless)])));
            }
            Ok(edits) if edits <= fuzzy.max_edits => {
                let shorter = word[..split].chars().count() + rest.chars().count().min(distances.word.len());
                found.push(Similar {
                    term: key[1 + field.len()..].to_vec(),
                    similarity: if edits == 0 { 1.0 } else { 1.0 - edits as f32 / shorter.max(1) as f32 },
                    documents: Head::decode(head)?.length,
                });
            }
            Ok(_) => {}
        }
        Ok(Step::Next)
    })?;
    found.sort_by(|first, second| second.similarity.total_cmp(&first.similarity));
    found.truncate(fuzzy.max_expansions);
    Ok(found)
}

/// The edit distances from one word to terms that come in order, and so mostly begin like the one before.
struct Distances {
    word: Vec<char>,
    /// The start of the last term.
    term: Vec<char>,
    /// For each start of `term`, the distances to all starts of the word.
    rows: Vec<u32>,
}

impl Distances {
    fn new(word: &str) -> Self {
        let word: Vec<char> = word.chars().collect();
        Self { rows: (0..=word.len() as u32).collect(), term: Vec::new(), word }
    }

    /// The distance; or else the length in bytes of a start of `term` after which it must exceed `most`.
    fn to(&mut self, term: &str, most: u32) -> std::result::Result<u32, usize> {
        let width = self.word.len() + 1;
        let shared = self.term.iter().zip(term.chars()).take_while(|(known, new)| *known == new).count();
        self.term.truncate(shared);
        self.rows.truncate((shared + 1) * width);
        for (at, character) in term.char_indices().skip(shared) {
            let row = self.rows.len();
            let above = row - width;
            self.rows.push(self.rows[above] + 1);
            for (column, own) in self.word.iter().enumerate() {
                let replaced = self.rows[above + column] + u32::from(*own != character);
                let mut edits =
                    replaced.min(self.rows[above + column + 1] + 1).min(self.rows[row + column] + 1);
                if column > 0 && self.term.last() == Some(own) && self.word[column - 1] == character {
                    edits = edits.min(self.rows[above - width + column - 1] + 1);
                }
                self.rows.push(edits);
            }
            self.term.push(character);
            if self.rows[row..].iter().all(|edits| *edits > most) {
                return Err(at + character.len_utf8());
            }
        }
        Ok(self.rows[self.rows.len() - 1])
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Piece {
    Character(char),
    /// `?`
    One,
    /// `*`
    Many,
}

/// Adds the lists of the terms of `field` that fit a pattern with `*`, `?` and `\`. They all begin with `lead`, which is not compared.
pub fn add_fitting_terms(
    store: &dyn Store,
    field: &[u8],
    lead: &[u8],
    pattern: &str,
    union: &mut Union<'_>,
) -> Result<()> {
    let pieces = pieces(pattern);
    let literal =
        |piece: &Piece| if let Piece::Character(character) = piece { Some(*character) } else { None };
    let prefix: String = pieces.iter().map_while(literal).collect();
    let all = keys::key(keys::HEADS, &keys::list(field, lead));
    let start = [&all[..], prefix.as_bytes()].concat();
    store.scan(&start..&keys::after_prefix(&start), false, &mut |key, head| {
        if fits(&pieces, &String::from_utf8_lossy(&key[all.len()..])) {
            union.add_head(key, head)?;
        }
        Ok(Step::Next)
    })
}

pub fn fits_pattern(pattern: &str, text: &str) -> bool {
    fits(&pieces(pattern), text)
}

fn pieces(pattern: &str) -> Vec<Piece> {
    let mut characters = pattern.chars();
    std::iter::from_fn(|| {
        Some(match characters.next()? {
            '*' => Piece::Many,
            '?' => Piece::One,
            '\\' => Piece::Character(characters.next().unwrap_or('\\')),
            other => Piece::Character(other),
        })
    })
    .collect()
}

fn fits(mut pieces: &[Piece], term: &str) -> bool {
    let mut rest = term.chars();
    // Where to go on if the last `*` must take one more character. Earlier ones never need to.
    let mut retry = None;
    loop {
        let before = rest.clone();
        match (pieces.split_first(), rest.next()) {
            (None, None) => return true,
            (Some((Piece::Many, later)), _) => {
                pieces = later;
                rest = before.clone();
                retry = Some((later, before));
            }
            (Some((piece, later)), Some(character))
                if [Piece::One, Piece::Character(character)].contains(piece) =>
            {
                pieces = later
            }
            _ => {
                let Some((later, from)) = &mut retry else { return false };
                if from.next().is_none() {
                    return false;
                }
                pieces = later;
                rest = from.clone();
            }
        }
    }
}
