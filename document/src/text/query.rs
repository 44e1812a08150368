//! `$text`.

use std::{borrow::Cow, collections::BTreeSet, sync::Arc};

use bson::{Bson, Document};

use super::{
    TextFields,
    fields::wrong_type,
    language::{Language, Sensitivity},
};
use crate::ErrorCode;
use crate::{
    DocumentError,
    limits::{MAX_TEXT_QUERY_BYTES, MAX_TEXT_TERMS},
    work,
};

/// As it was written. Its meaning depends on the index.
pub(crate) struct TextQuery {
    search: String,
    language: Option<&'static Language>,
    sensitivity: Sensitivity,
}

/// A query for one index.
pub(crate) struct TextSearch {
    fields: Arc<TextFields>,
    sensitivity: Sensitivity,
    /// A match has one of these terms in the index.
    pub(crate) terms: BTreeSet<String>,
    wanted: Parts,
    negated: Parts,
}

/// With the sensitivity of the query.
#[derive(Default)]
struct Parts {
    terms: BTreeSet<String>,
    phrases: Vec<String>,
}

impl TextQuery {
    pub(crate) fn parse(argument: &Bson) -> Result<Self, DocumentError> {
        let options =
            argument.as_document().ok_or_else(|| DocumentError::bad_value("$text expects an object"))?;
        if !options.contains_key("$search") {
            return Err(DocumentError::new(ErrorCode::NoSuchKey, "$text needs a $search"));
        }
        let mut query = Self { search: String::new(), language: None, sensitivity: Sensitivity::default() };
        for (name, value) in options {
            match (name.as_str(), value) {
                ("$search", Bson::String(search)) if search.len() > MAX_TEXT_QUERY_BYTES => {
                    return Err(too_long());
                }
                ("$search", Bson::String(search)) => query.search.clone_from(search),
                ("$language", Bson::String(name)) if name.is_empty() => {}
                ("$language", Bson::String(name)) => {
                    let unknown = || DocumentError::bad_value("unsupported $language: use 'none'");
                    query.language = Some(Language::find(name).ok_or_else(unknown)?);
                }
                ("$caseSensitive", Bson::Boolean(is)) => query.sensitivity.case = *is,
                ("$diacriticSensitive", Bson::Boolean(is)) => query.sensitivity.diacritics = *is,
                ("$search" | "$language", _) => return Err(wrong_type(name, "a string", value)),
                ("$caseSensitive" | "$diacriticSensitive", _) => {
                    return Err(wrong_type(name, "a bool", value));
                }
                _ => return Err(DocumentError::bad_value(format!("unknown field in $text: {name}"))),
            }
        }
        Ok(query)
    }

    /// Splits it into terms and phrases. A minus after a space or a line break negates everything up to the next space.
    pub(crate) fn for_index(&self, fields: &Arc<TextFields>) -> Result<TextSearch, DocumentError> {
        let language = self.language.unwrap_or(fields.language);
        let sensitivity = self.sensitivity;
        let mut terms = BTreeSet::new();
        let mut wanted = Parts::default();
        let mut negated = Parts::default();
        let mut is_negated = false;
        let mut pieces = self.search.split('"').enumerate().peekable();
        while let Some((number, piece)) = pieces.next() {
            let is_phrase = number % 2 == 1;
            if is_phrase && pieces.peek().is_some() {
                if is_negated { &mut negated } else { &mut wanted }.phrases.push(piece.to_owned());
            }
            for (place, word) in piece.split([' ', '\n', '\r', '\x0b', '\x0c']).enumerate() {
                if !is_phrase && (place > 0 || number == 0) {
                    is_negated = word.starts_with('-');
                }
                let own = |sensitivity| language.terms(word, sensitivity).map(Cow::into_owned);
                if !is_negated {
                    terms.extend(own(Sensitivity::default()));
                    wanted.terms.extend(own(sensitivity));
                } else if !is_phrase {
                    negated.terms.extend(own(sensitivity));
                }
            }
        }
        if terms.len() + wanted.phrases.len() + negated.phrases.len() > MAX_TEXT_TERMS {
            return Err(too_long());
        }
        Ok(TextSearch { fields: fields.clone(), sensitivity, terms, wanted, negated })
    }
}

fn too_long() -> DocumentError {
    DocumentError::bad_value(format!(
        "$search can have {MAX_TEXT_TERMS} different terms and phrases, in {MAX_TEXT_QUERY_BYTES} bytes: shorten it"
    ))
}

impl TextSearch {
    /// Whether every document with one of its terms is a match.
    pub(crate) fn is_decided_by_terms(&self) -> bool {
        self.sensitivity == Sensitivity::default()
            && self.negated.terms.is_empty()
            && self.wanted.phrases.len() + self.negated.phrases.len() == 0
    }

    /// `has_term` says that the index has found it.
    pub(crate) fn matches(&self, document: &Document, has_term: bool) -> Result<bool, DocumentError> {
        // Only a document outside of a partial index can have a wrong language.
        let Ok(texts) = self.fields.texts(document) else { return Ok(false) };
        let has_any = |terms: &BTreeSet<String>, sensitivity| {
            let mut own = texts.iter().flat_map(|text| text.language.terms(text.text, sensitivity));
            !terms.is_empty() && own.any(|term| terms.contains(&*term))
        };
        let sensitivity = self.sensitivity;
        let indexed = Sensitivity::default();
        if !(has_term || has_any(&self.terms, indexed))
            || !(sensitivity == indexed || has_any(&self.wanted.terms, sensitivity))
            || has_any(&self.negated.terms, sensitivity)
        {
            return Ok(false);
        }
        let mut normalized = None;
        for (parts, is_wanted) in [(&self.wanted, true), (&self.negated, false)] {
            for phrase in &parts.phrases {
                let normalized: &Vec<_> = normalized.get_or_insert_with(|| {
                    texts
                        .iter()
                        .map(|text| (text.language, text.language.normalized(text.text, sensitivity)))
                        .collect()
                });
                work::spend(normalized.iter().map(|(_, text)| 1 + (text.len() + phrase.len()) / 16).sum())?;
                if normalized
                    .iter()
                    .any(|(language, text)| text.contains(&*language.normalized(phrase, sensitivity)))
                    != is_wanted
                {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// The sum of the scores of its terms.
    pub(crate) fn score(&self, document: &Document) -> f64 {
        let scores = self.fields.scores(document).unwrap_or_default();
        self.terms.iter().filter_map(|term| scores.get(term.as_str())).fold(0.0, |sum, score| sum + score)
    }
}
