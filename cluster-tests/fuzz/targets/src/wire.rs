//! Messages of MongoDB's wire protocol.

use coffer_wire::{MAX_BYTES_BEFORE_LOGIN, MessageBuffer, Request};

/// Supported opcodes, and two that are rejected.
const OP_CODES: [i32; 5] = [2013, 2004, 2012, 2005, 0];

/// Decodes a message, and encodes a reply.
fn decode(message: coffer_wire::Message, limit: usize) {
    let mut reply = Vec::new();
    let request = match Request::decode(message, limit) {
        Ok(request) => request,
        Err(refusal) => {
            refusal.write(&mut reply, 1);
            assert_eq!(reply.is_empty(), refusal.responder.is_none());
            return;
        }
    };
    assert!(request.command.len() <= limit);
    for sequence in &request.sequences {
        let mut documents = sequence.documents();
        let count = documents.len();
        let bytes = documents.as_bytes().len();
        let found = documents.by_ref().fold((0, 0), |(count, bytes), one| (count + 1, bytes + one.len()));
        assert_eq!(found, (count, bytes), "every byte belongs to a document");
    }
    drop(request.name().to_owned());
    if let (Some(responder), Ok(document)) =
        (request.responder, bson::RawDocument::from_bytes(&request.command))
    {
        responder.write(&mut reply, 1, &[document, document]).expect("a short reply fits into a message");
        let mut buffer = MessageBuffer::default();
        buffer.space().extend_from_slice(&reply);
        buffer.take(usize::MAX).expect("a reply is a message").expect("it is whole");
    }
}

/// The bytes received on a connection. The first byte sets the read size.
pub fn connection(data: &[u8]) {
    let Some((read_size, mut rest)) = data.split_first() else { return };
    let limit = MAX_BYTES_BEFORE_LOGIN;
    let mut buffer = MessageBuffer::default();
    while !rest.is_empty() {
        let space = buffer.space();
        let free = space.capacity() - space.len();
        assert!(free > 0 && space.capacity() <= limit);
        let (read, later) = rest.split_at(free.min(rest.len()).min(usize::from(*read_size).max(1)));
        space.extend_from_slice(read);
        rest = later;
        loop {
            match buffer.take(limit) {
                Ok(Some(message)) => decode(message, limit),
                Ok(None) => break,
                Err(_) => return,
            }
        }
        assert!(buffer.missing() > 0);
    }
}

/// The body of one message. The first byte selects the opcode.
pub fn message(data: &[u8]) {
    let Some((op_code, body)) = data.split_first() else { return };
    let length = i32::try_from(16 + body.len()).expect("the input is short");
    let header = [length, 7, 0, OP_CODES[usize::from(*op_code) % OP_CODES.len()]].map(i32::to_le_bytes);
    let mut buffer = MessageBuffer::default();
    buffer.space().extend_from_slice(header.as_flattened());
    buffer.space().extend_from_slice(body);
    let message = buffer.take(usize::MAX).expect("the length is right").expect("it is whole");
    decode(message, 1 << 20);
}
