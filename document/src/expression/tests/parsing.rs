use super::*;

#[test]
fn paths_variables_and_literals() {
    check([
        (bson!("$int"), bson!(7)),
        (bson!("$object.x"), bson!(1)),
        (bson!("$int.x"), Bson::Undefined),
        // An array directly within the array is skipped, and digits are a field name.
        (bson!("$docs.n"), bson!([1, 2])),
        (bson!("$docs.0"), bson!([])),
        (bson!("$none"), Bson::Undefined),
        (bson!("$$v.w"), bson!(3)),
        (bson!("$$ROOT.int"), bson!(7)),
        (bson!("$$CURRENT.int"), bson!(7)),
        (bson!("$$NOW"), date(7)),
        (bson!("$$NOW.x"), Bson::Undefined),
        (bson!("$$REMOVE"), Bson::Undefined),
        (bson!({"$literal": "$a"}), bson!("$a")),
        (bson!({"$const": {"$add": [1]}}), bson!({"$add": [1]})),
        (bson!({"x": "$int", "y": "$none", "z": {"v": "$$v.w"}}), bson!({"x": 7, "z": {"v": 3}})),
        (bson!(["$int", "$none", [1, "$int"]]), bson!([7, null, [1, 7]])),
        (bson!({}), bson!({})),
        (bson!(""), bson!("")),
    ]);
    assert_eq!(evaluate(&bson!("$$ROOT")), Ok(Bson::Document(document())));
}

#[test]
fn refused_when_read() {
    check_errors([
        (bson!({"$unheard": 1}), 168),
        (bson!({"$add": [], "$sum": []}), 15983),
        (bson!({"$abs": [1, 2]}), 16020),
        (bson!({"$abs": []}), 16020),
        (bson!({"$slice": [1]}), 28667),
        (bson!({"a": 1, "$add": []}), 16410),
        (bson!({"a.b": 1}), 16412),
        (bson!({"": 1}), 15998),
        (bson!("$"), 16872),
        (bson!("$a."), 40353),
        (bson!("$a..b"), 15998),
        (bson!("$a.$b"), 16410),
        (bson!("$a\0b"), 16411),
        (bson!("$$"), 9),
        (bson!("$$1"), 9),
        (bson!("$$a-b"), 9),
        (bson!("$$other"), 17276),
        (bson!({"$not": {"$ne": ["$$other", 1]}}), 17276),
    ]);
    let mut deep = bson!(1);
    for _ in 0..=crate::MAX_NESTING {
        deep = bson!([deep]);
    }
    check_errors([(deep, 15)]);
}

/// Constants are computed during parsing; one that fails is an error only if it is needed.
#[test]
fn constants_fail_when_they_are_evaluated() {
    let broken = bson!({"$divide": [1, 0]});
    check([
        (bson!({"$cond": ["$yes", 1, broken.clone()]}), bson!(1)),
        (bson!({"$or": [true, broken.clone()]}), bson!(true)),
        (bson!({"$add": [{"$multiply": [2, 3]}, "$int"]}), bson!(13)),
    ]);
    check_errors([(bson!({"$cond": ["$no", 1, broken]}), 2)]);
    let folded =
        Expression::parse(&bson!([{"$add": [1, 2]}, {"a": {"$size": [[1]]}}]), &variables()).unwrap();
    assert!(matches!(folded.root, Node::Constant(Some(value)) if value == bson!([3, {"a": 1}])));
}

#[test]
fn names_of_variables() {
    for name in ["", "A", "_a", "1", "a-b", "a.b"] {
        assert_eq!(Variables::check_name(name).map_err(|error| error.code), Err(9), "{name}");
    }
    for name in ["a", "aB_9", "é", "a\u{1F600}", "CURRENT"] {
        assert!(Variables::check_name(name).is_ok(), "{name}");
    }
}

/// The `let` of a command is evaluated before any document is read.
#[test]
fn definitions_of_a_command() {
    let define = |definitions: Document| variables().define(&definitions).map_err(|error| error.code);
    let defined = define(doc! {"a": {"$add": ["$$v.w", 1]}, "b": ["$$a", {"$literal": "$x"}]}).unwrap();
    assert_eq!(defined.get("b"), Some(&bson!([4, "$x"])));
    let bound = bson!({"$let": {"vars": {"CURRENT": {"x": 5}}, "in": "$x"}});
    assert_eq!(define(doc! {"a": bound}).unwrap().get("a"), Some(&bson!(5)));
    for (definitions, code) in [
        (doc! {"a": "$x"}, 4_890_500),
        (doc! {"a": {"$cond": [true, 1, "$$ROOT"]}}, 4_890_500),
        (doc! {"a": {"$getField": "x"}}, 4_890_500),
        (doc! {"A": 1}, 9),
        (doc! {"a": "$$b", "b": 1}, 17276),
    ] {
        assert_eq!(define(definitions.clone()), Err(code), "{definitions}");
    }
}
