//! The arguments of `watch`.

use bson::{Bson, Document, Timestamp, doc};
use clap::{Args, ValueEnum};
use coffer_client::{FullDocument, FullDocumentBeforeChange};

use super::Read;
use crate::ext_json::{date, parse_document};
use crate::namespace::Namespace;

const WATCH: &str = "\
Examples:
  coffer watch shop.orders
  coffer watch shop --filter '{\"operationType\": \"delete\"}' --before when-available
  coffer watch shop.orders --full-document lookup --pipeline '[{\"$project\": {\"fullDocument.total\": 1}}]'
  coffer watch --start-at 2026-03-01T08:00:00Z --limit 100
  coffer watch shop.orders --resume-after \"$(tail -n 1 events.jsonl | jq -c ._id)\" >> events.jsonl";

/// 1971-01-01 in seconds since 1970. Members take the first days of 1970 for cluster times.
const FIRST_DATE: u32 = 365 * 86_400;

/// `coffer watch`.
#[derive(Debug, Args)]
#[command(after_help = WATCH)]
pub struct Watch {
    /// The database, or the collection, as DB.COLLECTION [default: all databases that you may read].
    #[arg(value_name = "DB or DB.COLLECTION", value_parser = watched)]
    pub watched: Option<Watched>,
    /// Print only the events that match this filter: JSON, @FILE, or - for standard input.
    #[arg(long, value_name = "JSON")]
    pub filter: Option<String>,
    /// Stages that the events pass after the filter, as an array: JSON, @FILE, or - for standard input.
    #[arg(long, value_name = "JSON")]
    pub pipeline: Option<String>,
    /// Add the whole document to update events.
    #[arg(long, value_enum, value_name = "MODE")]
    pub full_document: Option<After>,
    /// Add the document as it was before the change.
    #[arg(long, value_enum, value_name = "MODE")]
    pub before: Option<Before>,
    /// Also print events of new collections, indexes and changed options.
    #[arg(long)]
    pub expanded: bool,
    /// Start after this event: its _id as JSON, or the text of _data.
    #[arg(long, value_name = "TOKEN", value_parser = token)]
    pub resume_after: Option<Document>,
    /// Start at a date, such as 2026-03-01T08:00:00Z, or at the clusterTime of an event, as JSON or T:I.
    #[arg(long, value_name = "TIME", value_parser = time, conflicts_with = "resume_after")]
    pub start_at: Option<Timestamp>,
    /// Stop after N events; 0: no limit.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub limit: u64,
    /// The read concern of the start. After a failure, any member continues.
    #[arg(long, value_enum, default_value = "linearizable")]
    pub read: Read,
    /// Print canonical extended JSON, which preserves all types, instead of relaxed.
    #[arg(long)]
    pub canonical: bool,
}

/// A part of the replica set.
#[derive(Clone, Debug)]
pub enum Watched {
    /// A database.
    Database(String),
    /// A collection.
    Collection(Namespace),
}

/// The document after a change.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum After {
    /// As it is when the event is read.
    Lookup,
    /// As the change left it, if its collection has changeStreamPreAndPostImages.
    WhenAvailable,
    /// The same, but fail without it.
    Required,
}

impl From<After> for FullDocument {
    fn from(after: After) -> Self {
        match after {
            After::Lookup => Self::UpdateLookup,
            After::WhenAvailable => Self::WhenAvailable,
            After::Required => Self::Required,
        }
    }
}

/// The document before a change.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Before {
    /// If its collection has changeStreamPreAndPostImages.
    WhenAvailable,
    /// The same, but fail without it.
    Required,
}

impl From<Before> for FullDocumentBeforeChange {
    fn from(before: Before) -> Self {
        match before {
            Before::WhenAvailable => Self::WhenAvailable,
            Before::Required => Self::Required,
        }
    }
}

fn watched(text: &str) -> Result<Watched, String> {
    match text.contains('.') {
        true => text.parse().map(Watched::Collection),
        false => Ok(Watched::Database(text.to_owned())),
    }
}

fn token(text: &str) -> Result<Document, String> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(doc! { "_data": text });
    }
    let token = parse_document("the token", text).ok().filter(|token| token.contains_key("_data"));
    token.ok_or_else(|| r#"specify the _id of an event, such as '{"_data": "01AB"}', or only 01AB"#.into())
}

fn time(text: &str) -> Result<Timestamp, String> {
    let of_date = || {
        let seconds = u32::try_from(date::moment(text)?.timestamp_millis() / 1000).ok()?;
        (seconds >= FIRST_DATE).then_some(Timestamp { time: seconds, increment: 0 })
    };
    let of_numbers = || {
        let (time, increment) = text.split_once(':')?;
        Some(Timestamp { time: time.parse().ok()?, increment: increment.parse().ok()? })
    };
    let of_json = || {
        parse_document("the time", &format!(r#"{{"at": {text}}}"#))
            .ok()?
            .get("at")
            .and_then(Bson::as_timestamp)
    };
    of_date().or_else(of_numbers).or_else(of_json).ok_or_else(|| {
        "specify a date after 1970 with its time zone, such as 2026-03-01T08:00:00Z, or a cluster time, such as 1:42".into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_is_a_date_or_a_cluster_time() {
        for (text, seconds, increment) in [
            ("2023-11-14T23:13:20.9+01:00", 1_700_000_000, 0),
            ("1:42", 1, 42),
            (r#"{"$timestamp":{"t":1,"i":42}}"#, 1, 42),
        ] {
            assert_eq!(time(text), Ok(Timestamp { time: seconds, increment }), "{text}");
        }
        for wrong in ["", "42", "1:-1", "2023-11-14", "1970-01-02T00:00:00Z", "2200-01-01T00:00:00Z", "{}"] {
            assert!(time(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_token_is_an_id_or_its_text() {
        for text in ["01AB", r#"{"_data": "01AB"}"#] {
            assert_eq!(token(text), Ok(doc! { "_data": "01AB" }));
        }
        for wrong in ["", "null", "yesterday", "{}"] {
            assert!(token(wrong).is_err(), "{wrong}");
        }
    }
}
