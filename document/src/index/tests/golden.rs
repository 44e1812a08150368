//! The keys of [`INDEX_KEY_VERSION`]. If a new crate, compiler or processor fails here, stored entries could no longer be deleted.

use bson::{Bson, Document, bson, doc};

use crate::{INDEX_KEY_VERSION, IndexSpec};

/// The number of entries, and a checksum of all their bytes.
fn entries(key: Document, values: impl IntoIterator<Item = Bson>) -> (usize, u32) {
    let spec = IndexSpec::parse(&doc! {"key": key}).unwrap();
    let mut count = 0;
    let mut hasher = crc32fast::Hasher::new();
    for value in values {
        let entries = spec.entries(&doc! {"_id": 1, "v": value}).unwrap();
        for (place, key) in entries.keys.iter().enumerate() {
            hasher.update(&[key, &*entries.value_at(place), &entries.multikey.to_be_bytes()].concat());
        }
        count += entries.keys.len();
    }
    (count, hasher.finalize())
}

#[test]
fn keys_are_those_of_their_version() {
    let text =
        "The RUNNING dogs' Häuser und Straßen, les éléphants; canciones, İstanbul'da книгами taloissa huizen";
    let languages = "da de en es fi fr hu it nb nl pt ro ru sv tr none"
        .split(' ')
        .map(|language| bson!({"language": language, "text": text}));
    let characters =
        ('\0'..'\u{20000}').map(|character| bson!({"language": "none", "text": format!("a{character}b")}));
    let places =
        || (-18..=18).flat_map(|x| (-9..=9).map(move |y| (f64::from(x) * 10.0, f64::from(y) * 10.0)));
    let triangles = places().filter(|(x, y)| *x < 180.0 && y.abs() < 90.0).map(
        |(x, y)| bson!({"type": "Polygon", "coordinates": [[[x, y], [x + 7.3, y], [x, y + 0.1], [x, y]]]}),
    );
    let all = [
        entries(doc! {"$**": "text"}, languages),
        entries(doc! {"$**": "text"}, characters),
        entries(doc! {"v": "2dsphere"}, places().map(|(x, y)| bson!([x, y]))),
        entries(doc! {"v": "2dsphere"}, triangles),
        entries(doc! {"v": "2d"}, places().map(|(x, y)| bson!([x, y]))),
        entries(doc! {"$**": 1}, [bson!({"a": [1, {"b": null}, [2]], "c": [], "d": "x"})]),
    ];
    let golden = [
        (212, 1656572358),
        (132104, 3237997905),
        (703, 569885589),
        (2960, 1971978632),
        (703, 959021773),
        (7, 3907316841),
    ];
    assert_eq!((INDEX_KEY_VERSION, all), (2, golden));
}
