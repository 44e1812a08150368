//! Repairs JSON strings that contain half of a surrogate pair.

/// Replaces each half of a surrogate pair (`\ud83d` alone), which is not a character, by U+FFFD; `None` if there is
/// none. Programs that cut strings by UTF-16 units write such halves.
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
