//! Random commands and replies, encoded and decoded again.

use bson::{RawDocumentBuf, raw::CString};
use coffer_wire::{Compressor, MessageBuffer, Request};
use proptest::{prelude::*, test_runner::RngSeed};

use crate::{LIMIT, decode, message, replies::compressed, take};

fn document() -> impl Strategy<Value = RawDocumentBuf> {
    let value = prop_oneof![
        any::<i64>().prop_map(bson::RawBson::Int64),
        any::<f64>().prop_map(bson::RawBson::Double),
        ".{0,40}".prop_map(bson::RawBson::String),
        Just(bson::RawBson::Null),
    ];
    prop::collection::vec(("[a-z]{1,8}", value), 0..6).prop_map(|fields| {
        let mut document = RawDocumentBuf::new();
        for (name, value) in fields {
            document.append(CString::try_from(name).unwrap(), value);
        }
        document
    })
}

/// A command, and how it is sent.
#[derive(Clone, Debug)]
struct Sent {
    command: RawDocumentBuf,
    /// With upper-case names, unlike the fields of the command.
    sequences: Vec<(String, Vec<RawDocumentBuf>)>,
    /// The number of sequences before the command.
    before: usize,
    flags: u32,
    compressor: Option<Compressor>,
}

fn sent() -> impl Strategy<Value = Sent> {
    let sequences = prop::collection::btree_map("[A-Z]{1,9}", prop::collection::vec(document(), 0..9), 0..4);
    let compressor = prop::option::of(prop::sample::select(&Compressor::ALL[..]));
    (document(), sequences, 0..4_usize, any::<[bool; 3]>(), compressor).prop_map(
        |(mut command, sequences, before, [checksum, more, exhaust], compressor)| {
            command.append(bson::raw::cstr!("$db"), "test");
            let flags = u32::from(checksum) | u32::from(more) << 1 | u32::from(exhaust) << 16;
            Sent { command, sequences: sequences.into_iter().collect(), before, flags, compressor }
        },
    )
}

impl Sent {
    fn to_bytes(&self) -> Vec<u8> {
        let mut sections: Vec<Vec<u8>> = Vec::new();
        for (name, documents) in &self.sequences {
            let documents =
                documents.iter().flat_map(|document| document.as_bytes()).copied().collect::<Vec<_>>();
            let length = (4 + name.len() + 1 + documents.len()) as i32;
            sections.push([&[1], &length.to_le_bytes()[..], name.as_bytes(), &[0], &documents].concat());
        }
        let command = [&[0], self.command.as_bytes()].concat();
        sections.insert(self.before.min(sections.len()), command);
        let mut body = [&self.flags.to_le_bytes()[..], &sections.concat()].concat();
        if self.flags & 1 != 0 {
            let mut whole = message(2013, &[&body, &[0; 4]]);
            whole.truncate(16 + body.len());
            body.extend(crc32c::crc32c(&whole).to_le_bytes());
        }
        match self.compressor {
            None => message(2013, &[&body]),
            Some(compressor) => compressed(compressor, &body),
        }
    }

    fn check(&self, request: &Request) {
        assert_eq!(request.command, self.command.as_bytes());
        assert_eq!(request.database, "test");
        assert_eq!(request.responder.is_none(), self.flags & 2 != 0);
        assert_eq!(request.exhaust_allowed, self.flags & 1 << 16 != 0);
        let documents =
            |sequence: &coffer_wire::Sequence| sequence.documents().map(Vec::from).collect::<Vec<_>>();
        let found = request.sequences.iter().map(|sequence| (sequence.name.clone(), documents(sequence)));
        let bytes =
            |documents: &[RawDocumentBuf]| documents.iter().map(|one| one.as_bytes().to_vec()).collect();
        let sent = self.sequences.iter().map(|(name, documents)| (name.clone(), bytes(documents)));
        assert_eq!(found.collect::<Vec<_>>(), sent.collect::<Vec<_>>());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: RngSeed::Fixed(coffer_testkit::seeds::seed()), ..ProptestConfig::with_cases(200) })]

    #[test]
    fn commands_are_decoded_as_sent(sent in prop::collection::vec(sent(), 1..5), piece in 1..3000_usize) {
        let bytes = sent.iter().flat_map(Sent::to_bytes).collect::<Vec<_>>();
        let mut buffer = MessageBuffer::default();
        let mut received = Vec::new();
        for piece in bytes.chunks(piece) {
            buffer.space().extend_from_slice(piece);
            while let Some(message) = buffer.take(LIMIT).unwrap() {
                received.push(Request::decode(message, LIMIT).unwrap());
            }
        }
        prop_assert!(buffer.is_empty());
        prop_assert_eq!(received.len(), sent.len());
        for (sent, received) in sent.iter().zip(&received) {
            sent.check(received);
        }
    }

    /// Replies with a `$db` field can be decoded as requests.
    #[test]
    fn replies_are_decoded_as_sent(sent in sent(), mut reply in document(), id in any::<i32>()) {
        let asked = Sent { flags: sent.flags & !2, ..sent }.to_bytes();
        let request = decode(&asked).unwrap();
        reply.append(bson::raw::cstr!("$db"), "x".repeat(2000));
        let mut out = Vec::new();
        request.responder.unwrap().write(&mut out, id, &[&reply]).unwrap();
        let message = take(&out).unwrap();
        prop_assert_eq!(message.is_compressed(), sent.compressor.is_some());
        let read = Request::decode(message, LIMIT).unwrap();
        prop_assert_eq!(&read.command[..], reply.as_bytes());
    }
}
