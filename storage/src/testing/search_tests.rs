//! Search indexes follow their documents through builds and refused writes. What they find is tested in `coffer-search`.

use bson::{Document, doc};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{
    ChangeSearchIndexes, CommandResult, DeleteDocuments, SearchIndexChange, SearchIndexDefinition,
    UpdateDocuments, command::Action,
};
use coffer_testkit::{
    planted::{Bug, assert_found},
    seeded,
};
use rand::{Rng, RngExt};

use super::{
    TestNode,
    commands::{build_all, bytes, code, create_database, create_indexes, delete, insert, stretch, update},
    read_tests::drain,
};
use crate::{
    FEATURE, Features,
    engine::{AggregateQuery, Cancel},
    instance::Key,
};

/// The collection `c` of a new database.
struct Texts {
    node: TestNode,
    database: u64,
    _dir: tempfile::TempDir,
}

impl Texts {
    fn new(documents: &[Document]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut node = TestNode::open(dir.path(), 1);
        node.append(openraft::EntryPayload::Blank);
        let database = node.run(create_database("shop")).database_id;
        node.run(insert(database, "c", documents));
        Self { node, database, _dir: dir }
    }

    fn define(&mut self, change: SearchIndexChange, name: &str, analyzer: &str) {
        let definition = doc! { "analyzer": analyzer, "mappings": { "dynamic": true } };
        assert_eq!(self.try_define(change, name, &definition).error, None);
    }

    fn try_define(&mut self, change: SearchIndexChange, name: &str, definition: &Document) -> CommandResult {
        self.node.run(Action::ChangeSearchIndexes(ChangeSearchIndexes {
            database_id: self.database,
            collection: "c".to_owned(),
            change: change.into(),
            indexes: vec![SearchIndexDefinition {
                name: name.to_owned(),
                r#type: if definition.contains_key("fields") { "vectorSearch" } else { "search" }.to_owned(),
                definition: bytes(definition),
            }],
            ..ChangeSearchIndexes::default()
        }))
    }

    fn aggregate(&self, pipeline: Vec<Document>) -> Result<Vec<Document>, i32> {
        let query = AggregateQuery::new(DatabaseId(self.database), "c", pipeline);
        drain(self.node.engine.queries().aggregate(query), 1000)
    }

    /// The ids of the matches with their scores, by id.
    fn search(&self, index: &str, words: &str) -> Result<Vec<Document>, i32> {
        self.aggregate(vec![
            doc! { "$search": { "index": index, "text": { "path": "text", "query": words } } },
            doc! { "$project": { "score": { "$meta": "searchScore" } } },
            doc! { "$sort": { "_id": 1 } },
        ])
    }

    /// The status of the first index, whether it serves, and how many documents its latest version has.
    fn status(&self) -> (String, bool, i64) {
        let row = self.aggregate(vec![doc! { "$listSearchIndexes": {} }]).unwrap().remove(0);
        let processed = row.get_document("statistics").unwrap().get_i64("processed").unwrap();
        (row.get_str("status").unwrap().to_owned(), row.get_bool("queryable").unwrap(), processed)
    }

    fn assert_like_fresh(&mut self, index: &str) {
        self.define(SearchIndexChange::Create, "fresh", STANDARD);
        build_all(&mut self.node, 0);
        let found = self.search(index, "w0 w1 w7").unwrap();
        assert!(!found.is_empty() && Ok(found) == self.search("fresh", "w0 w1 w7"), "the scores differ");
        self.assert_valid();
    }

    /// The number of keys in all search indexes.
    fn index_keys(&self) -> usize {
        let instances = self.node.engine.databases().open_instances();
        instances.iter().map(|instance| instance.with_prefix(Key::SEARCH_ENTRIES).count()).sum()
    }

    fn assert_valid(&self) {
        let integrity = self.node.engine.integrity();
        let report = integrity.validate(DatabaseId(self.database), "c", &Cancel::default()).unwrap().unwrap();
        assert!(report.get_bool("valid").unwrap(), "{report}");
    }
}

const STANDARD: &str = "lucene.standard";

fn words(random: &mut impl Rng) -> String {
    Vec::from_iter((0..random.random_range(1..8)).map(|_| format!("w{}", random.random_range(0..20))))
        .join(" ")
}

#[test]
fn a_build_under_writes_has_each_document_once() {
    let random = &mut seeded();
    let mut texts =
        Texts::new(&Vec::from_iter((0..2500).map(|id| doc! { "_id": 2 * id, "text": words(random) })));
    texts.define(SearchIndexChange::Create, "default", STANDARD);
    assert_eq!(texts.status(), ("BUILDING".to_owned(), false, 1000));
    assert_eq!(texts.search("default", "w0"), Err(8), "a part of the matches is no answer");
    let database = texts.database;
    while let Some(build) = texts.node.engine.catalogs().next_build_stretch() {
        let some = |remainder: i32| doc! { "_id": { "$mod": [97, remainder] } };
        let change = update(
            database,
            "c",
            some(random.random_range(0..97)),
            doc! { "$set": { "text": words(random) } },
        );
        let removal = delete(database, "c", some(random.random_range(0..97)));
        for action in [
            insert(
                database,
                "c",
                &[doc! { "_id": 2 * random.random_range(0..2500) + 1, "text": words(random) }],
            ),
            Action::Update(UpdateDocuments { multi: true, ..change }),
            Action::Delete(DeleteDocuments { multi: true, ..removal }),
            Action::BuildIndex(stretch(build, 150)),
        ] {
            texts.node.run(action);
        }
    }
    texts.assert_like_fresh("default");
}

#[test]
fn a_refused_document_is_not_counted() {
    let document = |id: i32, serial: i32| doc! { "_id": id, "serial": serial, "text": "w0 w1" };
    let mut texts = Texts::new(&[document(1, 1), document(2, 5), document(3, 6)]);
    let database = texts.database;
    texts.node.run(create_indexes(
        database,
        "c",
        &[doc! { "key": { "serial": 1 }, "name": "serial", "unique": true }],
    ));
    texts.define(SearchIndexChange::Create, "default", STANDARD);
    build_all(&mut texts.node, 0);
    // Large inserts take a way of their own.
    for (first, count) in [(10, 1), (100, 500)] {
        let batch = (first..first + count).map(|id| document(id, id)).chain([document(4, 1)]);
        texts.node.run(insert(database, "c", &Vec::from_iter(batch)));
    }
    // It changes the first document, and fails at the second.
    let change = update(database, "c", doc! {}, doc! { "$inc": { "serial": 1 }, "$set": { "text": "w7" } });
    assert_eq!(code(&texts.node.run(Action::Update(UpdateDocuments { multi: true, ..change }))), 11000);
    assert_eq!(texts.status().2, 504);
    texts.assert_like_fresh("default");
}

#[test]
fn the_old_definition_serves_until_the_new_one_is_built() {
    let mut texts = Texts::new(&Vec::from_iter((0..1500).map(|id| doc! { "_id": id, "text": "foxes" })));
    texts.define(SearchIndexChange::Create, "default", STANDARD);
    build_all(&mut texts.node, 0);
    texts.define(SearchIndexChange::Update, "default", "lucene.english");
    texts.node.run(insert(texts.database, "c", &[doc! { "_id": 1500, "text": "fox" }]));
    assert_eq!(texts.status(), ("BUILDING".to_owned(), true, 1000));
    assert_eq!(texts.search("default", "fox").unwrap().len(), 1);
    build_all(&mut texts.node, 0);
    assert_eq!(texts.status(), ("READY".to_owned(), true, 1501));
    assert_eq!(texts.search("default", "fox").unwrap().len(), 1501);
}

#[test]
fn an_index_of_release_0_3_serves_until_it_is_built_again_in_the_new_format() {
    let mut texts = Texts::new(&Vec::from_iter((0..1500).map(|id| doc! { "_id": id, "text": "hôtel" })));
    texts.node.feature = 13;
    texts.define(SearchIndexChange::Create, "default", "lucene.french");
    build_all(&mut texts.node, 0);
    let next_rebuild = |texts: &Texts| texts.node.engine.catalogs().next_rebuild(Features::OWN);

    texts.node.feature = FEATURE;
    let rebuild = next_rebuild(&texts).unwrap();
    // A new leader can propose the same again.
    for _proposal in 0..2 {
        texts.node.run(Action::BuildIndex(rebuild));
    }
    texts.node.run(insert(texts.database, "c", &[doc! { "_id": 1500, "text": "hôtel" }]));
    let found = |texts: &Texts| ["hôtel", "hotel"].map(|word| texts.search("default", word).unwrap().len());
    assert_eq!((texts.status(), found(&texts)), (("BUILDING".to_owned(), true, 1000), [1501, 0]));
    build_all(&mut texts.node, 0);
    assert_eq!((texts.status(), found(&texts)), (("READY".to_owned(), true, 1501), [1501, 1501]));
    assert_eq!(next_rebuild(&texts), None);
}

#[test]
fn a_large_vector_index_of_release_0_3_serves_until_it_has_partitions() {
    const COUNT: i32 = 70_000;
    let random = &mut seeded();
    let vectors = Vec::from_iter((0..COUNT).map(|_| Vec::from_iter((0..8).map(|_| random.random::<f64>()))));
    let documents = Vec::from_iter((0..).zip(&vectors).map(|(id, vector)| doc! { "_id": id, "v": vector }));
    let mut texts = Texts::new(&documents[..1]);
    documents[1..].chunks(5000).for_each(|some| drop(texts.node.run(insert(texts.database, "c", some))));
    texts.node.feature = 13;
    let field = doc! { "type": "vector", "path": "v", "numDimensions": 8, "similarity": "euclidean" };
    assert_eq!(
        texts.try_define(SearchIndexChange::Create, "default", &doc! { "fields": [field] }).error,
        None
    );
    build_all(&mut texts.node, 0);
    let closest = |texts: &Texts, vector: &[f64]| {
        let stage =
            doc! { "index": "default", "path": "v", "queryVector": vector, "limit": 1, "numCandidates": 20 };
        texts.aggregate(vec![doc! { "$vectorSearch": stage }]).unwrap()[0].get_i32("_id").unwrap()
    };
    let assert_serves = |texts: &Texts, status: &str| {
        assert_eq!(texts.status().0, status);
        (1..COUNT).step_by(7001).for_each(|id| assert_eq!(closest(texts, &vectors[id as usize]), id));
    };
    assert_serves(&texts, "READY");
    let flat_keys = texts.index_keys();

    texts.node.feature = FEATURE;
    let rebuild = texts.node.engine.catalogs().next_rebuild(Features::OWN).unwrap();
    texts.node.run(Action::BuildIndex(rebuild));
    assert_serves(&texts, "BUILDING");
    build_all(&mut texts.node, 0);
    assert_serves(&texts, "READY");
    assert!(texts.index_keys() > flat_keys + 2 * (COUNT as usize - 64), "each vector has two homes");

    // Searches have left partitions and vectors in the record cache, which must follow the writes.
    for id in (1..COUNT).step_by(7001) {
        let moved = Vec::from_iter(vectors[id as usize].iter().map(|element| 1.0 - element));
        assert_ne!(closest(&texts, &moved), id);
        texts.node.run(Action::Update(update(
            texts.database,
            "c",
            doc! { "_id": id },
            doc! { "$set": { "v": &moved } },
        )));
        assert_eq!(closest(&texts, &moved), id);
        assert_ne!(closest(&texts, &vectors[id as usize]), id);
    }
    texts.assert_valid();
}

#[test]
fn facets_and_vectors_follow_writes_that_add_and_remove_cached_blocks() {
    let random = &mut seeded();
    let document = |id: i32| doc! { "_id": id, "brand": format!("b{}", id % 3), "v": [id, 0] };
    let mut texts = Texts::new(&[document(0)]);
    let database = texts.database;
    let vector = doc! { "type": "knnVector", "dimensions": 2, "similarity": "euclidean" };
    let definition = doc! { "mappings": { "fields": { "brand": { "type": "token" }, "v": vector } } };
    assert_eq!(texts.try_define(SearchIndexChange::Create, "default", &definition).error, None);
    for first in (1..9000).step_by(900) {
        texts.node.run(insert(database, "c", &Vec::from_iter((first..first + 900).map(document))));
        let start = random.random_range(0..first);
        let removal = delete(database, "c", doc! { "_id": { "$gte": start, "$lt": start + 600 } });
        texts.node.run(Action::Delete(DeleteDocuments { multi: true, ..removal }));

        let by_index = vec![
            doc! { "$searchMeta": { "facet": { "facets": { "all": { "type": "string", "path": "brand" } } } } },
            doc! { "$unwind": "$facet.all.buckets" },
            doc! { "$replaceWith": "$facet.all.buckets" },
        ];
        let by_documents = vec![
            doc! { "$group": { "_id": "$brand", "count": { "$sum": 1_i64 } } },
            doc! { "$sort": { "count": -1, "_id": 1 } },
        ];
        assert_eq!(texts.aggregate(by_index).unwrap(), texts.aggregate(by_documents).unwrap());
        for target in [start + 200, first + 650] {
            let [exact, approximate] =
                [doc! { "exact": true }, doc! { "numCandidates": 20 }].map(|mut stage| {
                    stage.extend(
                        doc! { "index": "default", "path": "v", "queryVector": [target, 0], "limit": 1 },
                    );
                    texts.aggregate(vec![doc! { "$vectorSearch": stage }]).unwrap()
                });
            assert_eq!(approximate, exact);
        }
    }
}

/// A document with so many words that no other has.
fn with_own_words(id: i32, count: i32) -> Document {
    doc! { "_id": id, "text": String::from_iter((0..count).map(|word| format!("w0 d{id}w{word} "))) }
}

#[test]
fn documents_with_many_terms_are_inserted_built_and_deleted_in_steps() {
    let documents = Vec::from_iter((0..12).map(|id| with_own_words(id, 10_000)));
    let mut texts = Texts::new(&[]);
    let database = texts.database;
    texts.node.run(insert(database, "c", &[doc! { "_id": -1, "text": "w0" }]));
    texts.define(SearchIndexChange::Create, "default", STANDARD);
    let mut steps = Vec::new();
    while steps.iter().sum::<u64>() < 12 {
        let rest = &documents[steps.iter().sum::<u64>() as usize..];
        let result = texts.node.run(insert(database, "c", rest));
        assert_eq!(result.inserted + u64::from(result.untried), rest.len() as u64);
        steps.push(result.inserted);
    }
    assert_eq!(steps, [6, 6]);
    let first_window =
        texts.node.run(Action::Delete(DeleteDocuments { multi: true, ..delete(database, "c", doc! {}) }));
    assert!(first_window.deleted < 6 && !first_window.resume_after.is_empty(), "{first_window:?}");
    texts.assert_like_fresh("default");
}

#[test]
fn a_document_with_too_many_terms_for_all_indexes_together_is_refused() {
    const TOO_MANY: &str = "more than 300000 different terms";
    let mut texts = Texts::new(&[with_own_words(0, 1)]);
    let database = texts.database;
    for name in ["first", "second"] {
        texts.define(SearchIndexChange::Create, name, STANDARD);
    }
    let refused = texts.node.run(insert(database, "c", &[with_own_words(1, 1), with_own_words(2, 160_000)]));
    assert_eq!((refused.inserted, refused.failures[0].index), (1, 1));
    assert!(refused.failures[0].error.as_ref().unwrap().message.contains(TOO_MANY));

    // A build must not get around the limit.
    texts.define(SearchIndexChange::Drop, "second", STANDARD);
    assert_eq!(texts.node.run(insert(database, "c", &[with_own_words(2, 160_000)])).inserted, 1);
    texts.define(SearchIndexChange::Create, "second", STANDARD);
    build_all(&mut texts.node, 0);
    let listed = texts.aggregate(vec![doc! { "$listSearchIndexes": { "name": "second" } }]).unwrap();
    assert!(listed[0].get_str("message").unwrap().contains(TOO_MANY));
}

#[test]
fn the_custom_analyzers_of_a_database_have_a_limit_of_memory() {
    let tokens = Vec::from_iter((0..15_000).map(|number| format!("{number:x}")));
    let filter = doc! { "type": "stopword", "tokens": tokens };
    let analyzer = doc! { "name": "own", "tokenizer": { "type": "standard" }, "tokenFilters": [filter] };
    let definition = doc! { "analyzer": "own", "analyzers": [analyzer], "mappings": { "dynamic": true } };
    let mut texts = Texts::new(&[with_own_words(0, 1)]);
    let refusal = (0..32).find_map(|number| {
        texts.try_define(SearchIndexChange::Create, &format!("i{number}"), &definition).error
    });
    assert!(refusal.unwrap().message.contains("can take 32 MiB"));
    assert!((16 << 20..=32 << 20).contains(&texts.node.engine.databases().analyzer_bytes()));
    texts.define(SearchIndexChange::Create, "plain", STANDARD);
    texts.define(SearchIndexChange::Drop, "i0", STANDARD);
    assert_eq!(texts.try_define(SearchIndexChange::Create, "again", &definition).error, None);
}

#[test]
fn each_planted_bug_fails_its_test() {
    assert_found(Bug::SearchBuildCountsTwice, "a_build_under_writes_has_each_document_once");
    assert_found(Bug::SearchCountsRefused, "a_refused_document_is_not_counted");
}

#[test]
fn an_index_with_shingles_is_built_again_once_the_third_format_is_in_force() {
    let mut texts = Texts::new(&[doc! { "_id": 1, "text": "fox" }]);
    let filter = doc! { "type": "shingle", "minShingleSize": 2, "maxShingleSize": 3 };
    let pairs = doc! { "name": "pairs", "tokenizer": { "type": "whitespace" }, "tokenFilters": [filter] };
    let definition = doc! { "analyzer": "pairs", "analyzers": [pairs], "mappings": { "dynamic": true } };
    texts.node.feature = 14;
    assert_eq!(texts.try_define(SearchIndexChange::Create, "default", &definition).error, None);
    assert_eq!(texts.search("default", "fox").unwrap().len(), 0);
    assert_eq!(texts.node.engine.catalogs().next_rebuild(Features::PREVIOUS), None);

    texts.node.feature = FEATURE;
    let rebuild = texts.node.engine.catalogs().next_rebuild(Features::OWN).unwrap();
    texts.node.run(Action::BuildIndex(rebuild));
    build_all(&mut texts.node, 0);
    assert_eq!(texts.search("default", "fox").unwrap().len(), 1);
}

#[test]
fn a_wildcard_sees_the_end_of_a_long_token() {
    let mut texts = Texts::new(&[doc! { "_id": 1, "file": "a".repeat(1100) + ".pdf" }]);
    let definition = doc! { "mappings": { "fields": { "file": { "type": "token" } } } };
    assert_eq!(texts.try_define(SearchIndexChange::Create, "default", &definition).error, None);
    let found = |pattern: &str| {
        texts
            .aggregate(vec![doc! { "$search": { "wildcard": { "path": "file", "query": pattern } } }])
            .unwrap()
            .len()
    };
    assert_eq!([found("*.pdf"), found("*a")], [1, 0]);
}
