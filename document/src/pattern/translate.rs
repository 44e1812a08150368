//! Translates PCRE2's syntax (pcre2pattern) to that of the regex crates.
//!
//! Invariants:
//! - The options of a pattern are resolved here, part by part; none is passed to the crates.
//! - Characters with a meaning in a crate's syntax are written as numbers, so that no text of a pattern reaches a crate
//!   unescaped.

use std::fmt::Write;

use super::{
    class::class, escape, final_newline::FinalNewline, invalid, options::Options, prefix::Prefix,
    scanner::Scanner, sets,
};
use crate::{DocumentError, limits::MAX_PATTERN_STATES};

/// Whom the text is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    /// The `regex` crate. `$` matches only at the very end.
    Linear,
    /// The `fancy-regex` crate.
    Backtracking,
}

/// A pattern that was read.
pub(super) struct Translation {
    /// For the crate.
    pub(super) text: String,
    /// Whether [`Dialect::Linear`] can't express it.
    pub(super) backtracks: bool,
    pub(super) final_newline: FinalNewline,
    pub(super) prefix: Option<String>,
    /// The approximate number of automaton states.
    pub(super) size: usize,
    /// Whether word boundaries consider non-ASCII characters.
    pub(super) unicode: bool,
}

/// The start of a part of the pattern.
#[derive(Clone, Copy)]
struct Start {
    /// In the text.
    text: usize,
    /// The states before it.
    size: usize,
}

/// An open group. The first one is the pattern.
struct Group {
    /// What held around it.
    options: Options,
    start: Start,
    /// Whether it can be repeated.
    repeatable: bool,
    /// Whether a `$` precedes it.
    after_end: bool,
    /// Whether a completed branch contains one.
    has_end: bool,
}

struct Translator<'p> {
    scanner: Scanner<'p>,
    dialect: Dialect,
    options: Options,
    /// Whether the named sets include non-ASCII characters.
    unicode: bool,
    text: String,
    groups: Vec<Group>,
    /// The number of capturing groups so far.
    captures: usize,
    names: Vec<(&'p str, usize)>,
    /// The last part, if it can be repeated.
    repeatable: Option<Start>,
    size: usize,
    backtracks: bool,
    /// Whether a `$` may have been passed to get here.
    after_end: bool,
    has_end: bool,
    has_line_start: bool,
    /// Whether something can follow a `$`, or an end that doesn't match before a newline is used.
    exact: bool,
    prefix: Prefix,
}

/// Reads a pattern.
pub(super) fn translate(
    pattern: &str,
    options: Options,
    dialect: Dialect,
) -> Result<Translation, DocumentError> {
    let mut translator = Translator {
        scanner: Scanner::new(pattern),
        dialect,
        options,
        unicode: false,
        text: String::with_capacity(pattern.len()),
        groups: vec![Group {
            options,
            start: Start { text: 0, size: 0 },
            repeatable: false,
            after_end: false,
            has_end: false,
        }],
        captures: 0,
        names: Vec::new(),
        repeatable: None,
        size: 0,
        backtracks: false,
        after_end: false,
        has_end: false,
        has_line_start: false,
        exact: false,
        prefix: Prefix::Start,
    };
    translator.settings();
    while let Some(character) = translator.scanner.next() {
        translator.part(character)?;
        if translator.size > MAX_PATTERN_STATES {
            return Err(invalid("it is too large"));
        }
    }
    if translator.groups.len() > 1 {
        return Err(invalid("missing closing parenthesis"));
    }
    Ok(Translation {
        final_newline: match () {
            () if !translator.has_end && !translator.has_line_start => FinalNewline::Ignored,
            () if translator.exact => FinalNewline::Exact,
            () if translator.has_line_start => FinalNewline::EndsAndLines,
            () => FinalNewline::Ends,
        },
        text: translator.text,
        backtracks: translator.backtracks,
        prefix: translator.prefix.finish(),
        size: translator.size,
        unicode: translator.unicode,
    })
}

/// Writes a literal character, also within brackets.
pub(super) fn write_character(text: &mut String, character: char) {
    if character.is_ascii() && !character.is_ascii_alphanumeric() {
        write!(text, r"\x{{{:X}}}", u32::from(character)).expect("a string takes all that is written");
    } else {
        text.push(character);
    }
}

impl Translator<'_> {
    /// `(*UCP)` and similar settings, which are only allowed at the start.
    fn settings(&mut self) {
        while let Some((name, _)) =
            self.scanner.rest().strip_prefix("(*").and_then(|rest| rest.split_once(')'))
        {
            match name {
                "UCP" => self.unicode = true,
                "UTF" | "UTF8" | "LF" => {}
                // Limits, which a pattern can't change.
                _ if name.starts_with("LIMIT_") => {}
                _ => return,
            }
            let setting = format!("(*{name})");
            self.scanner.eat(&setting);
        }
    }

    fn part(&mut self, character: char) -> Result<(), DocumentError> {
        match character {
            '\\' => self.escape()?,
            '[' => {
                let class = class(&mut self.scanner, self.unicode, self.options.ignore_case)?;
                // However often it is repeated, it is evaluated once.
                self.size = self.size.saturating_add(class.folding);
                self.atom(&class.text, false, class.states);
            }
            '(' => self.open()?,
            ')' => self.close()?,
            '|' => self.branch(),
            '^' if self.options.multi_line => {
                self.has_line_start = true;
                self.assertion(match self.dialect {
                    Dialect::Linear => "(?m:^)",
                    Dialect::Backtracking => r"(?:\A|(?<=\x{A})(?!\z))",
                });
            }
            '^' => self.text_start(),
            '$' if self.options.multi_line => self.assertion("(?m:$)"),
            '$' => self.text_end(),
            '.' => self.atom(
                if self.options.dot_matches_newline { "(?s:.)" } else { "(?-s:.)" },
                false,
                sets::WIDE,
            ),
            '*' => self.repeat("*", true, 1)?,
            '+' => self.repeat("+", false, 1)?,
            '?' => self.repeat("?", true, 1)?,
            '{' => self.brace()?,
            '#' if self.options.extended => while !matches!(self.scanner.next(), None | Some('\n')) {},
            ' ' | '\t'..='\r' if self.options.extended => {}
            _ => self.literal(character),
        }
        Ok(())
    }

    /// The start of the next part.
    fn here(&self) -> Start {
        Start { text: self.text.len(), size: self.size }
    }

    /// A part that consumes characters, with its number of automaton states.
    fn atom(&mut self, text: &str, has_case: bool, states: usize) {
        self.prefix.end();
        self.write_atom(text, has_case, states);
    }

    fn write_atom(&mut self, text: &str, has_case: bool, states: usize) {
        self.exact |= self.after_end;
        self.repeatable = Some(self.here());
        self.size = self.size.saturating_add(states);
        if has_case && self.options.ignore_case {
            self.text.push_str("(?i:");
            self.text.push_str(text);
            self.text.push(')');
        } else {
            self.text.push_str(text);
        }
    }

    fn literal(&mut self, character: char) {
        if self.groups.len() == 1 && !self.options.ignore_case {
            self.prefix.literal(character);
        } else {
            self.prefix.end();
        }
        let mut text = String::new();
        write_character(&mut text, character);
        self.write_atom(
            &text,
            !character.is_ascii() || character.is_ascii_alphabetic(),
            character.len_utf8(),
        );
    }

    /// A part that consumes no characters. The next part determines whether it would be repeated, which PCRE2 rejects.
    fn assertion(&mut self, text: &str) {
        self.prefix.end();
        self.repeatable = None;
        self.text.push_str(text);
    }

    fn text_start(&mut self) {
        if self.groups.len() == 1 {
            self.prefix.anchor();
        } else {
            self.prefix.end();
        }
        self.repeatable = None;
        self.text.push_str(r"\A");
    }

    fn text_end(&mut self) {
        self.has_end = true;
        self.after_end = true;
        self.assertion(match self.dialect {
            Dialect::Linear => r"\z",
            Dialect::Backtracking => r"(?=\x{A}?\z)",
        });
    }

    fn word_boundary(&mut self, negated: bool) {
        const WORD: &str = "[0-9A-Z_a-z]";
        let text = match (self.dialect, negated) {
            (_, false) if self.unicode => r"\b".to_owned(),
            (_, true) if self.unicode => r"\B".to_owned(),
            (Dialect::Linear, false) => r"(?-u:\b)".to_owned(),
            (Dialect::Linear, true) => r"(?-u:\B)".to_owned(),
            (Dialect::Backtracking, false) => {
                format!("(?:(?<={WORD})(?!{WORD})|(?<!{WORD})(?={WORD}))")
            }
            (Dialect::Backtracking, true) => format!("(?:(?<={WORD})(?={WORD})|(?<!{WORD})(?!{WORD}))"),
        };
        self.assertion(&text);
    }

    fn brace(&mut self) -> Result<(), DocumentError> {
        let number = |text: &str| !text.is_empty() && text.bytes().all(|digit| digit.is_ascii_digit());
        let interval = self.scanner.rest().split_once('}').map(|(interval, _)| interval).filter(|interval| {
            let (least, most) = interval.split_once(',').unwrap_or((interval, ""));
            number(least) && (most.is_empty() || number(most))
        });
        let Some(interval) = interval else {
            self.literal('{');
            return Ok(());
        };
        self.scanner.until("}")?;
        let optional =
            interval.split(',').next().is_some_and(|least| least.bytes().all(|digit| digit == b'0'));
        let times = interval.split(',').filter_map(|times| times.parse().ok()).max();
        self.repeat(&format!("{{{interval}}}"), optional, times.unwrap_or(usize::MAX))
    }

    /// Repeats the last part, which is copied as often as `times` says.
    fn repeat(&mut self, quantifier: &str, optional: bool, times: usize) -> Result<(), DocumentError> {
        let start =
            self.repeatable.take().ok_or_else(|| invalid("quantifier does not follow a repeatable item"))?;
        self.prefix.repeat(optional);
        self.exact |= self.after_end;
        self.size = start.size.saturating_add((self.size - start.size).saturating_mul(times));
        self.text.push_str(quantifier);
        if self.scanner.eat("?") {
            self.text.push('?');
        } else if self.scanner.eat("+") {
            self.backtracks = true;
            self.text.insert_str(start.text, "(?>");
            self.text.push(')');
        }
        Ok(())
    }

    fn branch(&mut self) {
        self.repeatable = None;
        self.text.push('|');
        if self.groups.len() == 1 {
            self.prefix.cancel();
        }
        if let Some(group) = self.groups.last_mut() {
            group.has_end |= self.after_end;
            self.after_end = group.after_end;
        }
    }

    fn begin(&mut self, text: &str, repeatable: bool, options: Options) {
        self.prefix.end();
        self.repeatable = None;
        self.groups.push(Group {
            options: self.options,
            start: self.here(),
            repeatable,
            after_end: self.after_end,
            has_end: false,
        });
        self.options = options;
        self.text.push_str(text);
    }

    fn close(&mut self) -> Result<(), DocumentError> {
        let Some(group) = self.groups.pop().filter(|_| !self.groups.is_empty()) else {
            return Err(invalid("unmatched closing parenthesis"));
        };
        self.options = group.options;
        self.after_end |= group.has_end;
        self.repeatable = group.repeatable.then_some(group.start);
        self.text.push(')');
        Ok(())
    }

    fn open(&mut self) -> Result<(), DocumentError> {
        let options = self.options;
        if self.scanner.eat("*") {
            return match self.scanner.until(")")? {
                "F" | "FAIL" => {
                    self.backtracks = true;
                    self.assertion("(?!)");
                    Ok(())
                }
                _ => Err(invalid("(*VERB) not recognized, malformed or not supported")),
            };
        }
        if !self.scanner.eat("?") {
            self.captures += 1;
            self.begin("(", true, options);
            return Ok(());
        }
        if self.scanner.eat("#") {
            self.scanner.until(")")?;
            return Ok(());
        }
        if self.scanner.eat(":") {
            self.begin("(?:", true, options);
            return Ok(());
        }
        for (sign, repeatable) in [("=", false), ("!", false), ("<=", false), ("<!", false), (">", true)] {
            if self.scanner.eat(sign) {
                self.backtracks = true;
                self.begin(&format!("(?{sign}"), repeatable, options);
                return Ok(());
            }
        }
        if self.scanner.eat("P=") {
            let name = self.scanner.until(")")?;
            return self.refer_to(name);
        }
        if self.scanner.eat("(") {
            let group = self.scanner.until(")")?;
            let number = self.group(group.trim_matches(['<', '>', '\'']))?;
            self.backtracks = true;
            self.begin(&format!("(?({number})"), true, options);
            return Ok(());
        }
        for (sign, end) in [("P<", ">"), ("<", ">"), ("'", "'")] {
            if self.scanner.eat(sign) {
                let name = self.scanner.until(end)?;
                self.captures += 1;
                self.names.push((name, self.captures));
                self.begin("(", true, options);
                return Ok(());
            }
        }
        self.change_options()
    }

    /// `(?i-m)` and `(?i-m:`, after the question mark.
    fn change_options(&mut self) -> Result<(), DocumentError> {
        let mut options = self.options;
        let mut value = true;
        if self.scanner.eat("^") {
            options = Options::default();
        }
        loop {
            match self.scanner.next() {
                Some(')') => {
                    self.options = options;
                    return Ok(());
                }
                Some(':') => {
                    self.begin("(?:", true, options);
                    return Ok(());
                }
                Some('-') if value => value = false,
                Some(letter) if options.set(letter, value) => {}
                _ => return Err(invalid("unrecognized or unsupported character after (? or (?-")),
            }
        }
    }

    fn escape(&mut self) -> Result<(), DocumentError> {
        let letter = self.scanner.next().ok_or_else(|| invalid(r"\ at end of pattern"))?;
        match letter {
            'A' => self.text_start(),
            'B' | 'b' => self.word_boundary(letter == 'B'),
            'E' => {}
            'G' | 'K' => {
                self.backtracks = true;
                self.assertion(if letter == 'G' { r"\G" } else { r"\K" });
            }
            'N' => self.atom("(?-s:.)", false, sets::WIDE),
            'P' | 'p' => {
                let property = escape::property(&mut self.scanner, letter)?;
                self.atom(&property, false, sets::states(&property));
            }
            'Q' => {
                while !self.scanner.eat(r"\E") {
                    let Some(character) = self.scanner.next() else { break };
                    self.literal(character);
                }
            }
            'R' => {
                self.backtracks = true;
                self.atom(r"(?>\x{D}\x{A}|[\x{A}-\x{D}\x{85}\x{2028}\x{2029}])", false, sets::WIDE);
            }
            'Z' => self.text_end(),
            'g' | 'k' => self.named_reference(letter)?,
            'z' => {
                self.exact = true;
                self.assertion(r"\z");
            }
            '1'..='9' => self.numbered_reference(letter)?,
            _ => match sets::escaped(letter, self.unicode) {
                Some(set) => self.atom(&format!("[{set}]"), false, sets::states(&set)),
                None => match escape::character(&mut self.scanner, letter)? {
                    Some(character) => self.literal(character),
                    None => {
                        return Err(invalid(r"an unrecognized or unsupported character follows \"));
                    }
                },
            },
        }
        Ok(())
    }

    /// `\k<name>`, `\g{-1}` and their other forms.
    fn named_reference(&mut self, letter: char) -> Result<(), DocumentError> {
        let name = if self.scanner.eat("{") {
            self.scanner.until("}")?
        } else if letter == 'k' && self.scanner.eat("<") {
            self.scanner.until(">")?
        } else if letter == 'k' && self.scanner.eat("'") {
            self.scanner.until("'")?
        } else {
            let rest = self.scanner.rest();
            self.scanner.eat("-");
            self.scanner.digits(10, 5);
            &rest[..rest.len() - self.scanner.rest().len()]
        };
        self.refer_to(name)
    }

    /// `\1`, or an octal number if there are fewer groups.
    fn numbered_reference(&mut self, first: char) -> Result<(), DocumentError> {
        let rest = self.scanner.rest();
        let more = rest.bytes().take(4).take_while(u8::is_ascii_digit).count();
        let number: usize = format!("{first}{}", &rest[..more]).parse().unwrap_or(usize::MAX);
        if number >= 10 && number > self.captures && first < '8' {
            let digits = format!("{first}{rest}");
            let mut octal = Scanner::new(&digits);
            let character = escape::octal(&mut octal)?;
            for _ in 1..digits.len() - octal.rest().len() {
                self.scanner.next();
            }
            self.literal(character);
            return Ok(());
        }
        self.scanner.digits(10, more);
        self.refer_to(&number.to_string())
    }

    fn refer_to(&mut self, group: &str) -> Result<(), DocumentError> {
        let number = self.group(group)?;
        self.backtracks = true;
        self.atom(&format!(r"(?:\{number})"), true, 1);
        Ok(())
    }

    /// The number of a group specified by number, relative position or name.
    fn group(&self, group: &str) -> Result<usize, DocumentError> {
        let number = match group.strip_prefix('-') {
            Some(distance) => {
                distance.parse().ok().and_then(|distance: usize| (self.captures + 1).checked_sub(distance))
            }
            None => group
                .parse()
                .ok()
                .or_else(|| self.names.iter().find(|(name, _)| *name == group).map(|(_, number)| *number)),
        };
        number.filter(|number| *number > 0).ok_or_else(|| invalid("reference to a nonexistent group"))
    }
}
