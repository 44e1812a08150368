//! The output collection of a pipeline.

use std::fmt;

use bson::{Bson, Document};

use crate::{DocumentError, names::validate_collection_name, names::validate_namespace};

/// The output collection of a pipeline.
#[derive(Clone, PartialEq)]
pub struct Target {
    /// Its database; `None` for that of the pipeline.
    pub database: Option<String>,
    /// Its name.
    pub collection: String,
    /// The options with which `$out` makes it a time series.
    pub time_series: Option<Document>,
}

impl Target {
    /// Parses a name or `{db, coll}`; `None` if it is neither.
    ///
    /// # Errors
    ///
    /// Those of names.
    pub(super) fn parse(target: &Bson) -> Result<Option<Self>, DocumentError> {
        let (database, collection) = match target {
            Bson::String(collection) => (None, collection),
            Bson::Document(fields) => match names(fields) {
                Some(names) => names,
                None => return Ok(None),
            },
            _ => return Ok(None),
        };
        match database {
            Some(database) => validate_namespace(database, collection)?,
            None => validate_collection_name(collection)?,
        }
        Ok(Some(Self { database: database.cloned(), collection: collection.clone(), time_series: None }))
    }
}

fn names(fields: &Document) -> Option<(Option<&String>, &String)> {
    match (fields.len(), fields.get("db"), fields.get("coll")) {
        (2, Some(Bson::String(database)), Some(Bson::String(collection))) => {
            Some((Some(database), collection))
        }
        (1, None, Some(Bson::String(collection))) => Some((None, collection)),
        _ => None,
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Target").finish_non_exhaustive()
    }
}

/// Reads the argument of `$out`.
pub(in crate::pipeline) fn parse_out(argument: &Bson) -> Result<Target, DocumentError> {
    if !matches!(argument, Bson::String(_) | Bson::Document(_)) {
        return Err(DocumentError::location(
            16990,
            format!(
                "$out only supports a string or object argument, but found {}",
                crate::compare::type_name(argument)
            ),
        ));
    }
    if let Bson::Document(fields) = argument
        && let Ok(options) = fields.get_document("timeseries")
    {
        let mut names = fields.clone();
        names.remove("timeseries");
        return Ok(Target { time_series: Some(options.clone()), ..parse_out(&names.into())? });
    }
    Target::parse(argument)?.ok_or_else(|| {
        DocumentError::location(
            16994,
            "If an object is passed to $out it must have exactly 2 fields: 'db' and 'coll'",
        )
    })
}
