//! `$densify`.

use bson::{Bson, bson};

use super::{check, date, refused};

fn stage(more: bson::Document, range: Bson) -> Bson {
    let mut stage = bson::doc! {"field": "v", "range": range};
    stage.extend(more);
    bson!([{"$densify": stage}])
}

#[test]
fn numbers() {
    let full = || stage(bson::doc! {}, bson!({"step": 2, "bounds": "full"}));
    let each =
        |bounds: Bson| stage(bson::doc! {"partitionByFields": ["p"]}, bson!({"step": 2, "bounds": bounds}));
    check([
        (
            full(),
            bson!([{"v": 7, "x": 1}, {"v": 0}, {"v": 2}, {"v": 3}, {"y": 1}]),
            // Documents without a value pass unchanged, before all others.
            Ok(bson!([{"y": 1}, {"v": 0}, {"v": 2}, {"v": 3}, {"v": 4}, {"v": 6}, {"v": 7, "x": 1}])),
        ),
        (full(), bson!([]), Ok(bson!([]))),
        (
            stage(bson::doc! {}, bson!({"step": 2, "bounds": [2, 6]})),
            bson!([{"v": 0}, {"v": 4, "x": 1}, {"v": 9}]),
            Ok(bson!([{"v": 0}, {"v": 2}, {"v": 4, "x": 1}, {"v": 9}])),
        ),
        (
            stage(bson::doc! {}, bson!({"step": 1.5, "bounds": [0.0, 3.0]})),
            bson!([]),
            Ok(bson!([{"v": 0.0}, {"v": 1.5}])),
        ),
        (
            each(bson!("partition")),
            bson!([{"p": 1, "v": 1}, {"p": 0, "v": 0}, {"p": 0, "v": 4}, {"p": 1, "v": 4}]),
            Ok(bson!([
                {"p": 0, "v": 0}, {"p": 0, "v": 2}, {"p": 0, "v": 4}, {"p": 1, "v": 1}, {"p": 1, "v": 3}, {"p": 1, "v": 4}
            ])),
        ),
        (
            // Every partition gets the whole range, including its end.
            each(bson!("full")),
            bson!([{"p": 0, "v": 0}, {"v": 4}, {"p": 1, "v": 1}]),
            Ok(bson!([
                {"v": 0}, {"v": 2}, {"v": 4}, {"p": 0, "v": 0}, {"p": 0, "v": 2}, {"p": 0, "v": 4}, {"p": 1, "v": 0},
                {"p": 1, "v": 1}, {"p": 1, "v": 2}, {"p": 1, "v": 4}
            ])),
        ),
        (
            each(bson!([2, 5])),
            bson!([{"p": 0, "v": 0}, {"p": 1, "v": 10}]),
            Ok(bson!([
                {"p": 0, "v": 0}, {"p": 0, "v": 2}, {"p": 0, "v": 4}, {"p": 1, "v": 2}, {"p": 1, "v": 4}, {"p": 1, "v": 10}
            ])),
        ),
        (full(), bson!([{"v": "x"}]), Err(5733201)),
        (full(), bson!([{"v": 1}, {"v": date("2023-01-31T00:00:00")}]), Err(6053600)),
        (stage(bson::doc! {}, bson!({"step": 1e-3, "bounds": [0.0, 1000.0]})), bson!([]), Err(5897900)),
    ]);
}

#[test]
fn dates() {
    let months = |bounds: Bson| stage(bson::doc! {}, bson!({"step": 1, "unit": "month", "bounds": bounds}));
    check([
        (
            // A day truncated by a short month isn't restored.
            months(bson!("full")),
            bson!([{"v": date("2023-01-31T00:00:00")}, {"v": date("2023-04-30T00:00:00")}]),
            Ok(bson!([
                {"v": date("2023-01-31T00:00:00")}, {"v": date("2023-02-28T00:00:00")}, {"v": date("2023-03-28T00:00:00")},
                {"v": date("2023-04-28T00:00:00")}, {"v": date("2023-04-30T00:00:00")}
            ])),
        ),
        (months(bson!("full")), bson!([{"v": 1}]), Err(6053600)),
        (months(bson!("full")), bson!([{"v": "x"}]), Err(5733201)),
    ]);
}

#[test]
fn wrong_specifications() {
    let one = |more: bson::Document, range: Bson| {
        let Bson::Array(mut stages) = stage(more, range) else { unreachable!() };
        stages.remove(0)
    };
    let range = |range: Bson| one(bson::doc! {}, range);
    let early = date("2020-01-01T00:00:00");
    let late = date("2020-01-02T00:00:00");
    let by = |field: &str, partitions: Bson| {
        one(
            bson::doc! {"field": field, "partitionByFields": partitions},
            bson!({"step": 1, "bounds": "full"}),
        )
    };
    refused([
        (bson!({"$densify": 1}), 9),
        (bson!({"$densify": {"field": "a", "range": 1}}), 14),
        (range(bson!({"step": 1, "bounds": "all"})), 5946802),
        (range(bson!({"step": 1, "bounds": 1})), 5733404),
        (range(bson!({"step": 1, "bounds": ["a", "b"]})), 5946800),
        (range(bson!({"step": 1, "bounds": [early.clone(), late.clone()]})), 5733410),
        (range(bson!({"step": 1, "bounds": [early.clone(), true]})), 5733402),
        (range(bson!({"step": 1.0, "bounds": [0, 1]})), 5876900),
        (range(bson!({"step": 1})), 40414),
        (range(bson!({"bounds": "full"})), 40414),
        (bson!({"$densify": {"range": {"step": 1, "bounds": "full"}}}), 40414),
        (by("$a", bson!([])), 16410),
        (by("a", bson!("b")), 14),
        (by("a", bson!(["$b"])), 16410),
        (by("a", bson!(["a"])), 8993000),
        (by("a", bson!(["a.b"])), 8993000),
        (by("a.b", bson!(["a"])), 9554500),
        (range(bson!({"step": "x", "bounds": "full"})), 14),
        (range(bson!({"step": -1, "bounds": [0, 1]})), 5733401),
        (range(bson!({"step": 1, "bounds": [2, 1]})), 5733402),
        (range(bson!({"step": 1, "bounds": [0, 1, 2]})), 5733403),
        (range(bson!({"step": 1, "bounds": [1, early.clone()]})), 5733406),
        (range(bson!({"step": 1, "bounds": "partition"})), 5733408),
        (range(bson!({"step": 1, "unit": "day", "bounds": [1, 2]})), 5733409),
        (range(bson!({"step": 1.5, "unit": "day", "bounds": [early, late]})), 6586400),
    ]);
}
