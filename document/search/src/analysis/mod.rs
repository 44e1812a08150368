//! Splits text into terms, as the analyzers of Lucene with the same names do.
//!
//! | file | content |
//! | --- | --- |
//! | `unicode` | words, case and diacritics |
//! | `languages`, `porter`, `light_stemmers` | stop words and stems |
//! | `cjk` | pairs of Chinese, Japanese and Korean characters |
//! | `custom` | analyzers that a definition composes of a tokenizer and filters |

mod cjk;
mod custom;
mod languages;
mod light_stemmers;
mod porter;
mod unicode;

use std::{
    borrow::Cow,
    collections::BTreeMap,
    ops::ControlFlow::{self, Continue},
    sync::Arc,
};

use bson::Bson;

pub use self::unicode::{fold, lower_case, named_class, without_diacritics};
use self::{
    custom::Custom,
    languages::Stemming,
    unicode::{each_word, is_breaking_space, is_letter},
};
use crate::{
    Format,
    error::invalid_query,
    options::{Options, Parsed},
};

/// Longer words are split.
const MAX_WORD_CHARACTERS: usize = 255;

/// A query with more terms is refused before they are collected.
const MAX_QUERY_TERMS: usize = 100_000;

/// A term, and where it comes from.
#[derive(Clone, Copy)]
pub struct Token<'a> {
    pub term: &'a str,
    /// Several terms can have one position, such as the parts of a word. A stop word leaves a gap.
    pub position: u32,
    /// The number of positions that it covers: more than one for "wifi" beside the parts of "wi-fi".
    pub width: u32,
    /// The bytes of the text from `start` to `end` have given the term.
    pub start: usize,
    pub end: usize,
}

/// Gets each token, and can end the analysis.
pub type Take<'t> = &'t mut dyn FnMut(Token<'_>) -> ControlFlow<()>;

/// Splits text into terms.
#[derive(Clone)]
pub enum Analyzer {
    /// Unicode's words, in lower case.
    Standard,
    /// Runs of letters, in lower case.
    Simple,
    /// What is between white space, as it is.
    Whitespace,
    /// The whole text, as it is.
    Keyword,
    /// Unicode's words, and overlapping pairs of Chinese, Japanese and Korean characters.
    Cjk,
    /// The stems of Unicode's words, without the stop words.
    Language(Stemming),
    Custom(Arc<Custom>),
}

/// The analyzers that one definition can name.
pub struct Analyzers(BTreeMap<String, Analyzer>);

impl Analyzers {
    /// The built-in analyzers of `format`, and those that `custom` defines.
    pub fn parse(format: Format, custom: &[Bson]) -> Parsed<Self> {
        let plain = [
            ("standard", Analyzer::Standard),
            ("simple", Analyzer::Simple),
            ("whitespace", Analyzer::Whitespace),
            ("keyword", Analyzer::Keyword),
            ("cjk", Analyzer::Cjk),
        ];
        let languages = Stemming::all(format).map(|stemming| (stemming.name(), Analyzer::Language(stemming)));
        let built_in =
            plain.into_iter().chain(languages).filter(|(name, _)| *name != "cjk" || format > Format::First);
        let mut all = BTreeMap::from_iter(built_in.map(|(name, one)| (format!("lucene.{name}"), one)));
        Custom::count_patterns(custom)?;
        for specification in Custom::limited(custom)? {
            let (name, analyzer) = Custom::parse(format, specification)?;
            if all.insert(name.to_owned(), Analyzer::Custom(Arc::new(analyzer))).is_some() {
                return Err(invalid_query(format!("the analyzer \"{name}\" is defined twice")));
            }
        }
        Ok(Self(all))
    }

    /// An estimate of the memory of the custom analyzers.
    pub fn resident_bytes(&self) -> usize {
        let each = self.0.values().map(|analyzer| match analyzer {
            Analyzer::Custom(custom) => custom.resident_bytes(),
            _ => 0,
        });
        each.sum()
    }

    /// Whether an analyzer makes other terms in the third format than in the second.
    pub fn differ_in_third_format(&self) -> bool {
        self.0.values().any(|one| matches!(one, Analyzer::Custom(custom) if custom.differs_in_third_format()))
    }

    /// The analyzer that an option names.
    pub fn named_by(&self, options: &Options<'_>, option: &str) -> Parsed<Option<Analyzer>> {
        let Some(name) = options.string(option)? else { return Ok(None) };
        self.0.get(name).cloned().map(Some).ok_or_else(|| {
            let names = Vec::from_iter(self.0.keys().map(String::as_str)).join(", ");
            invalid_query(format!("Coffer does not support the analyzer \"{name}\"; it supports: {names}"))
        })
    }
}

impl Analyzer {
    /// Passes each token to `take`, and returns the number of positions. Breaks if `take` does, or if a custom analyzer has
    /// exceeded its limit of work.
    pub fn analyze(&self, text: &str, take: Take<'_>) -> ControlFlow<(), u32> {
        let stemming = match self {
            Self::Keyword => {
                take(Token { term: text, position: 0, width: 1, start: 0, end: text.len() })?;
                return Continue(1);
            }
            Self::Custom(custom) => return custom.analyze(text, take),
            Self::Cjk => return cjk::analyze(text, take),
            Self::Language(stemming) => Some(stemming),
            Self::Standard | Self::Simple | Self::Whitespace => None,
        };
        let mut position = 0;
        let mut add = |word: &str| {
            for piece in pieces(word, MAX_WORD_CHARACTERS) {
                let term = self.normalize(piece);
                let token = Token::of(text, piece, position);
                match stemming.map(|stemming| stemming.stem(&term)) {
                    None => take(Token { term: &term, ..token })?,
                    Some(Some(stem)) => take(Token { term: &stem, ..token })?,
                    Some(None) => {}
                }
                position += 1;
            }
            Continue(())
        };
        match self {
            Self::Simple => text.split(|character| !is_letter(character)).try_for_each(&mut add)?,
            Self::Whitespace => text.split(is_breaking_space).try_for_each(&mut add)?,
            _ => each_word(text, &mut add)?,
        }
        Continue(position)
    }

    /// The terms of a query, by their positions.
    pub fn terms(&self, query: &str) -> Parsed<Vec<Slot>> {
        let mut terms = Vec::new();
        let analysis = self.analyze(query, &mut |token| {
            terms.push((token.position, token.term.to_owned(), token.width));
            if terms.len() > MAX_QUERY_TERMS { ControlFlow::Break(()) } else { Continue(()) }
        });
        if analysis.is_break() {
            return Err(invalid_query("the analyzer makes too many terms of the query: shorten the query"));
        }
        terms.sort();
        terms.dedup_by(|wider, first| (wider.0, &wider.1) == (first.0, &first.1));
        let slot = |same: &[(u32, String, u32)]| Slot {
            position: same[0].0,
            terms: same.iter().map(|(_, term, _)| term.clone()).collect(),
            joined: same
                .iter()
                .filter(|(.., width)| *width > 1)
                .map(|(_, term, width)| (term.clone(), *width))
                .collect(),
        };
        Ok(terms.chunk_by(|first, second| first.0 == second.0).map(slot).collect())
    }

    /// `text` in the case of the analyzer's terms, for patterns and bounds.
    pub fn normalize<'t>(&self, text: &'t str) -> Cow<'t, str> {
        match self {
            Self::Whitespace | Self::Keyword => Cow::Borrowed(text),
            Self::Language(stemming) => stemming.lower_case(text),
            Self::Custom(custom) => custom.normalize(text).into(),
            Self::Standard | Self::Simple | Self::Cjk => lower_case(text),
        }
    }

    /// Whether a whole text becomes one token.
    pub fn keeps_whole_texts(&self) -> bool {
        match self {
            Self::Custom(custom) => custom.keeps_whole_texts(),
            other => matches!(other, Self::Keyword),
        }
    }
}

/// One position of a query, at which any of the `terms` may stand.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot {
    pub position: u32,
    pub terms: Vec<String>,
    /// The terms that also stand for the next positions, with their [widths](Token::width).
    pub joined: Vec<(String, u32)>,
}

impl Slot {
    pub fn new(position: u32, terms: Vec<String>) -> Self {
        Self { position, terms, joined: Vec::new() }
    }
}

impl<'a> Token<'a> {
    /// The token of `part`, which must be a slice of `text`.
    fn of(text: &str, part: &'a str, position: u32) -> Self {
        let start = part.as_ptr().addr() - text.as_ptr().addr();
        Self { term: part, position, width: 1, start, end: start + part.len() }
    }
}

/// `word` in pieces of at most so many `characters`.
fn pieces(mut word: &str, characters: usize) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let end = match word.len() <= characters {
            true => word.len(),
            false => word.char_indices().nth(characters).map_or(word.len(), |(end, _)| end),
        };
        let piece;
        (piece, word) = word.split_at(end);
        (!piece.is_empty()).then_some(piece)
    })
}
