//! The strings that a text index covers, and the scores of their terms.

use std::{borrow::Cow, collections::BTreeMap, ops::Bound};

use bson::{Bson, Document, doc};

use super::language::{Language, Sensitivity};
use crate::{DocumentError, MAX_INDEX_KEYS, compare::type_name, index::WILDCARD, number::Number, work};

/// Exclusive, as in MongoDB.
const MAX_WEIGHT: f64 = 100_000.0;

/// The options of a text index.
pub(crate) struct TextFields {
    /// By dotted path.
    weights: BTreeMap<String, i32>,
    pub(super) language: &'static Language,
    /// The field in which a document names its own language.
    language_field: String,
}

/// An indexed string.
pub(super) struct Text<'d> {
    pub(super) text: &'d str,
    pub(super) language: &'static Language,
    weight: f64,
}

impl TextFields {
    /// Reads the options of an index whose key pattern has these text `paths`. Also returns them with their defaults.
    pub(crate) fn parse(paths: &[&str], spec: &Document) -> Result<(Self, Document), DocumentError> {
        let mut weights: BTreeMap<String, i32> = paths.iter().map(|path| ((*path).to_owned(), 1)).collect();
        match spec.get("weights") {
            None => {}
            Some(Bson::String(all)) if all == WILDCARD => drop(weights.insert(all.clone(), 1)),
            Some(Bson::Document(given)) => {
                for (path, weight) in given {
                    let weight = Number::of(weight)
                        .map(Number::to_double)
                        .filter(|weight| (1.0..MAX_WEIGHT).contains(weight));
                    weights.insert(
                        path.clone(),
                        weight.ok_or_else(|| refused("a weight must be a number from 1 to 99,999"))? as i32,
                    );
                }
            }
            Some(other) => return Err(wrong_type("weights", "an object", other)),
        }
        let is_name = |name: &str| !name.is_empty() && !name.starts_with('$');
        if weights.is_empty() || !weights.keys().all(|path| path == WILDCARD || path.split('.').all(is_name))
        {
            return Err(refused("a text index must name the paths of its fields, or '$**' for all"));
        }
        let text = |option: &str, default| match spec.get(option) {
            None => Ok(default),
            Some(Bson::String(text)) => Ok(text.as_str()),
            Some(other) => Err(wrong_type(option, "a string", other)),
        };
        let name = text("default_language", "english")?;
        let language_field = text("language_override", "language")?;
        let language =
            Language::find(name).ok_or_else(|| refused("default_language is not supported: use 'none'"))?;
        if !is_name(language_field) || language_field.contains('.') {
            return Err(refused("language_override must be the name of a field, without dots"));
        }
        let version =
            spec.get("textIndexVersion").map_or(Some(3), |version| Number::of(version)?.to_integer());
        let version = version
            .filter(|version| (1..=3).contains(version))
            .ok_or_else(|| refused("textIndexVersion must be 1, 2 or 3"))?;
        let shown = doc! {
            "weights": weights.iter().map(|(path, weight)| (path.clone(), weight.into())).collect::<Document>(),
            "default_language": name,
            "language_override": language_field,
            "textIndexVersion": version as i32,
        };
        Ok((Self { weights, language, language_field: language_field.to_owned() }, shown))
    }

    /// The top-level fields on which terms depend; `None` for all.
    pub(crate) fn names(&self) -> Option<impl Iterator<Item = &str>> {
        let names = self.weights.keys().flat_map(|path| path.split('.').next());
        (!self.weights.contains_key(WILDCARD)).then(|| names.chain([&*self.language_field]))
    }

    /// The terms of `document` with their scores.
    pub(crate) fn scores<'d>(
        &self,
        document: &'d Document,
    ) -> Result<BTreeMap<Cow<'d, str>, f64>, DocumentError> {
        let mut scores = BTreeMap::new();
        for Text { text, language, weight } in self.texts(document)? {
            // Each occurrence counts half as much as the one before.
            let mut occurrences = BTreeMap::new();
            let mut all = 0.0;
            for term in language.terms(text, Sensitivity::default()) {
                let (count, last_share) = occurrences.entry(term).or_insert((0.0, 2.0));
                (*count, *last_share, all) = (*count + 1.0, *last_share / 2.0, all + 1.0);
                if occurrences.len().max(scores.len()) > MAX_INDEX_KEYS {
                    let message =
                        format!("the document has more than {MAX_INDEX_KEYS} different terms: split it");
                    return Err(DocumentError::cannot_build_index_keys(message));
                }
            }
            for (term, (count, last_share)) in occurrences {
                let bonus = if text.eq_ignore_ascii_case(&term) { 1.1 } else { 1.0 };
                *scores.entry(term).or_default() +=
                    weight * (2.0 - last_share) * (0.5 * count / all + 0.5) * bonus;
            }
        }
        Ok(scores)
    }

    /// The indexed strings of `document`.
    pub(super) fn texts<'d>(&self, document: &'d Document) -> Result<Vec<Text<'d>>, DocumentError> {
        let mut walk = Walk {
            fields: self,
            takes_all: self.weights.contains_key(WILDCARD),
            path: String::new(),
            texts: Vec::new(),
        };
        walk.document(document, self.language)?;
        Ok(walk.texts)
    }
}

struct Walk<'f, 'd> {
    fields: &'f TextFields,
    takes_all: bool,
    path: String,
    texts: Vec<Text<'d>>,
}

impl<'d> Walk<'_, 'd> {
    fn document(
        &mut self,
        document: &'d Document,
        inherited: &'static Language,
    ) -> Result<(), DocumentError> {
        let own = &self.fields.language_field;
        let wrong = |code| {
            let message = format!(
                "language override unsupported: '{own}' must name a text search language; if it has another \
                                   meaning, create the index with another language_override"
            );
            DocumentError::location(code, message)
        };
        let language = match document.get(own) {
            None => inherited,
            Some(Bson::String(name)) => Language::find(name).ok_or_else(|| wrong(17262))?,
            Some(_) => return Err(wrong(17261)),
        };
        let length = self.path.len();
        for (name, value) in document {
            if self.takes_all && name == own {
                continue;
            }
            self.path.push_str(name);
            match value {
                Bson::Array(elements) => {
                    elements.iter().try_for_each(|element| self.value(element, language))?
                }
                value => self.value(value, language)?,
            }
            self.path.truncate(length);
        }
        Ok(())
    }

    fn value(&mut self, value: &'d Bson, language: &'static Language) -> Result<(), DocumentError> {
        let weights = &self.fields.weights;
        match value {
            Bson::String(text) => {
                if let Some(weight) = weights.get(&self.path).copied().or(self.takes_all.then_some(1)) {
                    work::count(text.len());
                    self.texts.push(Text { text, language, weight: weight.into() });
                }
            }
            Bson::Document(inner) => {
                self.path.push('.');
                let next = weights.range::<str, _>((Bound::Included(&*self.path), Bound::Unbounded)).next();
                if self.takes_all || next.is_some_and(|(path, _)| path.starts_with(&self.path)) {
                    self.document(inner, language)?;
                }
                self.path.pop();
            }
            Bson::Array(nested) if self.takes_all => {
                nested.iter().try_for_each(|element| self.value(element, language))?
            }
            _ => {}
        }
        Ok(())
    }
}

fn refused(message: &str) -> DocumentError {
    DocumentError::cannot_create_index(message)
}

pub(super) fn wrong_type(option: &str, wanted: &str, found: &Bson) -> DocumentError {
    DocumentError::type_mismatch(format!(
        "The field '{option}' must be {wanted}, but got {}",
        type_name(found)
    ))
}
