//! Decodes input files: gzip, UTF-16, byte order marks and legacy encodings.
//!
//! Invariant: the output is UTF-8 without a byte order mark, or an error that names the format and a solution. UTF-8
//! input passes through unchanged.

use std::io::{self, BufReader, Cursor, Read};

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};
use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::read::MultiGzDecoder;

/// Size of one read.
const BUFFER: usize = 64 * 1024;

/// How many bytes identify a format.
const SIGNATURE: usize = 6;

/// Unsupported formats by their first bytes, and how to convert them.
const OTHERS: &[(&[u8], &str)] = &[
    (b"\x28\xb5\x2f\xfd", "the file is compressed with zstd: decompress it with `zstd -d` first"),
    (b"BZh", "the file is compressed with bzip2: decompress it with `bunzip2` first"),
    (b"\xfd7zXZ\0", "the file is compressed with xz: decompress it with `unxz` first"),
    (
        b"PK\x03\x04",
        "the file is a ZIP archive or a workbook: extract it, or save the sheet as UTF-8 CSV, first",
    ),
    (b"\xd0\xcf\x11\xe0", "the file is an old Excel workbook: save the sheet as UTF-8 CSV first"),
    (b"\x6d\xe2\x99\x81", "the file is a mongodump archive: restore it with `mongorestore --archive`"),
    (b"SQLite", "the file is an SQLite database: export the table as CSV first"),
    (b"\xff\xfe\0\0", "the file is in UTF-32: convert it to UTF-8 first"),
    (b"\0\0\xfe\xff", "the file is in UTF-32: convert it to UTF-8 first"),
];

/// Decodes `source`. `encoding` applies to files without a byte order mark; `None`: UTF-8.
///
/// # Errors
/// If it cannot be read, or the format is not supported.
pub fn text(
    source: impl Read + Send + 'static,
    encoding: Option<&'static Encoding>,
) -> io::Result<Box<dyn Read + Send>> {
    let (signature, source) = peek(source)?;
    if !signature.starts_with(b"\x1f\x8b") {
        return decoded(&signature, source, encoding);
    }
    let unpacked = MultiGzDecoder::new(BufReader::with_capacity(BUFFER, source));
    let (signature, unpacked) = peek(unpacked)?;
    decoded(&signature, unpacked, encoding)
}

/// The source, with the peeked bytes put back.
type Peeked<R> = io::Chain<Cursor<Vec<u8>>, R>;

/// Peeks at the first bytes.
fn peek<R: Read>(mut source: R) -> io::Result<(Vec<u8>, Peeked<R>)> {
    let mut signature = Vec::with_capacity(SIGNATURE);
    source.by_ref().take(SIGNATURE as u64).read_to_end(&mut signature)?;
    Ok((signature.clone(), Cursor::new(signature).chain(source)))
}

fn decoded(
    signature: &[u8],
    source: impl Read + Send + 'static,
    encoding: Option<&'static Encoding>,
) -> io::Result<Box<dyn Read + Send>> {
    if let Some((_, what)) = OTHERS.iter().find(|(start, _)| signature.starts_with(start)) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, *what));
    }
    let encoding = match signature {
        // The decoder detects byte order marks, and respects them only if no other encoding is given.
        [0xef, 0xbb, 0xbf, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => None,
        // UTF-16 without a byte order mark: documents and tables start with an ASCII character.
        [b'\t'..=0xff, 0, b'\t'..=0xff, 0, ..] => Some(UTF_16LE),
        [0, b'\t'..=0xff, 0, b'\t'..=0xff, ..] => Some(UTF_16BE),
        // The length of a document, and the type of its first field.
        [_, _, _, 0, 1..=0x13, ..] => {
            let what = "the file is BSON from mongodump: convert it with `bsondump` first";
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
        _ => encoding,
    };
    let decoder = DecodeReaderBytesBuilder::new()
        .encoding(encoding)
        .bom_override(true)
        .strip_bom(true)
        .utf8_passthru(true)
        .build_with_buffer(source, vec![0; BUFFER])?;
    Ok(Box::new(decoder))
}

#[cfg(test)]
pub mod tests {
    use std::io::Write;

    use encoding_rs::WINDOWS_1252;
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    pub fn packed(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    pub fn utf16(text: &str, mark: bool, swap: bool) -> Vec<u8> {
        let mark = mark.then_some(0xFEFF);
        let units = mark.into_iter().chain(text.encode_utf16());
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
                ("UTF-16", utf16(text, true, false)),
                ("UTF-16BE", utf16(text, true, true)),
                ("packed", packed(text.as_bytes())),
                ("packed UTF-16", packed(&utf16(text, true, false))),
                ("packed twice in one file", two),
            ] {
                let found = read(&bytes, None).unwrap();
                assert!(found.trim_end() == text.trim_end(), "{how}: {} bytes", bytes.len());
            }
        }
        for swap in [false, true] {
            assert_eq!(read(&utf16("[{}]", false, swap), None).unwrap(), "[{}]");
        }
        assert_eq!(read(b"{\"a\": \"\xe9\x80\"}", Some(WINDOWS_1252)).unwrap(), "{\"a\": \"é€\"}");
        // The mark says more than the option.
        assert_eq!(read("\u{feff}é".as_bytes(), Some(WINDOWS_1252)).unwrap(), "é");
    }

    #[test]
    fn other_formats_are_named_with_the_way_out() {
        for (bytes, why) in [
            (&b"\x28\xb5\x2f\xfd\x04\x00"[..], "zstd -d"),
            (b"PK\x03\x04\x14\x00", "UTF-8 CSV"),
            (b"\x16\x00\x00\x00\x07_id\x00", "bsondump"),
            (b"\x1f\x8b\x08\x00", "unexpected"),
            (b"\xff\xfe\0\0{\0\0\0", "UTF-32"),
        ] {
            let error = read(bytes, None).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
        let cut = packed(&b"{\"a\": 1}\n".repeat(100));
        assert!(read(&cut[..cut.len() - 9], None).is_err(), "a file that was cut is no whole file");
    }
}
