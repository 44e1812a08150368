//! Turns text into terms: words without the stop words, by their stems.

use std::{borrow::Cow, collections::BTreeSet, sync::LazyLock};

use rust_stemmers::{Algorithm, Stemmer};

use super::characters::{fold_case, is_delimiter, without_diacritics};

/// Longer words are cut, so that an encoded file makes no key of its own size.
const MAX_WORD_BYTES: usize = 1024;

/// One of MongoDB's text search languages.
pub(super) struct Language {
    name: &'static str,
    /// Of ISO 639-1.
    code: &'static str,
    stems: Option<Algorithm>,
    stop_words: LazyLock<BTreeSet<&'static str>>,
}

macro_rules! language {
    ($name:literal, $code:literal, $stems:ident) => {
        Language {
            name: $name,
            code: $code,
            stems: Some(Algorithm::$stems),
            stop_words: LazyLock::new(|| {
                include_str!(concat!("stop_words/", $name, ".txt")).split_ascii_whitespace().collect()
            }),
        }
    };
}

static LANGUAGES: [Language; 16] = [
    language!("english", "en", English),
    language!("danish", "da", Danish),
    language!("dutch", "nl", Dutch),
    language!("finnish", "fi", Finnish),
    language!("french", "fr", French),
    language!("german", "de", German),
    language!("hungarian", "hu", Hungarian),
    language!("italian", "it", Italian),
    language!("norwegian", "nb", Norwegian),
    language!("portuguese", "pt", Portuguese),
    language!("romanian", "ro", Romanian),
    language!("russian", "ru", Russian),
    language!("spanish", "es", Spanish),
    language!("swedish", "sv", Swedish),
    language!("turkish", "tr", Turkish),
    Language { name: "none", code: "none", stems: None, stop_words: LazyLock::new(BTreeSet::new) },
];

/// Which differences count. In an index, none does.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Sensitivity {
    pub(super) case: bool,
    pub(super) diacritics: bool,
}

impl Language {
    /// By its name or its code, in any case.
    pub(super) fn find(name: &str) -> Option<&'static Self> {
        LANGUAGES
            .iter()
            .find(|known| [known.name, known.code].iter().any(|own| own.eq_ignore_ascii_case(name)))
    }

    /// The terms of `text`, in order and with repetitions.
    pub(super) fn terms<'t>(
        &'static self,
        text: &'t str,
        sensitivity: Sensitivity,
    ) -> impl Iterator<Item = Cow<'t, str>> {
        let stemmer = self.stems.map(Stemmer::create);
        let keeps_apostrophes = self.code == "en";
        let words =
            text.split(move |character| is_delimiter(character) && !(keeps_apostrophes && character == '\''));
        words.filter(|word| !word.is_empty()).filter_map(move |word| {
            let word = &word[..word.floor_char_boundary(MAX_WORD_BYTES)];
            let folded = fold_case(word, self.code == "tr");
            if self.stop_words.contains(&*folded) {
                return None;
            }
            let stem = match (&stemmer, if sensitivity.case { Cow::Borrowed(word) } else { folded }) {
                (None, word) => word,
                (Some(stemmer), Cow::Borrowed(word)) => stemmer.stem(word),
                (Some(stemmer), Cow::Owned(word)) => Cow::Owned(stemmer.stem(&word).into_owned()),
            };
            Some(if sensitivity.diacritics { stem } else { without_diacritics(stem) })
        })
    }

    /// `text` in the form in which phrases are compared.
    pub(super) fn normalized<'t>(&self, text: &'t str, sensitivity: Sensitivity) -> Cow<'t, str> {
        let text = if sensitivity.case { Cow::Borrowed(text) } else { fold_case(text, self.code == "tr") };
        if sensitivity.diacritics { text } else { without_diacritics(text) }
    }
}
