//! The name of the database for a value of the field. Pure code, which applications must be able to repeat.
//!
//! Invariant: different texts get different names.

use std::ops::Range;

use bson::RawBsonRef;
use bson::spec::BinarySubtype;
use coffer_document::validate_database_name;
use sha2::{Digest, Sha256};

use crate::Error;
use crate::target::state;

const PLACEHOLDER: &str = "{tenant}";
const MAX_DATABASE_BYTES: usize = 63;

/// The text of a UUID must fit.
const MIN_NAME_BYTES: usize = 36;

/// A derived name ends with this and a hash. No value that is used as it is contains it.
const SEPARATOR: &str = "--";
const HASH_BYTES: usize = 8;

/// Larger doubles skip whole numbers.
const MAX_EXACT_DOUBLE: f64 = (1_u64 << 53) as f64;

/// `PREFIX{tenant}SUFFIX`.
pub(super) struct Template {
    prefix: String,
    suffix: String,
}

impl Template {
    /// `shared` is the database that is split.
    pub fn parse(text: &str, shared: &str) -> Result<Self, Error> {
        let refuse = |why: &str| {
            Error::Usage(format!("--into {why}: write a name such as t_{PLACEHOLDER} or {PLACEHOLDER}_app"))
        };
        let (prefix, suffix) =
            text.split_once(PLACEHOLDER).ok_or_else(|| refuse("lacks the place of the tenant's name"))?;
        let template = Self { prefix: prefix.to_owned(), suffix: suffix.to_owned() };
        let sample = template.database(&"x".repeat(MIN_NAME_BYTES));
        if sample.contains(['{', '}', '?']) || validate_database_name(&sample).is_err() {
            return Err(refuse("gives no valid names, or leaves too little room for the tenant's"));
        } else if !suffix.is_empty() && !suffix.starts_with('_') {
            return Err(refuse("doesn't end the tenant's name with _"));
        }
        match [shared, "admin", "config", "local", "coffer_admin", state::DATABASE]
            .into_iter()
            .find(|name| template.matches(name))
        {
            Some(name) => Err(refuse(&format!("could give a tenant the database {name}"))),
            None => Ok(template),
        }
    }

    pub fn matches(&self, database: &str) -> bool {
        database
            .strip_prefix(&self.prefix)
            .and_then(|rest| rest.strip_suffix(&self.suffix))
            .is_some_and(|name| !name.is_empty())
    }

    /// The bytes of `database` that are the tenant's name; `None` if the template doesn't give such a database.
    pub fn locate_name(&self, database: &str) -> Option<Range<usize>> {
        self.matches(database).then(|| self.prefix.len()..database.len() - self.suffix.len())
    }

    /// As `--include` takes it.
    pub fn pattern(&self) -> String {
        self.database("*")
    }

    /// `None` for a value that names no tenant.
    pub fn database_of(&self, value: RawBsonRef<'_>) -> Option<String> {
        text_of(value).map(|text| self.database_of_text(&text))
    }

    pub fn database_of_text(&self, text: &str) -> String {
        if self.is_name(text) {
            return self.database(text);
        }
        let hash = hex::encode(&Sha256::digest(text)[..HASH_BYTES]);
        let lower = text.to_ascii_lowercase();
        let words = Vec::from_iter(
            lower.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| !word.is_empty()),
        );
        let mut stem = if words.is_empty() { "tenant".to_owned() } else { words.join("-") };
        stem.truncate(self.room() - SEPARATOR.len() - hash.len());
        self.database(&format!("{}{SEPARATOR}{hash}", stem.trim_end_matches('-')))
    }

    /// Whether a text is a tenant's name as it is.
    pub fn is_name(&self, text: &str) -> bool {
        // With the rule `{tenant}_*`, the database `acme_labs_app` would be under the key of acme.
        let is_allowed = |byte: u8| {
            byte.is_ascii_lowercase()
                || byte.is_ascii_digit()
                || byte == b'-'
                || (byte == b'_' && self.suffix.is_empty())
        };
        text.bytes().all(is_allowed)
            && (1..=self.room()).contains(&text.len())
            && !text.starts_with('-')
            && !text.contains(SEPARATOR)
    }

    fn room(&self) -> usize {
        MAX_DATABASE_BYTES - self.prefix.len() - self.suffix.len()
    }

    fn database(&self, name: &str) -> String {
        format!("{}{name}{}", self.prefix, self.suffix)
    }
}

/// As an application would print it.
pub(super) fn text_of(value: RawBsonRef<'_>) -> Option<String> {
    match value {
        RawBsonRef::String(text) if !text.is_empty() => Some(text.to_owned()),
        RawBsonRef::ObjectId(id) => Some(id.to_hex()),
        RawBsonRef::Int32(number) => Some(number.to_string()),
        RawBsonRef::Int64(number) => Some(number.to_string()),
        RawBsonRef::Double(number) if number.fract() == 0.0 && number.abs() <= MAX_EXACT_DOUBLE => {
            Some((number as i64).to_string())
        }
        RawBsonRef::Binary(binary) if binary.subtype == BinarySubtype::Uuid => {
            Some(bson::Uuid::from_bytes(binary.bytes.try_into().ok()?).to_string())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bson::oid::ObjectId;
    use bson::{Binary, RawBson};

    use super::*;

    #[test]
    fn values_that_print_alike_share_a_database_and_others_have_none() {
        let template = Template::parse("t_{tenant}", "app").unwrap();
        let database = |value: RawBson| template.database_of(value.as_raw_bson_ref());
        for value in [7.into(), 7_i64.into(), 7.0.into(), "7".into()] {
            assert_eq!(database(value).unwrap(), "t_7");
        }
        assert_eq!(database(ObjectId::from_bytes([1; 12]).into()).unwrap(), format!("t_{}", "01".repeat(12)));
        let uuid = Binary::from_uuid(bson::Uuid::from_bytes([0xAB; 16]));
        assert_eq!(database(uuid.into()).unwrap(), "t_abababab-abab-abab-abab-abababababab");
        for value in [RawBson::Null, "".into(), 7.5.into(), f64::NAN.into(), true.into()] {
            assert_eq!(database(value), None);
        }
    }

    #[test]
    fn every_text_gets_a_valid_name_of_its_own() {
        let template = Template::parse("{tenant}_app", "shared").unwrap();
        let derived = template.database_of_text("Acme Inc.");
        let long = "x".repeat(60);
        let longer = "x".repeat(61);
        let impostor = derived.trim_end_matches("_app");
        let texts = [
            "acme",
            "Acme",
            "Acme Inc.",
            "acme_labs",
            "-1",
            "日本",
            "中国",
            "a.b/c$\0",
            &long,
            &longer,
            impostor,
        ];
        let names = BTreeSet::from(texts.map(|text| template.database_of_text(text)));
        assert_eq!(names.len(), texts.len());
        for name in &names {
            assert!(
                validate_database_name(name).is_ok()
                    && name.matches('_').count() == 1
                    && !name.starts_with('-'),
                "{name}"
            );
        }
        // `printf 'Acme Inc.' | sha256sum`. Applications have stored such names, so they must never change.
        assert_eq!(derived, "acme-inc--ee60673de787bc9b_app");
    }

    #[test]
    fn a_template_that_could_name_another_database_is_refused() {
        for wrong in [
            "t",
            "{tenant}",
            "a{tenant}",
            "{tenant}_admin",
            "{tenant}db",
            "t.{tenant}",
            "t_{tenant}_{tenant}",
            "t_{tenant}_*",
        ] {
            assert!(Template::parse(wrong, "app").is_err(), "{wrong}");
        }
    }
}
