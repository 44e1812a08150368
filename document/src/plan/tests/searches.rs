//! Text, geospatial and wildcard indexes find what a scan finds, and read little else.

use std::sync::Arc;

use bson::{Bson, Document, bson, doc};
use rand::RngExt;

use super::store::Store;
use crate::{Filter, Plan, PlanRequest, Rules, Sort, plan};

fn store(key: Document, values: impl Iterator<Item = Bson>) -> Store {
    let mut store = Store::new([doc! {"key": key}]);
    (0..).zip(values).for_each(|(id, value): (i32, _)| store.insert(doc! {"_id": id, "v": value}).unwrap());
    store
}

fn planned(store: &Store, filter: &Document, sort: Option<&Sort>, ranks: bool) -> (Filter, Plan) {
    let filter = Filter::parse_query(filter, Arc::default())
        .unwrap()
        .for_indexes(store.indexes.iter().map(|index| &index.spec))
        .unwrap();
    let request = PlanRequest {
        ranks,
        sort,
        limit: sort.map(|_| 3),
        ..PlanRequest::new(&filter, store.documents.len() as u64)
    };
    let plan = plan(&request, &store.candidates()).unwrap();
    (filter, plan)
}

/// The numbers of matches and of examined documents, after a comparison with a scan.
fn found(store: &Store, filter: &Document, ranks: bool) -> (u64, u64) {
    let (parsed, plan) = planned(store, filter, None, ranks);
    let candidates = store.candidates();
    let mut matches = plan.matches(store, &parsed, &candidates);
    let mut ids: Vec<_> = matches.by_ref().map(|found| found.unwrap().id).collect();
    ids.sort();
    let scanned = store.documents.iter().filter(|(_, document)| parsed.matches(document).unwrap());
    assert!(ids.iter().eq(scanned.map(|(id, _)| id)), "{filter}");
    (ids.len() as u64, matches.documents_examined())
}

#[test]
fn terms_give_each_document_once_for_reads_and_writes() {
    let texts = ["red wine", "red red roses", "white wine", "water"];
    let store = store(doc! {"v": "text"}, texts.into_iter().map(Bson::from));
    for ranks in [true, false] {
        for (search, expected) in
            [("red wine", (3, 3)), ("wines -white", (1, 2)), ("\"red wine\"", (1, 3)), ("the", (0, 0))]
        {
            assert_eq!(found(&store, &doc! {"$text": {"$search": search}}, ranks), expected, "{search}");
        }
    }
}

#[test]
fn only_documents_that_can_have_a_best_score_are_read() {
    let store = store(doc! {"v": "text"}, (0..100).map(|more| format!("red {}", "sky ".repeat(more)).into()));
    let sort = Sort::parse(&doc! {"s": {"$meta": "textScore"}}).unwrap();
    let candidates = store.candidates();
    let (filter, plan) = planned(&store, &doc! {"$text": {"$search": "red"}}, Some(&sort), true);
    let mut matches = plan.matches(&store, &filter, &candidates);
    assert_eq!(
        (matches.by_ref().count(), matches.keys_examined(), matches.documents_examined()),
        (3, 100, 3)
    );
}

#[test]
fn cells_miss_no_shape_anywhere() {
    let mut random = coffer_testkit::seeded();
    let mut triangle = |size: f64| {
        let x = random.random_range(-180.0..180.0);
        let y = random.random_range(-89.0..89.0 - size);
        let east = (x + size + 180.0) % 360.0 - 180.0;
        (
            bson!([x, y]),
            bson!({"type": "Polygon", "coordinates": [[[x, y], [east, y], [x, y + size], [x, y]]]}),
        )
    };
    let store = store(doc! {"v": "2dsphere"}, (0..300).flat_map(|_| <[Bson; 2]>::from(triangle(8.0))));
    let mut matches = 0;
    let mut examined = 0;
    for number in 1..=20 {
        let (corner, polygon) = triangle(f64::from(number) * 4.0);
        let cap = doc! {"$geoWithin": {"$centerSphere": [corner, f64::from(number) / 15.0]}};
        for area in [cap, doc! {"$geoIntersects": {"$geometry": polygon}}] {
            let counts = found(&store, &doc! {"v": area}, true);
            (matches, examined) = (matches + counts.0, examined + counts.1);
        }
    }
    assert!(matches > 500 && examined < 3 * matches, "{matches} of {examined}");
}

#[test]
fn the_nearest_take_few_keys_however_dense_the_data_is() {
    let mut random = coffer_testkit::seeded();
    for (kind, operator) in [("2dsphere", "$nearSphere"), ("2d", "$near"), ("2d", "$nearSphere")] {
        let points =
            (0..10_000).map(|_| bson!([random.random_range(10.0..10.1), random.random_range(50.0..50.1)]));
        let store = store(doc! {"v": kind}, points);
        for from in [[10.05, 50.05], [-70.0, -30.0]] {
            let (filter, plan) = planned(&store, &doc! {"v": {operator: from.to_vec()}}, None, true);
            let mut nearest = plan.nearest().unwrap();
            let steps = std::iter::repeat_with(|| nearest.step(&store, &store.candidates()).unwrap());
            let first: Vec<f64> = steps.flatten().take(10).filter_map(|found| found.rank).collect();
            let mut all: Vec<f64> = store
                .documents
                .values()
                .map(|document| filter.near().unwrap().nearest(document).unwrap().0)
                .collect();
            all.sort_by(f64::total_cmp);
            assert_eq!(first, all[..10]);
            assert!(nearest.examined.0 < 1500 && nearest.examined.1 < 15, "{:?}", nearest.examined);
        }
    }
}

#[test]
fn an_array_elsewhere_widens_no_range_of_a_wildcard_index() {
    let store = store(
        doc! {"$**": 1},
        (0..100).map(|n| bson!({"n": n, "tags": [n, n + 1], format!("own{n}"): {"deep": 1}})),
    );
    assert_eq!(found(&store, &doc! {"v.n": {"$gt": 50, "$lt": 53}}, true), (2, 2));
    assert_eq!(found(&store, &doc! {"v.tags": {"$in": [7, 8]}}, true), (3, 3));
    assert_eq!(found(&store, &doc! {"v.own7": {"$exists": true}}, true), (1, 1));
    assert_eq!(found(&store, &doc! {"v.own7": null}, true), (99, 100));
}

#[test]
fn limits_and_older_rules_refuse_a_search() {
    let store = store(doc! {"v": "text"}, std::iter::empty());
    let code_by = |filter: &Document, rules| {
        let parsed = Filter::parse_query(filter, Arc::new(crate::Variables::default().with_rules(rules)));
        parsed
            .and_then(|filter| filter.for_indexes([&store.indexes[0].spec].into_iter()))
            .err()
            .map(|error| error.code)
    };
    let code = |filter: &Document| code_by(filter, Rules::default());
    let terms = |count| doc! {"$text": {"$search": (0..count).map(|n| format!("t{n}")).collect::<Vec<_>>().join(" ")}};
    let points = |count| doc! {"v": {"$geoIntersects": {"$geometry": {"type": "LineString", "coordinates": (0..count).map(|n| bson!([n % 2, 0])).collect::<Bson>()}}}};
    for (allowed, refused) in [(terms(1000), terms(1001)), (points(1000), points(250_001))] {
        assert_eq!(
            (code(&allowed), code(&refused), code_by(&allowed, Rules::Feature6)),
            (None, Some(2), Some(2))
        );
    }
}
