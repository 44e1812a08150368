//! `$changeStreamSplitLargeEvent`: divides the fields of an event that no reply has room for.

use bson::{RawDocument, RawDocumentBuf, raw::cstr, rawdoc};
use coffer_document::{DocumentError, MAX_DOCUMENT_BYTES};

use super::{Position, token::Tokens};

/// As in MongoDB: the largest document, and room for the fields around it.
pub const MAX_SENT_BYTES: usize = MAX_DOCUMENT_BYTES + (16 << 10);

/// Room for the token and `splitEvent`.
const FRAME_BYTES: usize = 256;

pub fn too_large(bytes: usize) -> DocumentError {
    DocumentError::bson_object_too_large(format!(
        "an event has {bytes} bytes, and the limit is {MAX_SENT_BYTES}: remove fields with $project, or end the \
         pipeline with $changeStreamSplitLargeEvent"
    ))
}

/// The fragments of the event at `position`, with their own positions. The last has that of the event.
///
/// # Errors
/// One field alone is too large.
pub fn split(
    event: &RawDocument,
    position: Position,
    tokens: &Tokens,
) -> Result<Vec<(Position, RawDocumentBuf)>, DocumentError> {
    let mut fields = Vec::new();
    for element in event.iter_elements() {
        let element = element.and_then(|element| Ok((element.size(), element.key(), element.value()?)));
        let (size, name, value) =
            element.map_err(|_| DocumentError::invalid_bson("an event is not valid BSON"))?;
        if name.as_str() != "_id" {
            fields.push((size + name.len() + 2, name, value));
        }
    }
    // Small fields first, so that the first fragment says what the event is.
    fields.sort_by_key(|(size, name, _)| (*size, name.as_str()));
    let mut groups = Vec::<Vec<_>>::new();
    let mut room = 0;
    for (size, name, value) in fields {
        if size > room {
            room = MAX_SENT_BYTES - FRAME_BYTES;
            groups.push(Vec::new());
        }
        room = room.checked_sub(size).ok_or_else(|| {
            DocumentError::location(
                7_182_500,
                format!("a field of an event has {size} bytes, too many for a fragment"),
            )
        })?;
        groups.last_mut().expect("one was added").push((name, value));
    }
    let count = u16::try_from(groups.len()).unwrap_or(u16::MAX);
    let fragments = (1..).zip(groups).map(|(part, group)| {
        let position = if part == count { position } else { position.with_part(part) };
        let mut fragment = rawdoc! { "_id": tokens.of(position) };
        fragment.append(cstr!("splitEvent"), rawdoc! { "fragment": i32::from(part), "of": i32::from(count) });
        group.into_iter().for_each(|(name, value)| fragment.append(name, value));
        (position, fragment)
    });
    Ok(fragments.collect())
}
