use bson::{Bson, Regex, Timestamp, bson, doc};

use crate::{
    expression::testing::{check, date, steps},
    limits::MAX_DOCUMENT_BYTES,
};

fn ok(value: impl Into<Bson>) -> Result<Bson, i32> {
    Ok(value.into())
}

fn regex(pattern: &str, options: &str) -> Bson {
    Bson::RegularExpression(Regex {
        pattern: pattern.try_into().unwrap(),
        options: options.try_into().unwrap(),
    })
}

#[test]
fn joining_and_splitting() {
    check([
        (bson!({"$concat": ["a", "é", "$text"]}), ok("aétext")),
        (bson!({"$concat": []}), ok("")),
        (bson!({"$concat": "a"}), ok("a")),
        (bson!({"$concat": ["a", "$none", 5]}), ok(Bson::Null)),
        (bson!({"$concat": ["a", 5, null]}), Err(16702)),
        (bson!({"$split": ["a, b,, c", ", "]}), ok(bson!(["a", "b,", "c"]))),
        (bson!({"$split": ["aaa", "aa"]}), ok(bson!(["", "a"]))),
        (bson!({"$split": ["", "a"]}), ok(bson!([""]))),
        (bson!({"$split": [null, 5]}), ok(Bson::Null)),
        (bson!({"$split": ["a", "$none"]}), ok(Bson::Null)),
        (bson!({"$split": [5, "a"]}), Err(40085)),
        (bson!({"$split": ["a", 5]}), Err(40086)),
        (bson!({"$split": ["a", ""]}), Err(40087)),
        (bson!({"$split": ["a"]}), Err(16020)),
    ]);
}

#[test]
fn measuring_and_comparing() {
    check([
        (bson!({"$strLenBytes": "é€😀"}), ok(9)),
        (bson!({"$strLenCP": "é€😀"}), ok(3)),
        (bson!({"$strLenBytes": ""}), ok(0)),
        (bson!({"$strLenBytes": "$none"}), Err(34473)),
        (bson!({"$strLenCP": null}), Err(34471)),
        (bson!({"$strLenCP": 5}), Err(34471)),
        (bson!({"$strcasecmp": ["aBc", "AbC"]}), ok(0)),
        (bson!({"$strcasecmp": ["a", "B"]}), ok(-1)),
        (bson!({"$strcasecmp": ["É", "é"]}), ok(-1)),
        (bson!({"$strcasecmp": ["$none", ""]}), ok(0)),
        (bson!({"$strcasecmp": [12, "2"]}), ok(-1)),
        (bson!({"$strcasecmp": [["a"], "a"]}), Err(16007)),
        (bson!({"$toLower": "ABCÉ1"}), ok("abcÉ1")),
        (bson!({"$toUpper": "abcé1"}), ok("ABCé1")),
        (bson!({"$toUpper": "$none"}), ok("")),
        (bson!({"$toUpper": null}), ok("")),
        (bson!({"$toLower": 2.5}), ok("2.5")),
        (bson!({"$toLower": date("2017-07-04T11:56:02Z")}), ok("2017-07-04t11:56:02.000z")),
        (bson!({"$toUpper": Timestamp { time: 1, increment: 31 }}), ok("JAN  1 00:00:01:1F")),
        (bson!({"$toLower": true}), Err(16007)),
        (bson!({"$toLower": {"$literal": {}}}), Err(16007)),
    ]);
}

#[test]
fn places_in_strings() {
    check([
        (bson!({"$indexOfBytes": ["é€a€", "€"]}), ok(2)),
        (bson!({"$indexOfCP": ["é€a€", "€"]}), ok(1)),
        (bson!({"$indexOfBytes": ["é€a€", "€", 3]}), ok(6)),
        (bson!({"$indexOfCP": ["é€a€", "€", 2]}), ok(3)),
        (bson!({"$indexOfBytes": ["abcabc", "c", 0, 2]}), ok(-1)),
        (bson!({"$indexOfBytes": ["abcabc", "c", 0, 3]}), ok(2)),
        (bson!({"$indexOfCP": ["abcabc", "bc", 2, 100]}), ok(4)),
        // With code points, a match must start before the end and may continue after it; with bytes it must not.
        (bson!({"$indexOfCP": ["abcabc", "bc", 2, 5]}), ok(4)),
        (bson!({"$indexOfCP": ["abcabc", "bc", 2, 4]}), ok(-1)),
        (bson!({"$indexOfCP": ["😀é😀é", "😀é", 1, 3]}), ok(2)),
        (bson!({"$indexOfCP": ["vanilla", "ll", 0, 2]}), ok(-1)),
        (bson!({"$indexOfCP": ["abc", "", 2]}), ok(2)),
        (bson!({"$indexOfCP": ["abc", "", 3]}), ok(-1)),
        (bson!({"$indexOfCP": ["", ""]}), ok(0)),
        (bson!({"$indexOfCP": ["", "", 1]}), ok(-1)),
        (bson!({"$indexOfCP": ["abc", "c", 4, 5]}), ok(-1)),
        (bson!({"$indexOfCP": ["abc", "b", 2, 1]}), ok(-1)),
        (bson!({"$indexOfBytes": ["abcabc", "bc", 2, 5]}), ok(-1)),
        (bson!({"$indexOfBytes": ["abc", "", 3]}), ok(3)),
        (bson!({"$indexOfBytes": ["abc", "", 4]}), ok(-1)),
        (bson!({"$indexOfBytes": ["é", "", 1]}), ok(1)),
        (bson!({"$indexOfCP": ["éé", "", 3]}), ok(-1)),
        (bson!({"$indexOfCP": ["abc", "a", 2, 1]}), ok(-1)),
        (bson!({"$indexOfCP": ["abc", "b", 1.0]}), ok(1)),
        (bson!({"$indexOfBytes": ["$none", 5]}), ok(Bson::Null)),
        (bson!({"$indexOfBytes": [5, "a"]}), Err(40091)),
        (bson!({"$indexOfBytes": ["a", null]}), Err(40092)),
        (bson!({"$indexOfCP": [5, "a"]}), Err(40093)),
        (bson!({"$indexOfCP": ["a", 5]}), Err(40094)),
        (bson!({"$indexOfCP": ["a", "a", 0.5]}), Err(40096)),
        (bson!({"$indexOfCP": ["a", "a", null]}), Err(40096)),
        (bson!({"$indexOfCP": ["a", "a", 0, "1"]}), Err(40096)),
        (bson!({"$indexOfBytes": ["a", "a", -1]}), Err(40097)),
        (bson!({"$substrBytes": ["é€a", 2, 3]}), ok("€")),
        (bson!({"$substr": ["abc", 1, -1]}), ok("bc")),
        (bson!({"$substr": ["abc", 1.9, 1.9]}), ok("b")),
        (bson!({"$substr": ["abc", 3, 1]}), ok("")),
        (bson!({"$substr": ["abc", 1, i64::MAX]}), ok("bc")),
        (bson!({"$substr": [12345, 0, 2]}), ok("12")),
        (bson!({"$substr": ["$none", 0, 2]}), ok("")),
        (bson!({"$substr": ["é", 1, 1]}), Err(28656)),
        (bson!({"$substr": ["é", 0, 1]}), Err(28657)),
        (bson!({"$substr": ["abc", -1, 1]}), Err(50752)),
        (bson!({"$substr": ["abc", "0", 1]}), Err(16034)),
        (bson!({"$substr": ["abc", 0, null]}), Err(16035)),
        (bson!({"$substr": [true, 0, 1]}), Err(16007)),
        (bson!({"$substrCP": ["é€a", 1, 1]}), ok("€")),
        (bson!({"$substrCP": ["é€a", 1, 100]}), ok("€a")),
        (bson!({"$substrCP": ["é€a", 5, 1]}), ok("")),
        (bson!({"$substrCP": [null, 0, 1]}), ok("")),
        (bson!({"$substrCP": ["abc", "0", 1]}), Err(34450)),
        (bson!({"$substrCP": ["abc", 0.5, 1]}), Err(34451)),
        (bson!({"$substrCP": ["abc", 0, "1"]}), Err(34452)),
        (bson!({"$substrCP": ["abc", 0, 1i64 << 31]}), Err(34453)),
        (bson!({"$substrCP": ["abc", 0, -1]}), Err(34454)),
        (bson!({"$substrCP": ["abc", -1, 1]}), Err(34455)),
    ]);
}

#[test]
fn trimming() {
    check([
        (bson!({"$trim": {"input": " \t\u{2001}a b\n\0"}}), ok("a b")),
        (bson!({"$ltrim": {"input": "  a "}}), ok("a ")),
        (bson!({"$rtrim": {"input": " a  "}}), ok(" a")),
        (bson!({"$trim": {"input": "\u{2028}a"}}), ok("\u{2028}a")),
        (bson!({"$trim": {"input": "∎a b∎∎", "chars": "b∎ "}}), ok("a")),
        (bson!({"$trim": {"input": " a ", "chars": ""}}), ok(" a ")),
        (bson!({"$trim": {"input": "aaa", "chars": "a"}}), ok("")),
        (bson!({"$trim": {"input": "$none"}}), ok(Bson::Null)),
        (bson!({"$trim": {"input": "a", "chars": "$none"}}), ok(Bson::Null)),
        (bson!({"$trim": {"input": "a", "chars": null}}), ok(Bson::Null)),
        (bson!({"$trim": {"input": 5}}), Err(50699)),
        (bson!({"$trim": {"input": "a", "chars": 5}}), Err(50700)),
        (bson!({"$trim": {"input": "a", "chars": " ".repeat(4097)}}), Err(12_066_800)),
        (bson!({"$trim": "a"}), Err(50696)),
        (bson!({"$trim": {}}), Err(50695)),
        (bson!({"$trim": {"input": "a", "other": 1}}), Err(50694)),
    ]);
}

#[test]
fn replacing() {
    let replace = |name: &str, input: Bson, find: Bson, replacement: Bson| {
        let mut expression = bson::Document::new();
        expression.insert(name, bson!({"input": input, "find": find, "replacement": replacement}));
        Bson::Document(expression)
    };
    check([
        (replace("$replaceOne", "abcabc".into(), "b".into(), "é".into()), ok("aécabc")),
        (replace("$replaceAll", "abcabc".into(), "b".into(), "é".into()), ok("aécaéc")),
        (replace("$replaceAll", "aaa".into(), "aa".into(), "a".into()), ok("aa")),
        (replace("$replaceAll", "abc".into(), "x".into(), "y".into()), ok("abc")),
        (replace("$replaceOne", "ab".into(), "".into(), "-".into()), ok("-ab")),
        (replace("$replaceAll", "éb".into(), "".into(), "-".into()), ok("-é-b-")),
        (replace("$replaceOne", Bson::Null, "a".into(), "b".into()), ok(Bson::Null)),
        (replace("$replaceOne", "a".into(), "$none".into(), "b".into()), ok(Bson::Null)),
        (replace("$replaceOne", "a".into(), "a".into(), "$none".into()), ok(Bson::Null)),
        (replace("$replaceOne", 5.into(), "a".into(), "b".into()), Err(10_503_904)),
        (replace("$replaceOne", Bson::Null, 5.into(), "b".into()), Err(10_503_903)),
        (replace("$replaceOne", "a".into(), "a".into(), 5.into()), Err(10_503_902)),
        (bson!({"$replaceAll": {"find": "a", "replacement": "b"}}), Err(51749)),
        (bson!({"$replaceAll": {"input": "a", "replacement": "b"}}), Err(51748)),
        (bson!({"$replaceAll": {"input": "a", "find": "b"}}), Err(51747)),
        (bson!({"$replaceAll": {"other": "a"}}), Err(51750)),
        (bson!({"$replaceAll": ["a", "b", "c"]}), Err(51751)),
    ]);
}

#[test]
fn matching() {
    let found =
        |text: &str, index: i32, groups: Bson| bson!({"match": text, "idx": index, "captures": groups});
    check([
        (
            bson!({"$regexFind": {"input": "Café Line", "regex": "(l)(x)?i", "options": "i"}}),
            ok(found("Li", 5, bson!(["L", null]))),
        ),
        (bson!({"$regexFind": {"input": "abc", "regex": "x"}}), ok(Bson::Null)),
        (bson!({"$regexFind": {"input": "$none", "regex": "x"}}), ok(Bson::Null)),
        (
            bson!({"$regexFindAll": {"input": "éaba", "regex": regex("A", "i")}}),
            ok(bson!([found("a", 1, bson!([])), found("a", 3, bson!([]))])),
        ),
        (
            bson!({"$regexFindAll": {"input": "éb", "regex": "()"}}),
            ok(bson!([found("", 0, bson!([""])), found("", 1, bson!([""]))])),
        ),
        (
            bson!({"$regexFindAll": {"input": "baac", "regex": "a*"}}),
            ok(bson!([found("", 0, bson!([])), found("aa", 1, bson!([])), found("", 3, bson!([]))])),
        ),
        (bson!({"$regexFindAll": {"input": "", "regex": ""}}), ok(bson!([found("", 0, bson!([]))]))),
        (bson!({"$regexFindAll": {"input": "aab", "regex": "^a"}}), ok(bson!([found("a", 0, bson!([]))]))),
        (bson!({"$regexFindAll": {"input": "$none", "regex": "a"}}), ok(bson!([]))),
        (bson!({"$regexMatch": {"input": "abc", "regex": "^b", "options": null}}), ok(false)),
        (bson!({"$regexMatch": {"input": "a\nbc", "regex": "^b", "options": "m"}}), ok(true)),
        (bson!({"$regexMatch": {"input": "$none", "regex": "a"}}), ok(false)),
        (bson!({"$regexMatch": {"input": "a", "regex": null}}), ok(false)),
        (bson!({"$regexMatch": "a"}), Err(51103)),
        (bson!({"$regexMatch": {"regex": "a"}}), Err(31022)),
        (bson!({"$regexMatch": {"input": "a"}}), Err(31023)),
        (bson!({"$regexMatch": {"input": "a", "regex": "a", "flags": "i"}}), Err(31024)),
        (bson!({"$regexMatch": {"input": 5, "regex": "a"}}), Err(51104)),
        (bson!({"$regexMatch": {"input": "a", "regex": 5}}), Err(51105)),
        (bson!({"$regexMatch": {"input": "a", "regex": "a", "options": 5}}), Err(51106)),
        (bson!({"$regexMatch": {"input": "a", "regex": regex("a", "i"), "options": ""}}), Err(51107)),
        (bson!({"$regexMatch": {"input": "a", "regex": "$none", "options": "g"}}), ok(false)),
        (bson!({"$regexMatch": {"input": "a", "regex": "$none", "options": "\0"}}), Err(51110)),
        (bson!({"$regexMatch": {"input": "a", "regex": "a", "options": "g"}}), Err(51108)),
        (bson!({"$regexMatch": {"input": "a", "regex": "a\0"}}), Err(51109)),
        (bson!({"$regexMatch": {"input": "a", "regex": "a", "options": "i\0"}}), Err(51110)),
        (bson!({"$regexMatch": {"input": "$none", "regex": "[0-9"}}), Err(51111)),
        (bson!({"$regexMatch": {"input": "a".repeat(40), "regex": r"^(?:(a+)\1?)+!"}}), Err(51156)),
    ]);
}

#[test]
fn results_are_no_longer_than_documents() {
    let half = "a".repeat(MAX_DOCUMENT_BYTES / 2);
    let commas = ",".repeat(MAX_DOCUMENT_BYTES / 8);
    check([
        (bson!({"$strLenBytes": {"$concat": [&half, &half]}}), ok(MAX_DOCUMENT_BYTES as i32)),
        (bson!({"$concat": [&half, &half, "a"]}), Err(10334)),
        (bson!({"$replaceAll": {"input": &half, "find": "a", "replacement": "aaa"}}), Err(10334)),
        (bson!({"$split": [&commas, ","]}), Err(10334)),
        (bson!({"$regexFindAll": {"input": &commas, "regex": ","}}), Err(51151)),
    ]);
}

/// The steps of a `$regexMatch` for each of `patterns`.
fn steps_of(patterns: impl Iterator<Item = String>) -> usize {
    let matches =
        bson!({"$map": {"input": "$patterns", "in": {"$regexMatch": {"input": "a", "regex": "$$this"}}}});
    steps(&matches, &doc! {"patterns": patterns.map(Bson::String).collect::<Vec<_>>()})
}

#[test]
fn patterns_are_work_when_they_are_new() {
    let same = steps_of((0..300).map(|_| "a+b0".to_owned()));
    let few = steps_of((0..300).map(|i| format!("a+b{}", i % 8)));
    let new = steps_of((0..300).map(|i| format!("a+b{}", i % 9)));
    let large = steps_of((0..300).map(|i| format!("a{{1000}}b{}", i % 9)));
    assert!(few > same && few < same + 20_000, "{few} steps, {same} for one pattern");
    assert!(new > few + 290 * 2_000 && large > new + 290 * 1000, "{new} and {large} steps for new patterns");
    // The thread's cached patterns don't affect the result: another member may not have them.
    assert_eq!(few, steps_of((0..300).map(|i| format!("a+b{}", i % 8))));
}
