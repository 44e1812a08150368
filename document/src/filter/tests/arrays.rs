//! Array operators, and the element that matched.

use bson::{Bson, Document, doc};

use super::{check, error_code};
use crate::ErrorCode;
use crate::{Filter, MAX_NESTING, MAX_PATH_INDEXES};

#[test]
fn all() {
    check(
        doc! {"a": {"$all": [1, "x"]}},
        &[doc! {"a": ["x", 2, 1.0]}, doc! {"a": [[1], "x", 1]}],
        &[doc! {"a": [1]}, doc! {"a": 1}, doc! {"a": [[1, "x"]]}, doc! {}],
    );
    check(doc! {"a": {"$all": [1]}}, &[doc! {"a": 1}, doc! {"a": [2, 1]}], &[doc! {"a": 2}]);
    // The whole array or a nested one, as with equality.
    check(doc! {"a": {"$all": [[1, 2]]}}, &[doc! {"a": [1, 2]}, doc! {"a": [[1, 2]]}], &[doc! {"a": [2, 1]}]);
    check(doc! {"a": {"$all": []}}, &[], &[doc! {"a": []}, doc! {}, doc! {"a": 1}]);
    check(doc! {"a": {"$not": {"$all": []}}}, &[doc! {}, doc! {"a": []}], &[]);
    check(doc! {"a": {"$all": [Bson::Null]}}, &[doc! {}, doc! {"a": [Bson::Null]}], &[doc! {"a": []}]);
    check(doc! {"a.b": {"$all": [1, 2]}}, &[doc! {"a": [{"b": 1}, {"b": 2}]}], &[doc! {"a": [{"b": 1}]}]);
    check(
        doc! {"a": {"$all": [{"$elemMatch": {"x": 1, "y": 1}}, {"$elemMatch": {"x": 2}}]}},
        &[doc! {"a": [{"x": 2}, {"x": 1, "y": 1}]}],
        &[doc! {"a": [{"x": 2}, {"x": 1}, {"y": 1}]}, doc! {"a": {"x": 2}}],
    );
    // Only conditions are rejected; other names are field names, even with a dollar sign.
    for member in [doc! {"$unknown": 1}, doc! {"$eq": 1}, doc! {"$not": {"$gt": 1}}] {
        check(doc! {"a": {"$all": [member.clone()]}}, &[doc! {"a": [member]}], &[doc! {"a": [1]}]);
    }
    for argument in [
        Bson::from(1),
        vec![Bson::from(doc! {"$gt": 1})].into(),
        vec![Bson::from(doc! {"$elemMatch": {"x": 1}}), 5.into()].into(),
        vec![Bson::from(5), doc! {"$elemMatch": {"x": 1}}.into()].into(),
        vec![Bson::Undefined].into(),
    ] {
        assert_eq!(
            error_code(&doc! {"a": {"$all": argument.clone()}}),
            Some(ErrorCode::BadValue.number()),
            "{argument}"
        );
    }
}

#[test]
fn elem_match_of_fields() {
    check(
        doc! {"a": {"$elemMatch": {"x": 1, "y": {"$gt": 1}}}},
        &[doc! {"a": [5, {"x": 1, "y": 2}]}, doc! {"a": [{"x": [1, 3], "y": 2}]}],
        &[doc! {"a": [{"x": 1}, {"y": 2}]}, doc! {"a": {"x": 1, "y": 2}}, doc! {"a": []}, doc! {}],
    );
    // A nested array counts as one of its documents, with indexes as names.
    check(
        doc! {"a": {"$elemMatch": {"0": 1}}},
        &[doc! {"a": [[1]]}],
        &[doc! {"a": [1]}, doc! {"a": [[2, 1]]}],
    );
    check(
        doc! {"a": {"$elemMatch": {}}},
        &[doc! {"a": [{}]}, doc! {"a": [[]]}],
        &[doc! {"a": [1]}, doc! {"a": []}],
    );
    check(doc! {"a": {"$elemMatch": {"x": Bson::Null}}}, &[doc! {"a": [{}]}], &[doc! {"a": [{"x": 1}, 5]}]);
    check(
        doc! {"a": {"$elemMatch": {"$or": [{"x": 1}, {"y": 1}], "$comment": "either"}}},
        &[doc! {"a": [{"y": 1}]}],
        &[doc! {"a": [{"z": 1}]}],
    );
    check(
        doc! {"a.b": {"$elemMatch": {"x": 1}}},
        &[doc! {"a": [{"b": 1}, {"b": [{"x": 1}]}]}, doc! {"a": {"b": [{"x": 1}]}}],
        &[doc! {"a": [{"b": {"x": 1}}]}],
    );
    check(doc! {"a": {"$elemMatch": {"": 1}}}, &[doc! {"a": [{"": 1}]}], &[doc! {"a": [1]}]);
    let reference = doc! {"$ref": "c", "$id": 7};
    check(doc! {"a": {"$elemMatch": {"$id": 7}}}, &[doc! {"a": [reference.clone()]}], &[doc! {"a": [7]}]);
    check(doc! {"a": {"$elemMatch": reference.clone()}}, &[doc! {"a": [reference]}], &[doc! {"a": [7]}]);
}

#[test]
fn elem_match_of_values() {
    check(
        doc! {"a": {"$elemMatch": {"$gt": 1, "$lt": 5}}},
        &[doc! {"a": [0, 3]}],
        &[doc! {"a": [0, 9]}, doc! {"a": 3}, doc! {"a": [[3]]}, doc! {"a": []}],
    );
    check(doc! {"a": {"$elemMatch": {"$eq": [3]}}}, &[doc! {"a": [[3]]}], &[doc! {"a": [3]}]);
    check(
        doc! {"a": {"$elemMatch": {"$nin": [1, 2]}}},
        &[doc! {"a": [1, 3]}],
        &[doc! {"a": [1, 2]}, doc! {"a": []}],
    );
    check(doc! {"a": {"$elemMatch": {"$not": {"$gt": 2}}}}, &[doc! {"a": [3, 1]}], &[doc! {"a": [3]}]);
    check(doc! {"a": {"$elemMatch": {"$exists": true}}}, &[doc! {"a": [Bson::Null]}], &[doc! {"a": []}]);
    check(doc! {"a": {"$elemMatch": {"$exists": false}}}, &[], &[doc! {"a": [1]}, doc! {}]);
    check(
        doc! {"a": {"$elemMatch": {"$elemMatch": {"$gt": 1}}}},
        &[doc! {"a": [[0, 2]]}],
        &[doc! {"a": [2]}, doc! {"a": [[0]]}],
    );
    check(doc! {"a": {"$elemMatch": {"$size": 2}}}, &[doc! {"a": [1, [1, 2]]}], &[doc! {"a": [1, 2]}]);
    for argument in [
        Bson::from(1),
        vec![Bson::from(1)].into(),
        doc! {"$gt": 1, "x": 1}.into(),
        doc! {"x": 1, "$gt": 1}.into(),
        doc! {"$expr": true}.into(),
        doc! {"$where": "x"}.into(),
        doc! {"$foo": 1}.into(),
    ] {
        assert_eq!(
            error_code(&doc! {"a": {"$elemMatch": argument.clone()}}),
            Some(ErrorCode::BadValue.number()),
            "{argument}"
        );
    }
}

#[test]
fn size() {
    check(
        doc! {"a": {"$size": 2}},
        &[doc! {"a": [1, 2]}, doc! {"a": [[1], []]}],
        &[doc! {"a": [[1, 2]]}, doc! {"a": [1]}, doc! {"a": 2}, doc! {}],
    );
    check(doc! {"a": {"$size": 0.0}}, &[doc! {"a": []}], &[doc! {}, doc! {"a": Bson::Null}]);
    check(doc! {"a.b": {"$size": 1}}, &[doc! {"a": [{"b": [1]}]}], &[doc! {"a": [{"b": 1}]}]);
    check(doc! {"a.0": {"$size": 1}}, &[doc! {"a": [[1]]}], &[doc! {"a": [1]}]);
    for argument in [
        Bson::from(-1),
        1.5.into(),
        "1".into(),
        f64::NAN.into(),
        f64::INFINITY.into(),
        (1i64 << 31).into(),
        Bson::Null,
    ] {
        assert_eq!(
            error_code(&doc! {"a": {"$size": argument.clone()}}),
            Some(ErrorCode::BadValue.number()),
            "{argument}"
        );
    }
}

#[test]
fn nested_indexes_are_limited_together() {
    // Each index can be interpreted in two ways, within an $elemMatch and around it.
    let nest = |levels| (0..levels).fold(doc! {"0.0": 1}, |inner, _| doc! {"0.0": {"$elemMatch": inner}});
    assert_eq!(error_code(&nest(MAX_PATH_INDEXES / 2)), Some(ErrorCode::BadValue.number()));
    let filter = Filter::parse(&nest(MAX_PATH_INDEXES / 2 - 1)).unwrap();
    let document = (0..MAX_NESTING / 2 - 1).fold(doc! {}, |inner, _| doc! {"0": [inner]});
    assert!(!filter.matches(&document).unwrap());
}

#[test]
fn the_parts_of_an_elem_match_count() {
    let conditions = |filter: Document| Filter::parse(&filter).unwrap().conditions();
    assert_eq!(conditions(doc! {"a": {"$elemMatch": {"$gt": 1, "$lt": 5}}}), 4);
    assert_eq!(conditions(doc! {"a": {"$all": [1, 2, 3]}}), 4);
    assert_eq!(error_code(&doc! {"a": {"$all": vec![1; 1000]}}), Some(ErrorCode::BadValue.number()));
}

#[test]
fn the_deepest_filter_is_evaluated() {
    let levels = MAX_NESTING / 2 - 2;
    let document = (0..levels).fold(doc! {"a": 1}, |inner, _| doc! {"a": [inner]});
    let filter = (0..levels).fold(doc! {"a": 1}, |inner, _| doc! {"a": {"$elemMatch": inner}});
    assert!(Filter::parse(&filter).unwrap().matches(&document).unwrap());
    let array: Bson = (0..levels).fold(1.into(), |inner, _| vec![inner].into());
    let schema = (0..levels * 2 - 2).fold(doc! {"type": "string"}, |inner, _| doc! {"items": inner});
    let filter = Filter::parse(&doc! {"$jsonSchema": {"not": schema}}).unwrap();
    assert!(!filter.matches(&doc! {"a": array}).unwrap());
}
