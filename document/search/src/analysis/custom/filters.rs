//! The `tokenFilters` of a custom analyzer.

use std::{
    borrow::Cow,
    collections::{BTreeSet, VecDeque},
    ops::{
        ControlFlow::{self, Break, Continue},
        RangeInclusive,
    },
};

use bson::Bson;
use icu_normalizer::{ComposingNormalizer, DecomposingNormalizer};
use regex_automata::meta::Regex;
use rust_stemmers::{Algorithm, Stemmer};

use super::{
    delimiters::Delimiters, gram_lengths, java_pattern::pattern, options_of, parts, starts, type_of,
    work::Work,
};
use crate::{
    Format,
    analysis::{
        MAX_WORD_CHARACTERS, Take, Token, fold,
        languages::{Stemming, without_possessive},
        lower_case, porter,
        unicode::{fold_to_ascii, is_breaking_space},
    },
    error::invalid_query,
    options::{Options, Parsed},
};

/// The most words of a shingle.
const MAX_SHINGLE: u32 = 16;

/// Replacements may make a token this many bytes longer than twice its length.
const MAX_GROWTH: usize = 1 << 16;

type Change = fn(&str) -> Cow<'_, str>;

pub enum TokenFilter {
    /// Changes single characters, and so applies to patterns too. The flag also keeps the unchanged token.
    Characters(Change, bool),
    /// Changes a token as a whole.
    Whole(Change),
    /// Snowball's stemmer, or else Porter's. The flag also keeps the unchanged token.
    Stem(Option<Algorithm>, bool),
    /// Keeps the tokens that have so many characters.
    Length(RangeInclusive<usize>),
    /// Drops these words. With the flag they are in lower case, and the case of tokens is ignored.
    Stop(BTreeSet<String>, bool),
    Grams {
        lengths: (usize, usize),
        are_starts: bool,
        keeps_misfits: bool,
    },
    Replace {
        pattern: Regex,
        replacement: String,
        most: usize,
    },
    /// Joins neighbouring tokens.
    Shingles {
        sizes: RangeInclusive<usize>,
        /// Whether each token also passes by itself, as in Lucene. The second format drops the single tokens.
        keeps_tokens: bool,
    },
    Delimiters(Delimiters),
}

/// What a filter remembers of the earlier tokens of a text.
#[derive(Default)]
pub struct Memory {
    /// The last terms, each with its position and its start.
    recent: VecDeque<(String, u32, usize)>,
    /// The positions that the filter has added.
    added_positions: u32,
}

impl TokenFilter {
    /// Parses the filters of an analyzer.
    pub fn parse_all(format: Format, specifications: &[Bson]) -> Parsed<Vec<Self>> {
        let mut filters = Vec::new();
        let mut keeps_unstemmed = false;
        for specification in specifications {
            let name = type_of("a token filter", specification)?;
            // An index has each term once for a position, and no graph of tokens.
            if ["keywordRepeat", "removeDuplicates", "flattenGraph"].contains(&name) {
                options_of(&format!("the token filter {name}"), specification, &[])?;
                keeps_unstemmed |= name == "keywordRepeat";
            } else {
                filters.push(Self::parse(format, name, specification, keeps_unstemmed)?);
            }
        }
        Ok(filters)
    }

    fn parse(format: Format, name: &str, specification: &Bson, keeps_unstemmed: bool) -> Parsed<Self> {
        let known: &[&str] = match name {
            "asciiFolding" => &["originalTokens"],
            "icuNormalizer" => &["normalizationForm"],
            "snowballStemming" => &["stemmerName"],
            "length" => &["min", "max"],
            "stopword" => &["tokens", "ignoreCase"],
            "edgeGram" | "nGram" => &["minGram", "maxGram", "termNotInBounds"],
            "regex" => &["pattern", "replacement", "matches"],
            "shingle" => &["minShingleSize", "maxShingleSize"],
            "wordDelimiterGraph" => &["delimiterOptions", "protectedWords"],
            "lowercase" | "icuFolding" | "trim" | "reverse" | "englishPossessive" | "porterStemming" => &[],
            other => {
                return Err(invalid_query(format!(
                    "Coffer does not support the token filter \"{other}\"; it supports: asciiFolding, edgeGram, \
                     englishPossessive, flattenGraph, icuFolding, icuNormalizer, keywordRepeat, length, lowercase, nGram, \
                     porterStemming, regex, removeDuplicates, reverse, shingle, snowballStemming, stopword, trim, \
                     wordDelimiterGraph"
                )));
            }
        };
        let options = &options_of(&format!("the token filter {name}"), specification, known)?;
        let includes = |option| options.choice(option, &[("include", true), ("omit", false)]);
        Ok(match name {
            "lowercase" => Self::Characters(lower_case, false),
            "icuFolding" => Self::Characters(fold, false),
            "asciiFolding" => Self::Characters(fold_to_ascii, includes("originalTokens")? == Some(true)),
            "icuNormalizer" => Self::Characters(normal_form(options)?, false),
            "trim" => Self::Whole(|term| term.trim_matches(is_breaking_space).into()),
            "reverse" => Self::Whole(|term| term.chars().rev().collect()),
            "englishPossessive" => Self::Whole(|term| without_possessive(term).into()),
            "porterStemming" => Self::Stem(None, keeps_unstemmed),
            "snowballStemming" => Self::Stem(stemmer(options)?, keeps_unstemmed),
            "length" => {
                let least = options.integer("min", 0..=u32::MAX)?.unwrap_or(0);
                let most = options.integer("max", least..=u32::MAX)?;
                Self::Length(least as usize..=most.map_or(MAX_WORD_CHARACTERS, |most| most as usize))
            }
            "stopword" => {
                let ignores_case = options.flag("ignoreCase")? != Some(false);
                let words = options.need("tokens").and_then(|_| options.strings("tokens"))?.into_iter();
                let words =
                    words.map(|word| if ignores_case { lower_case(word).into() } else { word.into() });
                Self::Stop(words.collect(), ignores_case)
            }
            "edgeGram" | "nGram" => Self::Grams {
                lengths: gram_lengths(options)?,
                are_starts: name == "edgeGram",
                keeps_misfits: includes("termNotInBounds")? == Some(true),
            },
            "regex" => Self::Replace {
                pattern: pattern(options)?,
                replacement: with_braced_groups(
                    options.required("replacement", options.string("replacement")?)?,
                ),
                most: options
                    .required("matches", options.choice("matches", &[("all", usize::MAX), ("first", 1)])?)?,
            },
            "shingle" => {
                let size =
                    |option, least| options.required(option, options.integer(option, least..=MAX_SHINGLE)?);
                let least = size("minShingleSize", 2)?;
                let sizes = least as usize..=size("maxShingleSize", least)? as usize;
                Self::Shingles { sizes, keeps_tokens: format >= Format::Third }
            }
            _ => Self::Delimiters(Delimiters::parse(format, options)?),
        })
    }

    /// Passes what the filter makes of `token` to `take`.
    pub fn apply(
        &self,
        memory: &mut Memory,
        work: &Work,
        token: Token<'_>,
        take: Take<'_>,
    ) -> ControlFlow<()> {
        let term = token.term;
        let mut put = |term: &str| if term.is_empty() { Continue(()) } else { take(Token { term, ..token }) };
        let (changed, keeps_original) = match self {
            Self::Characters(change, keeps_original) => (change(term), *keeps_original),
            Self::Whole(change) => (change(term), false),
            // No word is that long, and stemmers can take quadratic time.
            Self::Stem(..) if term.len() > 4 * MAX_WORD_CHARACTERS => (term.into(), false),
            Self::Stem(Some(language), keeps_original) => {
                (Stemmer::create(*language).stem(term), *keeps_original)
            }
            Self::Stem(None, keeps_original) => (porter::stem(term).into(), *keeps_original),
            Self::Length(allowed) => ("".into(), allowed.contains(&term.chars().count())),
            Self::Stop(words, true) => ("".into(), !words.contains(&*lower_case(term))),
            Self::Stop(words, false) => ("".into(), !words.contains(term)),
            Self::Grams { lengths, are_starts, keeps_misfits } => {
                match are_starts {
                    true => starts(term, *lengths).try_for_each(&mut put)?,
                    false => parts(term, *lengths).try_for_each(&mut put)?,
                }
                ("".into(), *keeps_misfits && !(lengths.0..=lengths.1).contains(&term.chars().count()))
            }
            Self::Replace { pattern, replacement, most } => {
                (replaced(term, pattern, replacement, *most, work)?.into(), false)
            }
            Self::Shingles { sizes, keeps_tokens } => {
                shingles(sizes, &mut memory.recent, token, take)?;
                return if *keeps_tokens { take(token) } else { Continue(()) };
            }
            Self::Delimiters(delimiters) => {
                return delimiters.apply(&mut memory.added_positions, token, take);
            }
        };
        put(&changed)?;
        if keeps_original && changed != term { put(term) } else { Continue(()) }
    }

    /// What the filter makes of a pattern or a bound.
    pub fn normalize<'t>(&self, text: &'t str) -> Cow<'t, str> {
        if let Self::Characters(change, _) = self { change(text) } else { text.into() }
    }
}

fn normal_form(options: &Options<'_>) -> Parsed<Change> {
    let forms: [(&str, Change); 4] = [
        ("nfc", |term| ComposingNormalizer::new_nfc().normalize(term)),
        ("nfkc", |term| ComposingNormalizer::new_nfkc().normalize(term)),
        ("nfd", |term| DecomposingNormalizer::new_nfd().normalize(term)),
        ("nfkd", |term| DecomposingNormalizer::new_nfkd().normalize(term)),
    ];
    Ok(options.choice("normalizationForm", &forms)?.unwrap_or(forms[0].1))
}

/// The stemmer that `stemmerName` names; `None` is Porter's.
fn stemmer(options: &Options<'_>) -> Parsed<Option<Algorithm>> {
    let languages =
        Stemming::all(Format::LATEST).map(|language| (language.name(), Some(language.snowball())));
    let others = [("arabic", Some(Algorithm::Arabic)), ("greek", Some(Algorithm::Greek)), ("porter", None)];
    options.required("stemmerName", options.choice("stemmerName", &Vec::from_iter(languages.chain(others)))?)
}

/// Translates a replacement from Java's notation, in which `$1a` is the first group and an "a", and `\` escapes.
fn with_braced_groups(replacement: &str) -> String {
    let mut translated = String::new();
    let mut characters = replacement.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '\\' => match characters.next() {
                Some('$') => translated.push_str("$$"),
                escaped => translated.extend(escaped),
            },
            '$' if let Some(group) = characters.next_if(char::is_ascii_digit) => {
                translated.extend(['$', '{', group, '}']);
            }
            _ => translated.push(character),
        }
    }
    translated
}

/// `term` with its first `most` matches replaced. Breaks if that makes the term far longer.
fn replaced(
    term: &str,
    pattern: &Regex,
    replacement: &str,
    most: usize,
    work: &Work,
) -> ControlFlow<(), String> {
    let max_bytes = 2 * term.len() + MAX_GROWTH;
    let groups = replacement.matches('$').count();
    let mut new = String::new();
    let mut copied = 0;
    for found in pattern.captures_iter(term).take(most) {
        let Some(whole) = found.get_match() else { continue };
        work.spend_on_match(term.len() - copied)?;
        if new.len() > max_bytes || groups * whole.len() > 8 * max_bytes {
            return Break(());
        }
        new.push_str(&term[copied..whole.start()]);
        found.interpolate_string_into(term, replacement, &mut new);
        copied = whole.end();
    }
    new.push_str(&term[copied..]);
    Continue(new)
}

/// Passes the shingles that end with `token`. Each has the position of its first word.
fn shingles(
    sizes: &RangeInclusive<usize>,
    recent: &mut VecDeque<(String, u32, usize)>,
    token: Token<'_>,
    take: Take<'_>,
) -> ControlFlow<()> {
    let mut shingle = token.term.to_owned();
    for (size, (term, position, start)) in (2..).zip(recent.iter().rev()) {
        shingle = format!("{term} {shingle}");
        if sizes.contains(&size) {
            take(Token { term: &shingle, position: *position, start: *start, ..token })?;
        }
    }
    recent.push_back((token.term.to_owned(), token.position, token.start));
    if recent.len() == *sizes.end() {
        recent.pop_front();
    }
    Continue(())
}
