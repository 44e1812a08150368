//! Analyzers that a definition composes: character filters change the text, a tokenizer splits it, and token filters change the tokens.
//!
//! Invariant: the work for a text is limited, whatever the filters multiply. The limit depends on nothing but the analyzer and the
//! text, so a document always gets the same terms.

mod characters;
mod delimiters;
mod filters;
mod java_pattern;
mod tokenizers;
mod work;

use std::ops::ControlFlow::{self, Continue};

use bson::Bson;

use self::{
    characters::{CharacterFilter, Filtered},
    filters::{Memory, TokenFilter},
    tokenizers::Tokenizer,
    work::Work,
};
use super::{Take, Token};
use crate::{
    Format,
    error::invalid_query,
    options::{Options, Parsed, document, one_or_many},
};

/// The most custom analyzers of a definition, and the most filters of each kind in one analyzer.
const MAX_PARTS: usize = 32;

/// The most patterns of a definition. They stay in the memory while its database is open.
const MAX_PATTERNS: usize = 16;

/// A list of short words takes up to so many times its size in BSON.
const BYTES_FOR_BSON_BYTE: usize = 8;

/// The longest part of a word that a tokenizer or a filter can make.
const MAX_GRAM: u32 = 1000;

pub struct Custom {
    character_filters: Vec<CharacterFilter>,
    tokenizer: Tokenizer,
    token_filters: Vec<TokenFilter>,
    /// The size of its specification in BSON.
    specification_bytes: usize,
}

impl Custom {
    /// Refuses too many analyzers, or too many filters.
    pub fn limited(parts: &[Bson]) -> Parsed<&[Bson]> {
        Some(parts).filter(|parts| parts.len() <= MAX_PARTS).ok_or_else(|| {
            invalid_query(format!(
                "an index can have {MAX_PARTS} analyzers, each with {MAX_PARTS} filters of a kind"
            ))
        })
    }

    /// Refuses too many patterns in all `analyzers` of a definition, before any is compiled.
    pub fn count_patterns(analyzers: &[Bson]) -> Parsed<()> {
        let options = analyzers.iter().filter_map(Bson::as_document).flat_map(|analyzer| analyzer.values());
        let parts = options.flat_map(one_or_many).filter_map(Bson::as_document);
        match parts.filter(|part| part.contains_key("pattern")).count() {
            ..=MAX_PATTERNS => Ok(()),
            _ => Err(invalid_query(format!(
                "the analyzers of an index can have {MAX_PATTERNS} patterns together"
            ))),
        }
    }

    /// Returns the name and the analyzer of one element of `analyzers`, for an index with `format`.
    pub fn parse(format: Format, specification: &Bson) -> Parsed<(&str, Self)> {
        let known = ["name", "charFilters", "tokenizer", "tokenFilters"];
        let options = Options::new("a custom analyzer", specification, &known)?;
        let name = options.required("name", options.string("name")?)?;
        if name.is_empty() || ["lucene.", "builtin.", "mongodb."].iter().any(|start| name.starts_with(start))
        {
            return Err(options.wrong("name", "a name that doesn't begin with lucene., builtin. or mongodb."));
        }
        let parts = |option| Self::limited(options.array(option)?);
        let analyzer = Self {
            character_filters: parts("charFilters")?
                .iter()
                .map(|filter| CharacterFilter::parse(format, filter))
                .collect::<Parsed<_>>()?,
            tokenizer: Tokenizer::parse(options.need("tokenizer")?)?,
            token_filters: TokenFilter::parse_all(format, parts("tokenFilters")?)?,
            specification_bytes: document("a custom analyzer", specification)?
                .to_vec()
                .map_or(0, |bytes| bytes.len()),
        };
        Ok((name, analyzer))
    }

    /// An estimate of the memory that the analyzer takes while its database is open.
    pub fn resident_bytes(&self) -> usize {
        let of_tokenizer = match &self.tokenizer {
            Tokenizer::Split(pattern) | Tokenizer::Capture(pattern, _) => {
                java_pattern::resident_bytes(pattern)
            }
            _ => 0,
        };
        let of_characters = self.character_filters.iter().map(|filter| match filter {
            CharacterFilter::Replace(automaton, _) => automaton.memory_usage(),
            _ => 0,
        });
        let of_tokens = self.token_filters.iter().map(|filter| match filter {
            TokenFilter::Replace { pattern, .. } => java_pattern::resident_bytes(pattern),
            _ => 0,
        });
        self.specification_bytes * BYTES_FOR_BSON_BYTE
            + of_tokenizer
            + of_characters.chain(of_tokens).sum::<usize>()
    }

    /// As [`Analyzer::analyze`](super::Analyzer::analyze).
    pub fn analyze(&self, text: &str, take: Take<'_>) -> ControlFlow<(), u32> {
        let filtered = Filtered::of(text, &self.character_filters)?;
        let mut memories = Vec::from_iter(self.token_filters.iter().map(|_| Memory::default()));
        let work = Work::for_text(text);
        let mut positions = 0;
        let mut take = |token: Token<'_>| {
            positions = positions.max(token.position + 1);
            let [start, end] = filtered.in_original(token.start, token.end);
            take(Token { start, end, ..token })
        };
        // Stop words at the end of the text have positions too.
        let mut before_filters = 0;
        self.tokenizer.split(&filtered.text, &work, &mut |token| {
            before_filters = before_filters.max(token.position + 1);
            pass(&self.token_filters, &mut memories, &work, token, &mut take)
        })?;
        Continue(positions.max(before_filters))
    }

    /// Applies the filters that change single characters, to a part of a pattern or to a bound.
    pub fn normalize(&self, text: &str) -> String {
        let filters =
            self.character_filters.iter().filter(|filter| !matches!(filter, CharacterFilter::Html { .. }));
        let text = Filtered::of(text, filters).continue_value().map_or(text.into(), |filtered| filtered.text);
        self.token_filters.iter().fold(text.into_owned(), |text, filter| filter.normalize(&text).into_owned())
    }

    /// Whether the analyzer makes other terms in the third format than in the second.
    pub fn differs_in_third_format(&self) -> bool {
        self.character_filters.iter().any(|filter| matches!(filter, CharacterFilter::Html { .. }))
            || self.token_filters.iter().any(|filter| match filter {
                TokenFilter::Delimiters(delimiters) => delimiters.differs_in_third_format(),
                other => matches!(other, TokenFilter::Shingles { .. }),
            })
    }

    pub fn keeps_whole_texts(&self) -> bool {
        matches!(self.tokenizer, Tokenizer::Keyword)
    }
}

/// Passes a token through `filters`, and what comes out to `take`. Breaks when the remaining `work` is used up.
fn pass(
    filters: &[TokenFilter],
    memories: &mut [Memory],
    work: &Work,
    token: Token<'_>,
    take: Take<'_>,
) -> ControlFlow<()> {
    work.spend_on_token(token.term)?;
    match filters.split_first().zip(memories.split_first_mut()) {
        Some(((filter, later), (memory, of_later))) => {
            filter.apply(memory, work, token, &mut |token| pass(later, of_later, work, token, take))
        }
        None => take(token),
    }
}

/// The `type` of a tokenizer or a filter.
fn type_of<'a>(what: &str, specification: &'a Bson) -> Parsed<&'a str> {
    document(what, specification)?
        .get_str("type")
        .map_err(|_| invalid_query(format!("{what} needs a \"type\"")))
}

/// The options of a tokenizer or a filter, which may be the `known` ones and `type`.
fn options_of<'a>(name: &str, specification: &'a Bson, known: &[&str]) -> Parsed<Options<'a>> {
    Options::new(name, specification, &[&["type"], known].concat())
}

/// The options `minGram` and `maxGram`.
fn gram_lengths(options: &Options<'_>) -> Parsed<(usize, usize)> {
    let least = options.required("minGram", options.integer("minGram", 1..=MAX_GRAM)?)?;
    let most = options.required("maxGram", options.integer("maxGram", least..=MAX_GRAM)?)?;
    Ok((least as usize, most as usize))
}

/// The starts of `text` that have from `least` to `most` characters.
fn starts(text: &str, (least, most): (usize, usize)) -> impl Iterator<Item = &str> {
    text.char_indices().take(most).skip(least - 1).map(|(at, last)| &text[..at + last.len_utf8()])
}

/// The parts of `text` that have so many characters.
fn parts(text: &str, lengths: (usize, usize)) -> impl Iterator<Item = &str> {
    text.char_indices().flat_map(move |(at, _)| starts(&text[at..], lengths))
}
