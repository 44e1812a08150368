use bson::{Binary, DateTime, doc};

use super::*;
use crate::Collation;

fn layout() -> BucketLayout {
    BucketLayout {
        time_field: "t".to_owned(),
        meta_field: "m".to_owned(),
        span_seconds: 3600,
        rounding_seconds: 60,
    }
}

fn at(seconds: i64) -> DateTime {
    DateTime::from_millis((1_767_225_600 + seconds) * 1000)
}

fn column(bytes: &[u8]) -> Binary {
    Binary { subtype: BinarySubtype::Column, bytes: bytes.to_vec() }
}

/// As MongoDB 8.3 wrote it. The recorded cases have more types.
fn bucket(values: &[u8]) -> Document {
    let times = column(b"\t\0\xe8\xab\xdav\x9b\x01\0\0\x80\r\xf4\x01\0|\xbb\0\0\0");
    doc! { "control": { "version": 3, "count": 3 }, "meta": 1, "data": { "v": column(values), "t": times } }
}

const VALUES: &[u8] = b"\x10\0\x01\0\0\0\x80\x8d\0\0\0\x0c\0\0\0\0";

#[test]
fn a_compressed_bucket_is_unpacked_and_a_damaged_one_refused() {
    let expected = [1, 5, 3].map(|value| doc! { "t": at(value.into()), "m": 1, "v": value });
    assert_eq!(layout().unpack(&bucket(VALUES)).unwrap(), expected);
    for place in 0..VALUES.len() {
        assert!(layout().unpack(&bucket(&VALUES[..place])).is_err());
        for byte in 0..=u8::MAX {
            let changed = [&VALUES[..place], &[byte], &VALUES[place + 1..]].concat();
            assert_eq!(layout().unpack(&bucket(&changed)).map_or(3, |rows| rows.len()), 3);
        }
    }
}

#[test]
fn repetitions_cannot_fill_the_memory() {
    let times =
        |words| [&b"\t\0\0\0\0\0\0\0\0\0"[..], &b"\x80\xff\0\0\0\0\0\0\0".repeat(words), &[0]].concat();
    let unpack = |words, meta| {
        layout()
            .unpack(&doc! { "control": {}, "meta": "m".repeat(meta), "data": { "t": column(&times(words)) } })
    };
    assert_eq!(unpack(1, 1).unwrap().len(), 1921);
    assert!(unpack(100_000, 1).is_err() && unpack(1, 1 << 20).is_err());
}

#[test]
fn another_series_type_or_hour_begins_a_bucket() {
    let measurements = [
        doc! { "t": at(61), "m": 1, "v": { "a": 2, "b": [1] } },
        doc! { "t": at(62), "m": 1, "v": { "a": 1.5, "b": [3, 4] } },
        doc! { "t": at(63), "m": 1, "v": { "a": "text" } },
        doc! { "t": at(3660), "m": 1 },
        doc! { "t": at(3660), "m": 1.0 },
    ];
    let mut packer = BucketPacker::new(layout(), Collation::default(), u64::MAX);
    let mut buckets: Vec<_> =
        measurements.iter().filter_map(|one| packer.add(one.clone()).unwrap()).collect();
    buckets.extend(packer.finish());
    let min = doc! { "t": at(60), "v": { "a": 1.5, "b": [1, 4] } };
    let max = doc! { "t": at(62), "v": { "a": 2, "b": [3, 4] } };
    assert_eq!(
        (buckets.len(), &buckets[0]["control"]),
        (4, &doc! { "version": 1, "min": min, "max": max }.into())
    );
    assert_eq!(
        buckets.iter().flat_map(|bucket| layout().unpack(bucket).unwrap()).collect::<Vec<_>>(),
        measurements
    );
}
