//! Decodes a message into a command.

use std::fmt;

use bson::RawDocument;
use bytes::Bytes;

use crate::{
    compression,
    error::{Refusal, WireError},
    header::{Message, op_code},
    op_msg::{Msg, Sequence},
    op_query::Query,
    responder::Responder,
};

/// A command with its arguments.
#[derive(Clone)]
pub struct Request {
    /// The command document. Nested documents have not been validated.
    pub command: Bytes,
    /// The database, from `$db`.
    pub database: String,
    /// Arguments sent outside of `command`. All names are different.
    pub sequences: Vec<Sequence>,
    /// Whether the client accepts [several replies](Responder::write_more).
    pub exhaust_allowed: bool,
    /// Encodes the reply, or `None` if the client doesn't expect one.
    pub responder: Option<Responder>,
}

impl Request {
    /// Decodes a message. `limit` is its maximum size after decompression in bytes, including the header.
    ///
    /// # Errors
    /// A [`Refusal`], which contains the error reply and whether to close the connection.
    pub fn decode(message: Message, limit: usize) -> Result<Self, Refusal> {
        let responder = Responder::new(&message.header);
        let (message, compressor) = match compression::decompress(message, limit) {
            Ok(decompressed) => decompressed,
            Err(error) => return Err(Refusal { error: error.into(), responder }),
        };
        let responder = Responder::for_message(&message, compressor);
        match Self::decode_command(&message) {
            Err(error) => Err(Refusal { error, responder }),
            Ok(mut request) => {
                request.responder = responder.map(|responder| responder.for_command(request.name()));
                Ok(request)
            }
        }
    }

    fn decode_command(message: &Message) -> Result<Self, WireError> {
        match message.header.op_code {
            op_code::MSG => {
                let Msg { command, database, sequences, exhaust_allowed } = Msg::read(message)?;
                Ok(Self { command, database, sequences, exhaust_allowed, responder: None })
            }
            op_code::QUERY => {
                let Query { command, database } = Query::read(&message.body)?;
                Ok(Self { command, database, sequences: Vec::new(), exhaust_allowed: false, responder: None })
            }
            code if code == op_code::GET_MORE || op_code::WITHOUT_REPLY.contains(&code) => {
                Err(WireError::LegacyOpcode(code))
            }
            code => Err(WireError::UnknownOpcode(code)),
        }
    }

    /// The name of the command, which is its first field. Empty if the command has no fields.
    pub fn name(&self) -> &str {
        let document = RawDocument::from_bytes(&self.command[..]).ok();
        let first = document.and_then(|document| document.iter_elements().next()?.ok());
        first.map_or("", |element| element.key().as_str())
    }
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request")
            .field("command_bytes", &self.command.len())
            .field("sequences", &self.sequences)
            .field("exhaust_allowed", &self.exhaust_allowed)
            .field("responder", &self.responder)
            .finish_non_exhaustive()
    }
}
