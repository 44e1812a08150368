//! Decodes `OP_QUERY`, which most drivers use for the first `isMaster`, before they know that the server supports
//! `OP_MSG`:
//!
//! ```text
//! flags: i32 | namespace: cstring | skip: i32 | return: i32 | query: document | [fields: document]
//! ```

use bson::{RawDocument, raw::RawBsonRef};
use bytes::Bytes;

use crate::{
    document::document_len,
    error::{Code, ErrorKind},
};

/// An invalid or unsupported `OP_QUERY`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// Truncated, or invalid BSON.
    #[error("malformed OP_QUERY message")]
    Malformed,
    /// A query of a collection.
    #[error("OP_QUERY is not supported for queries: upgrade the driver")]
    Find,
    /// A command other than `hello`.
    #[error("OP_QUERY is only supported for 'hello' and 'isMaster': upgrade the driver")]
    Command,
}

impl QueryError {
    /// How the caller handles it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Malformed => ErrorKind::Close(Code::PROTOCOL_ERROR),
            Self::Find | Self::Command => ErrorKind::Answer(Code::LEGACY_OPCODE),
        }
    }
}

/// A decoded `OP_QUERY`.
pub struct Query {
    pub command: Bytes,
    pub database: String,
}

impl Query {
    /// Decodes the body of a message with the opcode `OP_QUERY`.
    pub fn read(body: &Bytes) -> Result<Self, QueryError> {
        let (namespace, query) = split(body).ok_or(QueryError::Malformed)?;
        let Some(database) = namespace.strip_suffix(".$cmd") else { return Err(QueryError::Find) };
        let command = unwrap(query).ok_or(QueryError::Malformed)?;
        match first_field(command).ok_or(QueryError::Malformed)?.0 {
            "hello" | "isMaster" | "ismaster" => {
                Ok(Self { command: body.slice_ref(command), database: database.to_owned() })
            }
            _ => Err(QueryError::Command),
        }
    }
}

/// Returns the namespace and the query.
fn split(body: &[u8]) -> Option<(&str, &[u8])> {
    let (_flags, rest) = body.split_first_chunk::<4>()?;
    let end = rest.iter().position(|byte| *byte == 0)?;
    let namespace = std::str::from_utf8(&rest[..end]).ok()?;
    let rest = &rest[end + 1..];
    let (_skip_and_return, rest) = rest.split_first_chunk::<8>()?;
    let (query, fields) = rest.split_at(document_len(rest)?);
    (fields.is_empty() || document_len(fields) == Some(fields.len())).then_some((namespace, query))
}

/// Returns the command. Some drivers wrap it in `$query`, to add `$readPreference`.
fn unwrap(query: &[u8]) -> Option<&[u8]> {
    match first_field(query)? {
        ("$query", RawBsonRef::Document(command)) => Some(command.as_bytes()),
        _ => Some(query),
    }
}

fn first_field(document: &[u8]) -> Option<(&str, RawBsonRef<'_>)> {
    match RawDocument::from_bytes(document).ok()?.iter().next() {
        None => Some(("", RawBsonRef::Null)),
        Some(field) => field.ok().map(|(name, value)| (name.as_str(), value)),
    }
}
