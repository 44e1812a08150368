//! Wildcards and Lucene's regular expressions, which match whole terms.

use std::{borrow::Cow, iter::Peekable, str::Chars};

use regex_automata::meta::Regex;
use regex_syntax::escape;

use crate::{analysis::named_class, error::invalid_query, options::Parsed};

/// The limit on the memory of a compiled regular expression. The expression's cache has the same limit.
const MAX_REGEX_BYTES: usize = 1 << 20;

/// Intervals make a translation far longer than its pattern.
const MAX_TRANSLATED_BYTES: usize = 64 << 10;

/// The most numbers of an interval such as `<1-100>`.
const MAX_INTERVAL: u64 = 10_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    /// `*`, `?` and `\`.
    Wildcard,
    Regex,
}

pub struct Pattern {
    /// Every matching term begins with this.
    pub prefix: String,
    matcher: Matcher,
}

enum Matcher {
    Pieces(Vec<Piece>),
    Regex(Regex),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Piece {
    Character(char),
    /// `?`
    One,
    /// `*`
    Many,
}

/// Changes a text as an analyzer changes the characters of its terms.
pub type Normalize<'n> = &'n dyn for<'t> Fn(&'t str) -> Cow<'t, str>;

impl Pattern {
    /// `normalize` gives the pattern's characters the case of the terms.
    pub fn parse(syntax: Syntax, pattern: &str, normalize: Normalize<'_>) -> Parsed<Self> {
        if syntax == Syntax::Wildcard {
            return Ok(Self::normalized_wildcard(pattern, normalize));
        }
        let wrong =
            || invalid_query("the regular expression is invalid or too large; its syntax is Lucene's");
        let translated = translate(pattern, normalize).ok_or_else(wrong)?;
        let limits =
            Regex::config().nfa_size_limit(Some(MAX_REGEX_BYTES)).hybrid_cache_capacity(MAX_REGEX_BYTES);
        let regex = Regex::builder()
            .configure(limits)
            .build(&format!(r"\A(?s:{translated})\z"))
            .map_err(|_| wrong())?;
        Ok(Self { prefix: normalize(literal_start(pattern)).into_owned(), matcher: Matcher::Regex(regex) })
    }

    pub fn wildcard(pattern: &str) -> Self {
        Self::normalized_wildcard(pattern, &|text| text.into())
    }

    /// Only the characters between the wildcards are normalized, so that none of them becomes a wildcard.
    fn normalized_wildcard(pattern: &str, normalize: Normalize<'_>) -> Self {
        let mut characters = pattern.chars();
        let written = Vec::from_iter(std::iter::from_fn(|| {
            Some(match characters.next()? {
                '*' => Piece::Many,
                '?' => Piece::One,
                '\\' => Piece::Character(characters.next().unwrap_or('\\')),
                other => Piece::Character(other),
            })
        }));
        let literal =
            |piece: &Piece| if let Piece::Character(character) = piece { Some(*character) } else { None };
        let mut pieces = Vec::new();
        for run in written.split_inclusive(|piece| literal(piece).is_none()) {
            pieces.extend(
                normalize(&String::from_iter(run.iter().map_while(literal))).chars().map(Piece::Character),
            );
            pieces.extend(run.last().filter(|last| literal(last).is_none()));
        }
        Self { prefix: pieces.iter().map_while(literal).collect(), matcher: Matcher::Pieces(pieces) }
    }

    pub fn matches(&self, term: &str) -> bool {
        match &self.matcher {
            Matcher::Pieces(pieces) => fits(pieces, term),
            Matcher::Regex(regex) => regex.is_match(term),
        }
    }

    /// Whether every term that begins with `start` matches. False if that is unknown.
    pub fn matches_all_after(&self, start: &str) -> bool {
        matches!(&self.matcher, Matcher::Pieces(pieces) if pieces.ends_with(&[Piece::Many]) && fits(pieces, start))
    }
}

fn fits(mut pieces: &[Piece], term: &str) -> bool {
    let mut rest = term.chars();
    // Where to go on if the last `*` must take one more character. Earlier ones never need to.
    let mut retry = None;
    loop {
        let before = rest.clone();
        match (pieces.split_first(), rest.next()) {
            (None, None) => return true,
            (Some((Piece::Many, later)), _) => {
                pieces = later;
                rest = before.clone();
                retry = Some((later, before));
            }
            (Some((piece, later)), Some(character))
                if [Piece::One, Piece::Character(character)].contains(piece) =>
            {
                pieces = later
            }
            _ => {
                let Some((later, from)) = &mut retry else { return false };
                if from.next().is_none() {
                    return false;
                }
                pieces = later;
                rest = from.clone();
            }
        }
    }
}

/// The plain characters with which a regular expression begins, as far as every match must have them.
fn literal_start(pattern: &str) -> &str {
    let end = pattern.find(|character| r#".?+*|{}[]()<>"\@#"#.contains(character)).unwrap_or(pattern.len());
    let (start, rest) = pattern.split_at(end);
    match start.char_indices().last() {
        _ if rest.contains('|') => "",
        Some((last, _)) if rest.starts_with(['?', '*', '{']) => &start[..last],
        _ => start,
    }
}

/// Translates Lucene's syntax, in which `^` and `$` are plain characters, into that of the library. `None` if it is invalid.
fn translate(pattern: &str, normalize: Normalize<'_>) -> Option<String> {
    let literal = |text: &str| format!("(?:{})", escape(&normalize(text)));
    let mut rest = pattern.chars().peekable();
    let mut translated = String::new();
    let mut depth: usize = 0;
    while let Some(character) = rest.next() {
        if translated.len() > MAX_TRANSLATED_BYTES {
            return None;
        }
        translated.push_str(&match character {
            '.' | '*' | '+' | '|' => character.to_string(),
            // After another repetition, the library would read `?` as a request for the shortest match.
            '?' => "{0,1}".to_owned(),
            '(' => {
                depth += 1;
                "(?:".to_owned()
            }
            ')' => {
                depth = depth.checked_sub(1)?;
                ")".to_owned()
            }
            '{' => format!("{{{}}}", until(&mut rest, '}')?),
            '[' => class(&mut rest, normalize)?,
            '"' => literal(&until(&mut rest, '"')?),
            '<' => interval(&until(&mut rest, '>')?)?,
            '@' => "(?:.*)".to_owned(),
            '#' => r"[^\s\S]".to_owned(),
            '\\' => {
                let escaped = rest.next()?;
                named_class(escaped).map_or_else(|| literal(&escaped.to_string()), str::to_owned)
            }
            _ => literal(&character.to_string()),
        });
    }
    Some(translated)
}

/// Takes the characters up to and with `end`, and returns those before it.
fn until(rest: &mut Peekable<Chars<'_>>, end: char) -> Option<String> {
    let before = std::iter::from_fn(|| rest.next_if(|next| *next != end)).collect();
    rest.next().map(|_| before)
}

/// Translates a class of characters, after its `[`.
fn class(rest: &mut Peekable<Chars<'_>>, normalize: Normalize<'_>) -> Option<String> {
    let mut class = String::from(if rest.next_if_eq(&'^').is_some() { "[^" } else { "[" });
    let mut can_begin_range = false;
    loop {
        let character = match rest.next()? {
            ']' => return Some(class + "]"),
            '-' if std::mem::take(&mut can_begin_range) && rest.peek() != Some(&']') => {
                class.push('-');
                continue;
            }
            '\\' if let Some(named) = rest.peek().copied().and_then(named_class) => {
                rest.next();
                class.push_str(named);
                continue;
            }
            '\\' => rest.next()?,
            other => other,
        };
        can_begin_range = !class.ends_with('-') || class.ends_with(r"\-");
        class.push_str(&escape(&normalize(&character.to_string())));
    }
}

/// Translates `1-100` into those numbers. Bounds of one length, such as `01-12`, ask for exactly so many digits.
fn interval(bounds: &str) -> Option<String> {
    let (from, to) = bounds.split_once('-')?;
    let [first, second] = [from.parse::<u64>().ok()?, to.parse().ok()?];
    let (zeros, width) = if from.len() == to.len() { ("", from.len()) } else { ("0*", 0) };
    let numbers = (first.abs_diff(second) < MAX_INTERVAL).then(|| first.min(second)..=first.max(second))?;
    Some(format!(
        "(?:{zeros}(?:{}))",
        Vec::from_iter(numbers.map(|number| format!("{number:0width$}"))).join("|")
    ))
}
