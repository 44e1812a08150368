//! Shared by the benchmarks of this crate and of `storage`: the measurement, and documents.
#![allow(dead_code)] // each benchmark uses a part

use std::time::Duration;

use bson::{Bson, DateTime, Document, doc, oid::ObjectId};
use criterion::Criterion;

/// Document sizes in bytes: small, typical, large.
pub const SIZES: [usize; 3] = [100, 1 << 10, 16 << 10];

/// Short runs: there are many functions, and relevant changes are larger than the noise.
pub fn criterion() -> Criterion {
    Criterion::default()
        .without_plots()
        .sample_size(30)
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2))
}

/// A document of exactly `size` bytes, at least 100: an ObjectId, a few scalars, and from 512 bytes nested documents
/// and arrays, with about half of the bytes in an array of small documents and the rest in a string. `number`
/// determines the values and the ascending `_id`.
pub fn document(number: u32, size: usize) -> Document {
    let mut document = doc! {
        "_id": id(number),
        "name": format!("user {number:08}"),
        "count": (number % 1000) as i32,
        "active": number.is_multiple_of(2),
    };
    if size >= 512 {
        document.extend(doc! {
            "created": DateTime::from_millis(1_700_000_000_000 + i64::from(number)),
            "score": f64::from(number) / 7.0,
            "address": {"street": format!("{number} Main Street"), "city": "Freiburg", "zip": "79098"},
            "tags": ["red", "green", "blue", "black"],
        });
        let mut items: Vec<Bson> = Vec::new();
        // Each is about this long, including the overhead in the array.
        for item in 0..(size / 2 / 60) as i32 {
            items.push(
                doc! {"sku": format!("sku-{item:06}"), "quantity": item % 10, "price": f64::from(item)}
                    .into(),
            );
        }
        document.insert("items", items);
    }
    document.insert("text", "");
    let missing = size.checked_sub(document.to_vec().expect("it can be encoded").len());
    document.insert("text", text(number, missing.expect("the size leaves room for the text")));
    document
}

/// The `_id` of [`document`].
pub fn id(number: u32) -> ObjectId {
    let mut bytes = [7; 12];
    bytes[8..].copy_from_slice(&number.to_be_bytes());
    ObjectId::from_bytes(bytes)
}

/// Letters that differ between documents and compress about like words. Deterministic, so that runs are comparable.
fn text(number: u32, length: usize) -> String {
    let mut state = number;
    std::iter::repeat_with(|| {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        b"  eeettaaooiinnsshhrrdlu"[(state >> 24) as usize % 24] as char
    })
    .take(length)
    .collect()
}
