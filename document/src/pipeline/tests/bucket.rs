//! `$bucket` and `$bucketAuto`.

use bson::{Bson, bson};

use super::{check, refused, run};

#[test]
fn bucket() {
    let rows = || bson!([{"a": 5}, {"a": 0}, {"a": 10}, {"a": 9.5}, {"a": 12}, {}]);
    check([
        (
            bson!([{"$bucket": {"groupBy": "$a", "boundaries": [0, 10, 20], "default": "rest"}}]),
            rows(),
            Ok(bson!([{"_id": 0, "count": 3}, {"_id": 10, "count": 2}, {"_id": "rest", "count": 1}])),
        ),
        (
            bson!([{"$bucket": {
                "groupBy": "$a", "boundaries": [0, 6], "default": -1, "output": {"all": {"$push": "$a"}}
            }}]),
            rows(),
            Ok(bson!([{"_id": -1, "all": [10, 9.5, 12]}, {"_id": 0, "all": [5, 0]}])),
        ),
        (bson!([{"$bucket": {"groupBy": "$a", "boundaries": [0, 10]}}]), rows(), Err(40066)),
    ]);
    let with = |name: &str, value: Bson| {
        let mut fields = bson::doc! {"groupBy": "$a", "boundaries": [0, 10]};
        fields.insert(name, value);
        bson!({"$bucket": fields})
    };
    refused([
        (bson!({"$bucket": 1}), 40201),
        (with("groupBy", bson!("a")), 40202),
        (with("groupBy", bson!({"a": 1})), 40202),
        (with("boundaries", bson!(1)), 40200),
        (with("boundaries", bson!([1, "$a"])), 40191),
        (with("boundaries", bson!([1])), 40192),
        (with("boundaries", bson!([1, "a"])), 40193),
        (with("boundaries", bson!([2, 1])), 40194),
        (with("boundaries", bson!([1, 1.0])), 40194),
        (with("default", bson!("$a")), 40195),
        (with("default", bson!(5)), 40199),
        (with("output", bson!(1)), 40196),
        (with("other", bson!(1)), 40197),
        (bson!({"$bucket": {"groupBy": "$a"}}), 40198),
    ]);
}

/// The buckets as minimum, maximum and count.
fn buckets(values: &[i32], count: i32, granularity: Option<&str>) -> Vec<(Bson, Bson, i32)> {
    let rows: Bson = values.iter().map(|value| bson!({"x": *value})).collect();
    let mut stage = bson::doc! {"groupBy": "$x", "buckets": count};
    if let Some(granularity) = granularity {
        stage.insert("granularity", granularity);
    }
    let rows = run(&bson!([{"$bucketAuto": stage}]), &rows).unwrap();
    let rows = rows.as_array().unwrap().iter().map(|row| row.as_document().unwrap().clone());
    rows.map(|row| {
        let id = row.get_document("_id").unwrap();
        (id.get("min").unwrap().clone(), id.get("max").unwrap().clone(), row.get_i32("count").unwrap())
    })
    .collect()
}

#[test]
fn bucket_auto() {
    type Buckets = &'static [(i32, i32, i32)];
    let cases: [(&[i32], i32, Buckets); 9] = [
        (&[], 1, &[]),
        (&[4, 1, 3, 2], 1, &[(1, 4, 4)]),
        (&[1], 1, &[(1, 1, 1)]),
        (&[1, 1, 1, 2, 1], 2, &[(1, 2, 4), (2, 2, 1)]),
        (&[5, 0, 2, 3, 5, 1, 5, 4, 5], 2, &[(0, 5, 5), (5, 5, 4)]),
        (&[2, 4, 1, 7, 0, 5, 3, 6], 3, &[(0, 3, 3), (3, 6, 3), (6, 7, 2)]),
        // Values equal to the last one of a bucket stay in it.
        (&[2, 0, 2, 2, 1, 2, 2], 3, &[(0, 2, 2), (2, 2, 5)]),
        (&[2, 2, 0, 2, 2, 2, 1, 2], 3, &[(0, 2, 8)]),
        (&[0, 1, 2], 10, &[(0, 1, 1), (1, 2, 1), (2, 2, 1)]),
    ];
    for (values, count, expected) in cases {
        let expected: Vec<_> = expected
            .iter()
            .map(|(least, greatest, count)| ((*least).into(), (*greatest).into(), *count))
            .collect();
        assert_eq!(buckets(values, count, None), expected, "{values:?} in {count}");
    }
    assert_eq!(
        buckets(&[24, 15, 30, 50, 0], 2, Some("R5")),
        [(bson!(0), bson!(25.0), 3), (bson!(25.0), bson!(63.0), 2)]
    );
    // A bucket of zeros ends before the next one starts.
    assert_eq!(
        buckets(&[0, 5, 0, 7], 2, Some("R5")),
        [(bson!(0), bson!(4.0), 2), (bson!(4.0), bson!(10.0), 2)]
    );
    check([
        (
            bson!([{"$bucketAuto": {"groupBy": "$x", "buckets": 1, "output": {}}}]),
            bson!([{"x": 1}]),
            Ok(bson!([{"_id": {"min": 1, "max": 1}, "count": 1}])),
        ),
        (
            bson!([{"$bucketAuto": {"groupBy": "$x", "buckets": 2, "output": {"avg": {"$avg": "$x"}}}}]),
            bson!([{"x": 0}, {"x": 2}, {"x": 4}, {"x": 6}]),
            Ok(bson!([{"_id": {"min": 0, "max": 4}, "avg": 1.0}, {"_id": {"min": 4, "max": 6}, "avg": 5.0}])),
        ),
        (
            bson!([{"$bucketAuto": {"groupBy": "$x", "buckets": 1, "granularity": "R5"}}]),
            bson!([{"x": "a"}]),
            Err(40258),
        ),
        (
            bson!([{"$bucketAuto": {"groupBy": "$x", "buckets": 1, "granularity": "R5"}}]),
            bson!([{"x": -1}]),
            Err(40260),
        ),
    ]);
}

#[test]
fn wrong_automatic_buckets() {
    let with = |name: &str, value: Bson| {
        let mut fields = bson::doc! {"groupBy": "$x", "buckets": 1};
        fields.insert(name, value);
        bson!({"$bucketAuto": fields})
    };
    refused([
        (bson!({"$bucketAuto": [1]}), 40240),
        (with("groupBy", bson!({"x": "x"})), 40239),
        (with("buckets", bson!("x")), 40241),
        (with("buckets", bson!(1.5)), 40242),
        (with("buckets", bson!(1i64 << 31)), 40242),
        (with("buckets", bson!(0)), 40243),
        (with("output", bson!(1)), 40244),
        (with("field", bson!(1)), 40245),
        (with("granularity", bson!(1)), 40261),
        (with("granularity", bson!("R6")), 40257),
        (with("output", bson!({"a": {"$firstN": {"input": "$x", "n": "$y"}}})), 4544714),
        (bson!({"$bucketAuto": {"buckets": 1}}), 40246),
    ]);
}
