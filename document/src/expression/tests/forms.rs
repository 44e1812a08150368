use super::*;

#[test]
fn conditions() {
    check([
        (bson!({"$and": []}), bson!(true)),
        (bson!({"$and": [1, "x", [], {}]}), bson!(true)),
        (bson!({"$and": ["$yes", "$none"]}), bson!(false)),
        (bson!({"$and": "$int"}), bson!(true)),
        (bson!({"$or": []}), bson!(false)),
        (bson!({"$or": [null, 0, "$none", "$no"]}), bson!(false)),
        (bson!({"$or": [0.0, dec("0.0"), 1]}), bson!(true)),
        (bson!({"$not": ["$yes"]}), bson!(false)),
        (bson!({"$not": "$none"}), bson!(true)),
        (bson!({"$cond": ["$yes", "$int", "$text"]}), bson!(7)),
        (bson!({"$cond": {"if": "$no", "then": 1, "else": "$none"}}), Bson::Undefined),
        (bson!({"$ifNull": ["$none", "$null", "$int"]}), bson!(7)),
        (bson!({"$ifNull": ["$none", "$null"]}), bson!(null)),
        (bson!({"$ifNull": ["$null", "$none"]}), Bson::Undefined),
        (bson!({"$ifNull": ["$no", 1]}), bson!(false)),
        (
            bson!({"$switch": {"branches": [
                {"case": {"$gt": ["$int", 10]}, "then": "many"}, {"case": "$yes", "then": "$text"},
            ], "default": 0}}),
            bson!("x"),
        ),
        (bson!({"$switch": {"branches": [{"case": "$no", "then": 1}], "default": "$none"}}), Bson::Undefined),
    ]);
    check_errors([
        (bson!({"$not": [1, 2]}), 16020),
        (bson!({"$cond": [1, 2]}), 16020),
        (bson!({"$cond": {"then": 1, "else": 1}}), 17080),
        (bson!({"$cond": {"if": 1, "else": 1}}), 17081),
        (bson!({"$cond": {"if": 1, "then": 1}}), 17082),
        (bson!({"$cond": {"if": 1, "then": 1, "els": 1}}), 17083),
        (bson!({"$ifNull": ["$int"]}), 1_257_300),
        (bson!({"$ifNull": "$int"}), 1_257_300),
        (bson!({"$switch": 1}), 40060),
        (bson!({"$switch": {"branches": 1}}), 40061),
        (bson!({"$switch": {"branches": [1]}}), 40062),
        (bson!({"$switch": {"branches": [{"cas": 1}]}}), 40063),
        (bson!({"$switch": {"branches": [{"then": 1}]}}), 40064),
        (bson!({"$switch": {"branches": [{"case": 1}]}}), 40065),
        (bson!({"$switch": {"branches": [{"case": "$no", "then": 1}]}}), 40066),
        (bson!({"$switch": {"other": 1}}), 40067),
        (bson!({"$switch": {"branches": []}}), 40068),
        (bson!({"$switch": {}}), 40068),
    ]);
}

#[test]
fn bound_variables() {
    let sum = |a: &str, b: &str| bson!({"$add": [a, b]});
    check([
        (bson!({"$let": {"vars": {"a": "$int", "b": 2}, "in": sum("$$a", "$$b")}}), bson!(9)),
        // The variables don't see each other; an inner one hides the outer one, and other outer ones stay visible.
        (
            bson!({"$let": {"vars": {"a": 1, "c": 5}, "in":
                {"$let": {"vars": {"a": 2, "b": "$$a"}, "in": ["$$a", "$$b", "$$c"]}}}}),
            bson!([2, 1, 5]),
        ),
        (bson!({"$let": {"vars": {"a": "$none"}, "in": {"$type": "$$a"}}}), bson!("missing")),
        (bson!({"$let": {"vars": {"v": 1}, "in": "$$v"}}), bson!(1)),
        // Paths start at $$CURRENT, which can be another document; $$ROOT doesn't change.
        (
            bson!({"$let": {"vars": {"CURRENT": "$object"}, "in": ["$x", "$int", "$$ROOT.int", "$$CURRENT.x"]}}),
            bson!([1, null, 7, 1]),
        ),
        (bson!({"$map": {"input": "$docs", "as": "CURRENT", "in": "$n"}}), bson!([1, null, 2, null, [3]])),
        (bson!({"$map": {"input": "$array", "in": {"$multiply": ["$$this", "$int"]}}}), bson!([21, 7, 14])),
        (
            bson!({"$map": {"input": [1, 2], "as": "a", "in":
                {"$map": {"input": [10, 20], "in": sum("$$a", "$$this")}}}}),
            bson!([[11, 21], [12, 22]]),
        ),
        (bson!({"$map": {"input": "$none", "in": 1}}), bson!(null)),
        (bson!({"$filter": {"input": "$array", "cond": {"$gte": ["$$this", 2]}}}), bson!([3, 2])),
        (
            bson!({"$filter": {"input": "$array", "as": "e", "cond": {"$gte": ["$$e", 1]}, "limit": 2}}),
            bson!([3, 1]),
        ),
        (bson!({"$filter": {"input": "$array", "cond": true, "limit": "$none"}}), bson!([3, 1, 2])),
        (
            bson!({"$filter": {"input": {"$range": [0, 9]}, "cond": {"$mod": ["$$this", 2]}}}),
            bson!([1, 3, 5, 7]),
        ),
        (bson!({"$filter": {"input": "$null", "cond": 1}}), bson!(null)),
        (
            bson!({"$reduce": {"input": "$array", "initialValue": [], "in": {"$concatArrays": [["$$this"], "$$value"]}}}),
            bson!([2, 1, 3]),
        ),
        (bson!({"$reduce": {"input": [], "initialValue": "$int", "in": 1}}), bson!(7)),
        (bson!({"$reduce": {"input": "$null", "initialValue": 1, "in": 1}}), bson!(null)),
        (bson!({"$reduce": {"input": [1], "initialValue": 1, "in": "$none"}}), Bson::Undefined),
    ]);
    check_errors([
        (bson!({"$let": 1}), 16874),
        (bson!({"$let": {"vars": {}, "in": 1, "x": 1}}), 16875),
        (bson!({"$let": {"in": 1}}), 16876),
        (bson!({"$let": {"vars": {}}}), 16877),
        (bson!({"$let": {"vars": 1, "in": 1}}), 10065),
        (bson!({"$let": {"vars": {"A": 1}, "in": 1}}), 9),
        (bson!({"$let": {"vars": {"a": 1, "b": "$$a"}, "in": 1}}), 17276),
        (bson!({"$map": 1}), 16878),
        (bson!({"$map": {"input": 1, "in": 1, "x": 1}}), 16879),
        (bson!({"$map": {"in": 1}}), 16880),
        (bson!({"$map": {"input": 1}}), 16882),
        (bson!({"$map": {"input": "$int", "in": 1}}), 16883),
        (bson!({"$map": {"input": [], "as": 1, "in": 1}}), 9),
        (bson!({"$map": {"input": "$array", "as": "e", "in": "$$this"}}), 17276),
        (bson!({"$filter": []}), 28646),
        (bson!({"$filter": {"x": 1}}), 28647),
        (bson!({"$filter": {"cond": 1}}), 28648),
        (bson!({"$filter": {"input": []}}), 28650),
        (bson!({"$filter": {"input": "$int", "cond": 1}}), 28651),
        (bson!({"$filter": {"input": [], "cond": 1, "limit": "x"}}), 327_391),
        (bson!({"$filter": {"input": [], "cond": 1, "limit": 0}}), 327_392),
        (bson!({"$reduce": 1}), 40075),
        (bson!({"$reduce": {"x": 1}}), 40076),
        (bson!({"$reduce": {"initialValue": 1, "in": 1}}), 40077),
        (bson!({"$reduce": {"input": 1, "in": 1}}), 40078),
        (bson!({"$reduce": {"input": 1, "initialValue": 1}}), 40079),
        (bson!({"$reduce": {"input": 1, "initialValue": 1, "in": 1}}), 40080),
    ]);
}

#[test]
fn sorting_and_zipping() {
    let docs = bson!([{"a": 2, "b": 1}, {"a": 1}, 5, {"a": 2, "b": 0}]);
    check([
        (bson!({"$sortArray": {"input": "$array", "sortBy": 1}}), bson!([1, 2, 3])),
        (
            bson!({"$sortArray": {"input": ["x", null, 1.5, "$int", []], "sortBy": -1}}),
            bson!([[], "x", 7, 1.5, null]),
        ),
        (
            bson!({"$sortArray": {"input": {"$literal": docs}, "sortBy": {"a": 1, "b": -1}}}),
            bson!([5, {"a": 1}, {"a": 2, "b": 1}, {"a": 2, "b": 0}]),
        ),
        // An array in a field counts as a whole, and paths enter arrays only by index.
        (
            bson!({"$sortArray": {"input": {"$literal": [{"a": [1, 9]}, {"a": [3]}, {"a": [2, 2]}]}, "sortBy": {"a": -1}}}),
            bson!([{"a": [3]}, {"a": [2, 2]}, {"a": [1, 9]}]),
        ),
        (
            bson!({"$sortArray": {"input": {"$literal": [{"a": 2}, {"a": [0]}, {"a": []}]}, "sortBy": {"a": 1}}}),
            bson!([{"a": 2}, {"a": []}, {"a": [0]}]),
        ),
        (
            bson!({"$sortArray": {"input": {"$literal": [{"a": {"0": 1}}, {"a": [9]}]}, "sortBy": {"a.0": 1}}}),
            bson!([{"a": {"0": 1}}, {"a": [9]}]),
        ),
        (
            bson!({"$sortArray": {"input": {"$literal": [{"a": {"b": 1}}, {"a": [{"b": 2}]}]}, "sortBy": {"a.b": 1}}}),
            bson!([{"a": [{"b": 2}]}, {"a": {"b": 1}}]),
        ),
        (
            bson!({"$sortArray": {"input": {"$literal": [{"0": 0}, [9], [-9]]}, "sortBy": {"0": -1}}}),
            bson!([{"0": 0}, [9], [-9]]),
        ),
        (bson!({"$sortArray": {"input": "$none", "sortBy": 1}}), bson!(null)),
        (bson!({"$zip": {"inputs": ["$array", ["a", "b"]]}}), bson!([[3, "a"], [1, "b"]])),
        (
            bson!({"$zip": {"inputs": [[1], ["a", "b"]], "useLongestLength": true}}),
            bson!([[1, "a"], [null, "b"]]),
        ),
        (
            bson!({"$zip": {"inputs": [[1], [], [1, 2]], "useLongestLength": true, "defaults": ["x", "$int", 0]}}),
            bson!([[1, 7, 1], ["x", 7, 2]]),
        ),
        (bson!({"$zip": {"inputs": [[1], "$null"]}}), bson!(null)),
    ]);
    check_errors([
        (bson!({"$sortArray": 1}), 2_942_500),
        (bson!({"$sortArray": {"x": 1}}), 2_942_501),
        (bson!({"$sortArray": {"sortBy": 1}}), 2_942_502),
        (bson!({"$sortArray": {"input": 1}}), 2_942_503),
        (bson!({"$sortArray": {"input": 1, "sortBy": 1}}), 2_942_504),
        (bson!({"$sortArray": {"input": 1, "sortBy": {}}}), 2_942_505),
        (bson!({"$sortArray": {"input": 1, "sortBy": {"a": 2}}}), 2_942_505),
        (bson!({"$sortArray": {"input": 1, "sortBy": 2}}), 2_942_506),
        (bson!({"$sortArray": {"input": 1, "sortBy": "a"}}), 2_942_507),
        (bson!({"$zip": 1}), 34460),
        (bson!({"$zip": {"inputs": 1}}), 34461),
        (bson!({"$zip": {"inputs": [[]], "defaults": 1}}), 34462),
        (bson!({"$zip": {"inputs": [[]], "useLongestLength": 1}}), 34463),
        (bson!({"$zip": {"x": 1}}), 34464),
        (bson!({"$zip": {"inputs": []}}), 34465),
        (bson!({"$zip": {"inputs": [[]], "defaults": [1]}}), 34466),
        (bson!({"$zip": {"inputs": [[]], "defaults": [1, 2], "useLongestLength": true}}), 34467),
        (bson!({"$zip": {"inputs": [1]}}), 34468),
    ]);
}
