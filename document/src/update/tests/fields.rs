//! Operators on fields.

use bson::{Bson, DateTime, Document, Timestamp, doc};

use super::{NOW, check_all};
use crate::ErrorCode;

fn decimal(text: &str) -> Bson {
    Bson::Decimal128(text.parse().unwrap())
}

#[test]
fn set() {
    check_all([
        (doc! {"_id": 1, "a": 1, "b": 2}, doc! {"$set": {"a": 5}}, Ok(doc! {"_id": 1, "a": 5, "b": 2})),
        (doc! {"_id": 1}, doc! {"$set": {"a": {"b": 1}}}, Ok(doc! {"_id": 1, "a": {"b": 1}})),
        (doc! {"_id": 1}, doc! {"$set": {"a.b.c": 1}}, Ok(doc! {"_id": 1, "a": {"b": {"c": 1}}})),
        (doc! {"a": {"x": 1}}, doc! {"$set": {"a.b": 1}}, Ok(doc! {"a": {"x": 1, "b": 1}})),
        (doc! {"a": 1}, doc! {"$set": {"a": 1.0}}, Ok(doc! {"a": 1.0})),
        (doc! {"a": 0.0}, doc! {"$set": {"a": -0.0}}, Ok(doc! {"a": -0.0})),
        (
            doc! {"a": {"x": 1, "y": 2}},
            doc! {"$set": {"a": {"y": 2, "x": 1}}},
            Ok(doc! {"a": {"y": 2, "x": 1}}),
        ),
        (
            doc! {"a": {"b": [1, f64::NAN]}},
            doc! {"$set": {"a.b": [1, f64::NAN]}},
            Ok(doc! {"a": {"b": [1, f64::NAN]}}),
        ),
        (doc! {"a": 1}, doc! {"$set": {}}, Ok(doc! {"a": 1})),
        (doc! {"a": 1}, doc! {"$setOnInsert": {"a": 2, "b": 3, "a2.b": 4}}, Ok(doc! {"a": 1})),
        (doc! {"a": 1}, doc! {"$setOnInsert": {"a.b": 2}}, Ok(doc! {"a": 1})),
        // Added fields are in the order of their paths.
        (
            doc! {"_id": 1},
            doc! {"$set": {"b": 1, "10": 1, "a": 1, "9": 1}, "$inc": {"aa": 1}},
            Ok(doc! {"_id": 1, "9": 1, "10": 1, "a": 1, "aa": 1, "b": 1}),
        ),
        (doc! {"_id": 1}, doc! {"$set": {"a.z": 1, "a.b": 1}}, Ok(doc! {"_id": 1, "a": {"b": 1, "z": 1}})),
        // Names may start with a dollar sign, except at the top level.
        (doc! {"r": {"$ref": "x"}}, doc! {"$set": {"r.$id": 1}}, Ok(doc! {"r": {"$ref": "x", "$id": 1}})),
        (
            doc! {"a": {"$b": 1}},
            doc! {"$inc": {"a.$b": 1, "a.$c.d": 1}},
            Ok(doc! {"a": {"$b": 2, "$c": {"d": 1}}}),
        ),
        (doc! {"a": 1}, doc! {"$set": {"$b": 1}}, Err(ErrorCode::DollarPrefixedFieldName.number())),
        (doc! {"a": 1}, doc! {"$unset": {"$b": 1}}, Ok(doc! {"a": 1})),
    ]);
}

#[test]
fn set_in_arrays() {
    check_all([
        (doc! {"a": [1, 2]}, doc! {"$set": {"a.1": 5}}, Ok(doc! {"a": [1, 5]})),
        (doc! {"a": [1]}, doc! {"$set": {"a.3": 5}}, Ok(doc! {"a": [1, null, null, 5]})),
        (doc! {"a": [{"b": 1}]}, doc! {"$set": {"a.0.b": 2}}, Ok(doc! {"a": [{"b": 2}]})),
        (doc! {"a": []}, doc! {"$set": {"a.1.b": 2}}, Ok(doc! {"a": [null, {"b": 2}]})),
        // Without an array, the index is a field name.
        (doc! {"_id": 1}, doc! {"$set": {"a.0": 2}}, Ok(doc! {"_id": 1, "a": {"0": 2}})),
        (
            doc! {"a": [0]},
            doc! {"$set": {"a.2": 2, "a.5": 5, "a.1": 1}},
            Ok(doc! {"a": [0, 1, 2, null, null, 5]}),
        ),
        (doc! {"a": [1]}, doc! {"$set": {"a.b": 5}}, Err(ErrorCode::PathNotViable.number())),
        (doc! {"a": [1]}, doc! {"$set": {"a.01": 5}}, Err(ErrorCode::PathNotViable.number())),
        (doc! {"a": [1]}, doc! {"$set": {"a.0.b": 5}}, Err(ErrorCode::PathNotViable.number())),
    ]);
}

#[test]
fn unset() {
    check_all([
        (doc! {"a": 1, "b": 2, "c": 3}, doc! {"$unset": {"b": ""}}, Ok(doc! {"a": 1, "c": 3})),
        (doc! {"a": {"b": 1}}, doc! {"$unset": {"a.b": 1}}, Ok(doc! {"a": {}})),
        (doc! {"a": [1, 2]}, doc! {"$unset": {"a.0": 1}}, Ok(doc! {"a": [Bson::Null, 2]})),
        (doc! {"a": [Bson::Null]}, doc! {"$unset": {"a.0": 1}}, Ok(doc! {"a": [Bson::Null]})),
        (doc! {"a": [1]}, doc! {"$unset": {"a.5": 1, "a.b": 1, "a.0.b": 1}}, Ok(doc! {"a": [1]})),
        (doc! {"a": 5}, doc! {"$unset": {"b": 1, "a.b": 1, "c.d": 1}}, Ok(doc! {"a": 5})),
        (
            doc! {"_id": 1, "a": {"b": 1, "c": 2, "d": {"e": 3, "f": 4}}, "g": [1, {"h": 5}, [6]]},
            doc! {
                "$unset": {"a.b": 1, "a.d.e": 1, "g.0": 1, "g.1.h": 1, "g.2.0": 1, "g.9": 1},
                "$set": {"a.a": 7, "g.3": 8, "x": 9},
            },
            Ok(
                doc! {"_id": 1, "a": {"c": 2, "d": {"f": 4}, "a": 7}, "g": [Bson::Null, {}, [Bson::Null], 8], "x": 9},
            ),
        ),
    ]);
}

#[test]
fn increment_and_multiply() {
    for (value, operator, operand, expected) in [
        (Bson::Int32(1), "$inc", Bson::Int32(2), Ok(Bson::Int32(3))),
        (Bson::Int32(1), "$inc", Bson::Int64(-2), Ok(Bson::Int64(-1))),
        (Bson::Int32(1), "$inc", Bson::Double(0.5), Ok(Bson::Double(1.5))),
        (Bson::Int32(1), "$inc", decimal("0.5"), Ok(decimal("1.5"))),
        (Bson::Int32(i32::MAX), "$inc", Bson::Int32(1), Ok(Bson::Int64(1 << 31))),
        (Bson::Int32(0), "$inc", Bson::Int64(0), Ok(Bson::Int64(0))),
        (Bson::Int32(1), "$inc", Bson::Int32(0), Ok(Bson::Int32(1))),
        (Bson::Int64(i64::MAX), "$inc", Bson::Int32(1), Err(ErrorCode::BadValue.number())),
        (Bson::Int32(3), "$mul", Bson::Int32(2), Ok(Bson::Int32(6))),
        (Bson::Int32(3), "$mul", Bson::Int64(2), Ok(Bson::Int64(6))),
        (Bson::Int32(3), "$mul", Bson::Double(0.5), Ok(Bson::Double(1.5))),
        (Bson::Double(1.5), "$mul", decimal("2"), Ok(decimal("3.00000000000000"))),
        (Bson::Int32(i32::MAX), "$mul", Bson::Int32(2), Ok(Bson::Int64(4_294_967_294))),
        (Bson::Int64(i64::MAX), "$mul", Bson::Int32(2), Err(ErrorCode::BadValue.number())),
        (Bson::from("x"), "$inc", Bson::Int32(1), Err(ErrorCode::TypeMismatch.number())),
        (Bson::Null, "$inc", Bson::Int32(1), Err(ErrorCode::TypeMismatch.number())),
        (Bson::from(vec![1]), "$mul", Bson::Int32(1), Err(ErrorCode::TypeMismatch.number())),
        (Bson::Int32(1), "$inc", "x".into(), Err(ErrorCode::TypeMismatch.number())),
        (Bson::Int32(1), "$mul", Bson::Null, Err(ErrorCode::TypeMismatch.number())),
    ] {
        check_all([(
            doc! {"a": value},
            doc! {operator: {"a": operand}},
            expected.map(|value| doc! {"a": value}),
        )]);
    }
    check_all([
        (doc! {}, doc! {"$inc": {"a.b": 2}}, Ok(doc! {"a": {"b": 2}})),
        (doc! {"a": [1, 2]}, doc! {"$inc": {"a.1": 2}}, Ok(doc! {"a": [1, 4]})),
        // A product with a missing value is a zero of the factor's type.
        (
            doc! {},
            doc! {"$mul": {"a": 2, "b": 2i64, "c": 2.5, "d": decimal("2")}},
            Ok(doc! {"a": 0, "b": 0i64, "c": 0.0, "d": decimal("0")}),
        ),
    ]);
}

#[test]
fn least_and_greatest() {
    for (value, operator, operand, expected) in [
        (Bson::Int32(5), "$min", Bson::Int32(3), Bson::Int32(3)),
        (Bson::Int32(5), "$min", Bson::Int32(7), Bson::Int32(5)),
        (Bson::Int32(5), "$min", Bson::Double(5.0), Bson::Int32(5)),
        (Bson::Int32(5), "$max", Bson::Int32(7), Bson::Int32(7)),
        (Bson::Int32(5), "$max", Bson::Double(5.0), Bson::Int32(5)),
        // Values of all types have one order.
        (Bson::Int32(5), "$max", "x".into(), "x".into()),
        (Bson::Int32(5), "$min", Bson::Null, Bson::Null),
        (
            DateTime::from_millis(5).into(),
            "$min",
            DateTime::from_millis(4).into(),
            DateTime::from_millis(4).into(),
        ),
    ] {
        check_all([(doc! {"a": value}, doc! {operator: {"a": operand}}, Ok(doc! {"a": expected}))]);
    }
    check_all([(doc! {}, doc! {"$min": {"a": 1}, "$max": {"b.c": 2}}, Ok(doc! {"a": 1, "b": {"c": 2}}))]);
}

#[test]
fn bits() {
    for (value, operation, expected) in [
        (Bson::Int32(13), doc! {"and": 10}, Ok(Bson::Int32(8))),
        (Bson::Int32(3), doc! {"or": 5}, Ok(Bson::Int32(7))),
        (Bson::Int32(1), doc! {"xor": 5}, Ok(Bson::Int32(4))),
        (Bson::Int32(1), doc! {"or": 4i64}, Ok(Bson::Int64(5))),
        (Bson::Int64(-1), doc! {"and": 6}, Ok(Bson::Int64(6))),
        (Bson::Int32(-1), doc! {"xor": 1}, Ok(Bson::Int32(-2))),
        (Bson::Int32(1), doc! {"or": 6, "and": 5}, Ok(Bson::Int32(5))),
        (Bson::Double(1.0), doc! {"or": 6}, Err(ErrorCode::BadValue.number())),
        (Bson::Int32(1), doc! {"or": 6.0}, Err(ErrorCode::BadValue.number())),
        (Bson::Int32(1), doc! {"not": 6}, Err(ErrorCode::BadValue.number())),
        (Bson::Int32(1), doc! {}, Err(ErrorCode::BadValue.number())),
    ] {
        check_all([(
            doc! {"a": value},
            doc! {"$bit": {"a": operation}},
            expected.map(|value| doc! {"a": value}),
        )]);
    }
    check_all([
        (doc! {}, doc! {"$bit": {"a": {"or": 5}, "b": {"and": 5i64}}}, Ok(doc! {"a": 5, "b": 0i64})),
        (doc! {}, doc! {"$bit": {"a": 5}}, Err(ErrorCode::BadValue.number())),
    ]);
}

#[test]
fn current_date() {
    let now = DateTime::from_millis(NOW);
    let timestamp = Timestamp { time: 1_700_000_000, increment: 124 };
    check_all([
        (
            doc! {"a": 1},
            doc! {"$currentDate": {"a": true, "b": {"$type": "date"}, "c.d": {"$type": "timestamp"}}},
            Ok(doc! {"a": now, "b": now, "c": {"d": timestamp}}),
        ),
        (doc! {}, doc! {"$currentDate": {"a": 1}}, Err(ErrorCode::BadValue.number())),
        (doc! {}, doc! {"$currentDate": {"a": {"$type": "time"}}}, Err(ErrorCode::BadValue.number())),
        (doc! {}, doc! {"$currentDate": {"a": {"$type": "date", "x": 1}}}, Err(ErrorCode::BadValue.number())),
        (doc! {}, doc! {"$currentDate": {"a": {}}}, Err(ErrorCode::BadValue.number())),
    ]);
}

#[test]
fn rename() {
    let rename = |from: &str, to: &str| doc! {"$rename": {from: to}};
    let document = || doc! {"_id": 1, "a": 1, "b": {"c": 2, "d": 3}, "e": [4, {"f": 5}]};
    check_all([
        (
            document(),
            rename("a", "z"),
            Ok(doc! {"_id": 1, "b": {"c": 2, "d": 3}, "e": [4, {"f": 5}], "z": 1}),
        ),
        (document(), rename("b.c", "a"), Ok(doc! {"_id": 1, "a": 2, "b": {"d": 3}, "e": [4, {"f": 5}]})),
        (
            document(),
            rename("a", "b.x.y"),
            Ok(doc! {"_id": 1, "b": {"c": 2, "d": 3, "x": {"y": 1}}, "e": [4, {"f": 5}]}),
        ),
        (document(), rename("none", "a"), Ok(document())),
        (document(), rename("b.none.x", "a.b"), Ok(document())),
        (document(), rename("e.9", "a"), Ok(document())),
        (document(), rename("a", "e.0"), Err(ErrorCode::BadValue.number())),
        (document(), rename("e.0", "x"), Err(ErrorCode::BadValue.number())),
        (document(), rename("e.1.f", "x"), Err(ErrorCode::BadValue.number())),
        (document(), rename("e.f", "x"), Err(ErrorCode::PathNotViable.number())),
        (document(), rename("a.b", "x"), Err(ErrorCode::PathNotViable.number())),
        (document(), rename("b.c", "a.x"), Err(ErrorCode::PathNotViable.number())),
        (document(), rename("_id", "x"), Err(ErrorCode::ImmutableField.number())),
        (document(), rename("a", "_id.x"), Err(ErrorCode::PathNotViable.number())),
        (document(), rename("a", "a"), Err(ErrorCode::BadValue.number())),
        (document(), rename("b", "b.c"), Err(ErrorCode::BadValue.number())),
        (document(), rename("b.c", "b"), Err(ErrorCode::BadValue.number())),
        (document(), rename("a.$", "b"), Err(ErrorCode::BadValue.number())),
        (document(), rename("a", "b.$[]"), Err(ErrorCode::BadValue.number())),
        (document(), rename("a", ""), Err(ErrorCode::EmptyFieldName.number())),
        (document(), doc! {"$rename": {"a": 1}}, Err(ErrorCode::BadValue.number())),
        (
            document(),
            doc! {"$rename": {"a": "x"}, "$set": {"a": 2}},
            Err(ErrorCode::ConflictingUpdateOperators.number()),
        ),
        (
            document(),
            doc! {"$rename": {"a": "x", "b": "x"}},
            Err(ErrorCode::ConflictingUpdateOperators.number()),
        ),
        (
            document(),
            doc! {"$rename": {"a": "x", "b": "a"}},
            Err(ErrorCode::ConflictingUpdateOperators.number()),
        ),
    ]);
}

#[test]
fn paths_through_values_without_fields() {
    for update in [
        doc! {"$set": {"a.b": 1}},
        doc! {"$inc": {"a.b.c": 1}},
        doc! {"$push": {"a.b": 1}},
        doc! {"$pop": {"a.b": 1}},
        doc! {"$pull": {"a.b": 1}},
    ] {
        for value in [Bson::Int32(5), Bson::Null, "x".into()] {
            check_all([(doc! {"a": value}, update.clone(), Err(ErrorCode::PathNotViable.number()))]);
        }
    }
    let document = doc! {"a": {"b": "secret"}};
    let error = super::apply(&document, &doc! {"$set": {"a.b.c": 1}}, &Document::new(), &[]).unwrap_err();
    assert_eq!(error.message, "Cannot create field 'c' in element 'b' of type string");
}

#[test]
fn replacement() {
    check_all([
        (doc! {"_id": 1, "a": 1}, doc! {"b": 2}, Ok(doc! {"_id": 1, "b": 2})),
        (doc! {"_id": 1, "a": 1}, doc! {}, Ok(doc! {"_id": 1})),
        (doc! {"_id": 1, "a": 1}, doc! {"b": 2, "_id": 1}, Ok(doc! {"_id": 1, "b": 2})),
        (doc! {"_id": 1, "a": 1, "b": 2}, doc! {"b": 2, "a": 1}, Ok(doc! {"_id": 1, "b": 2, "a": 1})),
        (doc! {"_id": 1, "a": 1}, doc! {"a": 1}, Ok(doc! {"_id": 1, "a": 1})),
        (doc! {"_id": 1}, doc! {"a": 1, "$b": 1}, Err(ErrorCode::DollarPrefixedFieldName.number())),
    ]);
}
