//! Brackets: `[a-z\d[:alpha:]]`.

use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

use super::{escape, invalid, scanner::Scanner, sets, translate::write_character};
use crate::DocumentError;

/// A part of a class.
enum Item {
    Character(char),
    /// An unescaped hyphen: a range, or a literal if it lacks an end.
    Hyphen,
    /// A named set, as text.
    Set(String),
}

impl Item {
    fn character(&self) -> Option<char> {
        match self {
            Self::Character(character) => Some(*character),
            Self::Hyphen => Some('-'),
            Self::Set(_) => None,
        }
    }
}

/// A class for the crates.
pub(super) struct Class {
    pub(super) text: String,
    /// Its approximate number of automaton states.
    pub(super) states: usize,
    /// The cost of looking up the case variants of its characters, in automaton states.
    pub(super) folding: usize,
}

/// Characters whose case variants can be looked up in the time that adding a state takes.
const FOLDED_IN_STATE: usize = 90;

/// Parses a class after its opening bracket, and writes it for the regex crates. Those would ignore the case of named
/// sets too, which PCRE2 does not (pcre2pattern, "Generic character types"): so the class is written case-sensitively,
/// with the case variants of its characters.
pub(super) fn class(
    scanner: &mut Scanner<'_>,
    unicode: bool,
    ignore_case: bool,
) -> Result<Class, DocumentError> {
    let negated = scanner.eat("^");
    let items = items(scanner, unicode, ignore_case)?;
    let mut ranges = Vec::new();
    let mut sets = String::new();
    let mut states = 1;
    let mut index = 0;
    while let Some(item) = items.get(index) {
        index += 1;
        let Some(first) = item.character() else {
            if let Item::Set(set) = item {
                sets.push_str(set);
                states += sets::states(set);
            }
            continue;
        };
        let mut last = first;
        if let (Some(Item::Hyphen), Some(end)) =
            (items.get(index), items.get(index + 1).and_then(Item::character))
        {
            if end < first {
                return Err(invalid("range out of order in character class"));
            }
            last = end;
            index += 2;
        }
        ranges.push(ClassUnicodeRange::new(first, last));
    }
    let mut characters = ClassUnicode::new(ranges);
    let mut folding = 0;
    if ignore_case {
        folding = characters.iter().map(ClassUnicodeRange::len).sum::<usize>() / FOLDED_IN_STATE;
        characters.case_fold_simple();
    }
    if negated || characters.iter().any(|range| !range.end().is_ascii()) {
        states += sets::WIDE + characters.ranges().len() / 2;
    }
    let mut text = String::from(if negated { "[^" } else { "[" });
    for range in characters.iter() {
        write_character(&mut text, range.start());
        if range.start() < range.end() {
            text.push('-');
            write_character(&mut text, range.end());
        }
    }
    text.push_str(&sets);
    text.push(']');
    Ok(Class { text, states, folding })
}

fn items(scanner: &mut Scanner<'_>, unicode: bool, ignore_case: bool) -> Result<Vec<Item>, DocumentError> {
    let mut items = Vec::new();
    let mut quoted = false;
    loop {
        if quoted && scanner.eat(r"\E") {
            quoted = false;
            continue;
        }
        let next = scanner.next().ok_or_else(|| invalid("missing terminating ] for character class"))?;
        items.push(match next {
            _ if quoted => Item::Character(next),
            // A bracket that closes nothing is a literal.
            ']' if !items.is_empty() => return Ok(items),
            '-' => Item::Hyphen,
            '[' => posix(scanner, unicode, ignore_case)?,
            '\\' => match scanner.next() {
                Some('Q') => {
                    quoted = true;
                    continue;
                }
                Some('E') => continue,
                Some('b') => Item::Character('\x08'),
                Some(letter @ ('p' | 'P')) => {
                    let property = escape::property(scanner, letter)?;
                    Item::Set(if ignore_case { sets::of_any_case(property) } else { property })
                }
                Some(letter) => escaped(scanner, letter, unicode)?,
                None => return Err(invalid(r"\ at end of pattern")),
            },
            _ => Item::Character(next),
        });
    }
}

fn escaped(scanner: &mut Scanner<'_>, letter: char, unicode: bool) -> Result<Item, DocumentError> {
    if let Some(set) = sets::escaped(letter, unicode) {
        return Ok(Item::Set(set));
    }
    if let Some(first @ 1..) = letter.to_digit(8) {
        let rest = scanner.rest();
        let more = scanner.digits(8, 2).unwrap_or(0);
        let count = rest.len() - scanner.rest().len();
        let code = first * 8u32.pow(count as u32) + more;
        return char::from_u32(code)
            .map(Item::Character)
            .ok_or_else(|| invalid("an escape is not a character"));
    }
    escape::character(scanner, letter)?
        .map(Item::Character)
        .ok_or_else(|| invalid("an escape is not valid in a character class"))
}

/// `[:name:]`, after its opening bracket, otherwise the bracket itself.
fn posix(scanner: &mut Scanner<'_>, unicode: bool, ignore_case: bool) -> Result<Item, DocumentError> {
    let name = scanner.rest().strip_prefix(':').and_then(|rest| rest.split_once(":]")).map(|(name, _)| name);
    let Some(name) = name.filter(|name| name.chars().all(|c| c == '^' || c.is_ascii_lowercase())) else {
        return Ok(Item::Character('['));
    };
    scanner.eat(":");
    scanner.until(":]")?;
    let positive = name.strip_prefix('^');
    let set = match positive.unwrap_or(name) {
        "lower" | "upper" if ignore_case => "alpha",
        name => name,
    };
    sets::named(set, positive.is_some(), unicode)
        .map(Item::Set)
        .ok_or_else(|| invalid("unknown POSIX class name"))
}
