use std::cell::Cell;

use super::*;

/// The whole match and its groups.
type Expected<'t> = Option<(&'t str, &'t [Option<&'t str>])>;

const NO_GROUPS: &[Option<&str>] = &[];

fn check(pattern: &str, options: &str, text: &str, expected: Expected<'_>) {
    let parsed = Pattern::parse(pattern, options).unwrap_or_else(|error| panic!("/{pattern}/: {error}"));
    let found = parsed.find(text).unwrap();
    let found = found.as_ref().map(|found| (found.text, found.groups.as_slice()));
    assert_eq!(found, expected, "/{pattern}/{options} in {text:?}");
    assert_eq!(parsed.is_match(text).unwrap(), expected.is_some(), "/{pattern}/{options} in {text:?}");
}

#[test]
fn matches_as_pcre_does() {
    let cases: &[(&str, &str, &str, Option<&str>)] = &[
        ("b+", "", "abbc", Some("bb")),
        ("b+?", "", "abbc", Some("b")),
        ("", "", "abc", Some("")),
        ("a|ab", "", "ab", Some("a")),
        // Options, at the start and inside.
        ("aBc", "i", "AbC", Some("AbC")),
        ("aBc", "", "AbC", None),
        ("ß", "i", "ẞ", Some("ẞ")),
        ("a(?i)b", "", "aB", Some("aB")),
        ("a(?i)b", "", "AB", None),
        ("(?:a(?i)b)c", "", "aBC", None),
        ("(?:a(?i)b|c)", "", "C", Some("C")),
        ("(?i:a)b(?-i)c", "i", "ABc", Some("ABc")),
        ("(?^:a)b", "i", "aB", Some("aB")),
        ("^b$", "", "a\nb\nc", None),
        ("^b$", "m", "a\nb\nc", Some("b")),
        ("a.b", "", "a\nb", None),
        ("a.b", "s", "a\nb", Some("a\nb")),
        (" a b # c\n+", "x", "xabb", Some("abb")),
        (r"a\ b[ ]c", "x", "a b c", Some("a b c")),
        ("a", "u", "a", Some("a")),
        // A dollar also matches before a last newline.
        ("b$", "", "ab\n", Some("b")),
        (r"b\Z", "", "ab\n", Some("b")),
        (r"b\z", "", "ab\n", None),
        ("b$", "", "ab\n\n", None),
        (r"b$\n", "", "ab\n", Some("b\n")),
        (r"b\n$", "", "ab\n", Some("b\n")),
        ("(?:x|a$)", "", "a\n", Some("a")),
        ("^$", "m", "a\n", None),
        ("^$", "m", "a\n\n", Some("")),
        ("^b", "m", "a\nb\n", Some("b")),
        ("^", "m", "\n", Some("")),
        // Sets are of ASCII.
        (r"\w+", "", "Öyster", Some("yster")),
        (r"\byster", "", "Blue Öyster Cult", Some("yster")),
        (r"(*UCP)\byster", "", "Blue Öyster Cult", None),
        (r"\B!", "", "é!", Some("!")),
        (r"\d+", "", "٣4", Some("4")),
        (r"(*UCP)\d+", "", "٣4", Some("٣4")),
        (r"(*UTF8)(*UCP)^\w+", "", "cafétéria", Some("cafétéria")),
        (r"[^\W\d]+", "", "12ab_é", Some("ab_")),
        (r"\w", "i", "\u{212A}", None),
        (r"\s\S", "", "\u{A0}x y", Some(" y")),
        (r"\h\H", "", "x\u{A0}y", Some("\u{A0}y")),
        (r"a\vb", "", "a\u{2028}b", Some("a\u{2028}b")),
        (r"\p{Greek}\P{L}\pL\p{^L}", "", "αβ1γ2", Some("β1γ2")),
        // Brackets.
        ("[]a]+", "", "x]a]", Some("]a]")),
        ("[^]a]", "", "]ab", Some("b")),
        ("[a-]+", "", "b-a-", Some("-a-")),
        ("[a&&b]+", "", "&ab", Some("&ab")),
        ("[a[b]", "", "[", Some("[")),
        ("[[:alpha:]_[:^ascii:]]+", "", "1a_é2", Some("a_é")),
        (r"[\x41-\x{43}\n\]\101]+", "", "dB]\nC", Some("B]\nC")),
        (r"[\Qa-]\E]+", "", "b-]a", Some("-]a")),
        (r"[\d-z]+", "", "a-1z", Some("-1z")),
        ("[b-y]+", "i", "aBYz", Some("BY")),
        // Ignoring case doesn't change named sets, except those of upper-case or lower-case letters.
        (r"[^\W_]+", "i", "!ksKS_", Some("ksKS")),
        (r"[\W]+", "i", "ks!", Some("!")),
        (r"[\W]", "i", "\u{212A}", Some("\u{212A}")),
        ("[[:upper:]]+", "i", "1aB", Some("aB")),
        (r"[^\p{Ll}]+", "i", "aB1", Some("1")),
        ("[^a-k]+", "i", "aK\u{212A}l", Some("l")),
        // Escapes and braces.
        (r"\Qa.b\E+", "", "a.bb", Some("a.bb")),
        (r"\x41\x{e9}\101\o{102}\x", "", "AéAB\0", Some("AéAB\0")),
        (r"\cA\e\t\.", "", "\x01\x1B\t.", Some("\x01\x1B\t.")),
        ("a{,2}b{c{2}", "", "a{,2}b{cc", Some("a{,2}b{cc")),
        ("a{2,}", "", "aaa", Some("aaa")),
        ("a{1,2}", "", "aaa", Some("aa")),
        ("a(?#comment)+", "", "aa", Some("aa")),
        // What takes backtracking.
        ("a(?!b)", "", "abac", Some("a")),
        ("(?<=a)b", "", "bab", Some("b")),
        ("(?<!a)b", "", "abb", Some("b")),
        ("(?>a+)ab", "", "aab", None),
        ("a++ab", "", "aab", None),
        ("a{1,2}+b", "", "aaab", Some("aab")),
        (r"a\Kb", "", "ab", Some("b")),
        (r"a\Rb", "", "a\r\nb", Some("a\r\nb")),
        (r"(?!x)\byster(?=.)", "", "Öyster Cult", Some("yster")),
        (r"(?!x)[\]\-&é]+\.", "", "a]-&é.", Some("]-&é.")),
        ("(?!x)a$", "", "a\n", Some("a")),
    ];
    for (pattern, options, text, expected) in cases {
        check(pattern, options, text, expected.map(|expected| (expected, NO_GROUPS)));
    }
}

#[test]
fn groups_are_captured() {
    let cases: &[(&str, &str, &str, Expected<'_>)] = &[
        ("(a)(b)?", "", "ac", Some(("a", &[Some("a"), None]))),
        ("((a)|b)+", "", "ab", Some(("ab", &[Some("b"), Some("a")]))),
        (r"(a)(?<n>b)\2\k<n>", "", "abbb", Some(("abbb", &[Some("a"), Some("b")]))),
        (r"(?P<n>a|b)(?P=n)", "", "abb", Some(("bb", &[Some("b")]))),
        (r"(?'n'a)\g{-1}\g1", "i", "aAa", Some(("aAa", &[Some("a")]))),
        (r"(a)?b(?(1)c|d)", "", "bcabc", Some(("abc", &[Some("a")]))),
        (r"(a)\11", "", "a\t", Some(("a\t", &[Some("a")]))),
        (r"(a)\1{2}", "", "aaaa", Some(("aaa", &[Some("a")]))),
        ("(b)$", "", "ab\n", Some(("b", &[Some("b")]))),
    ];
    for (pattern, options, text, expected) in cases {
        check(pattern, options, text, *expected);
    }
}

#[test]
fn looks_on_from_a_place() {
    for pattern in ["^b|c", "^b|(?<=b)c(?!x)"] {
        let pattern = Pattern::parse(pattern, "").unwrap();
        let found = pattern.find_from("abc", 1).unwrap().unwrap();
        assert_eq!((found.start, found.end(), found.text), (2, 3, "c"));
        assert!(pattern.find_from("abc", 3).unwrap().is_none());
        assert!(pattern.find_from("abc", 4).unwrap().is_none());
    }
}

#[test]
fn prefixes() {
    for (pattern, options, expected) in [
        ("^abc", "", Some("abc")),
        (r"\Aab\.c.*", "", Some("ab.c")),
        ("^abc*", "", Some("ab")),
        ("^abc+d", "", Some("abc")),
        ("^abc{0,1}", "", Some("ab")),
        ("^a b", "x", Some("ab")),
        ("^ab(c|d)", "", Some("ab")),
        ("^ab[c]", "", Some("ab")),
        ("^ab$", "", Some("ab")),
        ("^ab(?!c)", "", Some("ab")),
        (r"^\Qa.b\E", "", Some("a.b")),
        ("^ab|c", "", None),
        ("^abc", "i", None),
        ("^abc", "m", None),
        ("^a(?i)bc", "", Some("a")),
        ("(^abc)", "", None),
        ("abc", "", None),
        ("^", "", None),
        ("^a*", "", None),
    ] {
        assert_eq!(
            Pattern::parse(pattern, options).unwrap().literal_prefix().as_deref(),
            expected,
            "/{pattern}/"
        );
    }
}

#[test]
fn refuses_what_is_no_pattern() {
    let cases = [
        ("(", "", 51091),
        (")", "", 51091),
        ("[a", "", 51091),
        ("[z-a]", "", 51091),
        ("[[:none:]]", "", 51091),
        ("*a", "", 51091),
        ("a**", "", 51091),
        ("a\\", "", 51091),
        (r"\u0041", "", 51091),
        (r"\1", "", 51091),
        (r"\k<none>", "", 51091),
        (r"\p{None}", "", 51091),
        (r"\p{L}\p{L]}", "", 51091),
        ("(?1)", "", 51091),
        ("(?R)", "", 51091),
        ("(?z)", "", 51091),
        ("a(*UCP)", "", 51091),
        ("(?:(?:a{500}){500}){500}", "", 51091),
        (&r"[\x{100}-\x{10FFFF}]".repeat(1000), "i", 51091),
        (&format!("(?!x){}", r"(?=\pL{50})".repeat(100)), "", 51091),
        ("a", "g", 51108),
        ("a", "I", 51108),
        ("a\0", "", 51109),
        ("a", "i\0", 51110),
    ];
    for (pattern, options, code) in cases {
        assert_eq!(Pattern::parse(pattern, options).unwrap_err().code, code, "/{pattern}/{options}");
    }
    assert_eq!(Pattern::parse(&"a".repeat(MAX_PATTERN_BYTES + 1), "").unwrap_err().code, 2);
    assert!(Pattern::parse(&"(".repeat(MAX_PATTERN_BYTES), "").is_err());
    let nested = "(?:".repeat(10_000) + &")".repeat(10_000);
    assert!(Pattern::parse(&nested, "").is_err());
    assert!(Pattern::parse(&(nested + "(?!a)"), "").is_err());
}

#[test]
fn gives_up_after_some_steps() {
    let text = "a".repeat(40);
    // Backtracks forever if matched by backtracking.
    assert!(!Pattern::parse("^(a+)+$", "").unwrap().is_match(&(text.clone() + "!")).unwrap());
    let pattern = Pattern::parse(r"^(?:(a+)\1?)+$", "").unwrap();
    assert_eq!(pattern.is_match(&(text + "!")).unwrap_err().code, 51156);
    let long = "a".repeat(MAX_BACKTRACKED_BYTES + 1);
    assert_eq!(pattern.find(&long).unwrap_err().code, 51156);
    assert!(Pattern::parse("a$", "").unwrap().is_match(&long).unwrap());
}

/// The number of matches in `text`, and the steps charged for them; up to `most` are granted.
fn find_all(pattern: &str, text: &str, most: usize) -> (usize, usize) {
    let steps = Cell::new(0);
    let spend = |more: usize| {
        steps.set(steps.get() + more);
        if steps.get() > most { Err(DocumentError::max_time_ms_expired("enough")) } else { Ok(()) }
    };
    let pattern = Pattern::parse(pattern, "").unwrap();
    let mut matches = pattern.matches(text);
    let mut count = 0;
    while let Ok(Some(_)) = matches.next(&spend) {
        count += 1;
    }
    (count, steps.get())
}

#[test]
fn searches_cost_what_they_read() {
    let letters = "a".repeat(10_000);
    let words = "word ".repeat(10_000);
    for (pattern, text, expected) in [
        ("a", &letters, 10_000),
        ("a*", &letters, 1),
        ("b|a{2}", &letters, 5_000),
        (r"\w+", &words, 10_000),
        (r"(*UCP)\b\w+\b", &words, 10_000),
        ("^a", &letters, 1),
        ("b", &letters, 0),
    ] {
        let (count, steps) = find_all(pattern, text, usize::MAX);
        assert_eq!(count, expected, "/{pattern}/");
        let most = 2 * count + 2 * text.len() / reach::BYTES_IN_STEP + 2_000;
        assert!(steps < most, "/{pattern}/: {steps} steps, not {most}");
    }
    // After every match a better one is still possible, up to the end.
    for pattern in ["a.*b|a", "(a).*b|b|a"] {
        let (count, steps) = find_all(pattern, &letters, usize::MAX);
        let least = count * letters.len() / 2 / reach::BYTES_IN_STEP;
        assert!(count == letters.len() && steps > least, "/{pattern}/: {steps} steps, not {least}");
    }
    // The number of steps before it stops doesn't depend on the text's size.
    let long = "a".repeat(8 << 20);
    let (count, steps) = find_all("a.*b|a", &long, 1_000_000);
    assert!(count < 10 && steps < 1_100_000, "{count} matches in {steps} steps");
}

/// The letters a and b in pseudo-random order.
fn letters(count: usize) -> String {
    let mut random = 1u32;
    let letter = || {
        random = random.wrapping_mul(1_103_515_245).wrapping_add(12345);
        if random >> 16 & 1 == 0 { 'a' } else { 'b' }
    };
    std::iter::repeat_with(letter).take(count).collect()
}

/// The automaton of this pattern has a new state for almost every letter.
#[test]
fn searches_cost_what_they_build() {
    let text = letters(100_000);
    let (_, few) = find_all("(?:a|b)*c", &text, usize::MAX);
    let (_, many) = find_all("(?:a|b)*a(?:a|b){200}c", &text, usize::MAX);
    assert!(many > 100 * few, "{many} steps and {few}");
}

/// Without limits these would practically never end: a large pattern is evaluated in thousands of states for each
/// character.
#[test]
fn a_search_in_very_many_states_is_given_up() {
    let text = letters(4 << 20);
    let accents = "é".repeat(2 << 20);
    for (pattern, text) in [
        ("(?:a|b)*a(?:a|b){5000}c", &text),
        ("(?:a|b)*a(?:a|b){5000}c$", &(text.clone() + "\n")),
        (r"(*UCP)\bé*é{5000}b", &accents),
    ] {
        let pattern = Pattern::parse(pattern, "").unwrap();
        assert_eq!(pattern.is_match(text).unwrap_err().code, 51156);
    }
    // A large pattern that uses few states is as fast as others.
    let words: Vec<_> = (0..2000).map(|n| format!("word{n}")).collect();
    let pattern = Pattern::parse(&format!("(?:{})!", words.join("|")), "").unwrap();
    let long = "word7 word1999 ".repeat(200_000);
    assert!(!pattern.is_match(&long).unwrap());
    assert!(pattern.is_match(&(long + "word1999!")).unwrap());
}

/// The part after a lookaround is tried at each position, and can read the rest of the text each time.
#[test]
fn looking_around_has_a_limit_too() {
    let text = "ab".repeat(32_000);
    for pattern in ["(?!x)(?:a|b)*a(?:a|b){1000}c", "(?!x)(?:a|b)*c"] {
        assert_eq!(Pattern::parse(pattern, "").unwrap().is_match(&text).unwrap_err().code, 51156);
    }
    let short = "ab ".repeat(2_000) + "price: 12 EUR";
    assert!(Pattern::parse(r"(?<=price: )\d+(?! USD)", "").unwrap().is_match(&short).unwrap());
}

/// An automaton finds the match; the captures need all states.
#[test]
fn groups_cost_more() {
    let text = "a".repeat(50_000);
    let steps = |source: &str| {
        let steps = Cell::new(0);
        let pattern = Pattern::parse(source, "").unwrap();
        let found = pattern.find_within(&text, 0, &|more| {
            steps.set(steps.get() + more);
            Ok(())
        });
        assert_eq!(found.unwrap().unwrap().text.len(), text.len());
        steps.get()
    };
    let without = steps("(?:a{100})*");
    let with = steps("(a{100})*");
    assert!(with > 2 * without, "{with} and {without}");
}
