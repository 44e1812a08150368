//! Encoded values behave as the decoded ones.

use bson::{Bson, Document, doc};
use coffer_testkit::seeded;
use rand::RngExt;

use super::*;
use crate::{
    Collation, MAX_NESTING, Sort, Variables,
    compare::identical,
    decode::measure,
    testing::{random_document, random_value, widen},
    truth::is_true,
};

#[test]
fn values_keep_their_bytes_their_order_and_their_keys() {
    let mut random = seeded();
    let variables = Variables::default();
    let collations = [Collation::default(), Collation::parse(&doc! {"locale": "en", "strength": 1}).unwrap()];
    for round in 0..30_000 {
        let [a, b] = [round % 3, 2].map(|depth| random_value(&mut random, depth));
        // With an equal start.
        let [a, b] =
            if round % 2 == 0 { [a, b] } else { [&a, &b].map(|last| bson::bson!({"x": [&a], "y": last})) };
        let document = doc! {"a": &a, "a rather long name": &b};
        let bytes = document.to_vec().unwrap();
        assert_eq!(encoded(&document).unwrap(), bytes);
        let row = Row::new(&bytes, &variables);
        // Stored, and computed.
        for raw in [row.field(b"a rather long name").unwrap(), row.borrow(&b).unwrap()] {
            assert!(identical(&raw.decode().unwrap(), &b), "{b}");
            assert_eq!(raw.is_true(), is_true(&b), "{b}");
            let mut written = Vec::new();
            set_path(EMPTY, &["x".to_owned()], raw, &mut written).unwrap();
            assert_eq!(written, doc! {"x": &b}.to_vec().unwrap());
            for collation in &collations {
                assert_eq!(raw.key(collation), collation.key(&b), "{b}");
                assert_eq!(
                    row.field(b"a").unwrap().compare(raw, collation),
                    Ok(collation.compare(&a, &b)),
                    "{a} and {b}"
                );
            }
        }
        assert!(row.field(b"b").unwrap().is_missing());
    }
}

#[test]
fn sort_keys_are_those_of_the_decoded_document() {
    let mut random = seeded();
    let variables = Variables::default();
    for order in [doc! {"a": -1}, doc! {"b": 1, "a.b": -1, "a.c": 1}, doc! {"a.0": 1, "c": -1}] {
        let sort = Sort::parse(&order).unwrap();
        for _ in 0..3000 {
            let document = random_document(&mut random, 3);
            let mut key = vec![7];
            sort.write_key(&Row::new(&encoded(&document).unwrap(), &variables), Sort::key_with, &mut key)
                .unwrap();
            assert_eq!(key[1..], *sort.key(&document).as_bytes(), "{order} of {document}");
        }
    }
}

#[test]
fn a_name_is_lacking_only_if_no_bytes_spell_it() {
    let long = "n".repeat(40);
    let mut document = doc! {"first": "text", "prefix": {"inner": 1}, "last": 1};
    widen(&mut document);
    let bytes = encoded(&document).unwrap();
    let lack = |name: &str| Elements::of(&bytes).unwrap().surely_lack(name.as_bytes());
    assert_eq!(["none", "pre"].map(lack), [true; 2]);
    assert_eq!(["first", "last", "inner", "text", "fix", "", &long].map(lack), [false; 7]);
}

#[test]
fn a_set_copies_its_fields_wherever_they_are_and_whichever_are_absent() {
    let mut random = seeded();
    for _ in 0..2000 {
        let count = random.random_range(1..100);
        let mut names = |percent| Vec::from_iter((0..count).filter(|_| random.random_ratio(percent, 100)));
        let [present, few, many] =
            [80, 4, 90].map(|percent| Vec::from_iter(names(percent).iter().map(i32::to_string)));
        let mut document = Document::from_iter(present.into_iter().map(|name| (name, Bson::Boolean(true))));
        if random.random() {
            widen(&mut document);
        }
        for wanted in [few, many] {
            let mut copied = Vec::new();
            FieldSet::of_paths(&wanted).copy(&encoded(&document).unwrap(), &mut copied).unwrap();
            let expected = document.clone().into_iter().filter(|(name, _)| wanted.contains(name));
            assert_eq!(copied, encoded(&expected.collect()).unwrap(), "{wanted:?} of {document}");
        }
    }
}

#[test]
fn the_smallest_document_that_is_too_deep_is_refused() {
    let mut document = doc! {};
    for _ in 0..=MAX_NESTING {
        let bytes = encoded(&document).unwrap();
        assert_eq!(RawValue::Document(&bytes).check_nesting(MAX_NESTING), measure(&document).map(drop));
        document = doc! {"": document};
    }
}

#[test]
fn damage_is_an_error_or_a_value_but_no_panic() {
    let mut random = seeded();
    let fields = FieldSet::of_paths(["b", "z.y"]);
    for _ in 0..100 {
        let values: Bson = (0..4).map(|_| random_value(&mut random, 1)).collect();
        let bytes = encoded(&doc! {"a": values, "b": 1}).unwrap();
        for position in 0..bytes.len().min(300) {
            assert!(fields.copy(&bytes[..position], &mut Vec::new()).is_err());
            for bit in 0..8 {
                let mut damaged = bytes.clone();
                damaged[position] ^= 1 << bit;
                let _ = RawValue::Document(&damaged).key(Collation::SIMPLE);
            }
        }
    }
}
