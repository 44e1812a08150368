//! The parts of words that `autocomplete` finds, which are called grams.
//!
//! A word of 32 characters has 375 grams of up to 15. So the second format stores only the short grams, and the longest gram from
//! each start. A search finds any other gram as the start of those terms.

use std::{borrow::Cow, ops::ControlFlow};

use crate::{
    Format,
    analysis::{Analyzer, fold, without_diacritics},
    options::{Options, Parsed},
};

/// The longest gram that `autocomplete` can index.
const MAX_GRAM_LENGTH: u32 = 100;

/// Grams of up to so many characters have lists of their own, because too many terms begin with them.
const SHORT_GRAM: usize = 3;

/// A field of the type `autocomplete`.
pub struct GramsField {
    pub analyzer: Analyzer,
    part: WordPart,
    pub min_length: usize,
    max_length: usize,
    folds: bool,
    format: Format,
}

/// Which parts of a word `autocomplete` finds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WordPart {
    Start,
    End,
    Any,
}

impl GramsField {
    pub fn parse(options: &Options<'_>, analyzer: Analyzer, format: Format) -> Parsed<Self> {
        let parts =
            [("edgeGram", WordPart::Start), ("rightEdgeGram", WordPart::End), ("nGram", WordPart::Any)];
        let min_length = options.integer("minGrams", 1..=MAX_GRAM_LENGTH)?.unwrap_or(2);
        let max_length =
            options.integer("maxGrams", min_length..=MAX_GRAM_LENGTH)?.unwrap_or(min_length.max(15));
        Ok(Self {
            analyzer,
            part: options.choice("tokenization", &parts)?.unwrap_or(WordPart::Start),
            min_length: min_length as usize,
            max_length: max_length as usize,
            folds: options.flag("foldDiacritics")?.unwrap_or(true),
            format,
        })
    }

    pub fn folded<'w>(&self, word: &'w str) -> Cow<'w, str> {
        match (self.folds, self.format) {
            (false, _) => word.into(),
            (true, Format::First) => without_diacritics(word),
            (true, Format::Second | Format::Third) => fold(word),
        }
    }

    /// Whether some grams are stored only as the starts of longer terms.
    pub fn omits_grams(&self) -> bool {
        self.format > Format::First && self.part != WordPart::End
    }

    /// Whether a search for `gram` must read the lists of all terms that begin with `gram`. Otherwise the gram's own list is complete.
    pub fn is_start_of_terms(&self, gram: &str) -> bool {
        self.omits_grams() && gram.chars().nth(SHORT_GRAM).is_some()
    }

    /// Passes the stored terms of a word to `add`.
    ///
    /// Grams below the minimal length are included, because a query of several words can end with one.
    pub fn each_term(&self, word: &str, add: &mut dyn FnMut(&str) -> ControlFlow<()>) -> ControlFlow<()> {
        let word = self.folded(word);
        let starts = word.char_indices().map(|(start, _)| start);
        if self.part == WordPart::End {
            return starts.rev().take(self.max_length).try_for_each(|start| add(&word[start..]));
        }
        let count = if self.part == WordPart::Start { 1 } else { usize::MAX };
        let listed = if self.omits_grams() { SHORT_GRAM } else { usize::MAX };
        starts.take(count).try_for_each(|start| {
            let rest = &word[start..];
            let mut grams =
                rest.char_indices().take(self.max_length).map(|(at, last)| &rest[..at + last.len_utf8()]);
            grams.by_ref().take(listed).try_for_each(&mut *add)?;
            grams.last().into_iter().try_for_each(&mut *add)
        })
    }

    /// The longest indexed gram of a word in a query.
    pub fn gram_of(&self, word: &str) -> String {
        let word = self.folded(word);
        let skipped =
            if self.part == WordPart::End { word.chars().count().saturating_sub(self.max_length) } else { 0 };
        word.chars().skip(skipped).take(self.max_length).collect()
    }

    /// Whether a word, which is [folded](Self::folded) already, has `gram`.
    pub fn has(&self, word: &str, gram: &str) -> bool {
        match self.part {
            WordPart::Start => word.starts_with(gram),
            WordPart::End => word.ends_with(gram),
            WordPart::Any => word.contains(gram),
        }
    }
}
