//! What is evaluated in place has the value that the decoded document gives.

use std::collections::BTreeSet;

use coffer_testkit::seeded;
use rand::{RngExt, seq::IndexedRandom};

use super::{random::random_expression, *};
use crate::{
    Collation,
    expression::{in_place::shortcuts, operators::Arguments},
    raw::Row,
    testing::{random_document, random_value},
};

/// Returns whether it was evaluated in place.
pub(super) fn agrees(text: &Bson, document: &Document, variables: &Variables) -> bool {
    let Ok(expression) = Expression::parse(text, variables) else { return false };
    let bytes = document.to_vec().unwrap();
    let row = Row::new(&bytes, variables);
    let Ok(value) = expression.in_place(&row) else { return false };
    let value = value.decode_optional().unwrap();
    let expected = expression.evaluate(document, variables);
    let is_same = match (&value, &expected) {
        (Some(value), Ok(Some(expected))) => identical(value, expected),
        (value, expected) => value.is_none() && *expected == Ok(None),
    };
    assert!(is_same, "{text} of {document:?}\ngives {value:?}\nnot   {expected:?}");
    true
}

fn argument(random: &mut impl RngExt) -> Bson {
    let usual = bson!([
        0, 1, 2, -1, -2, 2.0, -0.0, -2.5, 3_i64, i32::MAX, i32::MIN, i64::MIN, 1e308, null, "", ",", "a,B,", "ä,b", "A", date(5),
        [], [3, 1.5, null, 3_i64, "a"], [["a", 1], ["b", 2], ["a", 3]], [{"k": "a", "v": 1}, {"v": [], "k": "a"}], [["a\0", 1]],
        [{"k": "a", "w": 1}], [["a", 1], {"k": "b", "v": 1}], {"a": 1, "b": {"a": 2}}, {"b": 3, "c": 4},
    ]);
    if random.random_ratio(1, 4) {
        random_value(random, 2)
    } else {
        usual.as_array().unwrap().choose(random).unwrap().clone()
    }
}

#[test]
fn every_shortcut_agrees_with_its_operator() {
    let mut random = seeded();
    let collated =
        variables().with_collation(Collation::parse(&doc! {"locale": "en", "strength": 1}).unwrap());
    let mut untested: BTreeSet<&str> = shortcuts().map(|(name, _)| *name).collect();
    for (name, arguments) in operators::all() {
        let (least, most) = match arguments {
            _ if !untested.contains(name) => continue,
            Arguments::Listed(least, most) => (least, most),
            _ => (2, 2),
        };
        for round in 0..4000 {
            let document =
                doc! {"a": argument(&mut random), "b": argument(&mut random), "c": argument(&mut random)};
            let variables = if round % 8 == 0 { collated.clone() } else { variables() };
            let variables = variables.with("computed", Some(argument(&mut random)));
            let paths = (0..random.random_range(least..=most.min(4))).map(|_| {
                *["$a", "$b", "$c", "$a", "$b", "$c", "$$computed", "$none"].choose(&mut random).unwrap()
            });
            let given: Bson = match arguments {
                Arguments::Form(form) => Document::from_iter(
                    form.names.iter().map(|name| (*name).to_owned()).zip(paths.map(Bson::from)),
                )
                .into(),
                _ => paths.collect(),
            };
            if agrees(&bson!({name: given}), &document, &variables) {
                untested.remove(name);
            }
        }
    }
    assert!(untested.is_empty(), "{untested:?}");
}

#[test]
fn zips_and_set_fields_agree() {
    let mut random = seeded();
    for text in [
        bson!({"$zip": {"inputs": ["$a", "$b"]}}),
        bson!({"$zip": {"inputs": ["$a", "$b"], "useLongestLength": true, "defaults": ["$none", "$a"]}}),
        bson!({"$setField": {"input": "$a", "field": "a", "value": "$b"}}),
        bson!({"$unsetField": {"input": "$a", "field": "b"}}),
    ] {
        let documents = (0..3000).map(|_| doc! {"a": argument(&mut random), "b": argument(&mut random)});
        assert!(documents.filter(|document| agrees(&text, document, &variables())).count() > 200, "{text}");
    }
}

#[test]
fn doubles_are_rounded_by_their_exact_values() {
    let mut random = seeded();
    let rounds = (0..40_000).filter(|round| {
        let digits = 10_i64.pow(random.random_range(1..17));
        let places = random.random_range(0..16);
        // Many are at a half, or next to one.
        let number = random.random_range(-digits..digits) as f64 / 10_f64.powi(places + 1);
        let number = [number, number.next_up(), number.next_down()][round % 3];
        let name = ["$round", "$trunc"][round % 2];
        agrees(&bson!({name: ["$a", places]}), &doc! {"a": number}, &variables())
    });
    assert_eq!(rounds.count(), 40_000);
}

#[test]
fn random_expressions_agree() {
    let mut random = seeded();
    let operators = operators::all();
    let variables = variables().with("this", Some(bson!([1, 2.5, {"a": "x"}])));
    let rounds = (0..60_000).filter(|round| {
        let text = random_expression(&mut random, &operators, 1 + round % 3);
        agrees(&text, &random_document(&mut random, 3), &variables)
    });
    let in_place = rounds.count();
    assert!(in_place > 20_000, "{in_place}");
}

#[test]
fn values_that_share_their_parts_are_limited_by_their_whole_size() {
    let repeated = |times: i32, body: Bson| bson!({"$reduce": {"input": {"$range": [0, times]}, "initialValue": "$text", "in": body}});
    for body in [bson!(["$$value", "$$value"]), bson!({"$concat": ["$$value", "$$value"]})] {
        assert!(agrees(&repeated(4, body.clone()), &document(), &variables()));
        assert!(!agrees(&repeated(30, body.clone()), &document(), &variables()));
        assert!(!agrees(&bson!({"$eq": [repeated(30, body), []]}), &document(), &variables()));
    }
    assert!(!agrees(&repeated(50_000, bson!(["$$value"])), &document(), &variables()));
}
