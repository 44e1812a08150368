//! Named sets of characters: `\d`, `[:alpha:]` and the others.
//!
//! They contain only ASCII characters unless the pattern starts with `(*UCP)` (pcre2pattern, "Generic character
//! types"), except for `\h` and `\v`, which are always the same.

use std::fmt::Write;

/// First and last characters of ranges.
type Ranges = &'static [(u32, u32)];

const SPACE: Ranges = &[(0x09, 0x0D), (0x20, 0x20)];
const WORD: Ranges = &[(0x30, 0x39), (0x41, 0x5A), (0x5F, 0x5F), (0x61, 0x7A)];
const HORIZONTAL: Ranges = &[
    (0x09, 0x09),
    (0x20, 0x20),
    (0xA0, 0xA0),
    (0x1680, 0x1680),
    (0x180E, 0x180E),
    (0x2000, 0x200A),
    (0x202F, 0x202F),
    (0x205F, 0x205F),
    (0x3000, 0x3000),
];
const VERTICAL: Ranges = &[(0x0A, 0x0D), (0x85, 0x85), (0x2028, 0x2029)];

/// POSIX names, their characters, and with `(*UCP)` the corresponding properties.
const NAMED: &[(&str, Ranges, Option<&str>)] = &[
    ("alnum", &[(0x30, 0x39), (0x41, 0x5A), (0x61, 0x7A)], Some(r"\p{L}\p{N}")),
    ("alpha", &[(0x41, 0x5A), (0x61, 0x7A)], Some(r"\p{L}")),
    ("ascii", &[(0x00, 0x7F)], None),
    ("blank", &[(0x09, 0x09), (0x20, 0x20)], Some(r"\x{9}\p{Zs}")),
    ("cntrl", &[(0x00, 0x1F), (0x7F, 0x7F)], Some(r"\p{Cc}")),
    ("digit", &[(0x30, 0x39)], Some(r"\p{Nd}")),
    ("graph", &[(0x21, 0x7E)], None),
    ("lower", &[(0x61, 0x7A)], Some(r"\p{Ll}")),
    ("print", &[(0x20, 0x7E)], None),
    ("punct", &[(0x21, 0x2F), (0x3A, 0x40), (0x5B, 0x60), (0x7B, 0x7E)], Some(r"\p{P}")),
    ("space", SPACE, Some(r"\p{White_Space}")),
    ("upper", &[(0x41, 0x5A)], Some(r"\p{Lu}")),
    ("word", WORD, Some(r"\p{L}\p{N}_")),
    ("xdigit", &[(0x30, 0x39), (0x41, 0x46), (0x61, 0x66)], None),
];

/// The approximate number of automaton states of a set with multi-byte characters, and of one with a property.
pub(super) const WIDE: usize = 20;
const PROPERTY: usize = 500;

/// The approximate number of automaton states of a set, given as text for the regex crates.
pub(super) fn states(set: &str) -> usize {
    let properties = set.matches(r"\p").count() + set.matches(r"\P").count();
    // Complements extend to the last character.
    1 + PROPERTY * properties + if set.contains("10FFFF") { WIDE } else { 0 }
}

/// The content of brackets for the set of an escaped letter; an upper-case one is the complement.
pub(super) fn escaped(letter: char, unicode: bool) -> Option<String> {
    let negated = letter.is_ascii_uppercase();
    match letter.to_ascii_lowercase() {
        'd' => named("digit", negated, unicode),
        'h' => Some(write(HORIZONTAL, negated)),
        's' => named("space", negated, unicode),
        'v' => Some(write(VERTICAL, negated)),
        'w' => named("word", negated, unicode),
        _ => None,
    }
}

/// If case is ignored: the property of cased letters for one of upper or lower case; other properties are unchanged.
pub(super) fn of_any_case(property: String) -> String {
    match property.as_str() {
        r"\p{Lu}" | r"\p{Ll}" | r"\p{Lt}" => r"\p{LC}".to_owned(),
        r"\P{Lu}" | r"\P{Ll}" | r"\P{Lt}" => r"\P{LC}".to_owned(),
        _ => property,
    }
}

/// The content of brackets for a POSIX set, or for its complement.
pub(super) fn named(name: &str, negated: bool, unicode: bool) -> Option<String> {
    let (_, ranges, properties) = NAMED.iter().find(|(known, ..)| *known == name)?;
    Some(match properties {
        Some(properties) if unicode && negated => format!("[^{properties}]"),
        Some(properties) if unicode => (*properties).to_owned(),
        _ => write(ranges, negated),
    })
}

fn write(ranges: Ranges, negated: bool) -> String {
    let mut text = String::new();
    let mut add = |first: u32, last: u32| {
        if first <= last {
            write!(text, r"\x{{{first:X}}}-\x{{{last:X}}}").expect("a string takes all that is written");
        }
    };
    if negated {
        let mut next = 0;
        for (first, last) in ranges {
            if *first > next {
                add(next, first - 1);
            }
            next = last + 1;
        }
        add(next, u32::from(char::MAX));
    } else {
        ranges.iter().for_each(|(first, last)| add(*first, *last));
    }
    text
}
