//! Detects the protocol of a connection from its first bytes, because gRPC and MongoDB clients share one port.

/// The maximum size of a message before the client has logged in.
///
/// This is enough for the handshake and the login, and no valid length looks like the start of a TLS record.
pub const MAX_BYTES_BEFORE_LOGIN: usize = 64 * 1024;

/// The smallest length whose bytes start with `16 03 01`, as TLS connections do.
const _: () = assert!(MAX_BYTES_BEFORE_LOGIN < 0x01_0316);

/// The protocol of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// TLS. Detect the inner protocol again after the handshake.
    Tls,
    /// HTTP/2 with prior knowledge, as used by gRPC.
    Http2,
    /// MongoDB's wire protocol, or anything unknown, which [`MessageBuffer::take`](crate::MessageBuffer::take) rejects.
    MongoDb,
}

impl Protocol {
    /// Returns the protocol, or `None` if fewer than four bytes are available.
    pub fn detect(first: &[u8]) -> Option<Self> {
        Some(match first.first_chunk::<4>()? {
            // A handshake record (RFC 8446, section 5.1). SSL 3 is excluded: `16 03 00 00` is a length of 790 bytes.
            [0x16, 0x03, 0x01..=0x04, _] => Self::Tls,
            // The connection preface (RFC 9113, section 3.4).
            b"PRI " => Self::Http2,
            _ => Self::MongoDb,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_bytes_identify_the_protocol() {
        for (first, protocol) in [
            (&b""[..], None),
            (b"PRI", None),
            (b"\x16\x03\x01", None),
            (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", Some(Protocol::Http2)),
            (b"PRIZ", Some(Protocol::MongoDb)),
            (b"\x16\x03\x01\x02\x00\x01", Some(Protocol::Tls)),
            (b"\x16\x03\x03\x00\xf4\x01", Some(Protocol::Tls)),
            (b"GET / HTTP/1.1", Some(Protocol::MongoDb)),
        ] {
            assert_eq!(Protocol::detect(first), protocol, "{first:?}");
        }
    }

    #[test]
    fn every_message_length_before_login_is_detected_as_mongodb() {
        for length in 16..=u32::try_from(MAX_BYTES_BEFORE_LOGIN).unwrap() {
            assert_eq!(Protocol::detect(&length.to_le_bytes()), Some(Protocol::MongoDb), "{length}");
        }
    }
}
