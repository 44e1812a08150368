//! The validation options of `create` and `collMod`.

use bytes::Bytes;
use coffer_document::{DocumentError, Filter, decode_document};
use coffer_proto::internal::v1::{CollectionOptions, ValidationAction, ValidationLevel};
use coffer_replica::Refusal;

use crate::arguments::Arguments;

/// The three arguments, each as it was given.
pub struct Validation {
    /// A filter; the empty one takes a validator away.
    pub validator: Option<Bytes>,
    /// Which writes it looks at.
    pub level: Option<ValidationLevel>,
    /// What becomes of a write that does not satisfy it.
    pub action: Option<ValidationAction>,
}

impl Validation {
    /// Takes `validator`, `validationLevel` and `validationAction`.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn read(arguments: &mut Arguments<'_>) -> Result<Self, Refusal> {
        let validator = arguments.document("validator")?;
        if let Some(validator) = &validator {
            Filter::parse(&decode_document(validator)?)?;
        }
        let level = match arguments.text("validationLevel")? {
            None => None,
            Some("off") => Some(ValidationLevel::Off),
            Some("strict") => Some(ValidationLevel::Strict),
            Some("moderate") => Some(ValidationLevel::Moderate),
            Some(_) => return Err(unknown("validationLevel", "off, strict or moderate")),
        };
        let action = match arguments.text("validationAction")? {
            None => None,
            Some("error") => Some(ValidationAction::Error),
            Some("warn") => Some(ValidationAction::Warn),
            Some(_) => return Err(unknown("validationAction", "error or warn")),
        };
        Ok(Self { validator, level, action })
    }

    /// The options of a new collection that has no others.
    pub fn into_options(self) -> CollectionOptions {
        CollectionOptions {
            validator: self.validator.unwrap_or_default(),
            validation_level: self.level.unwrap_or(ValidationLevel::Strict).into(),
            validation_action: self.action.unwrap_or(ValidationAction::Error).into(),
            ..CollectionOptions::default()
        }
    }
}

fn unknown(field: &str, known: &str) -> Refusal {
    let message = format!("Enumeration value for field '{field}' is not a valid value: it is {known}");
    DocumentError::bad_value(message).into()
}
