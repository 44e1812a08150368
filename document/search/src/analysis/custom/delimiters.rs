//! The token filter `wordDelimiterGraph`, which splits tokens such as "Wi-Fi", "PowerShot" and "SD500".

use std::{
    collections::BTreeSet,
    ops::{
        ControlFlow::{self, Continue},
        Range,
    },
};

use icu_properties::props::{GeneralCategory, GeneralCategoryGroup};

use crate::{
    Format,
    analysis::{Take, Token, languages::without_possessive, lower_case, unicode::category},
    options::{Options, Parsed},
};

/// Longer tokens are not split. This limits the memory for the parts of one token.
const MAX_SPLIT_BYTES: usize = 1 << 16;

pub struct Delimiters {
    gives_words: bool,
    gives_numbers: bool,
    joins_words: bool,
    joins_numbers: bool,
    joins_all: bool,
    keeps_original: bool,
    /// Whether a joined form is dropped if it equals its token, as "PowerShot" does. Only the second format drops such a form.
    drops_unchanged_joins: bool,
    splits_at_case: bool,
    splits_at_numbers: bool,
    drops_possessives: bool,
    /// Tokens that are not split. They are in lower case if `ignores_case`.
    protected: BTreeSet<String>,
    ignores_case: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    Lower,
    Upper,
    Digit,
    Delimiter,
}

/// A word or a number within a token.
struct Part {
    bytes: Range<usize>,
    is_number: bool,
}

impl Delimiters {
    pub fn parse(format: Format, options: &Options<'_>) -> Parsed<Self> {
        let known = [
            "generateWordParts",
            "generateNumberParts",
            "concatenateWords",
            "concatenateNumbers",
            "concatenateAll",
            "preserveOriginal",
            "splitOnCaseChange",
            "splitOnNumerics",
            "stemEnglishPossessive",
            "ignoreKeywords",
        ];
        let flags = options.nested("delimiterOptions", &known)?;
        let flag = |name, default| -> Parsed<bool> {
            Ok(flags.as_ref().map(|flags| flags.flag(name)).transpose()?.flatten().unwrap_or(default))
        };
        flags.iter().try_for_each(|flags| flags.refuse_unless_off(&["ignoreKeywords"]))?;
        let (words, ignores_case) = match options.nested("protectedWords", &["words", "ignoreCase"])? {
            Some(protected) => (protected.strings("words")?, protected.flag("ignoreCase")? != Some(false)),
            None => (Vec::new(), false),
        };
        Ok(Self {
            gives_words: flag("generateWordParts", true)?,
            gives_numbers: flag("generateNumberParts", true)?,
            joins_words: flag("concatenateWords", false)?,
            joins_numbers: flag("concatenateNumbers", false)?,
            joins_all: flag("concatenateAll", false)?,
            keeps_original: flag("preserveOriginal", false)?,
            drops_unchanged_joins: format < Format::Third,
            splits_at_case: flag("splitOnCaseChange", true)?,
            splits_at_numbers: flag("splitOnNumerics", true)?,
            drops_possessives: flag("stemEnglishPossessive", true)?,
            protected: words
                .into_iter()
                .map(|word| if ignores_case { lower_case(word).into() } else { word.into() })
                .collect(),
            ignores_case,
        })
    }

    /// Whether the filter makes other terms in the third format than in the second.
    pub fn differs_in_third_format(&self) -> bool {
        !self.keeps_original && (self.joins_words || self.joins_numbers || self.joins_all)
    }

    /// Passes the parts of `token` to `take`. Each part has a position, so later tokens move by the `added_positions`.
    pub fn apply(&self, added_positions: &mut u32, token: Token<'_>, take: Take<'_>) -> ControlFlow<()> {
        let term = token.term;
        let whole = Token { position: token.position + *added_positions, ..token };
        let name = if self.ignores_case { lower_case(term) } else { term.into() };
        if term.len() > MAX_SPLIT_BYTES || self.protected.contains(&*name) {
            return take(whole);
        }
        let parts = self.parts(if self.drops_possessives { without_possessive(term) } else { term });
        let gives_whole =
            self.keeps_original || matches!(&parts[..], [only] if only.bytes.len() == term.len());
        if gives_whole {
            take(Token { width: parts.len().max(1) as u32, ..whole })?;
        }
        let mut join = |first: usize, run: &[Part]| {
            let joined = String::from_iter(run.iter().map(|part| &term[part.bytes.clone()]));
            let mut part = Token {
                term: &joined,
                position: whole.position + first as u32,
                width: run.len() as u32,
                ..token
            };
            // An earlier filter may have changed the term, which then doesn't line up with the text.
            if let Some((first, last)) =
                run.first().zip(run.last()).filter(|_| token.end - token.start == term.len())
            {
                (part.start, part.end) = (token.start + first.bytes.start, token.start + last.bytes.end);
            }
            let is_dropped = joined == term && (gives_whole || self.drops_unchanged_joins);
            if joined.is_empty() || is_dropped { Continue(()) } else { take(part) }
        };
        if self.joins_all {
            join(0, &parts)?;
        }
        let mut first = 0;
        for run in parts.chunk_by(|one, next| one.is_number == next.is_number) {
            let (gives, joins) = match run[0].is_number {
                true => (self.gives_numbers, self.joins_numbers),
                false => (self.gives_words, self.joins_words),
            };
            if joins {
                join(first, run)?;
            }
            if gives {
                (first..).zip(run.chunks(1)).try_for_each(|(place, part)| join(place, part))?;
            }
            first += run.len();
        }
        *added_positions += parts.len().saturating_sub(1) as u32;
        Continue(())
    }

    fn parts(&self, term: &str) -> Vec<Part> {
        let mut parts: Vec<Part> = Vec::new();
        let mut before = Class::Delimiter;
        for (at, character) in term.char_indices() {
            let class = class_of(character);
            let begins_part = match (before, class) {
                (Class::Delimiter, _) => true,
                (Class::Lower, Class::Upper) => self.splits_at_case,
                (Class::Digit, Class::Lower | Class::Upper) | (Class::Lower | Class::Upper, Class::Digit) => {
                    self.splits_at_numbers
                }
                _ => false,
            };
            let end = at + character.len_utf8();
            match parts.last_mut() {
                _ if class == Class::Delimiter => {}
                Some(last) if !begins_part => last.bytes.end = end,
                _ => parts.push(Part { bytes: at..end, is_number: class == Class::Digit }),
            }
            before = class;
        }
        parts
    }
}

fn class_of(character: char) -> Class {
    match category(character) {
        GeneralCategory::UppercaseLetter => Class::Upper,
        other if GeneralCategoryGroup::Number.contains(other) => Class::Digit,
        other if GeneralCategoryGroup::Letter.union(GeneralCategoryGroup::Mark).contains(other) => {
            Class::Lower
        }
        _ => Class::Delimiter,
    }
}
