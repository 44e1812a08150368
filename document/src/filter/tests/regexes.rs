//! Regular expressions as conditions.

use bson::{Bson, Document, Regex, doc};

use super::{check, error_code, regex, symbol};
use crate::ErrorCode;
use crate::{Filter, MAX_FILTER_PATTERNS, encode_key};

fn with_options(pattern: &str, options: &str) -> Bson {
    Bson::RegularExpression(Regex {
        pattern: pattern.try_into().unwrap(),
        options: options.try_into().unwrap(),
    })
}

#[test]
fn texts_that_match() {
    for filter in [
        doc! {"a": with_options("^ab", "i")},
        doc! {"a": {"$regex": "^ab", "$options": "i"}},
        doc! {"a": {"$options": "i", "$regex": "^ab"}},
        doc! {"a": {"$regex": regex("^ab"), "$options": "i"}},
        doc! {"a": {"$regex": with_options("^ab", "i")}},
        doc! {"a": {"$options": "", "$regex": with_options("^ab", "i")}},
        doc! {"a": {"$in": [with_options("^ab", "i")]}},
        doc! {"a": {"$all": [with_options("^ab", "i")]}},
        doc! {"a": {"$not": {"$not": with_options("^ab", "i")}}},
    ] {
        check(
            filter,
            &[
                doc! {"a": "abc"},
                doc! {"a": "ABC"},
                doc! {"a": symbol("ab")},
                doc! {"a": ["x", "ab"]},
                // A stored regular expression equals itself; it isn't a text to match.
                doc! {"a": with_options("^ab", "i")},
            ],
            &[
                doc! {"a": "xab"},
                doc! {"a": 1},
                doc! {"a": Bson::Null},
                doc! {},
                doc! {"a": [["ab"]]},
                doc! {"a": regex("^ab")},
                doc! {"a": Bson::JavaScriptCode("ab".into())},
            ],
        );
    }
    check(doc! {"a.b": regex("x")}, &[doc! {"a": [{"b": "x"}]}], &[doc! {"a": "x"}]);
    check(
        doc! {"a": {"$elemMatch": {"$regex": "x", "$ne": "xy"}}},
        &[doc! {"a": ["xy", "xz"]}],
        &[doc! {"a": ["xy"]}],
    );
}

#[test]
fn sets_with_regular_expressions() {
    let members = vec![regex("^a"), 4.into(), "z".into(), with_options("B", "i")];
    check(
        doc! {"a": {"$in": members.clone()}},
        &[doc! {"a": "ax"}, doc! {"a": "qqb"}, doc! {"a": 4}, doc! {"a": "z"}, doc! {"a": regex("^a")}],
        &[doc! {"a": "l"}, doc! {"a": regex("B")}, doc! {}, doc! {"a": 5}],
    );
    check(doc! {"a": {"$nin": members.clone()}}, &[doc! {"a": "l"}, doc! {}], &[doc! {"a": ["l", "ax"]}]);
    // The first element that equals one of them.
    let filter = Filter::parse(&doc! {"a": {"$in": members}}).unwrap();
    assert_eq!(filter.array_position(&doc! {"a": ["l", "ax", 4]}).unwrap(), Some(1));
    assert!(filter.equality_fields().unwrap().is_empty());
    assert_eq!(filter.conditions(), 3);
}

#[test]
fn negations() {
    for filter in [doc! {"a": {"$not": regex("x")}}, doc! {"a": {"$not": {"$regex": "x"}}}] {
        check(filter, &[doc! {"a": "y"}, doc! {}, doc! {"a": 1}], &[doc! {"a": "x"}, doc! {"a": ["y", "x"]}]);
    }
}

#[test]
fn what_cannot_be_read() {
    for (operators, expected) in [
        (doc! {"$regex": 1}, ErrorCode::BadValue.number()),
        (doc! {"$regex": "x", "$options": 1}, ErrorCode::BadValue.number()),
        (doc! {"$options": "i"}, ErrorCode::BadValue.number()),
        (doc! {"$options": "i", "$regex": with_options("x", "i")}, 51074),
        (doc! {"$regex": with_options("x", "i"), "$options": "i"}, 51075),
        (doc! {"$regex": "("}, 51091),
        (doc! {"$regex": "x", "$options": "g"}, 51108),
        (doc! {"$in": [regex("(")]}, 51091),
        (doc! {"$regex": "x".repeat(50_000)}, ErrorCode::BadValue.number()),
    ] {
        assert_eq!(
            error_code(&doc! {"a": operators.clone()}),
            Some(expected),
            "{:.100}",
            operators.to_string()
        );
    }
    let many = |count| doc! {"a": {"$in": vec![regex("x"); count]}};
    assert_eq!(error_code(&many(MAX_FILTER_PATTERNS)), None);
    assert_eq!(error_code(&many(MAX_FILTER_PATTERNS + 1)), Some(ErrorCode::BadValue.number()));
}

/// It is unknown whether it matches, so its negation must not match either.
#[test]
fn giving_up_is_an_error() {
    let document = doc! {"a": ["b", "a".repeat(60)]};
    for filter in [
        doc! {"a": regex("^(a+)+\\1b$")},
        doc! {"a": {"$not": regex("^(a+)+\\1b$")}},
        doc! {"a": {"$in": [regex("^(a+)+\\1b$"), 1]}},
        doc! {"a": {"$elemMatch": {"$regex": "^(a+)+\\1b$"}}},
        doc! {"$jsonSchema": {"properties": {"a": {"items": {"pattern": "^(b|(a+)+\\2b)$"}}}}},
    ] {
        let found = Filter::parse(&filter).unwrap().matches(&document).map_err(|error| error.code);
        assert_eq!(found, Err(51156), "{filter}");
    }
}

#[test]
fn prefixes_narrow_the_range_of_ids() {
    let contains = |filter: Document, id: &str| {
        Filter::parse(&filter).unwrap().id_range().contains(&encode_key(&id.into()).unwrap())
    };
    for (pattern, inside, outside) in [
        ("^ab", vec!["ab", "abc", "ab\0", "abÿ"], vec!["aa", "a", "ac", "b", ""]),
        ("^ab?", vec!["a", "ab", "ax"], vec!["b", ""]),
        ("ab", vec!["", "ab", "zab"], vec![]),
        ("^a\\x00", vec!["a\0", "a\0b"], vec!["a", "a\u{1}", "b"]),
    ] {
        for id in inside {
            assert!(contains(doc! {"_id": regex(pattern)}, id), "{pattern} and {id:?}");
        }
        for id in outside {
            assert!(!contains(doc! {"_id": regex(pattern)}, id), "{pattern} and {id:?}");
        }
        let range = Filter::parse(&doc! {"_id": regex(pattern)}).unwrap().id_range();
        assert!(!range.contains(&encode_key(&Bson::Int32(1)).unwrap()), "{pattern}");
    }
    assert!(contains(doc! {"_id": {"$in": [regex("^a"), "c"]}}, "c"));
    assert!(!contains(doc! {"_id": {"$in": [regex("^a"), "c"]}}, "d"));
}
