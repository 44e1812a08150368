//! Memory use of malicious messages: claimed lengths allocate nothing.

use allocation_counter::measure;
use coffer_wire::{Compressor, MAX_BYTES_BEFORE_LOGIN, MessageBuffer, Request};

use crate::{LIMIT, PING, message, replies::compressed, take};

/// The buffer of an idle connection is half of this.
const SMALL: u64 = 8192;

#[test]
fn claimed_lengths_allocate_nothing() {
    let header = [LIMIT as i32, 7, 0, 2013].map(i32::to_le_bytes);
    let taken = measure(|| {
        let mut buffer = MessageBuffer::default();
        for byte in header.as_flattened() {
            buffer.space().extend_from_slice(&[*byte]);
            assert!(buffer.take(LIMIT).unwrap().is_none());
        }
        assert!(buffer.space().capacity() <= 4096);
    });
    assert!(taken.bytes_max <= SMALL, "{taken:?}");

    // 2 GiB
    for limit in [LIMIT, MAX_BYTES_BEFORE_LOGIN] {
        let taken = measure(|| {
            let mut buffer = MessageBuffer::default();
            buffer.space().extend_from_slice(&i32::MAX.to_le_bytes());
            buffer.take(limit).unwrap_err();
        });
        assert!(taken.bytes_max <= SMALL, "{taken:?}");
    }
}

/// Fills the available space with each read, like a socket.
#[test]
fn the_buffer_grows_with_the_received_bytes_and_is_freed_with_the_message() {
    let long = message(2013, &[&vec![0; 10_000_000]]);
    let mut buffer = MessageBuffer::default();
    let mut rest = &long[..];
    let mut reads = 0;
    let message = loop {
        if let Some(message) = buffer.take(LIMIT).unwrap() {
            break message;
        }
        let received = long.len() - rest.len();
        let taken = measure(|| {
            let space = buffer.space();
            let room = space.capacity() - space.len();
            assert!(room > 0);
            let (piece, later) = rest.split_at(room.min(rest.len()));
            space.extend_from_slice(piece);
            rest = later;
        });
        assert!(taken.bytes_max <= SMALL.max(4 * received as u64), "{received}: {taken:?}");
        reads += 1;
    };
    assert!(reads < 10, "{reads}");
    assert_eq!(message.size(), long.len());
    let kept = measure(|| {
        buffer.space();
        drop(message);
    });
    assert!(kept.bytes_current < -9_000_000, "{kept:?}");
}

#[test]
fn small_messages_share_allocations() {
    let ping = message(2013, &[b"\0\0\0\0\0", PING]);
    let taken = measure(|| {
        let mut buffer = MessageBuffer::default();
        for _ in 0..1000 {
            buffer.space().extend_from_slice(&ping);
            buffer.take(LIMIT).unwrap().unwrap();
            assert!(buffer.is_empty());
        }
    });
    assert!(taken.bytes_max <= 2 * SMALL && taken.bytes_total < 100_000, "{taken:?}");
}

#[test]
fn claimed_uncompressed_lengths_allocate_nothing() {
    for (compressor, body) in
        [(1, &b"\xe0\xd4\xf1\x16\0"[..]), (2, b"\x78\x9c\x03"), (3, b"\x28\xb5\x2f\xfd")]
    {
        let claimed = 47_999_584_i32.to_le_bytes();
        let bomb = take(&message(2012, &[b"\xdd\x07\0\0", &claimed, &[compressor], body])).unwrap();
        let taken = measure(|| assert!(Request::decode(bomb, LIMIT).is_err()));
        // The state of the zlib decompressor takes 43 KiB.
        assert!(taken.bytes_max < 65_536, "{compressor}: {taken:?}");
    }
}

#[test]
fn decompression_stops_at_the_claimed_length() {
    for compressor in Compressor::ALL {
        let mut bomb = compressed(compressor, &vec![0; 10_000_000]);
        bomb[20..24].copy_from_slice(&100_000_u32.to_le_bytes());
        let bomb = take(&bomb).unwrap();
        let taken = measure(|| assert!(Request::decode(bomb, LIMIT).is_err()));
        assert!(taken.bytes_max < 250_000, "{compressor:?}: {taken:?}");
    }
}

#[test]
fn sequences_allocate_nothing_per_document() {
    let empty = b"\x05\0\0\0\0".repeat(2_000_000);
    let length = (empty.len() as i32 + 6).to_le_bytes();
    let bytes = message(2013, &[b"\0\0\0\0\0", PING, b"\x01", &length, b"a\0", &empty]);
    let message = take(&bytes).unwrap();
    let taken = measure(|| {
        let request = Request::decode(message, LIMIT).unwrap();
        assert_eq!(request.sequences[0].documents().len(), 2_000_000);
        assert_eq!(request.sequences[0].documents().count(), 2_000_000);
    });
    assert!(taken.bytes_max < SMALL, "{taken:?}");
}
