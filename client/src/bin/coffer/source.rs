//! Decodes input files: gzip, byte order marks, and the encoding that the user names.
//!
//! Input without a mark or a named encoding passes through unchanged, so the parser must check that the input is UTF-8.

use std::io::{self, Cursor, Read};

use encoding_rs::Encoding;
use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::read::MultiGzDecoder;

/// The first bytes of a gzip file.
const GZIP: &[u8] = b"\x1f\x8b";

/// Decodes `source`. `encoding` applies to files without a byte order mark; `None`: UTF-8.
///
/// # Errors
/// If `source` cannot be read.
pub fn text(
    mut source: impl Read + Send + 'static,
    encoding: Option<&'static Encoding>,
) -> io::Result<impl Read + Send> {
    let mut start = Vec::new();
    source.by_ref().take(GZIP.len() as u64).read_to_end(&mut start)?;
    let is_packed = start == GZIP;
    let source = Cursor::new(start).chain(source);
    let bytes: Box<dyn Read + Send> =
        if is_packed { Box::new(MultiGzDecoder::new(source)) } else { Box::new(source) };
    Ok(DecodeReaderBytesBuilder::new()
        .encoding(encoding)
        .bom_override(true)
        .strip_bom(true)
        .utf8_passthru(encoding.is_none())
        .build(bytes))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use encoding_rs::{UTF_16LE, WINDOWS_1252};
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn packed(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    fn utf16(text: &str, swap: bool) -> Vec<u8> {
        let units = [0xFEFF].into_iter().chain(text.encode_utf16());
        units.flat_map(|unit| if swap { unit.to_be_bytes() } else { unit.to_le_bytes() }).collect()
    }

    fn read(bytes: &[u8], encoding: Option<&'static Encoding>) -> Result<String, String> {
        let mut found = String::new();
        text(Cursor::new(bytes.to_vec()), encoding)
            .and_then(|mut text| text.read_to_string(&mut found))
            .map_err(|error| error.to_string())?;
        Ok(found)
    }

    #[test]
    fn every_way_to_save_a_text_gives_the_text() {
        // Longer than any buffer, with characters of two units at every place.
        let long = "{\"a\": \"é\u{1f600}x\"}\n".repeat(10_000);
        for text in ["{}", "{\n  \"a\": \"é\u{1f600}\"\n}\n", "[\r\n]", "", "a", &long] {
            let marked = format!("\u{feff}{text}");
            let two = [packed(text.as_bytes()), packed(b" ")].concat();
            for (how, bytes) in [
                ("UTF-8", text.as_bytes().to_vec()),
                ("marked", marked.into_bytes()),
                ("UTF-16", utf16(text, false)),
                ("UTF-16BE", utf16(text, true)),
                ("packed", packed(text.as_bytes())),
                ("packed UTF-16", packed(&utf16(text, false))),
                ("packed twice in one file", two),
            ] {
                let found = read(&bytes, None).unwrap();
                assert!(found.trim_end() == text.trim_end(), "{how}: {} bytes", bytes.len());
            }
        }
        assert_eq!(read(b"[\0]\0", Some(UTF_16LE)).unwrap(), "[]");
        assert_eq!(read(b"{\"a\": \"\xe9\x80\"}", Some(WINDOWS_1252)).unwrap(), "{\"a\": \"é€\"}");
        // The mark says more than the option.
        assert_eq!(read("\u{feff}é".as_bytes(), Some(WINDOWS_1252)).unwrap(), "é");
    }

    #[test]
    fn a_packed_file_that_was_cut_is_an_error() {
        let cut = packed(&b"{\"a\": 1}\n".repeat(100));
        for length in [4, cut.len() - 9] {
            assert!(read(&cut[..length], None).is_err(), "{length} bytes");
        }
    }
}
