//! Random updates of random documents.

use bson::{Bson, Document, doc};
use coffer_testkit::seeded;
use rand::{RngExt, seq::IndexedRandom};

use super::{Updated, apply};
use crate::ErrorCode;
use crate::{
    Excerpt, Filter, Update,
    compare::identical_documents,
    testing::{random_document, random_value},
};

/// Operators with an argument that each accepts; None for any value.
pub(super) fn random_operation(random: &mut impl RngExt) -> (&'static str, Bson) {
    let any = random_value(random, 1);
    let number = Bson::Int32(random.random_range(-3..4));
    match random.random_range(0..15) {
        0 => ("$set", any),
        1 => ("$unset", any),
        2 => ("$inc", number),
        3 => ("$mul", number),
        4 => ("$min", any),
        5 => ("$max", any),
        6 => ("$push", any),
        7 => (
            "$push",
            doc! {"$each": [any, 1], "$position": number.clone(), "$slice": number, "$sort": {"a": 1}}.into(),
        ),
        8 => ("$addToSet", doc! {"$each": [any, 1, 1.0]}.into()),
        9 => ("$pop", if random.random() { 1 } else { -1 }.into()),
        10 => ("$pull", any),
        11 => ("$pull", doc! {"$gte": number}.into()),
        12 => ("$bit", doc! {"xor": number}.into()),
        13 => ("$rename", (*["a", "b", "c.a", "0"].choose(random).unwrap()).into()),
        _ => ("$currentDate", true.into()),
    }
}

pub(super) fn random_path(random: &mut impl RngExt) -> String {
    let names = ["a", "b", "c", "0", "1", "$", "$[]", "$[x]"];
    let mut path = vec![names[random.random_range(0..3)]];
    for _ in 0..random.random_range(0..3) {
        path.push(*names.choose(random).unwrap());
    }
    path.join(".")
}

/// With its array filters.
fn random_update(random: &mut impl RngExt) -> (Document, Vec<Document>) {
    let mut update = Document::new();
    for _ in 0..random.random_range(1..4) {
        let (operator, argument) = random_operation(random);
        let mut fields =
            update.remove(operator).and_then(|fields| fields.as_document().cloned()).unwrap_or_default();
        fields.insert(random_path(random), argument);
        update.insert(operator, fields);
    }
    let array_filters = Vec::from_iter(update.to_string().contains("$[x]").then(|| doc! {"x": {"$gte": 1}}));
    (update, array_filters)
}

#[test]
fn an_excerpt_gives_the_bytes_the_description_and_the_error_of_the_whole_document() {
    let mut random = seeded();
    let mut spliced = 0;
    for _ in 0..60_000 {
        let mut document = doc! {"_id": 1};
        document.extend(random_document(&mut random, 3));
        let (text, array_filters) = random_update(&mut random);
        let Ok(update) = Update::parse_with(&text, &array_filters, &Default::default()) else { continue };
        let filter = Filter::parse(&doc! {"a": {"$exists": true}}).unwrap();
        let excerpt = Excerpt::of_update(&update, &filter, []).unwrap();
        let stored = document.to_vec().unwrap();
        let outcome = |before: &Document, encode: &dyn Fn(&Document) -> Vec<u8>| {
            update.apply_described(before, &filter).map(|(updated, description)| match updated {
                Updated::Changed(after) => Some((encode(&after), description)),
                Updated::Unchanged => None,
            })
        };
        let fields = excerpt.decode(&stored).unwrap().unwrap();
        let found = outcome(&fields, &|after| excerpt.splice(&stored, after).unwrap());
        assert_eq!(found, outcome(&document, &|after| after.to_vec().unwrap()), "{text} of {document}");
        spliced += usize::from(matches!(found, Ok(Some(_))) && fields.len() < document.len());
    }
    assert!(spliced > 3000, "{spliced}");
}

/// For any update: no panic, `_id` and the original document unchanged, and the same bytes each time.
#[test]
fn updates_are_whole_and_repeatable() {
    let mut random = seeded();
    let mut outcomes = [0; 3];
    for _ in 0..60_000 {
        let mut document = doc! {"_id": 1};
        document.extend(random_document(&mut random, 3));
        let (update, array_filters) = random_update(&mut random);
        let filter = doc! {"a": {"$exists": true}};
        let before = document.clone();
        let result = apply(&document, &update, &filter, &array_filters);
        assert!(identical_documents(&document, &before), "{update}");
        match &result {
            Ok(Updated::Changed(updated)) => {
                outcomes[0] += 1;
                let may_count = update.contains_key("$push") || document.to_string().contains("NaN");
                assert!(may_count || !identical_documents(&document, updated), "{update}");
                assert_eq!(updated.iter().next(), Some((&"_id".to_owned(), &Bson::Int32(1))), "{update}");
            }
            Ok(Updated::Unchanged) => outcomes[1] += 1,
            Err(error) => {
                outcomes[2] += 1;
                assert_ne!(error.code, ErrorCode::UpdatedTooLarge, "{update}");
            }
        }
        let again = apply(&document, &update, &filter, &array_filters);
        let bytes = |result: Result<Updated, _>| match result {
            Ok(Updated::Changed(updated)) => Ok(updated.to_vec().ok()),
            Ok(Updated::Unchanged) => Ok(None),
            Err(error) => Err(error),
        };
        assert_eq!(bytes(again), bytes(result), "{update} of {document}");
    }
    assert!(outcomes.iter().all(|count| *count > 1_000), "{outcomes:?} test little");
}

/// A value that was set exists: setting it again changes nothing.
#[test]
fn sets_are_idempotent() {
    let mut random = seeded();
    let mut changed = 0;
    for _ in 0..20_000 {
        let mut document = doc! {"_id": 1};
        document.extend(random_document(&mut random, 3));
        let operator = *["$set", "$unset", "$min", "$max"].choose(&mut random).unwrap();
        let path = random_path(&mut random).replace("$[x]", "$[]").replace('$', "").replace("[]", "1");
        let update =
            doc! {operator: {path.replace("..", ".1.").trim_end_matches('.'): random_value(&mut random, 1)}};
        let Ok(Updated::Changed(updated)) = apply(&document, &update, &doc! {}, &[]) else { continue };
        changed += 1;
        assert_eq!(apply(&updated, &update, &doc! {}, &[]), Ok(Updated::Unchanged), "{update} of {document}");
    }
    assert!(changed > 1_000, "{changed} changes test little");
}
