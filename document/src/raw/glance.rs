//! What a large insert asks of each of its documents, without decoding it.

use super::{Elements, RawValue};

/// A top-level field as it is encoded, with its type and its name.
pub fn encoded_field<'d>(document: &'d [u8], name: &str) -> Option<&'d [u8]> {
    Some(Elements::of(document).ok()?.find(name.as_bytes()).ok()??.whole)
}

/// The milliseconds of a top-level field, if that is a date.
pub fn date_field(document: &[u8], name: &str) -> Option<i64> {
    match RawValue::Document(document).field(name.as_bytes()) {
        Ok(RawValue::Date(milliseconds)) => Some(milliseconds),
        _ => None,
    }
}

/// Whether [`sorted_meta`](crate::sorted_meta) surely leaves a top-level field of a valid document as it is.
pub fn is_field_surely_sorted(document: &[u8], name: &str) -> bool {
    RawValue::Document(document).field(name.as_bytes()).is_ok_and(is_surely_sorted)
}

fn is_surely_sorted(value: RawValue<'_>) -> bool {
    let mut last: &[u8] = &[];
    let follows = |field: Result<_, _>| {
        field.is_ok_and(|(name, value)| std::mem::replace(&mut last, name) <= name && is_surely_sorted(value))
    };
    !value.is_array() && value.members().is_ok_and(|mut fields| fields.all(follows))
}

#[cfg(test)]
mod tests {
    use bson::{DateTime, doc};

    use super::*;

    #[test]
    fn fields_are_found_only_at_the_top() {
        let document =
            doc! {"in": {"at": 1, "n": 2}, "at": DateTime::from_millis(-7), "n": true}.to_vec().unwrap();
        assert_eq!(encoded_field(&document, "n"), Some(&b"\x08n\0\x01"[..]));
        assert_eq!(["at", "n", "none"].map(|name| date_field(&document, name)), [Some(-7), None, None]);
        assert_eq!((encoded_field(b"junk", "n"), date_field(b"junk", "n")), (None, None));
    }

    #[test]
    fn names_must_ascend_at_every_level() {
        let document =
            doc! {"a": {"a": 1, "b": {"x": 1, "y": 2}}, "b": {"a": {"y": 1, "x": 2}}, "c": [1], "d": 1};
        let sorted = ["a", "b", "c", "d", "none"]
            .map(|name| is_field_surely_sorted(&document.to_vec().unwrap(), name));
        assert_eq!(sorted, [true, false, false, true, true]);
    }
}
