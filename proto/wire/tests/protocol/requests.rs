//! Decoding of requests: valid ones, truncated ones, and ones with wrong fields.

use bytes::BytesMut;
use coffer_wire::{
    Code, CompressionError, Compressor, ErrorKind, FrameError, MAX_BYTES_BEFORE_LOGIN, MessageBuffer,
    MsgError, QueryError, Request, WireError,
};

use crate::{LIMIT, PING, decode, message, take};

/// `{insert: "c", $db: "d"}`
const INSERT: &[u8] = b"\x1e\0\0\0\x02insert\0\x02\0\0\0c\0\x02$db\0\x02\0\0\0d\0\0";
/// `documents`: `{_id: 1}` and `{}`
const DOCUMENTS: &[u8] = b"\x21\0\0\0documents\0\x0e\0\0\0\x10_id\0\x01\0\0\0\0\x05\0\0\0\0";
const ONE: &[u8] = b"\x0e\0\0\0\x10_id\0\x01\0\0\0\0";
const EMPTY: &[u8] = b"\x05\0\0\0\0";
/// `{isMaster: 1, helloOk: true}`
const IS_MASTER: &[u8] = b"\x1d\0\0\0\x10isMaster\0\x01\0\0\0\x08helloOk\0\x01\0";
/// `{$query: {ismaster: 1}, $readPreference: {mode: "x"}}`
const WRAPPED: &[u8] = b"\x42\0\0\0\x03$query\0\x13\0\0\0\x10ismaster\0\x01\0\0\0\0\
    \x03$readPreference\0\x11\0\0\0\x02mode\0\x02\0\0\0x\0\0\0";

struct Case {
    what: &'static str,
    bytes: Vec<u8>,
    /// Offsets of length fields.
    lengths: &'static [usize],
    name: &'static str,
    database: &'static str,
    sequences: &'static [(&'static str, &'static [&'static [u8]])],
    exhaust_allowed: bool,
    has_reply: bool,
}

impl Default for Case {
    fn default() -> Self {
        let bytes = Vec::new();
        let lengths = &[][..];
        let sequences = &[][..];
        let what = "";
        let name = "ping";
        let database = "test";
        Self { what, bytes, lengths, name, database, sequences, exhaust_allowed: false, has_reply: true }
    }
}

fn cases() -> Vec<Case> {
    // 34 bytes: flags, kind, document. As a snappy literal, a stored zlib block, and a raw zstd block.
    let compressed = |compressor: &[u8], before: &[u8], after: &[u8]| {
        let body = [b"\0\0\0\0\0", PING].concat();
        message(2012, &[b"\xdd\x07\0\0\x22\0\0\0", compressor, before, &body, after])
    };
    vec![
        Case {
            what: "command",
            bytes: message(2013, &[b"\0\0\0\0\0", PING]),
            lengths: &[21],
            ..Case::default()
        },
        Case {
            what: "checksum",
            bytes: message(2013, &[b"\x01\0\0\0\0", PING, b"'\xc3\xbc\x08"]),
            lengths: &[21],
            ..Case::default()
        },
        Case {
            what: "unknown optional flags, and exhaustAllowed",
            bytes: message(2013, &[b"\0\0\xff\xff\0", PING]),
            exhaust_allowed: true,
            ..Case::default()
        },
        Case {
            what: "sequence before the command, and moreToCome",
            bytes: message(2013, &[b"\x02\0\0\0\x01", DOCUMENTS, b"\0", INSERT]),
            lengths: &[21, 35, 49, 55],
            name: "insert",
            database: "d",
            sequences: &[("documents", &[ONE, EMPTY])],
            has_reply: false,
            ..Case::default()
        },
        Case {
            what: "two sequences, one of them empty",
            bytes: message(
                2013,
                &[b"\0\0\0\0\x01\x0b\0\0\0nsInfo\0\0", PING, b"\x01\x0d\0\0\0ops\0\x05\0\0\0\0"],
            ),
            lengths: &[21, 33, 63, 71],
            sequences: &[("nsInfo", &[]), ("ops", &[EMPTY])],
            ..Case::default()
        },
        Case {
            what: "OP_QUERY",
            bytes: message(2004, &[b"\x04\0\0\0admin.$cmd\0\0\0\0\0\xff\xff\xff\xff", IS_MASTER]),
            lengths: &[39],
            name: "isMaster",
            database: "admin",
            ..Case::default()
        },
        Case {
            what: "OP_QUERY with $query",
            bytes: message(2004, &[b"\0\0\0\0admin.$cmd\0\0\0\0\0\x01\0\0\0", WRAPPED]),
            lengths: &[39],
            name: "ismaster",
            database: "admin",
            ..Case::default()
        },
        Case { what: "noop", bytes: compressed(b"\0", b"", b""), ..Case::default() },
        Case { what: "snappy", bytes: compressed(b"\x01", b"\x22\x84", b""), ..Case::default() },
        Case {
            what: "zlib",
            bytes: compressed(b"\x02", b"\x78\x01\x01\x22\0\xdd\xff", b"\x3e\xb1\x04\x8e"),
            ..Case::default()
        },
        Case {
            what: "zstd",
            bytes: compressed(b"\x03", b"\x28\xb5\x2f\xfd\x20\x22\x11\x01\0", b""),
            ..Case::default()
        },
    ]
}

#[test]
fn valid_requests_are_decoded() {
    for case in cases() {
        let request = decode(&case.bytes).unwrap_or_else(|refusal| panic!("{}: {refusal}", case.what));
        assert_eq!((request.name(), &request.database[..]), (case.name, case.database), "{}", case.what);
        assert_eq!(request.exhaust_allowed, case.exhaust_allowed, "{}", case.what);
        assert_eq!(request.responder.is_some(), case.has_reply, "{}", case.what);
        assert_eq!(request.sequences.len(), case.sequences.len(), "{}", case.what);
        for (sequence, (name, documents)) in request.sequences.iter().zip(case.sequences) {
            assert_eq!(sequence.name, *name, "{}", case.what);
            assert_eq!(sequence.documents().len(), documents.len(), "{}", case.what);
            assert_eq!(sequence.documents().collect::<Vec<_>>(), *documents, "{}", case.what);
            assert_eq!(sequence.documents().as_bytes(), &documents.concat(), "{}", case.what);
        }
    }
}

#[test]
fn documents_are_slices_of_the_received_bytes() {
    let bytes = message(2013, &[b"\0\0\0\0\x01", DOCUMENTS, b"\0", INSERT]);
    let bytes = BytesMut::from(&bytes[..]);
    let received = bytes.as_ptr_range();
    let message = MessageBuffer::from(bytes).take(LIMIT).unwrap().unwrap();
    let request = Request::decode(message, LIMIT).unwrap();
    let first = request.sequences[0].documents().next().unwrap();
    for slice in [&request.command, &first] {
        assert!(received.contains(&slice.as_ptr()), "{request:?}");
    }
}

#[test]
fn truncated_messages_are_incomplete_or_rejected() {
    for Case { what, bytes, sequences, .. } in cases() {
        for cut in 0..bytes.len() {
            let mut buffer = MessageBuffer::from(BytesMut::from(&bytes[..cut]));
            assert!(buffer.take(LIMIT).unwrap().is_none(), "{what}, {cut}");
            let whole = if cut < 4 { 16 } else { bytes.len() };
            assert_eq!(buffer.missing(), whole - cut, "{what}, {cut}");
            assert_eq!(buffer.is_empty(), cut == 0);
        }
        // Truncated, with a matching length.
        for cut in 16..bytes.len() {
            let cut = message(i32::from_le_bytes(bytes[12..16].try_into().unwrap()), &[&bytes[16..cut]]);
            // Only the last section can be missing.
            match decode(&cut) {
                Err(_) => {}
                Ok(request) => assert!(request.sequences.len() < sequences.len(), "{what}"),
            }
        }
    }
}

#[test]
fn every_wrong_length_is_rejected() {
    for Case { what, bytes, lengths, .. } in cases() {
        for at in lengths {
            let right = i32::from_le_bytes(bytes[*at..*at + 4].try_into().unwrap());
            let wrong = [i32::MIN, -right, -1, 0, 1, 4, right - 1, right + 1, 1 << 24, i32::MAX];
            for wrong in wrong.into_iter().filter(|wrong| *wrong != right) {
                let mut bytes = bytes.clone();
                bytes[*at..*at + 4].copy_from_slice(&wrong.to_le_bytes());
                let refusal = decode(&bytes).expect_err(&format!("{what}: {wrong} for {right} at {at}"));
                assert!(!matches!(refusal.error, WireError::UnknownOpcode(_)), "{what}");
            }
        }
    }
}

/// What the listener does with a rejected message.
#[derive(Debug, PartialEq)]
enum Then {
    Reply,
    ReplyAndClose,
    Close,
    Continue,
}

#[test]
fn invalid_requests_are_rejected() {
    use Then::{Close, Continue, Reply, ReplyAndClose};
    let msg = |body: &[&[u8]]| message(2013, body);
    let named = |name: &[u8]| [&[name.len() as u8 + 5, 0, 0, 0], name, b"\0"].concat();
    let compressed = |fields: &[u8]| message(2012, &[fields]);
    let query = |namespace: &[u8], command: &[u8]| {
        message(2004, &[b"\0\0\0\0", namespace, b"\0\0\0\0\0\xff\xff\xff\xff", command])
    };
    for (what, bytes, error, then) in [
        ("no flags", msg(&[b"\0\0\0"]), MsgError::Truncated.into(), ReplyAndClose),
        ("truncated checksum", msg(&[b"\x01\0\0\0\0\0"]), MsgError::Truncated.into(), ReplyAndClose),
        (
            "wrong checksum",
            msg(&[b"\x01\0\0\0\0", PING, b"'\xc3\xbc\x09"]),
            MsgError::Checksum.into(),
            ReplyAndClose,
        ),
        ("unknown flag", msg(&[b"\x04\x80\0\0\0", PING]), MsgError::Flags(0x8004).into(), ReplyAndClose),
        ("unknown section", msg(&[b"\0\0\0\0\x02", PING]), MsgError::SectionKind(2).into(), ReplyAndClose),
        ("no section", msg(&[b"\0\0\0\0"]), MsgError::NoCommand.into(), Reply),
        ("two commands", msg(&[b"\0\0\0\0\0", PING, b"\0", PING]), MsgError::Commands.into(), Reply),
        (
            "duplicate sequence",
            msg(&[b"\0\0\0\0\x01", DOCUMENTS, b"\x01", DOCUMENTS, b"\0", INSERT]),
            MsgError::Duplicate.into(),
            Reply,
        ),
        (
            "sequence named like a field",
            msg(&[b"\0\0\0\0\x01", &named(b"ping"), b"\0", PING]),
            MsgError::Duplicate.into(),
            Reply,
        ),
        (
            "sequence named like a field, and moreToCome",
            msg(&[b"\x02\0\0\0\x01", &named(b"ping"), b"\0", PING]),
            MsgError::Duplicate.into(),
            Continue,
        ),
        (
            "nine sequences",
            msg(&[
                b"\0\0\0\0",
                &(b'a'..=b'i').flat_map(|name| [&[1][..], &named(&[name])].concat()).collect::<Vec<_>>(),
            ]),
            MsgError::Sequences.into(),
            Reply,
        ),
        (
            "sequence without a name",
            msg(&[b"\0\0\0\0\x01\x06\0\0\0ab"]),
            MsgError::SequenceFrame.into(),
            ReplyAndClose,
        ),
        ("invalid BSON", msg(&[b"\0\0\0\0\0\x08\0\0\0\x99a\0\0"]), MsgError::Document.into(), Reply),
        ("no $db", msg(&[b"\0\0\0\0\0\x05\0\0\0\0"]), MsgError::Database.into(), Reply),
        (
            "$db is a number",
            msg(&[b"\0\0\0\0\0\x0e\0\0\0\x10$db\0\x01\0\0\0\0"]),
            MsgError::Database.into(),
            Reply,
        ),
        (
            "duplicate $db",
            msg(&[b"\0\0\0\0\0\x1b\0\0\0\x02$db\0\x02\0\0\0a\0\x02$db\0\x02\0\0\0b\0\0"]),
            MsgError::Database.into(),
            Reply,
        ),
        ("OP_QUERY of a collection", query(b"test.users", b"\x05\0\0\0\0"), QueryError::Find.into(), Reply),
        ("OP_QUERY with ping", query(b"admin.$cmd", PING), QueryError::Command.into(), Reply),
        (
            "OP_QUERY with an empty command",
            query(b"admin.$cmd", b"\x05\0\0\0\0"),
            QueryError::Command.into(),
            Reply,
        ),
        ("truncated OP_QUERY", message(2004, &[b"\0\0\0\0"]), QueryError::Malformed.into(), ReplyAndClose),
        ("OP_GET_MORE", message(2005, &[b"\0\0\0\0"]), WireError::LegacyOpcode(2005), ReplyAndClose),
        ("OP_INSERT", message(2002, &[b"\0\0\0\0"]), WireError::LegacyOpcode(2002), Close),
        ("OP_REPLY", message(1, &[b"\0\0\0\0"]), WireError::UnknownOpcode(1), Close),
        ("unknown opcode", message(0x2020_2020, &[]), WireError::UnknownOpcode(0x2020_2020), Close),
        (
            "truncated OP_COMPRESSED",
            compressed(b"\xdd\x07\0\0\0\0\0\0"),
            CompressionError::Truncated.into(),
            ReplyAndClose,
        ),
        (
            "compressed twice",
            compressed(b"\xdc\x07\0\0\x01\0\0\0\0a"),
            CompressionError::Nested.into(),
            ReplyAndClose,
        ),
        (
            "unknown compressor",
            compressed(b"\xdd\x07\0\0\x01\0\0\0\x04a"),
            CompressionError::Unknown(4).into(),
            ReplyAndClose,
        ),
        (
            "wrong uncompressed length",
            compressed(b"\xdd\x07\0\0\x02\0\0\0\0a"),
            CompressionError::Corrupt.into(),
            ReplyAndClose,
        ),
        (
            "uncompressed length above the limit",
            compressed(b"\xdd\x07\0\0\xff\xff\xff\xff\x01a"),
            CompressionError::TooLong { length: u32::MAX as usize + 16, limit: LIMIT }.into(),
            ReplyAndClose,
        ),
        ("too short", vec![15, 0, 0, 0], FrameError::TooShort(15).into(), Close),
        ("negative length", vec![0, 0, 0, 0x80], FrameError::TooShort(i32::MIN).into(), Close),
        (
            "HTTP request",
            b"GET / HTTP/1.1\r\n\r\n".to_vec(),
            FrameError::TooLong { length: 0x2054_4547, limit: LIMIT }.into(),
            Close,
        ),
    ] {
        let refusal = decode(&bytes).expect_err(what);
        assert_eq!(refusal.error, error, "{what}");
        let mut reply = Vec::new();
        refusal.write(&mut reply, 1);
        let found = match (refusal.error.kind(), reply.is_empty()) {
            (ErrorKind::Answer(_), false) => Reply,
            (ErrorKind::Close(_), false) => ReplyAndClose,
            (ErrorKind::Close(_), true) => Close,
            (ErrorKind::Answer(_), true) => Continue,
        };
        assert_eq!(found, then, "{what}");
        assert!(!format!("{refusal:?}{refusal}").contains("ping"), "{what}: Debug shows content");
    }
}

#[test]
fn long_messages_are_rejected_by_their_header() {
    let before_login = FrameError::TooLong { length: 65_537, limit: MAX_BYTES_BEFORE_LOGIN };
    for (sent, has_reply) in [(4, false), (15, false), (16, true), (40, true)] {
        let mut long = message(2013, &[&[0; 65_521]]);
        long.truncate(sent);
        let mut buffer = MessageBuffer::from(BytesMut::from(&long[..]));
        let refusal = buffer.take(MAX_BYTES_BEFORE_LOGIN).unwrap_err();
        assert_eq!(refusal.error, before_login.into());
        assert_eq!(refusal.error.kind(), ErrorKind::Close(Code::INVALID_LENGTH));
        assert_eq!(refusal.responder.is_some(), has_reply, "{sent}");
    }
    let longest = message(2013, &[&[0; 65_520]]);
    let mut buffer = MessageBuffer::from(BytesMut::from(&longest[..]));
    assert_eq!(buffer.take(MAX_BYTES_BEFORE_LOGIN).unwrap().unwrap().size(), MAX_BYTES_BEFORE_LOGIN);
}

#[test]
fn the_limit_applies_to_the_decompressed_message() {
    for case in cases().iter().filter(|case| Compressor::ALL.iter().any(|known| known.name() == case.what)) {
        let message = take(&case.bytes).unwrap();
        assert!(message.is_compressed());
        Request::decode(message.clone(), 50).unwrap();
        let refusal = Request::decode(message, 49).unwrap_err();
        assert_eq!(refusal.error, CompressionError::TooLong { length: 50, limit: 49 }.into());
    }
}
