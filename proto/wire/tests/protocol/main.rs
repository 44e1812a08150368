//! Tests of the codec with messages built from the driver specifications.

#![forbid(unsafe_code)]

mod memory;
mod replies;
mod requests;
mod round_trips;

use bytes::BytesMut;
use coffer_wire::{Message, MessageBuffer, Refusal, Request};

/// `maxMessageSizeBytes`
const LIMIT: usize = 48_000_000;

/// `{ping: 1, $db: "test"}`
const PING: &[u8] = b"\x1d\0\0\0\x10ping\0\x01\0\0\0\x02$db\0\x05\0\0\0test\0\0";

/// A message with the id 7.
fn message(op_code: i32, body: &[&[u8]]) -> Vec<u8> {
    let length = 16 + body.concat().len() as i32;
    let header = [length, 7, 0, op_code].map(i32::to_le_bytes);
    [header.as_flattened(), &body.concat()].concat()
}

/// Takes the message at the start of `bytes`.
fn take(bytes: &[u8]) -> Result<Message, Refusal> {
    let message = MessageBuffer::from(BytesMut::from(bytes)).take(LIMIT)?;
    Ok(message.expect("the message is whole"))
}

/// Takes and decodes the message at the start of `bytes`.
fn decode(bytes: &[u8]) -> Result<Request, Refusal> {
    Request::decode(take(bytes)?, LIMIT)
}
