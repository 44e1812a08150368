//! The fields of a `collation` document.
//!
//! Source: "Collation" and "Collation Locales and Default Parameters" in MongoDB's manual.

use bson::{Bson, Document, doc};
use icu_collator::{
    CollatorBorrowed, CollatorPreferences,
    options::{AlternateHandling, CaseLevel, CollatorOptions, MaxVariable, Strength},
    preferences::{CollationCaseFirst, CollationNumericOrdering},
};
use icu_locale_core::Locale;

use super::locales::{self, ROOT, ROOT_BACKWARDS};
use crate::ErrorCode;
use crate::{DocumentError, compare::type_name, number::Number};

/// The only `version` that MongoDB writes and accepts. Coffer shows it too, so that dumps can be restored in both
/// directions; the version of its own data is in the record of an index.
const MONGODB_VERSION: &str = "57.1";

/// All options, with the defaults of the locale.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Options {
    locale: &'static str,
    /// The locale of ICU's data.
    tag: &'static str,
    strength: i32,
    case_level: bool,
    case_first: CollationCaseFirst,
    numeric: bool,
    shifted: bool,
    only_spaces: bool,
    normalization: bool,
}

impl Options {
    /// `None` for the simple collation. The errors are those of [`super::Collation::parse`].
    pub(super) fn parse(collation: &Document) -> Result<Option<Self>, DocumentError> {
        for (name, value) in collation {
            check_option(name, value)?;
        }
        let text = |name: &str| collation.get(name).and_then(Bson::as_str);
        let flag = |name: &str| collation.get(name).and_then(Bson::as_bool);
        let name = match text("locale") {
            Some("simple") => return Ok(None),
            Some(name) => name,
            None if collation.is_empty() => return Ok(None),
            None => {
                let message = "BSON field 'collation.locale' is missing but a required field";
                return Err(DocumentError::location(40414, message));
            }
        };
        let (locale, tag) =
            locales::all().find(|(known, _)| *known == name).ok_or_else(unsupported_locale)?;
        if text("version").is_some_and(|version| version != MONGODB_VERSION) {
            return Err(incompatible(format!("'collation.version' must be '{MONGODB_VERSION}', or omitted")));
        }
        let tag = match flag("backwards").unwrap_or(locale == "fr_CA") {
            false => tag,
            true if tag == ROOT => ROOT_BACKWARDS,
            true => {
                return Err(DocumentError::bad_value(format!(
                    "'collation.backwards' is not supported with the locale '{locale}': use one such as 'fr' or 'en'"
                )));
            }
        };
        let defaults = load(preferences(tag)?, CollatorOptions::default())?.resolved_options();
        let is_shifted = defaults.alternate_handling == AlternateHandling::Shifted;
        Ok(Some(Self {
            locale,
            tag,
            strength: collation
                .get("strength")
                .and_then(Number::of)
                .map_or(3, |number| number.truncated() as i32),
            case_level: flag("caseLevel").unwrap_or(false),
            case_first: match text("caseFirst") {
                None => defaults.case_first,
                Some("upper") => CollationCaseFirst::Upper,
                Some("lower") => CollationCaseFirst::Lower,
                Some(_) => CollationCaseFirst::False,
            },
            numeric: flag("numericOrdering").unwrap_or(false),
            shifted: text("alternate").map_or(is_shifted, |alternate| alternate == "shifted"),
            only_spaces: text("maxVariable") == Some("space"),
            normalization: flag("normalization").unwrap_or(false),
        }))
    }

    /// Refuses options of `given` that these ignore.
    pub(super) fn check_effect(self, given: &Document) -> Result<(), DocumentError> {
        let message = if matches!(given.get_str("caseFirst"), Ok("upper" | "lower"))
            && self.strength < 3
            && !self.case_level
        {
            "'collation.caseFirst' needs a strength of 3 or more, or caseLevel"
        } else if matches!(given.get_bool("backwards"), Ok(true)) && self.strength < 2 {
            "'collation.backwards' needs a strength of 2 or more"
        } else {
            return Ok(());
        };
        Err(DocumentError::bad_value(message))
    }

    /// Without `normalization`: switching it off only permits a shortcut, which ICU4X never takes.
    pub(super) fn effective(self) -> Self {
        Self { normalization: true, ..self }
    }

    pub(super) fn to_document(self) -> Document {
        let case_first = match self.case_first {
            CollationCaseFirst::Upper => "upper",
            CollationCaseFirst::Lower => "lower",
            _ => "off",
        };
        doc! {
            "locale": self.locale,
            "caseLevel": self.case_level,
            "caseFirst": case_first,
            "strength": self.strength,
            "numericOrdering": self.numeric,
            "alternate": if self.shifted { "shifted" } else { "non-ignorable" },
            "maxVariable": if self.only_spaces { "space" } else { "punct" },
            "normalization": self.normalization,
            "backwards": self.tag == ROOT_BACKWARDS,
            "version": MONGODB_VERSION,
        }
    }

    pub(super) fn collator(self) -> Result<CollatorBorrowed<'static>, DocumentError> {
        let mut preferences = preferences(self.tag)?;
        preferences.case_first = Some(self.case_first);
        preferences.numeric_ordering =
            Some(if self.numeric { CollationNumericOrdering::True } else { CollationNumericOrdering::False });
        let mut options = CollatorOptions::default();
        options.strength = Some(match self.strength {
            1 => Strength::Primary,
            2 => Strength::Secondary,
            3 => Strength::Tertiary,
            4 => Strength::Quaternary,
            _ => Strength::Identical,
        });
        options.case_level = Some(if self.case_level { CaseLevel::On } else { CaseLevel::Off });
        options.alternate_handling =
            Some(if self.shifted { AlternateHandling::Shifted } else { AlternateHandling::NonIgnorable });
        options.max_variable =
            Some(if self.only_spaces { MaxVariable::Space } else { MaxVariable::Punctuation });
        load(preferences, options)
    }
}

fn preferences(tag: &str) -> Result<CollatorPreferences, DocumentError> {
    Locale::try_from_str(tag).map(Into::into).map_err(|_| unsupported_locale())
}

fn load(
    preferences: CollatorPreferences,
    options: CollatorOptions,
) -> Result<CollatorBorrowed<'static>, DocumentError> {
    CollatorBorrowed::try_new(preferences, options).map_err(|_| unsupported_locale())
}

fn unsupported_locale() -> DocumentError {
    DocumentError::bad_value(
        "'collation.locale' is invalid or not supported: use one such as 'en', 'fr_CA', 'de@collation=phonebook' \
         or 'simple'; docs/collation.md lists all",
    )
}

pub(super) fn incompatible(message: String) -> DocumentError {
    DocumentError::new(ErrorCode::IncompatibleCollationVersion, message)
}

fn check_option(name: &str, value: &Bson) -> Result<(), DocumentError> {
    let known: &[&str] = match name {
        "locale" | "version" => &[],
        "caseFirst" => &["upper", "lower", "off"],
        "alternate" => &["non-ignorable", "shifted"],
        "maxVariable" => &["punct", "space"],
        "caseLevel" | "numericOrdering" | "normalization" | "backwards" => {
            return match value {
                Bson::Boolean(_) | Bson::Null => Ok(()),
                _ => Err(wrong_type(name, value, "bool")),
            };
        }
        "strength" => {
            return match Number::of(value).map(Number::truncated) {
                Some(1..=5) => Ok(()),
                Some(_) => Err(wrong_value(name)),
                None if *value == Bson::Null => Ok(()),
                None => Err(wrong_type(name, value, "number")),
            };
        }
        _ => {
            let message = format!("BSON field 'collation.{name}' is an unknown field.");
            return Err(DocumentError::location(40415, message));
        }
    };
    match value {
        Bson::Null => Ok(()),
        Bson::String(text) if known.is_empty() || known.contains(&text.as_str()) => Ok(()),
        Bson::String(_) => Err(wrong_value(name)),
        _ => Err(wrong_type(name, value, "string")),
    }
}

fn wrong_type(name: &str, value: &Bson, expected: &str) -> DocumentError {
    DocumentError::type_mismatch(format!(
        "BSON field 'collation.{name}' is the wrong type '{}', expected type '{expected}'",
        type_name(value)
    ))
}

fn wrong_value(name: &str) -> DocumentError {
    DocumentError::bad_value(format!("invalid value of 'collation.{name}'"))
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn invalid_and_unsupported_options_are_refused() {
        for (collation, expected) in [
            (doc! {}, Ok(())),
            (doc! {"locale": "simple"}, Ok(())),
            (doc! {"locale": "simple", "strength": 2.5, "caseLevel": true, "caseFirst": "off"}, Ok(())),
            (doc! {"locale": "simple", "strength": 0}, Err(2)),
            (doc! {"locale": "simple", "strength": 6}, Err(2)),
            (doc! {"locale": "simple", "strength": true}, Err(14)),
            (doc! {"locale": "simple", "caseLevel": 1}, Err(14)),
            (doc! {"locale": "simple", "alternate": "x"}, Err(2)),
            (doc! {"locale": "simple", "maxVariable": 1}, Err(14)),
            (doc! {"locale": "simple", "x": 1}, Err(40415)),
            (doc! {"locale": "de", "version": "57.1"}, Ok(())),
            (doc! {"locale": "de", "version": "58"}, Err(161)),
            (doc! {"locale": "xx"}, Err(2)),
            (doc! {"locale": ""}, Err(2)),
            (doc! {"locale": "de@collation=search"}, Err(2)),
            (doc! {"locale": "sv", "backwards": true}, Err(2)),
            (doc! {"locale": 1}, Err(14)),
            (doc! {"locale": null}, Err(40414)),
            (doc! {"strength": 2}, Err(40414)),
        ] {
            assert_eq!(
                Options::parse(&collation).map(drop).map_err(|error| error.code),
                expected,
                "{collation}"
            );
        }
    }
}
