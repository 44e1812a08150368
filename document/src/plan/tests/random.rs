//! For any documents, indexes, filter and sort: a plan finds the same documents as a collection scan.

use std::collections::BTreeMap;

use bson::{Bson, Document, Regex, bson, doc};
use coffer_testkit::seeded;
use rand::{RngExt, seq::IndexedRandom};

use super::store::Store;
use crate::{
    Collation, Filter, Hint, PlanRequest, Projection, Sort, Source, Variables,
    compare::identical,
    plan,
    testing::{random_condition, random_value},
};

/// Paths of indexes, filters and sorts.
const PATHS: &[&str] =
    &["a", "a", "b", "b", "c", "_id", "a.b", "a.b", "a.c", "b.a", "a.0", "a.b.c", "a.0.b", "c.a"];

fn pool() -> Vec<Bson> {
    let decimal = |text: &str| Bson::Decimal128(text.parse().unwrap());
    vec![
        0.into(),
        1.into(),
        1.into(),
        2.into(),
        Bson::Int64(1),
        Bson::Double(1.0),
        1.5.into(),
        Bson::Double(f64::NAN),
        decimal("2.0"),
        "".into(),
        "a".into(),
        "ab".into(),
        Bson::Null,
        Bson::Null,
        true.into(),
        Bson::MinKey,
        Bson::MaxKey,
        Bson::DateTime(bson::DateTime::from_millis(5)),
        bson!([]),
        bson!([1]),
        bson!([1, 2]),
        bson!({"b": 1}),
        bson!([{"b": 1}]),
    ]
}

fn value(random: &mut impl RngExt, pool: &[Bson], depth: usize) -> Bson {
    match random.random_range(0..if depth == 0 { 6 } else { 10 }) {
        0..5 => pool.choose(random).unwrap().clone(),
        5 => random_value(random, 1),
        6 | 7 => {
            Bson::Array((0..random.random_range(0..4)).map(|_| value(random, pool, depth - 1)).collect())
        }
        _ => Bson::Document(fields(random, pool, depth - 1)),
    }
}

fn fields(random: &mut impl RngExt, pool: &[Bson], depth: usize) -> Document {
    let mut document = Document::new();
    for name in ["a", "b", "c"] {
        if random.random_range(0..5) > 0 {
            document.insert(name, value(random, pool, depth));
        }
    }
    // An index when the path comes through an array, otherwise a regular name.
    if random.random_range(0..8) == 0 {
        document.insert("0", value(random, pool, depth));
    }
    document
}

/// One of the indexes' paths, or any.
fn path<'s>(random: &mut impl RngExt, specs: &'s [Document]) -> &'s str {
    let spec = specs.choose(random).unwrap();
    let keys: Vec<&String> = spec.get_document("key").unwrap().keys().collect();
    if random.random_range(0..4) == 0 { PATHS.choose(random).unwrap() } else { keys.choose(random).unwrap() }
}

fn condition(random: &mut impl RngExt, pool: &[Bson]) -> Bson {
    let mut operand = || pool.choose(random).unwrap().clone();
    let one = operand();
    let two = operand();
    let three = operand();
    match random.random_range(0..14) {
        0 | 1 => one,
        2 => bson!({"$in": [one, two, three]}),
        3 => bson!({"$gte": one}),
        4 => bson!({"$gt": one, "$lte": two}),
        5 => bson!({"$lt": one}),
        6 => bson!({"$exists": random.random::<bool>()}),
        7 => bson!({"$elemMatch": {"$gte": one, "$lt": two}}),
        8 => bson!({"$elemMatch": {"b": one, "c": {"$gte": two}}}),
        9 => {
            let operator = *["$and", "$or", "$nor"].choose(random).unwrap();
            bson!({"$elemMatch": {operator: [{"b": one}, {"c": {"$lte": two}}, {"b": {"$ne": three}}]}})
        }
        10 => bson!({"$all": [{"$elemMatch": {"b": one, "c": two}}, {"$elemMatch": {"b": {"$gte": three}}}]}),
        11 => {
            let pattern = *["^a", "^ab?", "^a|b", "^A", "b$", "^$"].choose(random).unwrap();
            let options = *["", "i", "x"].choose(random).unwrap();
            let regex = Regex { pattern: pattern.try_into().unwrap(), options: options.try_into().unwrap() };
            if random.random() { bson!({"$in": [one, regex]}) } else { regex.into() }
        }
        _ => random_condition(random, pool, 2).into(),
    }
}

/// Comparisons in an `$expr`, of which one may compare two fields.
fn expression(random: &mut impl RngExt, pool: &[Bson], specs: &[Document]) -> Document {
    let comparisons = (0..random.random_range(1..3)).map(|_| {
        let operator = *["$eq", "$eq", "$lt", "$lte", "$gt", "$gte", "$ne"].choose(random).unwrap();
        let mut operands = vec![
            format!("${}", path(random, specs)).into(),
            bson!({"$literal": pool.choose(random).unwrap()}),
        ];
        if random.random_range(0..10) == 0 {
            operands[1] = "$b".into();
        }
        if random.random() {
            operands.reverse();
        }
        bson!({operator: operands})
    });
    let comparisons: Vec<Bson> = comparisons.collect();
    doc! {"$expr": {"$and": comparisons}}
}

fn filter(random: &mut impl RngExt, pool: &[Bson], specs: &[Document], depth: usize) -> Document {
    if depth > 0 && random.random_range(0..4) == 0 {
        let operator = *["$and", "$or", "$or", "$nor"].choose(random).unwrap();
        let parts: Vec<Bson> =
            (0..random.random_range(1..4)).map(|_| filter(random, pool, specs, depth - 1).into()).collect();
        return doc! {operator: parts};
    }
    if random.random_range(0..6) == 0 {
        return expression(random, pool, specs);
    }
    (0..random.random_range(1..3))
        .map(|_| (path(random, specs).to_owned(), condition(random, pool)))
        .collect()
}

/// The filter of a partial index.
fn partial_filter(random: &mut impl RngExt, pool: &[Bson]) -> Document {
    let path = *["a", "b", "c", "a.b"].choose(random).unwrap();
    let mut operand = || pool.choose(random).unwrap().clone();
    let one = operand();
    let two = operand();
    match random.random_range(0..10) {
        0 => doc! {path: {"$exists": true}},
        1 => doc! {path: {"$type": "number"}},
        2 => doc! {path: {"$type": ["null", "array"]}},
        3 => doc! {path: one},
        4 => doc! {path: {"$in": [one, two]}},
        5 => doc! {path: {"$gte": one}},
        6 => doc! {path: {"$lt": one}},
        7 => doc! {path: {"$gt": one, "$lte": two}},
        8 => doc! {path: {"$type": "string"}},
        _ => doc! {"$or": [{path: one}, {"b": {"$gte": two}}]},
    }
}

fn spec(random: &mut impl RngExt, pool: &[Bson], number: usize) -> Document {
    let mut key = Document::new();
    for _ in 0..random.random_range(1..4) {
        let hashed = random.random_range(0..12) == 0 && !key.values().any(|value| *value == "hashed".into());
        let order = if hashed { "hashed".into() } else { Bson::Int32(*[1, 1, -1].choose(random).unwrap()) };
        key.insert(*PATHS.choose(random).unwrap(), order);
    }
    if key.keys().eq(["_id"]) {
        key = doc! {"a": 1, "_id": -1};
    }
    let mut spec = doc! {"key": key, "name": format!("index {number}")};
    match random.random_range(0..6) {
        0 => spec.insert("sparse", true),
        1 | 2 => spec.insert("partialFilterExpression", partial_filter(random, pool)),
        _ => None,
    };
    spec
}

/// Consecutive fields of an index, or any.
fn sort(random: &mut impl RngExt, specs: &[Document]) -> Document {
    let key = specs.choose(random).unwrap().get_document("key").unwrap();
    let turned = if random.random() { 1 } else { -1 };
    let order = |value: &Bson| value.as_i32().unwrap_or(1) * turned;
    match random.random_range(0..5) {
        0 | 1 => Document::new(),
        2 => (0..2)
            .map(|_| (path(random, specs).to_owned(), Bson::Int32(*[1, -1].choose(random).unwrap())))
            .collect(),
        _ => key
            .iter()
            .skip(random.random_range(0..2))
            .take(random.random_range(1..3))
            .map(|(name, value)| (name.clone(), order(value).into()))
            .collect(),
    }
}

/// A filter with several values for the first field of an index, or of several, and a sort by the second.
fn several_scans(
    random: &mut impl RngExt,
    pool: &[Bson],
    specs: &[Document],
) -> Option<(Document, Document)> {
    let key = specs.choose(random).unwrap().get_document("key").unwrap();
    let mut fields = key.iter();
    let (first, _) = fields.next()?;
    let (second, order) = fields.next()?;
    let turned = if random.random() { 1 } else { -1 };
    let sort = doc! {second: order.as_i32()? * turned};
    let mut operand = || pool.choose(random).unwrap().clone();
    let one = operand();
    let two = operand();
    let three = operand();
    let filter = match random.random_range(0..3) {
        0 => doc! {"$or": [{first: one}, {first: {"$ne": Bson::Null}, second: two}]},
        1 => doc! {"$or": [{first: one, "c": 1}, {first: two, "b": {"$exists": true}}]},
        _ => doc! {first: {"$in": [one, two, three]}},
    };
    Some((filter, sort))
}

/// Whether two documents have the same fields, bitwise equal, in any order.
fn same(a: &Bson, b: &Bson) -> bool {
    match (a, b) {
        (Bson::Document(a), Bson::Document(b)) => {
            a.len() == b.len()
                && a.iter().all(|(name, value)| b.get(name).is_some_and(|other| same(value, other)))
        }
        _ => identical(a, b),
    }
}

#[test]
fn plans_find_what_a_scan_finds() {
    compare_with_scans(pool(), &[doc! {"locale": "simple"}]);
}

#[test]
fn plans_find_what_a_scan_finds_with_any_collations() {
    let mut pool = pool();
    pool[2..9].clone_from_slice(&["A", "B", "b", "ä", "Ab", "z", "a"].map(Bson::from));
    pool.extend([bson!(["A", "b"]), bson!(["a", "B"]), bson!({"b": "a"}), bson!({"b": "A"})]);
    let collations = [doc! {"locale": "simple"}, doc! {"locale": "en", "strength": 1}, doc! {"locale": "sv"}];
    compare_with_scans(pool, &collations);
}

fn compare_with_scans(pool: Vec<Bson>, collations: &[Document]) {
    let mut random = seeded();
    let mut met: BTreeMap<&str, usize> = BTreeMap::new();
    let rounds = std::env::var("COFFER_TEST_ROUNDS").map_or(800, |rounds| rounds.parse().unwrap());
    for round in 0..rounds {
        let count = random.random_range(1..5);
        let mut specs: Vec<Document> = (0..count).map(|number| spec(&mut random, &pool, number)).collect();
        // Most requests and indexes of a round share a collation, so that enough indexes are usable.
        let usual = collations.choose(&mut random).unwrap();
        let choices: Vec<&Document> = collations.iter().chain([usual; 4]).collect();
        for spec in &mut specs {
            spec.insert("collation", *choices.choose(&mut random).unwrap());
        }
        let mut store = Store::new(specs.clone());
        // Indexes without arrays allow more plans.
        let depth = round % 3;
        for id in 0..random.random_range(0..40) {
            let mut document =
                doc! {"_id": if random.random() { Bson::Int32(id) } else { Bson::Double(id.into()) }};
            if collations.len() > 1 && id < 8 {
                document.insert("_id", ["a", "A", "b", "B", "ä", "z", "ab", "Ab"][id as usize]);
            }
            document.extend(fields(&mut random, &pool[..if depth == 0 { 18 } else { pool.len() }], depth));
            let _ = store.insert(document);
        }
        for _ in 0..20 {
            let (query, sort) = match random.random_range(0..10) {
                0 => (doc! {}, sort(&mut random, &specs)),
                1 | 2 => match several_scans(&mut random, &pool, &specs) {
                    Some(request) => request,
                    None => continue,
                },
                _ => (filter(&mut random, &pool, &specs, 2), sort(&mut random, &specs)),
            };
            // Otherwise a partial index would rarely contain all matches.
            let query = match specs.choose(&mut random).unwrap().get_document("partialFilterExpression") {
                Ok(partial) if random.random() => doc! {"$and": [query, partial.clone()]},
                _ => query,
            };
            let collation = Collation::parse(choices.choose(&mut random).unwrap()).unwrap();
            let variables = Variables::default().with_collation(collation);
            let Ok(filter) = Filter::parse_with(&query, variables.into()) else { continue };
            check(&mut random, &store, &specs, &query, &filter, &sort, &mut met);
        }
    }
    println!("{met:?}");
    for kind in [
        "index",
        "collection",
        "nothing",
        "covered",
        "merged",
        "union",
        "exact",
        "ordered",
        "repeats",
        "tested by entry",
        "partial",
        "expression",
    ] {
        assert!(
            met.get(kind).is_some_and(|count| *count > 20 / collations.len()),
            "{kind} is hardly tested: {met:?}"
        );
    }
}

fn check(
    random: &mut impl RngExt,
    store: &Store,
    specs: &[Document],
    query: &Document,
    filter: &Filter,
    sort: &Document,
    met: &mut BTreeMap<&str, usize>,
) {
    let candidates = store.candidates();
    let parsed_sort = Sort::parse_with(sort, filter.collation()).unwrap();
    let shown: Document = (0..random.random_range(0..3))
        .map(|_| (["a", "b", "c", "a.b", "b.a"].choose(random).unwrap().to_string(), Bson::Int32(1)))
        .chain([("_id".to_owned(), Bson::Int32(1))])
        .collect();
    let needed: Vec<String> = shown.keys().cloned().collect();
    // A path within another is an invalid projection.
    let Ok(projection) = Projection::parse(&shown) else { return };
    let count = |source, range: &_, limit| store.count(source, range, limit);
    let mut request = PlanRequest::new(filter, store.documents.len() as u64);
    request.sort = Some(&parsed_sort);
    request.needed = random.random::<bool>().then_some(&needed);
    request.one_scan = random.random_range(0..4) == 0;
    request.limit = random.random::<bool>().then_some(5);
    request.count_keys = random.random::<bool>().then_some(&count);
    // An index that contains all documents can be used.
    let whole =
        candidates.iter().find(|candidate| !candidate.spec.is_sparse() && !candidate.spec.is_partial());
    let hint = whole.map(|candidate| Hint::Name(candidate.spec.name().to_owned()));
    request.hint = hint.as_ref().filter(|_| random.random_range(0..5) == 0);
    let mut plans = crate::plans(&request, &candidates).unwrap();
    plans.push(plan(&request, &candidates).unwrap());
    let plan = plans.swap_remove(random.random_range(0..plans.len()));
    let context = || {
        let explained = plan.explain(&request, &candidates, query, &shown);
        format!("{query}, sort {sort}, indexes {specs:?}\n{explained}")
    };

    let expected: Vec<&Vec<u8>> = store
        .documents
        .iter()
        .filter(|(_, document)| filter.matches(document).unwrap())
        .map(|(id, _)| id)
        .collect();
    let mut matches = plan.matches(store, filter, &candidates);
    let found: Vec<_> = matches.by_ref().map(Result::unwrap).collect();
    let remembering =
        plan.matches(store, filter, &candidates).resuming(crate::MetDocuments::nearly_full(), false);
    assert!(remembering.map(|found| found.unwrap().id).eq(found.iter().map(|found| found.id.clone())));
    let mut ids: Vec<&Vec<u8>> = found.iter().map(|found| &found.id).collect();
    if !sort.is_empty() && !plan.needs_sort() {
        for pair in ids.windows(2) {
            let order = parsed_sort.compare(&store.documents[pair[0]], &store.documents[pair[1]]);
            assert!(
                order.is_le(),
                "order: {}\n{:?}",
                context(),
                ids.iter().map(|id| &store.documents[*id]).collect::<Vec<_>>()
            );
        }
    }
    ids.sort();
    let documents = |ids: &[&Vec<u8>]| ids.iter().map(|id| store.documents[*id].clone()).collect::<Vec<_>>();
    assert!(
        ids == expected,
        "{}\nfound {:?}\nexpected {:?}",
        context(),
        documents(&ids),
        documents(&expected)
    );
    for found in &found {
        let shown = projection.apply(&found.document);
        let whole = projection.apply(&store.documents[&found.id]);
        let shown = shown.unwrap();
        let whole = whole.unwrap();
        assert!(same(&shown.clone().into(), &whole.clone().into()), "{}\n{shown} and {whole}", context());
    }

    let is_index = plan.scans().iter().any(|scan| scan.source != Source::Collection);
    let is_partial = |source| matches!(source, Source::Index(place) if candidates[place].spec.is_partial());
    for (kind, is) in [
        ("index", is_index),
        ("partial", plan.scans().iter().any(|scan| is_partial(scan.source)) && !found.is_empty()),
        ("collection", !is_index),
        ("nothing", plan.scans().is_empty()),
        ("covered", plan.is_covered() && !found.is_empty()),
        ("merged", plan.merged && !found.is_empty()),
        ("union", plan.bounds.len() > 1 && !found.is_empty()),
        ("exact", !plan.needs_filter() && is_index && !found.is_empty()),
        ("ordered", is_index && !sort.is_empty() && !plan.needs_sort() && found.len() > 1),
        ("repeats", plan.repeats && !found.is_empty()),
        ("expression", is_index && query.keys().eq(["$expr"]) && !found.is_empty()),
        ("tested by entry", plan.scans().iter().any(|scan| scan.entry_filter.is_some()) && !found.is_empty()),
    ] {
        *met.entry(kind).or_default() += usize::from(is);
    }
}
