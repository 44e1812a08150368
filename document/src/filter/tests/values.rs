//! Operators on single values, operators without effect, and unsupported ones.

use bson::{Binary, Bson, Document, bson, doc, spec::BinarySubtype};

use super::{check, decimal, error_code, regex, symbol};
use crate::ErrorCode;

fn binary(bytes: &[u8]) -> Bson {
    Bson::Binary(Binary { subtype: BinarySubtype::Generic, bytes: bytes.to_vec() })
}

#[test]
fn types() {
    check(
        doc! {"a": {"$type": "string"}},
        &[doc! {"a": "x"}, doc! {"a": [1, "x"]}],
        &[doc! {"a": symbol("x")}, doc! {"a": 1}, doc! {}, doc! {"a": [["x"]]}],
    );
    let numbers = [bson!(1), bson!(1i64), bson!(1.5), decimal("1")];
    for (index, (name, code)) in
        [("int", 16), ("long", 18), ("double", 1), ("decimal", 19)].into_iter().enumerate()
    {
        for (other, number) in numbers.iter().enumerate() {
            let document = [doc! {"a": number.clone()}];
            let (same, different): (&[Document], &[Document]) =
                if index == other { (&document, &[]) } else { (&[], &document) };
            check(doc! {"a": {"$type": name}}, same, different);
            check(doc! {"a": {"$type": f64::from(code)}}, same, different);
            check(doc! {"a": {"$type": [i64::from(code), "null"]}}, same, different);
            check(doc! {"a": {"$type": "number"}}, &document, &[]);
        }
    }
    check(doc! {"a": {"$type": "array"}}, &[doc! {"a": []}, doc! {"a": [[1]]}], &[doc! {"a": 1}]);
    check(doc! {"a": {"$type": "object"}}, &[doc! {"a": {}}, doc! {"a": [{}]}], &[doc! {"a": [[]]}]);
    check(doc! {"a": {"$type": 10}}, &[doc! {"a": Bson::Null}], &[doc! {}, doc! {"a": Bson::Undefined}]);
    check(doc! {"a": {"$type": -1}}, &[doc! {"a": Bson::MinKey}], &[doc! {"a": Bson::MaxKey}]);
    check(doc! {"a": {"$type": 127}}, &[doc! {"a": Bson::MaxKey}], &[doc! {"a": Bson::MinKey}]);
    check(doc! {"a": {"$type": "regex"}}, &[doc! {"a": regex("x")}], &[doc! {"a": "x"}]);
    for (argument, expected) in [
        (bson!("integer"), ErrorCode::BadValue.number()),
        (bson!("missing"), ErrorCode::BadValue.number()),
        (bson!("String"), ErrorCode::BadValue.number()),
        (bson!(0), ErrorCode::BadValue.number()),
        (bson!(20), ErrorCode::BadValue.number()),
        (bson!(255), ErrorCode::BadValue.number()),
        (bson!(1.5), ErrorCode::BadValue.number()),
        (bson!([]), ErrorCode::FailedToParse.number()),
        (bson!(true), ErrorCode::TypeMismatch.number()),
        (bson!([["int"]]), ErrorCode::TypeMismatch.number()),
    ] {
        assert_eq!(error_code(&doc! {"a": {"$type": argument.clone()}}), Some(expected), "{argument}");
    }
}

#[test]
fn remainders() {
    check(
        doc! {"a": {"$mod": [4, 2]}},
        &[doc! {"a": 6}, doc! {"a": 6i64}, doc! {"a": 6.9}, doc! {"a": decimal("6.9")}, doc! {"a": [1, 2]}],
        &[
            doc! {"a": 4},
            doc! {"a": -6},
            doc! {"a": "6"},
            doc! {},
            doc! {"a": f64::NAN},
            doc! {"a": f64::INFINITY},
            doc! {"a": 1e300},
            doc! {"a": decimal("1E+30")},
            doc! {"a": decimal("Infinity")},
        ],
    );
    // The sign is that of the dividend, as in C.
    check(doc! {"a": {"$mod": [4, -2]}}, &[doc! {"a": -6}], &[doc! {"a": 6}, doc! {"a": 2}]);
    check(doc! {"a": {"$mod": [-4, 2]}}, &[doc! {"a": 6}], &[doc! {"a": -6}]);
    check(doc! {"a": {"$mod": [4.9, 2.9]}}, &[doc! {"a": 6}], &[doc! {"a": 7}]);
    check(doc! {"a": {"$mod": [-1, 0]}}, &[doc! {"a": i64::MIN}], &[doc! {"a": "x"}]);
    for argument in [
        bson!(4),
        bson!([]),
        bson!([4]),
        bson!([4, 1, 0]),
        bson!([0, 1]),
        bson!([0.5, 1]),
        bson!(["4", 1]),
        bson!([4, null]),
        bson!([(f64::NAN), 1]),
        bson!([4, (f64::INFINITY)]),
        bson!([1e300, 1]),
    ] {
        assert_eq!(
            error_code(&doc! {"a": {"$mod": argument.clone()}}),
            Some(ErrorCode::BadValue.number()),
            "{argument}"
        );
    }
}

#[test]
fn bits() {
    // 54 is 0b110110.
    for (operator, matching, others) in [
        (
            "$bitsAllSet",
            [bson!(6), bson!([1, 5]), binary(&[0b10_0010])],
            [bson!(7), bson!([0]), binary(&[0, 1])],
        ),
        (
            "$bitsAnySet",
            [bson!(3), bson!([0, 1]), binary(&[255, 255])],
            [bson!(9), bson!([]), binary(&[0, 1])],
        ),
        ("$bitsAllClear", [bson!(9), bson!([0, 3, 200]), binary(&[])], [bson!(3), bson!([1]), binary(&[4])]),
        ("$bitsAnyClear", [bson!(3), bson!([1, 3]), binary(&[0, 1])], [bson!(6), bson!([]), binary(&[2])]),
    ] {
        let stored = [
            doc! {"a": 54},
            doc! {"a": 54i64},
            doc! {"a": 54.0},
            doc! {"a": decimal("54")},
            doc! {"a": binary(&[54])},
            doc! {"a": binary(&[54, 0])},
            doc! {"a": ["x", 54]},
        ];
        for argument in matching {
            check(
                doc! {"a": {operator: argument}},
                &stored,
                &[doc! {"a": "x"}, doc! {}, doc! {"a": 54.5}, doc! {"a": f64::NAN}, doc! {"a": 1e300}],
            );
        }
        for argument in others {
            check(doc! {"a": {operator: argument}}, &[], &stored);
        }
    }
    // A number is sign-extended; binary data isn't.
    let all_set = [doc! {"a": -1}, doc! {"a": i64::MIN}];
    check(
        doc! {"a": {"$bitsAllSet": [63, 64, 2000]}},
        &all_set,
        &[doc! {"a": i64::MAX}, doc! {"a": binary(&[255; 9])}],
    );
    check(doc! {"a": {"$bitsAllClear": []}}, &[doc! {"a": 1}, doc! {"a": binary(&[1])}], &[doc! {"a": "x"}]);
    for (argument, expected) in [
        (bson!(-1), ErrorCode::FailedToParse.number()),
        (bson!(1.5), ErrorCode::FailedToParse.number()),
        (bson!(1e300), ErrorCode::FailedToParse.number()),
        (bson!("1"), ErrorCode::BadValue.number()),
        (bson!(null), ErrorCode::BadValue.number()),
        (bson!(["1"]), ErrorCode::BadValue.number()),
        (bson!([-1]), ErrorCode::BadValue.number()),
        (bson!([1.5]), ErrorCode::BadValue.number()),
        (bson!([(1i64 << 31)]), ErrorCode::BadValue.number()),
        (bson!([(f64::NAN)]), ErrorCode::BadValue.number()),
    ] {
        assert_eq!(error_code(&doc! {"a": {"$bitsAnySet": argument.clone()}}), Some(expected), "{argument}");
    }
}

#[test]
fn constants_and_comments() {
    check(doc! {"$alwaysTrue": 1}, &[doc! {}], &[]);
    check(doc! {"$alwaysFalse": 1.0}, &[], &[doc! {}]);
    check(doc! {"a": 1, "$nor": [{"$alwaysFalse": 1}], "$comment": {"b": 1}}, &[doc! {"a": 1}], &[doc! {}]);
    assert_eq!(error_code(&doc! {"$alwaysTrue": 2}), Some(ErrorCode::FailedToParse.number()));
    assert_eq!(error_code(&doc! {"$alwaysFalse": true}), Some(ErrorCode::FailedToParse.number()));
    assert!(crate::Filter::parse(&doc! {"$alwaysFalse": 1}).unwrap().id_range().is_empty());
}

#[test]
fn what_there_is_not() {
    let error = crate::Filter::parse(&doc! {"$where": "this.a"}).unwrap_err();
    assert_eq!(error.code, ErrorCode::BadValue);
    assert!(error.message.contains("JavaScript"), "{error}");
    for filter in [
        doc! {"a": {"$where": "x"}},
        doc! {"a": {"$expr": true}},
        doc! {"a": {"$comment": "x"}},
        doc! {"a": {"$id": 1}},
    ] {
        assert_eq!(error_code(&filter), Some(ErrorCode::BadValue.number()), "{filter}");
    }
}
