//! The selected plans, and their explanations.

use std::sync::Arc;

use bson::{Bson, Document, bson, doc};

use super::store::Store;
use crate::ErrorCode;
use crate::{Direction, Filter, Hint, Plan, PlanRequest, Rules, Sort, Variables, plan};

/// A stage with its input stages: `FETCH(a_1 a: [5, 5])`. An index scan is its name and bounds, after a `<` if it is
/// read backward.
fn outline(stage: &Document) -> String {
    let name = stage.get_str("stage").unwrap();
    if name == "IXSCAN" {
        let bounds = stage.get_document("indexBounds").unwrap().iter().map(|(path, intervals)| {
            let intervals = intervals.as_array().unwrap().iter().map(|interval| interval.as_str().unwrap());
            format!("{path}: {}", intervals.collect::<Vec<_>>().join(" "))
        });
        let backward = if stage.get_str("direction").unwrap() == "backward" { "<" } else { "" };
        let filters = if stage.contains_key("filter") { "?" } else { "" };
        let name = stage.get_str("indexName").unwrap();
        return format!("{backward}{name}{filters} {}", bounds.collect::<Vec<_>>().join(", "));
    }
    let filters = if stage.contains_key("filter") { "?" } else { "" };
    let inner: Vec<String> = match (stage.get("inputStage"), stage.get("inputStages")) {
        (Some(Bson::Document(inner)), _) => vec![outline(inner)],
        (_, Some(Bson::Array(inner))) => {
            inner.iter().map(|stage| outline(stage.as_document().unwrap())).collect()
        }
        _ => return format!("{name}{filters}"),
    };
    format!("{name}{filters}({})", inner.join(" | "))
}

fn store(specs: &[Document], documents: &[Document]) -> Store {
    let mut store = Store::new(specs.iter().cloned());
    for (id, fields) in documents.iter().enumerate() {
        let mut document = doc! {"_id": id as i32};
        document.extend(fields.clone());
        store.insert(document).unwrap();
    }
    store
}

/// Checks the outlines of plans for filter and sort. Filters are marked by `?`; they have a variable `five`, and a
/// missing one.
fn check(specs: &[Document], documents: &[Document], cases: &[(Document, Document, &str)]) {
    let store = store(specs, documents);
    let candidates = store.candidates();
    let variables = Arc::new(Variables::default().with("five", Some(5.into())).with("missing", None));
    for (query, sort, expected) in cases {
        let filter = Filter::parse_with(query, variables.clone()).unwrap();
        let parsed_sort = Sort::parse(sort).unwrap();
        let request = PlanRequest { sort: Some(&parsed_sort), ..PlanRequest::new(&filter, 10_000) };
        let plan = plan(&request, &candidates).unwrap();
        let explained = plan.explain(&request, &candidates, query, &doc! {});
        assert_eq!(outline(&explained), *expected, "{query} sort {sort}");
    }
}

fn index(key: Document) -> Document {
    doc! {"key": key}
}

#[test]
fn bounds_of_one_field() {
    let none = doc! {};
    check(
        &[index(doc! {"a": 1})],
        &[],
        &[
            (doc! {}, none.clone(), "COLLSCAN"),
            (doc! {"b": 1}, none.clone(), "COLLSCAN?"),
            (doc! {"a": 5}, none.clone(), "FETCH(a_1 a: [5, 5])"),
            (doc! {"a": 5, "b": 1}, none.clone(), "FETCH?(a_1 a: [5, 5])"),
            (doc! {"a": {"$gt": 5}}, none.clone(), "FETCH(a_1 a: (5, inf])"),
            (doc! {"a": {"$lte": "x"}}, none.clone(), "FETCH(a_1 a: [\"\", \"x\"])"),
            (doc! {"a": {"$gte": 1, "$lt": 3}}, none.clone(), "FETCH(a_1 a: [1, 3))"),
            (doc! {"a": {"$in": [3, 1, 3.0]}}, none.clone(), "FETCH(a_1 a: [1, 1] [3, 3])"),
            (doc! {"$or": [{"a": 3}, {"a": 1}]}, none.clone(), "FETCH(a_1 a: [1, 1] [3, 3])"),
            (doc! {"a": {"$ne": 5}}, none.clone(), "FETCH(a_1 a: [MinKey, 5) (5, MaxKey])"),
            (doc! {"a": Bson::Null}, none.clone(), "FETCH(a_1 a: [null, null])"),
            (doc! {"a": {"$exists": false}}, none.clone(), "FETCH?(a_1 a: [null, null])"),
            (doc! {"a": {"$type": "string"}}, none.clone(), "FETCH?(a_1 a: [\"\", {}])"),
            (doc! {"a": {"$mod": [2, 0]}}, none.clone(), "FETCH?(a_1 a: [nan, inf])"),
            (
                doc! {"a": {"$regex": "^ab.*c"}},
                none.clone(),
                "FETCH?(a_1 a: [\"ab\", \"ac\") [/^ab.*c/, /^ab.*c/])",
            ),
            (doc! {"a": {"$gt": 5, "$lt": 3}}, none.clone(), "EOF"),
            (doc! {"$alwaysFalse": 1}, none.clone(), "EOF"),
            (doc! {"_id": 5}, none.clone(), "IDHACK"),
            (doc! {"_id": 5, "a": 1}, none.clone(), "IDHACK?"),
            (doc! {"_id": {"$gt": 5}}, none.clone(), "FETCH(_id_ _id: (5, inf])"),
            (doc! {"_id": {"$in": [1, 2]}}, none.clone(), "FETCH(_id_ _id: [1, 1] [2, 2])"),
        ],
    );
}

#[test]
fn several_fields_and_orders() {
    let none = doc! {};
    check(
        &[index(doc! {"a": 1}), index(doc! {"a": 1, "b": -1, "c": 1}), index(doc! {"d": 1})],
        &[],
        &[
            (doc! {"a": 5}, none.clone(), "FETCH(a_1 a: [5, 5])"),
            (
                doc! {"a": 5, "b": 6},
                none.clone(),
                "FETCH(a_1_b_-1_c_1 a: [5, 5], b: [6, 6], c: [MinKey, MaxKey])",
            ),
            (
                doc! {"a": 5, "b": {"$gt": 6}, "c": 1},
                none.clone(),
                "FETCH?(a_1_b_-1_c_1 a: [5, 5], b: [inf, 6), c: [MinKey, MaxKey])",
            ),
            // Equality first, then the sort.
            (
                doc! {"a": 5},
                doc! {"b": -1},
                "FETCH(a_1_b_-1_c_1 a: [5, 5], b: [MaxKey, MinKey], c: [MinKey, MaxKey])",
            ),
            (
                doc! {"a": 5},
                doc! {"b": 1},
                "FETCH(<a_1_b_-1_c_1 a: [5, 5], b: [MinKey, MaxKey], c: [MaxKey, MinKey])",
            ),
            (
                doc! {"a": 5, "b": 1},
                doc! {"b": 1, "c": 1},
                "FETCH(a_1_b_-1_c_1 a: [5, 5], b: [1, 1], c: [MinKey, MaxKey])",
            ),
            (doc! {"a": 5}, doc! {"c": 1}, "SORT(FETCH(a_1 a: [5, 5]))"),
            // Sort alone.
            (doc! {}, doc! {"d": 1}, "FETCH(d_1 d: [MinKey, MaxKey])"),
            (doc! {}, doc! {"d": -1, "_id": -1}, "FETCH(<d_1 d: [MaxKey, MinKey])"),
            (doc! {}, doc! {"d": 1, "_id": -1}, "SORT(COLLSCAN)"),
            (doc! {}, doc! {"_id": -1, "d": 1}, "COLLSCAN"),
            (doc! {}, doc! {"x": 1}, "SORT(COLLSCAN)"),
            // The scans of the two values are merged.
            (
                doc! {"a": {"$in": [1, 2]}},
                doc! {"b": -1},
                "FETCH(SORT_MERGE(a_1_b_-1_c_1 a: [1, 1] [2, 2], b: [MaxKey, MinKey], c: [MinKey, MaxKey]))",
            ),
            (doc! {"a": 1}, doc! {"_id": 1}, "FETCH(a_1 a: [1, 1])"),
            (
                doc! {"$or": [{"a": 1}, {"d": {"$gt": 1}}]},
                none.clone(),
                "FETCH(OR(a_1 a: [1, 1] | d_1 d: (1, inf]))",
            ),
            (
                doc! {"$or": [{"a": 1}, {"d": 1}]},
                doc! {"_id": 1},
                "FETCH(SORT_MERGE(a_1 a: [1, 1] | d_1 d: [1, 1]))",
            ),
            (doc! {"$or": [{"a": 1}, {"x": 1}]}, none.clone(), "COLLSCAN?"),
            (doc! {"$or": [{"a": 1}, {"x": 1}], "d": 7}, none.clone(), "FETCH?(d_1 d: [7, 7])"),
        ],
    );
}

#[test]
fn arrays() {
    let none = doc! {};
    let documents = [doc! {"a": [1, 9], "b": [{"x": 1, "y": 2}]}];
    check(
        &[index(doc! {"a": 1}), index(doc! {"b.x": 1, "b.y": 1})],
        &documents,
        &[
            // Another element can be below 3 than is above 1.
            (doc! {"a": {"$gt": 1, "$lt": 3}}, none.clone(), "FETCH?(a_1 a: (1, inf])"),
            (doc! {"a": {"$elemMatch": {"$gt": 1, "$lt": 3}}}, none.clone(), "FETCH?(a_1 a: (1, 3))"),
            // A field with an empty name, not the element itself.
            (doc! {"a": {"$elemMatch": {"": 1}}}, none.clone(), "COLLSCAN?"),
            (doc! {"a": {"$ne": 5}}, none.clone(), "FETCH?(a_1 a: [MinKey, 5) (5, MaxKey])"),
            (doc! {"a": [1, 2]}, none.clone(), "FETCH?(a_1 a: [1, 1] [[1, 2], [1, 2]])"),
            (doc! {"a": []}, none.clone(), "FETCH?(a_1 a: [undefined, undefined] [[], []])"),
            (
                doc! {"b.x": 1, "b.y": 2},
                none.clone(),
                "FETCH?(b.x_1_b.y_1 b.x: [1, 1], b.y: [MinKey, MaxKey])",
            ),
            (
                doc! {"b": {"$elemMatch": {"x": 1, "y": {"$gt": 1, "$lt": 5}}}},
                none.clone(),
                "FETCH?(b.x_1_b.y_1 b.x: [1, 1], b.y: (1, 5))",
            ),
            (doc! {}, doc! {"a": 1}, "FETCH(a_1 a: [MinKey, MaxKey])"),
            (doc! {"a": {"$gt": 3}}, doc! {"a": 1}, "SORT(FETCH(a_1 a: (3, inf]))"),
        ],
    );
}

#[test]
fn comparisons_of_expressions() {
    let expressions = |expression: Bson| doc! {"$expr": expression};
    let cases = [
        (bson!({"$eq": ["$a", "$$five"]}), "FETCH?(a_1 a: [5, 5])"),
        (bson!({"$eq": [5, "$a"]}), "FETCH?(a_1 a: [5, 5])"),
        (bson!({"$eq": ["$_id", "$$five"]}), "IDHACK?"),
        // Values of all types are comparable, and a missing one is less than null.
        (bson!({"$gt": ["$a", "$$five"]}), "FETCH?(a_1 a: (5, MaxKey])"),
        (bson!({"$gt": ["$$five", "$a"]}), "FETCH?(a_1 a: [MinKey, 5))"),
        (bson!({"$lte": ["$a", Bson::MinKey]}), "FETCH?(a_1 a: [MinKey, MinKey])"),
        (bson!({"$eq": ["$a", null]}), "FETCH?(a_1 a: [null, null])"),
        (bson!({"$eq": ["$a", "$$missing"]}), "FETCH?(a_1 a: [undefined, undefined] [null, null])"),
        (
            bson!({"$and": [{"$gte": ["$a", 1]}, {"$and": [{"$lt": ["$a", 3]}, "$b"]}]}),
            "FETCH?(a_1 a: [1, 3))",
        ),
        (bson!({"$and": [{"$eq": ["$a", 1]}, {"$eq": ["$a", 2]}]}), "EOF"),
        // Conditions that aren't required, or that an index can't support.
        (bson!({"$or": [{"$eq": ["$a", 1]}, "$b"]}), "COLLSCAN?"),
        (bson!({"$not": {"$eq": ["$a", 1]}}), "COLLSCAN?"),
        (bson!({"$ne": ["$a", 1]}), "COLLSCAN?"),
        (bson!({"$eq": ["$a", "$b"]}), "COLLSCAN?"),
        (bson!({"$eq": ["$c.0", 1]}), "COLLSCAN?"),
        (bson!({"$eq": ["$many", 1]}), "COLLSCAN?"),
        (bson!({"$eq": ["$few", 1]}), "FETCH?(few_1 few: [1, 1])"),
        (bson!({"$lt": ["$few", 1]}), "COLLSCAN?"),
        (bson!({"$eq": ["$part", 1]}), "COLLSCAN?"),
    ];
    let cases = cases.map(|(expression, expected)| (expressions(expression), doc! {}, expected));
    let specs = [
        index(doc! {"a": 1}),
        index(doc! {"c.0": 1}),
        index(doc! {"many": 1}),
        doc! {"key": {"few": 1}, "sparse": true},
        doc! {"key": {"part": 1}, "partialFilterExpression": {"part": {"$exists": true}}},
        doc! {"key": {"deep.b": 1}, "sparse": true},
    ];
    check(&specs, &[doc! {"many": [1, 2]}], &cases);
    // For an expression, `deep.b` is an empty array, which is above 1; the index lacks the document.
    let deep = expressions(bson!({"$gte": ["$deep.b", 1]}));
    check(&specs, &[doc! {"deep": [{"x": 1}]}], &[(deep, doc! {"deep.b": 1}, "SORT(COLLSCAN?)")]);
    let mut many = vec![bson!({"$gte": ["$b", 1]}); 100];
    many.push(bson!({"$eq": ["$a", 1]}));
    let negated = doc! {"$nor": [{"$expr": {"$eq": ["$a", 1]}}]};
    let beside = doc! {"a": {"$gt": 1}, "$expr": {"$lt": ["$a", 3]}};
    let branch = doc! {"$or": [{"$expr": {"$eq": ["$a", 1]}}, {"a": 2}]};
    check(
        &specs,
        &[],
        &[
            (expressions(bson!({"$and": many})), doc! {}, "COLLSCAN?"),
            (negated, doc! {}, "COLLSCAN?"),
            (beside, doc! {}, "FETCH?(a_1 a: (1, 3))"),
            (branch, doc! {}, "FETCH?(OR(a_1 a: [1, 1] | a_1 a: [2, 2]))"),
        ],
    );
}

#[test]
fn indexes_that_lack_documents() {
    let none = doc! {};
    check(
        &[
            doc! {"key": {"s": 1}, "sparse": true},
            doc! {"key": {"p": 1}, "partialFilterExpression": {"q": {"$gt": 5}}},
            doc! {"key": {"u": 1}, "partialFilterExpression": {"u": {"$type": "string"}}, "unique": true},
            doc! {"key": {"h": "hashed"}},
            doc! {"key": {"i": 1}, "hidden": true},
        ],
        &[],
        &[
            (doc! {"s": 1}, none.clone(), "FETCH(s_1 s: [1, 1])"),
            (doc! {"s": {"$exists": true}}, doc! {"s": 1}, "FETCH?(s_1 s: [MinKey, MaxKey])"),
            (doc! {"s": Bson::Null}, none.clone(), "COLLSCAN?"),
            (doc! {"s": {"$ne": 1}}, none.clone(), "COLLSCAN?"),
            (doc! {}, doc! {"s": 1}, "SORT(COLLSCAN)"),
            (doc! {"p": 1}, none.clone(), "COLLSCAN?"),
            (doc! {"p": 1, "q": 5}, none.clone(), "COLLSCAN?"),
            (doc! {"p": 1, "q": 7}, none.clone(), "FETCH?(p_1 p: [1, 1])"),
            (doc! {"p": 1, "q": {"$gt": 5}}, none.clone(), "FETCH(p_1 p: [1, 1])"),
            (doc! {"p": 1, "$or": [{"q": 7}, {"q": {"$gte": 9}}]}, none.clone(), "FETCH?(p_1 p: [1, 1])"),
            (doc! {"u": "x"}, none.clone(), "COLLSCAN?"),
            (doc! {"u": 1}, none.clone(), "COLLSCAN?"),
            (doc! {"h": 7}, none.clone(), "FETCH?(h_hashed h: [7, 7])"),
            (doc! {"h": {"$gt": 7}}, none.clone(), "COLLSCAN?"),
            (doc! {}, doc! {"h": 1}, "SORT(COLLSCAN)"),
            (doc! {"i": 7}, none.clone(), "COLLSCAN?"),
        ],
    );
}

#[test]
fn a_partial_index_of_strings_hides_no_symbol() {
    // Returns whether the plan reads the index, and the number of matches.
    let run = |partial: &Document, condition: &Bson, rules| {
        let spec = doc! {"key": {"u": 1}, "partialFilterExpression": {"u": partial}};
        let documents = [doc! {"u": "x"}, doc! {"u": Bson::Symbol("x".into())}, doc! {"u": 1}];
        let store = store(&[spec], &documents);
        let candidates = store.candidates();
        let variables = Variables::default().with_rules(rules).into();
        let filter = Filter::parse_with(&doc! {"u": condition}, variables).unwrap();
        let plan = plan(&PlanRequest::new(&filter, 10_000), &candidates).unwrap();
        let found = plan.matches(&store, &filter, &candidates).map(Result::unwrap).count();
        (store.entries_read.get() > 0, found)
    };
    let strings = doc! {"$type": "string"};
    let or_numbers = doc! {"$type": ["string", "number"]};
    for (partial, condition, expected) in [
        (&strings, bson!("x"), (false, 2)),
        (&strings, bson!({"$in": ["x", "y"]}), (false, 2)),
        (&strings, bson!({"$gt": "a"}), (false, 2)),
        (&strings, bson!({"$type": "symbol"}), (false, 1)),
        (&strings, bson!({"$type": "string"}), (true, 1)),
        (&strings, bson!({"$eq": "x", "$type": "string"}), (true, 1)),
        (&or_numbers, bson!(1), (true, 1)),
        (&or_numbers, bson!({"$in": [1, "x"]}), (false, 3)),
        (&doc! {"$type": ["string", "symbol"]}, bson!("x"), (true, 2)),
        (&doc! {"$gte": ""}, bson!("x"), (true, 2)),
    ] {
        assert_eq!(run(partial, &condition, Rules::default()), expected, "{condition} with {partial}");
    }
    assert_eq!(run(&strings, &bson!("x"), Rules::Feature12), (true, 1), "a command in an earlier log");
}

#[test]
fn hints_and_projections() {
    let store = store(
        &[
            index(doc! {"a": 1, "b": 1}),
            index(doc! {"c": 1}),
            doc! {"key": {"d": 1}, "hidden": true},
            index(doc! {"e": 1}),
            doc! {"key": {"e": 1}, "sparse": true, "name": "other e"},
        ],
        &[],
    );
    let candidates = store.candidates();
    let planned = |query: &Document, hint: Option<Bson>, needed: Option<&[&str]>| {
        let filter = Filter::parse(query).unwrap();
        let hint = hint.and_then(|hint| Hint::parse(&hint).unwrap());
        let paths: Option<Vec<String>> =
            needed.map(|paths| paths.iter().map(|path| path.to_string()).collect());
        let projection = paths.iter().flatten().map(|path| (path.clone(), Bson::Int32(1))).collect();
        let request = PlanRequest {
            hint: hint.as_ref(),
            needed: paths.as_deref(),
            ..PlanRequest::new(&filter, 10_000)
        };
        plan(&request, &candidates)
            .map(|plan: Plan| outline(&plan.explain(&request, &candidates, query, &projection)))
    };
    for (query, hint, expected) in [
        (doc! {"a": 1}, "c_1".into(), "FETCH?(c_1 c: [MinKey, MaxKey])"),
        (doc! {"a": 1}, bson!({"c": 1}), "FETCH?(c_1 c: [MinKey, MaxKey])"),
        (doc! {"a": 1}, bson!({"$natural": -1}), "COLLSCAN?"),
        (doc! {"a": 1}, bson!({"_id": 1}), "COLLSCAN?"),
        (doc! {"c": 1}, bson!({}), "FETCH(c_1 c: [1, 1])"),
    ] {
        assert_eq!(planned(&query, Some(hint), None).unwrap(), expected, "{query}");
    }
    for (hint, expected) in [
        (Bson::from("x"), ErrorCode::BadValue.number()),
        ("d_1".into(), ErrorCode::BadValue.number()),
        (bson!({"a": 1}), ErrorCode::BadValue.number()),
        (bson!({"a": 1, "b": -1}), ErrorCode::BadValue.number()),
        (bson!({"b": 1, "a": 1}), ErrorCode::BadValue.number()),
        (bson!({"e": 1}), ErrorCode::IndexNotFound.number()),
    ] {
        assert_eq!(planned(&doc! {}, Some(hint.clone()), None).unwrap_err().code, expected, "{hint}");
    }
    for (hint, expected) in [
        (Bson::Int32(1), ErrorCode::FailedToParse.number()),
        (bson!({"$natural": 2}), ErrorCode::BadValue.number()),
        (bson!({"$natural": 1, "a": 1}), ErrorCode::BadValue.number()),
    ] {
        assert_eq!(Hint::parse(&hint).unwrap_err().code, expected, "{hint}");
    }
    assert!(Hint::parse(&bson!({"$natural": -1})).unwrap() == Some(Hint::Natural(Direction::Backward)));

    for (query, needed, expected) in [
        (doc! {"a": 1}, &["_id", "b"][..], "PROJECTION_COVERED(a_1_b_1 a: [1, 1], b: [MinKey, MaxKey])"),
        (
            doc! {"a": {"$gt": 1}, "b": 2},
            &["a"],
            "PROJECTION_COVERED(a_1_b_1? a: (1, inf], b: [MinKey, MaxKey])",
        ),
        (doc! {"a": 1}, &["c"], "PROJECTION_SIMPLE(FETCH(a_1_b_1 a: [1, 1], b: [MinKey, MaxKey]))"),
        (doc! {"a": 1, "c": 5}, &["a"], "PROJECTION_SIMPLE(FETCH?(a_1_b_1 a: [1, 1], b: [MinKey, MaxKey]))"),
        (doc! {"a": 1}, &[], "a_1_b_1 a: [1, 1], b: [MinKey, MaxKey]"),
    ] {
        assert_eq!(planned(&query, None, Some(needed)).unwrap(), expected, "{query} {needed:?}");
    }
}

#[test]
fn keys_are_counted_where_guesses_are_alike() {
    let documents: Vec<Document> =
        (0..500).map(|number| doc! {"status": "new", "user": number, "x": number % 100}).collect();
    let store =
        store(&[index(doc! {"status": 1}), index(doc! {"x": 1}), index(doc! {"user": 1})], &documents);
    let candidates = store.candidates();
    let query = doc! {"status": "new", "x": 7, "user": 7};
    let filter = Filter::parse(&query).unwrap();
    let count = |source, range: &_, limit| store.count(source, range, limit);
    for (counts, expected) in [(false, "status_1"), (true, "user_1")] {
        let mut request = PlanRequest::new(&filter, 500);
        request.count_keys = if counts { Some(&count) } else { None };
        let plan = plan(&request, &candidates).unwrap();
        let explained = outline(&plan.explain(&request, &candidates, &query, &doc! {}));
        assert!(explained.contains(expected), "{explained}");
    }
}
