//! Limits the length of errors.
//!
//! gRPC sends the message of a status, and its details, in HTTP/2 headers. Clients accept 8 KiB (grpc-java, and the
//! recommendation in gRPC's protocol) to 16 KiB (hyper); longer ones reset the stream, and the client gets no error, or
//! retries. Messages can quote rejected input, up to a document of 16 MiB. Therefore the statuses of all services are
//! shortened here.
//!
//! Invariant: code, reason and metadata of an error are unchanged; the message keeps its start and its end.

use bytes::Bytes;
use http::{HeaderMap, HeaderName, Response};
use http_body_util::BodyExt;
use http_body_util::combinators::MapFrame;
use hyper::body::{Body, Frame};
use prost::Message;
use tonic::Status;

/// The headers (<https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md>).
const MESSAGE: HeaderName = HeaderName::from_static("grpc-message");
const DETAILS: HeaderName = HeaderName::from_static("grpc-status-details-bin");

/// The size of a message in a header, where it is percent-encoded.
const MAX_MESSAGE: usize = 2560;

/// Bytes of the details in a header, where they are encoded as base64. They hold the message again, and an `ErrorInfo` of some hundred bytes.
pub const MAX_DETAILS: usize = 4608;

/// Of what is left of a message, the part at its start.
const START: (usize, usize) = (2, 3);

/// A body whose trailers are looked through.
pub type ShortBody<B> = MapFrame<B, fn(Frame<Bytes>) -> Frame<Bytes>>;

/// Cuts the status of an answer, whether it is in the headers or comes with the trailers.
pub fn shorten<B: Body<Data = Bytes>>(mut answer: Response<B>) -> Response<ShortBody<B>> {
    shorten_in(answer.headers_mut());
    answer.map(|body| body.map_frame(shorten_trailers as fn(_) -> _))
}

fn shorten_trailers(mut frame: Frame<Bytes>) -> Frame<Bytes> {
    if let Some(trailers) = frame.trailers_mut() {
        shorten_in(trailers);
    }
    frame
}

fn shorten_in(headers: &mut HeaderMap) {
    let length = |name| headers.get(name).map_or(0, http::HeaderValue::len);
    if length(MESSAGE) <= MAX_MESSAGE && length(DETAILS) <= MAX_DETAILS {
        return;
    }
    let Some(status) = Status::from_header_map(headers) else { return };
    let message = cut(status.message());
    let details = match tonic_types::Status::decode(status.details()) {
        Ok(details) => tonic_types::Status { message: message.clone(), ..details }.encode_to_vec(),
        Err(_) => Vec::new(),
    };
    headers.remove(DETAILS);
    let details = if details.len().div_ceil(3) * 4 <= MAX_DETAILS { details } else { Vec::new() };
    // Both are text of the header's own encoding: there is nothing that it could refuse.
    let _ = Status::with_details(status.code(), message, details.into()).add_header(headers);
}

/// The message without its midst, if it is too long.
pub fn cut(message: &str) -> String {
    if message.bytes().map(encoded_length).sum::<usize>() <= MAX_MESSAGE {
        return message.to_owned();
    }
    // The details have it in base64, where letters that are no ASCII are shorter than here.
    let room = MAX_MESSAGE - 64;
    let start = fitting(message.chars(), room * START.0 / START.1);
    let end = message.len() - fitting(message[start..].chars().rev(), room - room * START.0 / START.1);
    format!("{} ... [{} bytes left out] ... {}", &message[..start], end - start, &message[end..])
}

/// How many bytes of a text the first characters have that need no more than `room` in a header.
fn fitting(characters: impl Iterator<Item = char>, room: usize) -> usize {
    let mut taken = 0;
    let mut length = 0;
    for character in characters {
        let mut buffer = [0; 4];
        taken += character.encode_utf8(&mut buffer).bytes().map(encoded_length).sum::<usize>();
        if taken > room {
            break;
        }
        length += character.len_utf8();
    }
    length
}

/// The encoded size of a byte of a message: tonic encodes a few more than gRPC requires.
fn encoded_length(byte: u8) -> usize {
    match byte {
        b' ' | b'"' | b'#' | b'%' | b'<' | b'>' | b'`' | b'?' | b'{' | b'}' => 3,
        b'!'..=b'~' => 1,
        _ => 3,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tonic::Code;
    use tonic_types::{ErrorDetails, StatusExt};

    use super::*;

    /// What a client takes of all headers together, less those that every answer has.
    const CLIENT: usize = 8192 - 512;

    fn sent(message: String) -> (Status, usize) {
        let metadata = HashMap::from([("code".to_owned(), "9".to_owned())]);
        let details = ErrorDetails::with_error_info("REFUSED", "coffer", metadata);
        let status = Status::with_error_details(Code::InvalidArgument, message, details);
        let mut headers = HeaderMap::new();
        status.add_header(&mut headers).unwrap();
        shorten_in(&mut headers);
        let size = headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum();
        (Status::from_header_map(&headers).unwrap(), size)
    }

    #[test]
    fn a_status_fits_into_the_headers_of_every_client() {
        for letter in ["x", " ", "\"", "\n", "ü", "€", "𝄞"] {
            for length in [10, 600, 1000, 2500, 9000, 1 << 20] {
                let message = format!("unknown operator: ${} (which is wrong)", letter.repeat(length));
                let (status, size) = sent(message.clone());
                assert!(size <= CLIENT, "{letter:?} {length}: {size}");
                assert_eq!(status.code(), Code::InvalidArgument);
                let info = status.get_details_error_info().unwrap();
                assert_eq!((info.reason.as_str(), info.metadata["code"].as_str()), ("REFUSED", "9"));
                let decoded = tonic_types::Status::decode(status.details()).unwrap();
                assert_eq!(decoded.message, status.message(), "clients read one or the other");
                if length == 10 {
                    assert_eq!(status.message(), message);
                } else if length > 2500 {
                    assert!(status.message().starts_with("unknown operator: $"));
                    assert!(status.message().ends_with("(which is wrong)"));
                    assert!(status.message().contains(" bytes left out] "));
                }
            }
        }
    }

    #[test]
    fn the_start_and_the_end_are_of_the_message() {
        let message: String = (0..4000).map(|n| char::from_u32(0x4e00 + n).unwrap()).collect();
        let short = cut(&message);
        let (start, rest) = short.split_once(" ... [").unwrap();
        let (left_out, end) = rest.split_once(" bytes left out] ... ").unwrap();
        assert!(message.starts_with(start) && message.ends_with(end) && start.len() > end.len());
        assert_eq!(start.len() + end.len() + left_out.parse::<usize>().unwrap(), message.len());
    }

    #[test]
    fn details_that_nobody_knows_do_not_stand_in_the_way() {
        let status = Status::with_details(Code::Internal, "m", vec![0xff; 100_000].into());
        let mut headers = HeaderMap::new();
        status.add_header(&mut headers).unwrap();
        shorten_in(&mut headers);
        let status = Status::from_header_map(&headers).unwrap();
        assert_eq!((status.code(), status.message(), status.details()), (Code::Internal, "m", &b""[..]));
    }
}
