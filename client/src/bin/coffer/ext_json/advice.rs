//! Explains what is wrong with invalid JSON, and how to write it.

/// Shell and program syntax, and its form in extended JSON.
const SHORTHANDS: &[(&str, &str)] = &[
    ("ObjectId(", r#"ObjectId("…") is written {"$oid": "…"}"#),
    ("ISODate(", r#"ISODate("…") is written {"$date": "…"}"#),
    ("new Date(", r#"new Date(…) is written {"$date": "…"}"#),
    ("NumberLong(", r#"NumberLong(…) is written {"$numberLong": "…"}"#),
    ("NumberInt(", r#"NumberInt(…) is written {"$numberInt": "…"}"#),
    ("NumberDecimal(", r#"NumberDecimal("…") is written {"$numberDecimal": "…"}"#),
    ("BinData(", r#"BinData(0, "…") is written {"$binary": {"base64": "…", "subType": "00"}}"#),
    ("Timestamp(", r#"Timestamp(…) is written {"$timestamp": {"t": …, "i": …}}"#),
    ("UUID(", r#"UUID("…") is written {"$uuid": "…"}"#),
    // As Python writes them.
    (": NaN", r#"NaN is written {"$numberDouble": "NaN"}"#),
    (": Infinity", r#"Infinity is written {"$numberDouble": "Infinity"}"#),
    (": -Infinity", r#"-Infinity is written {"$numberDouble": "-Infinity"}"#),
];

/// How much text before an error is searched for its cause.
const LOOK_BACK: usize = 40;

/// The error, its position, and a correction if known. `text` is what was read.
pub fn explain(error: &serde_json::Error, text: &str) -> String {
    if error.is_data() {
        // Well-formed JSON with an invalid value.
        return error.to_string();
    }
    let said = error.to_string();
    let advice = if said.contains("hex escape") && without_half_pairs(text).is_some() {
        "half of a surrogate pair, such as \\ud83d alone, is not a character: remove it".into()
    } else {
        advice(text, error.line(), error.column())
    };
    let separator = if advice.is_empty() { "" } else { "; " };
    format!("invalid JSON ({said}){separator}{advice}")
}

/// The JSON form of shell syntax in `text`.
pub fn shorthand(text: &str) -> Option<&'static str> {
    SHORTHANDS.iter().find(|(shorthand, _)| text.contains(shorthand)).map(|(_, said)| *said)
}

/// Guesses the format of text that does not start like JSON.
pub fn explain_start(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default();
    let what = if line.starts_with("```") {
        "remove the code fence around it"
    } else if line.starts_with("//") || line.starts_with("/*") || line.starts_with('#') {
        "remove the comment: JSON has no comments"
    } else if line.contains('\t') {
        "for a table, add --type tsv --headerline"
    } else if line.contains([',', ';']) {
        "for a table, add --type csv --headerline"
    } else {
        "a document starts with a brace, an array of documents with a bracket"
    };
    format!("it does not start like JSON: {what}")
}

fn advice(text: &str, line: usize, column: usize) -> String {
    let Some(line) = text.split('\n').nth(line.saturating_sub(1)) else { return String::new() };
    let bytes = line.as_bytes();
    let at = column.min(bytes.len());
    let near =
        String::from_utf8_lossy(&bytes[at.saturating_sub(LOOK_BACK)..(at + LOOK_BACK).min(bytes.len())]);
    if let Some(said) = shorthand(&near) {
        return said.into();
    }
    let before = bytes[..at].trim_ascii_end();
    match (bytes.get(at.saturating_sub(1)), before) {
        (Some(b'\''), _) => "names and strings need double quotes".into(),
        (Some(b'}' | b']'), [.., b',', _]) => "remove the comma before it".into(),
        (Some(letter), _) if letter.is_ascii_alphabetic() || matches!(letter, b'$' | b'_') => {
            "names and strings need double quotes".into()
        }
        _ => String::new(),
    }
}

/// Replaces each half of a surrogate pair (`\ud83d` alone), which is not a character, by U+FFFD; `None` if there is
/// none. Programs that cut strings by UTF-16 units write them.
pub fn without_half_pairs(text: &str) -> Option<String> {
    let mut fixed = String::new();
    let mut kept = 0;
    let mut at = 0;
    while let Some(escape) = text[at..].find('\\').map(|found| at + found) {
        at = match unit(text, escape) {
            Some(0xD800..=0xDBFF) if matches!(unit(text, escape + 6), Some(0xDC00..=0xDFFF)) => escape + 12,
            Some(0xD800..=0xDFFF) => {
                fixed.push_str(&text[kept..escape]);
                fixed.push('\u{FFFD}');
                kept = escape + 6;
                kept
            }
            Some(_) => escape + 6,
            // An escaped backslash does not start another escape.
            None => escape + 1 + text[escape + 1..].chars().next().map_or(0, char::len_utf8),
        };
    }
    if kept == 0 {
        return None;
    }
    fixed.push_str(&text[kept..]);
    Some(fixed)
}

/// The UTF-16 unit of the escape at `at`.
fn unit(text: &str, at: usize) -> Option<u16> {
    let digits = text.get(at..at + 6)?.strip_prefix("\\u")?;
    digits.bytes().all(|digit| digit.is_ascii_hexdigit()).then(|| u16::from_str_radix(digits, 16).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halves_of_pairs_are_replaced_and_nothing_else() {
        for (text, expected) in [
            (r"a\ud83db", Some("a\u{FFFD}b")),
            (r"\ud83d\ud83d\ude00", Some("\u{FFFD}\\ud83d\\ude00")),
            (r"\ude00\ud83d", Some("\u{FFFD}\u{FFFD}")),
            (r"\ud83d\n", Some("\u{FFFD}\\n")),
            (r"\ud83d\ude00", None),
            (r"\\ud83d", None),
            (r"\u00e9 \", None),
            (r"\é\ud8", None),
            ("", None),
        ] {
            assert_eq!(without_half_pairs(text).as_deref(), expected, "{text}");
        }
    }
}
