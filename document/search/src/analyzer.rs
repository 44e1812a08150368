//! Splits text into terms, as the analyzers of Lucene with the same names do.

use std::{borrow::Cow, collections::BTreeSet, sync::LazyLock};

use icu_casemap::CaseMapper;
use icu_normalizer::DecomposingNormalizer;
use icu_properties::{
    CodePointMapData, CodePointSetData,
    props::{
        Alphabetic, ExtendedPictographic, GeneralCategory, GeneralCategoryGroup, LineBreak, RegionalIndicator,
    },
};
use rust_stemmers::{Algorithm, Stemmer};
use unicode_segmentation::UnicodeSegmentation;

use crate::{
    error::invalid_query,
    options::{Options, Parsed},
};

/// Longer words are split.
const MAX_WORD_CHARACTERS: usize = 255;

const ENGLISH_STOP_WORDS: &str = "a an and are as at be but by for if in into is it no not of on or such that \
    the their then there these they this to was will with";

/// Splits text into terms.
#[derive(Clone, Copy)]
pub enum Analyzer {
    /// Unicode's words, in lower case.
    Standard,
    /// Runs of letters, in lower case.
    Simple,
    /// What is between white space, as it is.
    Whitespace,
    /// The whole text, as it is.
    Keyword,
    /// The stems of Unicode's words, without the stop words.
    Language(&'static Language),
}

pub struct Language {
    name: &'static str,
    stems: Algorithm,
    stop_words: LazyLock<BTreeSet<&'static str>>,
    /// What is dropped before an apostrophe, such as the "l" of "l'avion".
    articles: &'static str,
}

macro_rules! language {
    ($name:literal, $stems:ident, $articles:literal) => {
        language!($name, $stems, $articles, include_str!(concat!("stop_words/", $name, ".txt")))
    };
    ($name:literal, $stems:ident, $articles:literal, $stop_words:expr) => {
        Language {
            name: $name,
            stems: Algorithm::$stems,
            stop_words: LazyLock::new(|| $stop_words.split_ascii_whitespace().collect()),
            articles: $articles,
        }
    };
}

static LANGUAGES: [Language; 15] = [
    language!("danish", Danish, ""),
    language!("dutch", Dutch, ""),
    language!("english", English, "", ENGLISH_STOP_WORDS),
    language!("finnish", Finnish, ""),
    language!("french", French, "c d j l m n qu s t jusqu lorsqu puisqu quoiqu"),
    language!("german", German, ""),
    language!("hungarian", Hungarian, ""),
    language!(
        "italian",
        Italian,
        "c d l m s t v un gl all agl dall dagl dell degl nell negl sull sugl coll pell"
    ),
    language!("norwegian", Norwegian, ""),
    language!("portuguese", Portuguese, ""),
    language!("romanian", Romanian, ""),
    language!("russian", Russian, ""),
    language!("spanish", Spanish, ""),
    language!("swedish", Swedish, ""),
    language!("turkish", Turkish, ""),
];

impl Analyzer {
    /// The analyzer that an option names.
    pub fn parse(options: &Options<'_>, option: &str) -> Parsed<Option<Self>> {
        let Some(name) = options.string(option)? else { return Ok(None) };
        let plain = [
            ("standard", Self::Standard),
            ("simple", Self::Simple),
            ("whitespace", Self::Whitespace),
            ("keyword", Self::Keyword),
        ];
        let all = plain
            .into_iter()
            .chain(LANGUAGES.iter().map(|language| (language.name, Self::Language(language))));
        match all.clone().find(|(known, _)| name.strip_prefix("lucene.") == Some(known)) {
            Some((_, analyzer)) => Ok(Some(analyzer)),
            None => Err(invalid_query(format!(
                "Coffer does not support the analyzer \"{name}\"; it supports: {}",
                Vec::from_iter(all.map(|(name, _)| format!("lucene.{name}"))).join(", ")
            ))),
        }
    }

    /// Passes each term with its position to `take`. A stop word leaves a gap. Returns the number of positions.
    pub fn analyze(self, text: &str, take: &mut dyn FnMut(&str, u32)) -> u32 {
        let stemmer = match self {
            Self::Keyword => {
                take(text, 0);
                return 1;
            }
            Self::Language(language) => Some((language, Stemmer::create(language.stems))),
            _ => None,
        };
        let mut position = 0;
        let mut add = |mut word: &str| {
            while !word.is_empty() {
                let end = word.char_indices().nth(MAX_WORD_CHARACTERS).map_or(word.len(), |(end, _)| end);
                let term = self.normalize(&word[..end]);
                match &stemmer {
                    None => take(&term, position),
                    Some((language, stemmer)) => {
                        let bare = language.without_clitics(&term);
                        if !bare.is_empty() && !language.stop_words.contains(bare) {
                            take(&stemmer.stem(bare), position);
                        }
                    }
                }
                position += 1;
                word = &word[end..];
            }
        };
        match self {
            Self::Simple => text.split(|character| !is_letter(character)).for_each(&mut add),
            Self::Whitespace => text.split(is_breaking_space).for_each(&mut add),
            _ => each_word(text, &mut add),
        }
        position
    }

    /// The terms of `text`, with their positions.
    pub fn terms(self, text: &str) -> Vec<(String, u32)> {
        let mut terms = Vec::new();
        self.analyze(text, &mut |term, position| terms.push((term.to_owned(), position)));
        terms
    }

    /// `text` in the case of its terms.
    pub fn normalize(self, text: &str) -> Cow<'_, str> {
        match self {
            Self::Whitespace | Self::Keyword => Cow::Borrowed(text),
            Self::Language(language) if language.stems == Algorithm::Turkish => {
                Cow::Owned(lower_case(&text.replace('I', "ı")).into_owned())
            }
            _ => lower_case(text),
        }
    }
}

impl Language {
    /// A word without the article or the ending that an apostrophe joins to it.
    fn without_clitics<'w>(&self, word: &'w str) -> &'w str {
        const APOSTROPHES: [char; 2] = ['\'', '’'];
        let Some((before, after)) = word.split_once(APOSTROPHES) else { return word };
        match self.stems {
            Algorithm::English => {
                word.strip_suffix('s').and_then(|rest| rest.strip_suffix(APOSTROPHES)).unwrap_or(word)
            }
            Algorithm::Turkish => before,
            _ if self.articles.split_ascii_whitespace().any(|article| article == before) => after,
            _ => word,
        }
    }
}

/// Passes Unicode's words to `take`. As in Lucene, an emoji is a word too, and so is a whole run of a script without spaces, such as Thai.
fn each_word(text: &str, take: &mut impl FnMut(&str)) {
    if text.is_ascii() {
        return text.unicode_words().for_each(take);
    }
    let joins = |part: &str| {
        part.starts_with(|first| CodePointMapData::<LineBreak>::new().get(first) == LineBreak::ComplexContext)
    };
    let mut parts = text.split_word_bound_indices().peekable();
    while let Some((start, first)) = parts.next() {
        let mut end = start + first.len();
        while let Some((_, next)) = parts.next_if(|(_, next)| joins(first) && joins(next)) {
            end += next.len();
        }
        if joins(first) || first.chars().any(makes_a_word) {
            take(&text[start..end]);
        }
    }
}

// The standard library's Unicode data changes with the compiler, so these functions use ICU's, whose version is pinned.

pub fn lower_case(text: &str) -> Cow<'_, str> {
    match text.is_ascii() {
        true if text.bytes().any(|byte| byte.is_ascii_uppercase()) => Cow::Owned(text.to_ascii_lowercase()),
        true => Cow::Borrowed(text),
        false => text.chars().map(|character| CaseMapper::new().simple_lowercase(character)).collect(),
    }
}

pub fn without_diacritics(text: &str) -> Cow<'_, str> {
    if text.is_ascii() {
        return Cow::Borrowed(text);
    }
    let parts = DecomposingNormalizer::new_nfd().normalize_iter(text.chars());
    parts.filter(|part| category(*part) != GeneralCategory::NonspacingMark).collect()
}

fn category(character: char) -> GeneralCategory {
    CodePointMapData::<GeneralCategory>::new().get(character)
}

fn makes_a_word(character: char) -> bool {
    const KEYCAP: char = '\u{20e3}';
    if character.is_ascii() {
        return character.is_ascii_alphanumeric();
    }
    CodePointSetData::new::<Alphabetic>().contains(character)
        || category(character) == GeneralCategory::DecimalNumber
        || CodePointSetData::new::<ExtendedPictographic>().contains(character)
        || CodePointSetData::new::<RegionalIndicator>().contains(character)
        || character == KEYCAP
}

fn is_letter(character: char) -> bool {
    GeneralCategoryGroup::Letter.contains(category(character))
}

fn is_breaking_space(character: char) -> bool {
    match character {
        '\t'..='\r' | '\u{1c}'..=' ' => true,
        '\u{a0}' | '\u{2007}' | '\u{202f}' => false,
        _ => GeneralCategoryGroup::Separator.contains(category(character)),
    }
}
