//! `$jsonSchema`, keyword by keyword, and the explanations of failures.

use bson::{Bson, Document, bson, doc};

use super::{check, decimal, error_code, symbol};
use crate::ErrorCode;
use crate::{Filter, MAX_EXPLANATION_BYTES, decode::measure};

/// Checks a schema of the field `a` with valid and invalid values.
fn accepts(schema: Document, accepted: &[Bson], refused: &[Bson]) {
    let documents =
        |values: &[Bson]| values.iter().map(|value| doc! {"a": value.clone()}).collect::<Vec<_>>();
    let filter = doc! {"$jsonSchema": {"properties": {"a": schema}}};
    check(filter.clone(), &[&documents(accepted)[..], &[doc! {}]].concat(), &documents(refused));
    for document in documents(refused) {
        assert!(
            !Filter::parse(&filter).unwrap().explain_mismatch(&document).is_empty(),
            "{filter} {document}"
        );
    }
}

#[test]
fn types() {
    accepts(doc! {"type": "number"}, &[bson!(1), bson!(1.5), decimal("1")], &[bson!("1"), bson!([1])]);
    accepts(doc! {"type": ["string", "null"]}, &[bson!("x"), bson!(null)], &[symbol("x"), bson!({})]);
    accepts(doc! {"type": "boolean"}, &[bson!(true)], &[bson!(1)]);
    accepts(doc! {"bsonType": ["int", "array"]}, &[bson!(1), bson!(["x"])], &[bson!(1i64), bson!({})]);
    accepts(doc! {"bsonType": "object"}, &[bson!({}), bson!({"x": 1})], &[bson!([]), bson!(1)]);
    accepts(doc! {"bsonType": "number"}, &[bson!(1i64)], &[bson!("x")]);
    check(doc! {"$jsonSchema": {"bsonType": "object"}}, &[doc! {}, doc! {"a": 1}], &[]);
    check(doc! {"$jsonSchema": {"bsonType": "string"}}, &[], &[doc! {}]);
}

#[test]
fn numbers() {
    accepts(
        doc! {"minimum": 5},
        &[bson!(5), bson!(5.5), bson!("1"), bson!([1])],
        &[bson!(4), bson!(f64::NAN)],
    );
    accepts(doc! {"minimum": 5, "exclusiveMinimum": true}, &[bson!(5.1)], &[bson!(5)]);
    accepts(doc! {"exclusiveMinimum": false, "minimum": 5}, &[bson!(5)], &[bson!(4)]);
    accepts(doc! {"maximum": 5}, &[bson!(5), bson!(null)], &[decimal("5.01")]);
    accepts(doc! {"maximum": 5, "exclusiveMaximum": true}, &[bson!(4)], &[bson!(5.0)]);
    accepts(
        doc! {"multipleOf": 0.1},
        &[bson!(0.3), bson!(7), bson!("x")],
        &[bson!(0.35), bson!(f64::INFINITY)],
    );
}

#[test]
fn strings() {
    accepts(doc! {"minLength": 2}, &[bson!("äö"), bson!(1), symbol("a")], &[bson!("ä"), bson!("")]);
    accepts(doc! {"maxLength": 2.0}, &[bson!("äö"), bson!(["a", "b", "c"])], &[bson!("abc")]);
    accepts(doc! {"pattern": "^a+$"}, &[bson!("aa"), bson!(1)], &[bson!("ab"), bson!("")]);
}

#[test]
fn arrays() {
    accepts(doc! {"minItems": 1}, &[bson!([1]), bson!({}), bson!("")], &[bson!([])]);
    accepts(doc! {"maxItems": 1}, &[bson!([1]), bson!({"a": 1, "b": 2})], &[bson!([1, 2])]);
    accepts(
        doc! {"uniqueItems": true},
        &[bson!([]), bson!([1, 2, "1"]), bson!([{"x": 1}, {"x": 2}]), bson!(1)],
        &[bson!([1, 2, 1.0]), bson!([{"x": 1, "y": [2]}, 0, {"y": [2], "x": 1}]), bson!([[1], [1]])],
    );
    accepts(doc! {"uniqueItems": false}, &[bson!([1, 1])], &[]);
    accepts(doc! {"items": {"minimum": 3}}, &[bson!([3, "x"]), bson!([]), bson!(1)], &[bson!([3, 2])]);
    let in_turn = doc! {"items": [{"type": "number"}, {"type": "string"}]};
    accepts(in_turn.clone(), &[bson!([1, "x", true]), bson!([1])], &[bson!([1, 2]), bson!(["x"])]);
    let with = |rest: Bson| {
        let mut schema = in_turn.clone();
        schema.insert("additionalItems", rest);
        schema
    };
    accepts(with(false.into()), &[bson!([1, "x"]), bson!([])], &[bson!([1, "x", 1])]);
    accepts(with(true.into()), &[bson!([1, "x", 1])], &[bson!(["x"])]);
    accepts(with(bson!({"minimum": 5})), &[bson!([1, "x", 5])], &[bson!([1, "x", 5, 4])]);
    accepts(doc! {"items": {"minimum": 3}, "additionalItems": false}, &[bson!([3, 4])], &[]);
    accepts(doc! {"additionalItems": false}, &[bson!([3, 4])], &[]);
}

#[test]
fn objects() {
    accepts(
        doc! {"required": ["x", "y"]},
        &[bson!({"x": null, "y": 1}), bson!(1), bson!([])],
        &[bson!({"x": 1})],
    );
    accepts(doc! {"minProperties": 1}, &[bson!({"x": 1}), bson!([])], &[bson!({})]);
    accepts(doc! {"maxProperties": 1}, &[bson!({"x": 1}), bson!([1, 2])], &[bson!({"x": 1, "y": 1})]);
    accepts(
        doc! {"properties": {"x": {"properties": {"y": {"minimum": 1}}}}},
        &[bson!({"x": {"y": 1}}), bson!({"x": 5}), bson!({}), bson!([{"x": {"y": 0}}])],
        &[bson!({"x": {"y": 0}})],
    );
    // A name with a dot is a field name.
    accepts(doc! {"required": ["x.y"]}, &[bson!({"x.y": 1})], &[bson!({"x": {"y": 1}})]);
    accepts(
        doc! {"patternProperties": {"^n": {"type": "number"}, "s$": {"minimum": 1}}},
        &[bson!({"n": 0, "s": "x"}), bson!({"ns": 1}), bson!({"x": "x"})],
        &[bson!({"n": "x"}), bson!({"ns": 0}), bson!({"x": 1, "s": 0})],
    );
    let closed = |rest: Bson| {
        doc! {"properties": {"x": {}}, "patternProperties": {"^n": {}}, "additionalProperties": rest}
    };
    accepts(
        closed(false.into()),
        &[bson!({"x": 1, "n1": 1}), bson!({}), bson!([1])],
        &[bson!({"x": 1, "y": 1})],
    );
    accepts(closed(true.into()), &[bson!({"y": 1})], &[]);
    accepts(closed(bson!({"minimum": 1})), &[bson!({"y": 1, "x": 0, "n": 0})], &[bson!({"y": 0})]);
    accepts(doc! {"additionalProperties": false}, &[bson!({})], &[bson!({"x": 1})]);
    accepts(
        doc! {"dependencies": {"x": ["y", "z"], "u": {"required": ["v"], "properties": {"v": {"minimum": 1}}}}},
        &[bson!({"x": 1, "y": 1, "z": 1}), bson!({"y": 1}), bson!({"u": 1, "v": 1}), bson!(1)],
        &[bson!({"x": 1, "y": 1}), bson!({"u": 1}), bson!({"u": 1, "v": 0})],
    );
}

#[test]
fn combinations() {
    let small_or_text = bson!([{"maximum": 3}, {"type": "string"}]);
    accepts(doc! {"allOf": small_or_text.clone()}, &[bson!("x")], &[bson!(1), bson!(4), bson!(true)]);
    accepts(doc! {"anyOf": small_or_text.clone()}, &[bson!("x"), bson!(1), bson!(true)], &[bson!(4)]);
    accepts(doc! {"oneOf": small_or_text}, &[bson!(1), bson!(true)], &[bson!(4), bson!("x")]);
    accepts(doc! {"not": {"type": "string"}}, &[bson!(1)], &[bson!("x")]);
    accepts(
        doc! {"enum": [1, "x", {"u": 1, "v": 2}, [3]]},
        &[bson!(1.0), bson!("x"), bson!({"v": 2, "u": 1}), bson!([3])],
        &[bson!(3), bson!({"u": 1}), bson!(null), bson!([1])],
    );
    check(
        doc! {"$jsonSchema": {"enum": [{"a": 1, "b": 1}, 5]}},
        &[doc! {"b": 1, "a": 1}],
        &[doc! {"a": 1}, doc! {}],
    );
    check(doc! {"$jsonSchema": {}}, &[doc! {}], &[]);
    check(doc! {"$jsonSchema": {"minimum": 5, "title": "t", "description": "d"}}, &[doc! {}], &[]);
    check(
        doc! {"b": 1, "$nor": [{"$jsonSchema": {"required": ["a"]}}]},
        &[doc! {"b": 1}],
        &[doc! {"b": 1, "a": 1}, doc! {}],
    );
    check(
        doc! {"a": {"$elemMatch": {"$jsonSchema": {"required": ["x"]}}}},
        &[doc! {"a": [1, {"x": 1}]}],
        &[doc! {"a": [1, {}]}],
    );
}

#[test]
fn what_is_no_schema() {
    const TYPE: i32 = ErrorCode::TypeMismatch.number();
    const PARSE: i32 = ErrorCode::FailedToParse.number();
    const VALUE: i32 = ErrorCode::BadValue.number();
    assert_eq!(error_code(&doc! {"$jsonSchema": 1}), Some(TYPE));
    for (schema, expected) in [
        (doc! {"foo": 1}, PARSE),
        (doc! {"$ref": "#"}, PARSE),
        (doc! {"format": "date"}, PARSE),
        (doc! {"encrypt": {}}, PARSE),
        (doc! {"title": 1}, TYPE),
        (doc! {"type": 1}, TYPE),
        (doc! {"type": [1]}, TYPE),
        (doc! {"type": []}, PARSE),
        (doc! {"type": "integer"}, PARSE),
        (doc! {"bsonType": "integer"}, PARSE),
        (doc! {"type": ["null", "null"]}, PARSE),
        (doc! {"type": "int"}, VALUE),
        (doc! {"bsonType": "boolean"}, VALUE),
        (doc! {"type": "string", "bsonType": "string"}, PARSE),
        (doc! {"enum": 1}, TYPE),
        (doc! {"enum": []}, PARSE),
        (doc! {"enum": [1, 1.0]}, PARSE),
        (doc! {"minimum": "1"}, TYPE),
        (doc! {"minimum": 1, "exclusiveMinimum": 1}, TYPE),
        (doc! {"exclusiveMaximum": true}, PARSE),
        (doc! {"multipleOf": "1"}, TYPE),
        (doc! {"multipleOf": 0}, PARSE),
        (doc! {"multipleOf": -1}, PARSE),
        (doc! {"minLength": -1}, PARSE),
        (doc! {"maxItems": "1"}, PARSE),
        (doc! {"maxProperties": 1.5}, PARSE),
        (doc! {"pattern": 1}, TYPE),
        (doc! {"pattern": "("}, 51091),
        (doc! {"uniqueItems": 1}, TYPE),
        (doc! {"items": 1}, TYPE),
        (doc! {"items": [1]}, TYPE),
        (doc! {"additionalItems": 1}, TYPE),
        (doc! {"additionalItems": {"foo": 1}}, PARSE),
        (doc! {"required": 1}, TYPE),
        (doc! {"required": []}, PARSE),
        (doc! {"required": [1]}, TYPE),
        (doc! {"required": ["a", "a"]}, PARSE),
        (doc! {"properties": 1}, TYPE),
        (doc! {"properties": {"a": 1}}, TYPE),
        (doc! {"properties": {"a": {"foo": 1}}}, PARSE),
        (doc! {"patternProperties": {"a": 1}}, TYPE),
        (doc! {"patternProperties": {"(": {}}}, 51091),
        (doc! {"additionalProperties": 1}, TYPE),
        (doc! {"dependencies": 1}, TYPE),
        (doc! {"dependencies": {"a": 1}}, TYPE),
        (doc! {"dependencies": {"a": []}}, PARSE),
        (doc! {"dependencies": {"a": ["b", "b"]}}, PARSE),
        (doc! {"allOf": {}}, TYPE),
        (doc! {"anyOf": []}, VALUE),
        (doc! {"oneOf": [1]}, TYPE),
        (doc! {"not": []}, TYPE),
    ] {
        assert_eq!(error_code(&doc! {"$jsonSchema": schema.clone()}), Some(expected), "{schema}");
    }
}

#[test]
fn explanations() {
    let schema = doc! {
        "title": "person",
        "required": ["name", "age"],
        "properties": {
            "name": {"bsonType": "string", "description": "must be a text"},
            "age": {"minimum": 18, "exclusiveMinimum": true},
            "tags": {"items": {"enum": ["a", "b"]}},
        },
        "additionalProperties": false,
    };
    let filter = Filter::parse(&doc! {"$jsonSchema": schema, "_id": {"$gt": 5}}).unwrap();
    let explained = filter.explain_mismatch(&doc! {"_id": 7, "name": 4711, "tags": ["a", "secret"]});
    let expected = doc! {"operatorName": "$and", "clausesNotSatisfied": [{"index": 0i64, "details": {
        "operatorName": "$jsonSchema",
        "title": "person",
        "schemaRulesNotSatisfied": [
            {"operatorName": "required", "specifiedAs": {"required": ["name", "age"]}, "missingProperties": ["age"]},
            {"operatorName": "properties", "propertiesNotSatisfied": [
                {"propertyName": "name", "description": "must be a text", "details": [
                    {"operatorName": "bsonType", "specifiedAs": {"bsonType": "string"}, "reason": "type did not match"},
                ]},
                {"propertyName": "tags", "details": [
                    {"operatorName": "items", "details": [{"itemIndex": 1i64, "details": [{
                        "operatorName": "enum",
                        "specifiedAs": {"enum": ["a", "b"]},
                        "reason": "value was not found in enum",
                    }]}]},
                ]},
            ]},
            {
                "operatorName": "additionalProperties",
                "specifiedAs": {"additionalProperties": false},
                "additionalProperties": ["_id"],
            },
        ],
    }}]};
    assert_eq!(explained, expected, "{explained:#}");
    assert_eq!(
        filter
            .explain_mismatch(&doc! {"_id": 4, "name": "x", "age": 18})
            .get_array("clausesNotSatisfied")
            .unwrap()
            .len(),
        2
    );
    for (filter, expected) in [
        (
            doc! {"a.b": {"$lt": 5}},
            doc! {"operatorName": "$lt", "path": "a.b", "reason": "comparison failed"},
        ),
        (
            doc! {"a": {"$exists": false}},
            doc! {"operatorName": "$not", "reason": "child expression matched", "details": {"operatorName": "$exists", "path": "a"}},
        ),
        (doc! {"a": {"$exists": true}}, doc! {}),
    ] {
        assert_eq!(Filter::parse(&filter).unwrap().explain_mismatch(&doc! {"a": {"b": 9}}), expected);
    }
}

#[test]
fn explanations_are_limited() {
    let names: Document = (0..20_000).map(|n| (format!("field{n}"), Bson::Int32(n))).collect();
    for schema in [
        doc! {"additionalProperties": false},
        doc! {"patternProperties": {"^f": {"enum": ["x".repeat(1000)]}}},
        doc! {"patternProperties": {"^f": {"anyOf": [{"type": "string"}, {"type": "null"}], "minimum": -1}}},
    ] {
        let explained = Filter::parse(&doc! {"$jsonSchema": schema}).unwrap().explain_mismatch(&names);
        let length = measure(&explained).unwrap();
        assert!((MAX_EXPLANATION_BYTES / 4..MAX_EXPLANATION_BYTES * 2).contains(&length), "{length}");
    }
}

#[test]
fn schemas_count_as_conditions() {
    let conditions = |schema: Document| Filter::parse(&doc! {"$jsonSchema": schema}).unwrap().conditions();
    assert_eq!(conditions(doc! {"required": ["a"], "minProperties": 1}), 1);
    assert_eq!(conditions(doc! {"properties": {"a": {}, "b": {"items": {}}}, "not": {}}), 5);
}
