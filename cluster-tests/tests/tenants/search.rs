//! Search indexes live and go with their tenant: through kills of the leader, a lock, and a restore.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::ensure;
use bson::{Binary, Document, doc, spec::BinarySubtype};
use coffer_client::tenants::TenantState;
use coffer_client::{Client, ClientOptions, Database, Isolation};
use coffer_cluster_tests::mongo_connection::MongoConnection;
use coffer_cluster_tests::{Cluster, wait_for};
use coffer_testkit::seeded;
use rand::{Rng, RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::checker::{in_memory, is_in_files, read_backups};
use super::locked::{assert_equal, leaves_memory};
use super::{REVOKED, SOON, all_are, builder, command, create, insert, moment, run};
use crate::key_services::back_up;

const DATABASE: &str = "acme_library";
const DIMENSIONS: usize = 16;

/// The index `NAME_vectors`.
fn vector_index(name: &str) -> Document {
    let vector =
        doc! { "type": "vector", "path": "v", "numDimensions": DIMENSIONS as i32, "similarity": "euclidean" };
    doc! { "name": format!("{name}_vectors"), "type": "vectorSearch", "definition": { "fields": [vector] } }
}

/// Creates the indexes `NAME_words` and `NAME_vectors`, and waits until all are built.
async fn create_indexes(database: &Database, name: &str) -> anyhow::Result<()> {
    let indexes = vec![
        doc! { "name": format!("{name}_words"), "definition": { "mappings": { "dynamic": true } } },
        vector_index(name),
    ];
    database.run_command(&doc! { "createSearchIndexes": "c", "indexes": indexes }).await?;
    until_built(database).await
}

async fn until_built(database: &Database) -> anyhow::Result<()> {
    let unfinished = [doc! { "$listSearchIndexes": {} }, doc! { "$match": { "status": { "$ne": "READY" } } }];
    wait_for("the search indexes", SOON, async || match rows(database, &unfinished).await {
        Ok(left) if left.is_empty() => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await
}

fn aggregate(pipeline: &[Document], batch_size: i32) -> Document {
    doc! { "aggregate": "c", "pipeline": pipeline, "cursor": { "batchSize": batch_size } }
}

async fn rows(database: &Database, pipeline: &[Document]) -> anyhow::Result<Vec<Document>> {
    let reply = database.run_command(&aggregate(pipeline, 100_000)).await?;
    let batch = reply.get_document("cursor")?.get_array("firstBatch")?;
    Ok(batch.iter().filter_map(|row| row.as_document().cloned()).collect())
}

/// The ids of all matches with their scores, by id.
fn with_words(name: &str, words: &str) -> [Document; 3] {
    [
        doc! { "$search": { "index": format!("{name}_words"), "text": { "path": "text", "query": words } } },
        doc! { "$project": { "score": { "$meta": "searchScore" } } },
        doc! { "$sort": { "_id": 1 } },
    ]
}

/// The ids of the ten closest with their scores.
fn closest(name: &str, vector: &[f32], is_exact: bool) -> [Document; 2] {
    let mut stage =
        doc! { "index": format!("{name}_vectors"), "path": "v", "queryVector": vector, "limit": 10 };
    stage.extend(if is_exact {
        doc! { "exact": true }
    } else {
        doc! { "numCandidates": 100 }
    });
    [doc! { "$vectorSearch": stage }, doc! { "$project": { "score": { "$meta": "vectorSearchScore" } } }]
}

fn random_vector(random: &mut impl Rng) -> Vec<f32> {
    (0..DIMENSIONS).map(|_| random.random()).collect()
}

fn random_words(random: &mut impl Rng) -> String {
    let count = random.random_range(1..20);
    Vec::from_iter((0..count).map(|_| format!("w{}", 300_f64.powf(random.random()) as u32))).join(" ")
}

fn random_document(random: &mut impl Rng, id: i32) -> Document {
    doc! { "_id": id, "text": random_words(random), "v": random_vector(random), "rank": random.random_range(0..30) }
}

fn random_write(random: &mut impl Rng) -> Document {
    let id = random.random_range(0..4000);
    let some = doc! { "_id": { "$gte": id, "$lt": id + 20 } };
    let update = |statement: Document| doc! { "update": "c", "updates": [statement] };
    match random.random_range(0..6) {
        0 | 1 => {
            let documents = Vec::from_iter((id..id + 20).map(|id| random_document(random, id)));
            doc! { "insert": "c", "documents": documents, "ordered": false }
        }
        2 => update(doc! { "q": { "_id": id }, "u": random_document(random, id), "upsert": true }),
        3 => update(doc! { "q": some, "u": { "$set": { "text": random_words(random) } }, "multi": true }),
        4 => update(doc! { "q": some, "u": { "$mul": { "v.0": -1 } }, "multi": true }),
        _ => doc! { "delete": "c", "deletes": [{ "q": some, "limit": 0 }] },
    }
}

/// Counts the plain writes and the transactions that were acknowledged. Others fail: by conflicts, or with their leader.
async fn write_until(client: &Client, mut random: impl Rng, is_done: &AtomicBool, written: &[AtomicU64; 2]) {
    while !is_done.load(Relaxed) {
        let writes = [(); 3].map(|()| random_write(&mut random));
        let is_aborted = random.random_bool(0.2);
        let transaction = async {
            let transaction = client.begin_transaction(Isolation::Snapshot).await?;
            for write in &writes[1..] {
                transaction.database(DATABASE).run_command(write).await?;
            }
            if is_aborted {
                transaction.abort().await.map(|()| false)
            } else {
                transaction.commit().await.map(|_| true)
            }
        };
        let plain = client.database(DATABASE).run_command(&writes[0]).await;
        written[0].fetch_add(plain.is_ok().into(), Relaxed);
        written[1].fetch_add(transaction.await.unwrap_or(false).into(), Relaxed);
    }
}

/// Compares the facets, the sorted pages and the highlights of a search for `word` with what stages compute from all documents.
async fn assert_like_brute_force(database: &Database, word: &str) -> anyhow::Result<()> {
    let operator = doc! { "text": { "path": "text", "query": word } };
    let matching = doc! { "$match": { "text": { "$regex": format!(r"\b{word}\b") } } };
    let boundaries = vec![0, 10, 20, 30];
    let facets = doc! { "ranks": { "type": "number", "path": "rank", "boundaries": &boundaries } };
    let by_index = [
        doc! { "$searchMeta": { "index": "old_words", "facet": { "operator": &operator, "facets": facets } } },
        doc! { "$unwind": "$facet.ranks.buckets" },
        doc! { "$replaceWith": "$facet.ranks.buckets" },
    ];
    let output = doc! { "count": { "$sum": 1_i64 } };
    let buckets = doc! { "$bucket": { "groupBy": "$rank", "boundaries": boundaries, "output": output } };
    assert_eq!(rows(database, &by_index).await?, rows(database, &[matching.clone(), buckets]).await?);

    let sort = doc! { "rank": -1, "_id": 1 };
    let expected = rows(database, &[matching, doc! { "$sort": &sort }]).await?;
    let mut search = doc! { "index": "old_words", "sort": sort, "highlight": { "path": "text" } };
    search.extend(operator);
    let shown = doc! { "token": { "$meta": "searchSequenceToken" }, "texts": { "$first": { "$meta": "searchHighlights" } } };
    let shown = [doc! { "$project": shown }, doc! { "$set": { "texts": "$texts.texts" } }];
    for documents in expected.chunks(100) {
        let page =
            rows(database, &[&[doc! { "$search": &search }, doc! { "$limit": 100 }], &shown[..]].concat())
                .await?;
        assert_eq!(page.len(), documents.len());
        for (row, document) in page.iter().zip(documents) {
            let pieces = row.get_array("texts")?.iter().filter_map(|piece| piece.as_document());
            let marked = pieces.map(|piece| match piece.get_str("type")? {
                "hit" => piece.get_str("value").map(str::to_uppercase),
                _ => piece.get_str("value").map(str::to_owned),
            });
            let words = document.get_str("text")?.split(' ');
            let right = Vec::from_iter(
                words.map(|own| if own == word { own.to_uppercase() } else { own.to_owned() }),
            );
            assert_eq!(
                (row.get("_id"), marked.collect::<Result<String, _>>()?),
                (document.get("_id"), right.join(" "))
            );
            search.insert("searchAfter", row.get("token"));
        }
    }
    Ok(())
}

/// Kills the leader three times while two clients make random writes. `before_kill` gets the number of each round.
async fn kill_leaders_beside_writes(
    cluster: &mut Cluster,
    random: &mut impl Rng,
    before_kill: impl AsyncFn(i32) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let client = cluster.client()?;
    let is_done = AtomicBool::new(false);
    let written = [0, 0].map(AtomicU64::new);
    let progress = async || {
        let before = written.each_ref().map(|count| count.load(Relaxed));
        wait_for("writes and transactions", SOON, async || {
            let has_more =
                written.iter().zip(before).all(|(count, before)| count.load(Relaxed) > before + 15);
            if has_more { Ok(()) } else { Err(format!("{written:?}")) }
        })
        .await
    };
    let kills = async {
        for round in 0..3 {
            progress().await?;
            before_kill(round).await?;
            let leader = cluster.leader().await?;
            cluster.member_mut(leader).kill();
            progress().await?;
            cluster.member_mut(leader).start()?;
            cluster.wait_serving(SOON).await?;
        }
        anyhow::Ok(())
    };
    let [first, second] =
        [(); 2].map(|()| write_until(&client, ChaCha8Rng::from_rng(random), &is_done, &written));
    let kills = async {
        let result = kills.await;
        is_done.store(true, Relaxed);
        result
    };
    tokio::join!(kills, first, second).0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn searches_equal_those_of_a_fresh_index_after_writes_and_kills_of_the_leader() -> anyhow::Result<()> {
    let random = &mut seeded();
    let mut cluster = builder("search-kills").quick_elections().start().await?;
    create(&cluster, "acme").await?;
    insert(&cluster, DATABASE, (0..3000).map(|id| random_document(random, id)).collect()).await?;
    let database = cluster.client()?.database(DATABASE);
    kill_leaders_beside_writes(&mut cluster, random, async |round| {
        if round == 0 {
            create_indexes(&database, "old").await?;
        }
        // A build is under way at each kill.
        let definition = doc! { "mappings": { "dynamic": true }, "numPartitions": round + 1 };
        let update = doc! { "updateSearchIndex": "c", "name": "old_words", "definition": definition };
        Ok(database.run_command(&update).await.map(drop)?)
    })
    .await?;

    create_indexes(&database, "fresh").await?;
    let mut found = 0;
    for _ in 0..20 {
        let words = random_words(random);
        let vector = random_vector(random);
        let scores = rows(&database, &with_words("fresh", &words)).await?;
        ensure!(scores == rows(&database, &with_words("old", &words)).await?, "the scores of {words} differ");
        let exact = rows(&database, &closest("fresh", &vector, true)).await?;
        assert_eq!(exact, rows(&database, &closest("old", &vector, true)).await?);
        let approximate = rows(&database, &closest("old", &vector, false)).await?;
        found += approximate.iter().filter(|row| exact.contains(row)).count();
    }
    for word in ["w1", "w9", "w80"] {
        assert_like_brute_force(&database, word).await?;
    }
    assert!(found >= 196, "{found} of the 200 closest");
    run(&cluster, &["validate", &format!("{DATABASE}.c")]).await?;
    assert_equal(&mut cluster, DATABASE).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_stay_whole_through_writes_and_kills_of_the_leader() -> anyhow::Result<()> {
    // An index gets partitions from 32,768 documents on.
    const DOCUMENTS: i32 = 44_000;
    let random = &mut seeded();
    let mut cluster = builder("search-partitions").quick_elections().start().await?;
    create(&cluster, "acme").await?;
    let database = cluster.client()?.database(DATABASE);
    database.run_command(&doc! { "create": "c" }).await?;
    database.run_command(&doc! { "createSearchIndexes": "c", "indexes": [vector_index("own")] }).await?;
    // The vectors after the 32,768th only begin to place the earlier ones, so the kills interrupt that work.
    for first in (0..DOCUMENTS).step_by(1000) {
        let documents = (first..first + 1000).map(|id| doc! { "_id": id, "v": random_vector(random) });
        insert(&cluster, DATABASE, documents.collect()).await?;
    }
    kill_leaders_beside_writes(&mut cluster, random, async |_| Ok(())).await?;

    let mut found = 0;
    for _ in 0..50 {
        let vector = random_vector(random);
        let exact = rows(&database, &closest("own", &vector, true)).await?;
        let approximate = rows(&database, &closest("own", &vector, false)).await?;
        found += approximate.iter().filter(|row| exact.contains(row)).count();
    }
    assert!(found >= 490, "{found} of the 500 closest");
    run(&cluster, &["validate", &format!("{DATABASE}.c")]).await?;
    assert_equal(&mut cluster, DATABASE).await?;
    cluster.finish()
}

/// Documents have it in capitals, so only the index has it like this.
const TERM: &str = "zq7onlyacmemayfindthis";

/// Each four bytes are a float. Documents have them as doubles, so only the index has them like this.
const VECTOR: &str = "q7Z?onl?y-t?he-?ind?ex-?has?-th?is-?vec?tor?-of?-ac?me-?Wd9?3Lm?";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_leaves_no_term_and_no_vector_and_a_restore_brings_the_indexes_back() -> anyhow::Result<()> {
    let random = &mut seeded();
    let mut cluster = builder("search-lock").start().await?;
    let key = create(&cluster, "acme").await?;
    let database = cluster.client()?.database(DATABASE);
    let vector =
        Vec::from_iter(VECTOR.as_bytes().as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes)));
    let marked = |id: i32| doc! { "_id": id, "text": TERM.to_uppercase(), "v": &vector };
    let documents = (0..3000).map(|id| if id % 500 == 0 { marked(id) } else { random_document(random, id) });
    insert(&cluster, DATABASE, documents.collect()).await?;
    create_indexes(&database, "own").await?;
    let store = back_up(&cluster).await?;
    insert(&cluster, DATABASE, vec![marked(3000)]).await?;
    let good = moment(&cluster).await?;
    // The buffers of an open gRPC connection keep its last requests, so these contain neither marker.
    let answers = async || {
        anyhow::Ok([
            rows(&database, &with_words("own", &TERM.to_uppercase())).await?,
            rows(&database, &closest("own", &vector, false)).await?,
        ])
    };
    let expected = answers().await?;
    assert_eq!(expected.each_ref().map(Vec::len), [7, 10]);

    // Every member searches, and keeps cursors of both kinds on a connection that stays open.
    assert_equal(&mut cluster, DATABASE).await?;
    let mut connections = Vec::new();
    for member in cluster.members() {
        let mut connection = MongoConnection::open(member.address()).await?;
        let mut by_binary = closest("own", &vector, true);
        let binary =
            Binary { subtype: BinarySubtype::Vector, bytes: [&[0x27, 0], VECTOR.as_bytes()].concat() };
        by_binary[0].get_document_mut("$vectorSearch")?.insert("queryVector", binary);
        for pipeline in [&with_words("own", TERM)[..1], &by_binary] {
            let mut command = aggregate(pipeline, 1);
            command.extend(doc! { "$db": DATABASE, "$readPreference": { "mode": "nearest" } });
            connection.run(&command, None).await?;
        }
        connections.push(connection);
    }
    for marker in [TERM, VECTOR] {
        assert!(
            !in_memory(&mut cluster, 1, marker)?.is_empty()
                && read_backups(&cluster, &store).await?.show(marker)?
        );
    }

    cluster.kms().admin().disable(&key)?;
    all_are(&cluster, "acme", TenantState::Revoked).await?;
    let refusal = database.run_command(&aggregate(&with_words("own", "w1"), 1)).await.unwrap_err();
    assert_eq!(refusal.code(), Some(REVOKED));
    let backups = read_backups(&cluster, &store).await?;
    for marker in [TERM, VECTOR] {
        assert!(!backups.show(marker)?, "{marker}");
        for member in cluster.ids() {
            leaves_memory(&mut cluster, member, marker).await?;
            assert!(!is_in_files(&cluster, member, marker).await?, "{marker}");
        }
    }

    cluster.kms().admin().enable(&key)?;
    all_are(&cluster, "acme", TenantState::Open).await?;
    assert_eq!(answers().await?, expected);
    database.run_command(&doc! { "drop": "c" }).await?;
    run(&cluster, &["tenant", "restore", "acme", "--at", &good, "--yes"]).await?;
    assert_eq!(answers().await?, expected);
    run(&cluster, &["backup", "verify"]).await?;
    cluster.finish_expecting(&["tenant_revoked"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_greedy_search_ends_at_the_budget_or_at_its_deadline() -> anyhow::Result<()> {
    let builder =
        builder("search-greedy").members(1).settings(|settings| _ = settings.text("limits.memory", "1GiB"));
    let mut cluster = builder.start().await?;
    create(&cluster, "acme").await?;
    insert(&cluster, DATABASE, vec![doc! { "text": "w1" }; 60_000]).await?;
    create_indexes(&cluster.client()?.database(DATABASE), "own").await?;
    let repeated = |clause: Document, times: usize| {
        aggregate(
            &[doc! { "$search": { "index": "own_words", "compound": { "must": vec![clause; times] } } }],
            1,
        )
    };

    // Each clause lists all documents, which takes about 2 GB for all clauses.
    let reply = command(&cluster, DATABASE, repeated(doc! { "exists": { "path": "text" } }, 4000)).await?;
    assert_eq!(reply.get_str("codeName")?, "ExceededMemoryLimit", "{reply}");
    assert!(cluster.member_mut(1).peak_resident_bytes()? < 1280 << 20);

    let mut slow = repeated(doc! { "text": { "path": "text", "query": "w1" } }, 1300);
    slow.insert("maxTimeMS", 50);
    assert_eq!(command(&cluster, DATABASE, slow).await?.get_str("codeName")?, "MaxTimeMSExpired");
    cluster.finish()
}

/// Inserts documents with 100 hashes each under an index of their grams, builds a second such index, and deletes the documents. A
/// neighbour writes meanwhile.
async fn index_hashes_within_the_budget(documents: i32) -> anyhow::Result<()> {
    const BUDGET_MIB: u64 = 512;
    const LONG: Duration = Duration::from_mins(20);
    let random = &mut seeded();
    let builder = builder("search-memory").default_probes();
    let mut cluster = builder
        .settings(|settings| _ = settings.text("limits.memory", &format!("{BUDGET_MIB}MiB")))
        .start()
        .await?;
    create(&cluster, "acme").await?;
    let client = cluster.client_with(ClientOptions { deadline: LONG, ..ClientOptions::default() })?;
    let database = client.database(DATABASE);
    let mut hashes =
        || Vec::from_iter((0..100).map(|_| format!("{:032x}", random.random::<u128>()))).join(" ");
    let documents = Vec::from_iter((0..documents).map(|id| doc! { "_id": id, "text": hashes() }));
    let is_done = AtomicBool::new(false);
    let indexing = async {
        let field = doc! { "type": "autocomplete", "tokenization": "nGram" };
        let index =
            |name| doc! { "name": name, "definition": { "mappings": { "fields": { "text": &field } } } };
        database.run_command(&doc! { "create": "c" }).await?;
        database.run_command(&doc! { "createSearchIndexes": "c", "indexes": [index("first")] }).await?;
        let reply = database.run_command(&doc! { "insert": "c", "documents": &documents }).await?;
        assert_eq!(reply.get_i32("n")? as usize, documents.len(), "{reply}");
        database.run_command(&doc! { "createSearchIndexes": "c", "indexes": [index("second")] }).await?;
        database.collection("c").wait_for_search_index("second", LONG, |_| ()).await?;
        let part = &documents[7].get_str("text")?[40..52];
        for index in ["first", "second"] {
            let search =
                doc! { "$search": { "index": index, "autocomplete": { "path": "text", "query": part } } };
            assert_eq!(rows(&database, &[search]).await?, documents[7..8]);
        }
        let some = doc! { "q": { "_id": { "$lt": 50 } }, "limit": 0 };
        assert_eq!(database.run_command(&doc! { "delete": "c", "deletes": [some] }).await?.get_i32("n")?, 50);
        anyhow::Ok(())
    };
    let neighbour = async {
        while !is_done.load(Relaxed) {
            client.database("plain").collection("c").insert_one(doc! {}).await?;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(async { indexing.await.inspect(|()| is_done.store(true, Relaxed)) }, neighbour)?;
    for member in cluster.ids() {
        let peak_mib = cluster.member_mut(member).peak_resident_bytes()? >> 20;
        eprintln!("member {member} has taken at most {peak_mib} MiB");
        assert!(peak_mib <= BUDGET_MIB);
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn half_a_megabyte_of_hashes_is_indexed_within_the_budget() -> anyhow::Result<()> {
    index_hashes_within_the_budget(150).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `make tenants`"]
async fn five_megabytes_of_hashes_are_indexed_within_the_budget() -> anyhow::Result<()> {
    index_hashes_within_the_budget(1500).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documents_with_many_terms_in_many_databases_take_turns() -> anyhow::Result<()> {
    const BUDGET_MIB: u64 = 512;
    let random = &mut seeded();
    let mut cluster = builder("search-turns")
        .members(1)
        .default_clocks()
        .settings(|settings| _ = settings.text("limits.memory", &format!("{BUDGET_MIB}MiB")))
        .start()
        .await?;
    let client = cluster
        .client_with(ClientOptions { deadline: Duration::from_mins(5), ..ClientOptions::default() })?;
    let field = doc! { "type": "autocomplete", "tokenization": "nGram" };
    let index = doc! { "name": "default", "definition": { "mappings": { "fields": { "text": field } } } };
    let mut inserts = Vec::new();
    for number in 0..20 {
        let database = client.database(format!("plain{number}"));
        database.run_command(&doc! { "create": "c" }).await?;
        database.run_command(&doc! { "createSearchIndexes": "c", "indexes": [&index] }).await?;
        let text = Vec::from_iter((0..2000).map(|_| format!("{:032x}", random.random::<u128>()))).join(" ");
        inserts.push(async move { database.collection("c").insert_one(doc! { "text": text }).await });
    }
    futures::future::try_join_all(inserts).await?;
    let peak_mib = cluster.member_mut(1).peak_resident_bytes()? >> 20;
    assert!(peak_mib <= BUDGET_MIB, "the member has taken {peak_mib} MiB");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_has_the_search_indexes() -> anyhow::Result<()> {
    let random = &mut seeded();
    let cluster = builder("search-export").members(1).start().await?;
    create(&cluster, "acme").await?;
    let database = cluster.client()?.database(DATABASE);
    insert(&cluster, DATABASE, (0..10).map(|id| random_document(random, id)).collect()).await?;
    create_indexes(&database, "own").await?;
    let definitions = [
        doc! { "$listSearchIndexes": {} },
        doc! { "$project": { "name": 1, "type": 1, "latestDefinition": 1 } },
    ];
    let expected = rows(&database, &definitions).await?;
    let archive = cluster.folder().join("acme.archive").display().to_string();
    run(&cluster, &["tenant", "export", "acme", &archive]).await?;

    database.run_command(&doc! { "drop": "c" }).await?;
    let missing = cluster.coffer(&["search-index", "restore", &archive]).await?.ended_with(1)?;
    assert!(missing.stderr.contains("acme_library.c: "), "{missing:?}");
    database.run_command(&doc! { "create": "c" }).await?;
    let said = run(&cluster, &["search-index", "restore", &archive]).await?;
    assert_eq!((said.lines().count(), rows(&database, &definitions).await?), (2, expected), "{said}");
    std::fs::write(&archive, &std::fs::read(&archive)?[..150])?;
    let cut = cluster.coffer(&["search-index", "restore", &archive]).await?.ended_with(2)?;
    assert!(cut.stderr.contains("not a whole archive"), "{cut:?}");
    cluster.finish()
}
