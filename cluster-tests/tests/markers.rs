//! Nothing that clients write is readable on the disks or in the logs of members, at any time; with encryption off the
//! same search finds it, which proves that the search works.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use bson::doc;
use coffer_client::{InsertManyOptions, UpdateOptions};
use coffer_cluster_tests::change_stream::{ChangeStream, Scope, resume_after, set_retention, token_of_now};
use coffer_cluster_tests::invariants::files_with_marker;
use coffer_cluster_tests::write_load::bulk;
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};
use coffer_testkit::ports::reserve_ports;
use coffer_testkit::seeded;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

/// Markers by the place where they are written.
struct Markers {
    database: String,
    collection: String,
    field: String,
    id: String,
    value: String,
    updated: String,
    late: String,
    /// Only in an event.
    event: String,
    /// Only in the images of events.
    image: String,
    /// Only in a text index: the document has it in capitals.
    term: String,
    /// Only in a search index, likewise.
    word: String,
    /// Only in the definition of a view.
    stage: String,
    measurement: String,
    /// Only in a restored bucket.
    bucket: String,
    /// Only in a privilege of a role.
    resource: String,
}

impl Markers {
    fn random(rng: &mut ChaCha8Rng) -> Self {
        let mut marker =
            |kind: &str| format!("{kind}{:016x}{:08x}", rng.random::<u64>(), rng.random::<u32>());
        Self {
            database: marker("Db"),
            collection: marker("Co"),
            field: marker("Fi"),
            id: marker("Id"),
            value: marker("Va"),
            updated: marker("Up"),
            late: marker("La"),
            event: marker("Ev"),
            image: marker("Im"),
            term: marker("te"),
            word: marker("wo"),
            stage: marker("St"),
            measurement: marker("Me"),
            bucket: marker("Bu"),
            resource: marker("Re"),
        }
    }

    fn all(&self) -> Vec<String> {
        let Self {
            database,
            collection,
            field,
            id,
            value,
            updated,
            late,
            event,
            image,
            term,
            word,
            stage,
            measurement,
            bucket,
            resource,
        } = self;
        [
            database,
            collection,
            field,
            id,
            value,
            updated,
            late,
            event,
            image,
            term,
            word,
            stage,
            measurement,
            bucket,
            resource,
        ]
        .map(Clone::clone)
        .to_vec()
    }
}

/// The minimum, so that the log is purged after about 32 MiB.
fn small_log(builder: ClusterBuilder) -> ClusterBuilder {
    builder.settings(|settings| {
        settings
            .text("storage.max_log_size", "32MiB")
            .text("storage.max_replay_size", "4MiB")
            .text("storage.write_buffers", "8MiB")
            .text("log.level", "debug")
            .text("log.slow_operation", "0ms");
    })
}

/// Files with markers in the data directories and logs of all members.
fn found(cluster: &Cluster, markers: &Markers) -> anyhow::Result<Vec<(PathBuf, String)>> {
    let mut found = Vec::new();
    for member in cluster.members() {
        found.extend(files_with_marker(&member.data_dir(), &markers.all())?);
    }
    found.extend(files_with_marker(&cluster.folder().join("member-1/logs"), &markers.all())?);
    for id in cluster.ids() {
        found.extend(files_with_marker(&cluster.folder().join(format!("member-{id}/logs")), &markers.all())?);
    }
    found.sort();
    found.dedup();
    Ok(found)
}

/// The collection whose only document is deleted.
const WATCHED: &str = "watched";

/// Leaves two markers in nothing but events, and returns the token before them.
async fn write_events(cluster: &Cluster, markers: &Markers) -> anyhow::Result<String> {
    let client = cluster.client()?;
    let admin = client.database("admin");
    let database = client.database(&markers.database);
    database
        .run_command(&doc! { "create": WATCHED, "changeStreamPreAndPostImages": { "enabled": true } })
        .await?;
    let watched = database.collection(WATCHED);
    // Otherwise the event of the insert would contain the marker too.
    admin.run_command(&set_retention(doc! { "seconds": 0 })).await?;
    watched.insert_one(doc! { "_id": 1, "image": &markers.image }).await?;
    admin.run_command(&set_retention(doc! { "seconds": 86_400 })).await?;
    let leader = cluster.member(cluster.leader().await?);
    let token = token_of_now(leader.address(), Scope::Collection(&markers.database, WATCHED)).await?;
    let update = doc! { "$set": { "event": &markers.event } };
    watched.update_one(&doc! {}, &update, UpdateOptions::default()).await?;
    watched.delete_one(&doc! {}).await?;
    Ok(token)
}

async fn write_other_kinds(cluster: &Cluster, markers: &Markers) -> anyhow::Result<()> {
    let indexes =
        vec![doc! { "key": { "text": "text" }, "default_language": "none" }, doc! { "key": { "$**": 1 } }];
    for command in [
        doc! { "insert": "texts", "documents": [{ "text": markers.term.to_uppercase(), &markers.field: &markers.value }] },
        doc! { "createIndexes": "texts", "indexes": indexes },
        doc! { "insert": "passages", "documents": [{ "text": markers.word.to_uppercase() }] },
        doc! { "createSearchIndexes": "passages", "indexes": [{ "definition": { "mappings": { "dynamic": true } } }] },
        doc! { "create": "view", "viewOn": "texts", "pipeline": [{ "$unset": &markers.stage }] },
        doc! { "create": "series", "timeseries": { "timeField": "at", "metaField": "of" } },
        doc! { "insert": "series", "documents": [{ "at": bson::DateTime::now(), "of": &markers.measurement }] },
        // Enough to be stored in buckets.
        doc! { "insert": "series", "documents": vec![doc! { "at": bson::DateTime::now(), "of": &markers.measurement }; 200] },
        doc! { "insert": "system.buckets.series", "documents": [{ "_id": &markers.bucket, "control": {}, "data": { "at": {} } }] },
        doc! { "createRole": "clerk", "roles": [], "privileges": [{ "resource": { "db": &markers.database, "collection": &markers.resource }, "actions": ["find"] }] },
    ] {
        cluster.client()?.database(&markers.database).run_command(&command).await?;
    }
    Ok(())
}

/// The profile has values, `coffer queries` has names, and the log only their id. The metrics are saved with the logs.
async fn watch_queries(cluster: &Cluster, markers: &Markers, metrics: &[String]) -> anyhow::Result<()> {
    let database = cluster.client()?.database(&markers.database);
    let filter = doc! { &markers.field: &markers.value };
    database.run_command(&doc! { "distinct": "texts", "key": "n", "query": filter }).await?;
    assert!(
        database.run_command(&doc! { "find": "system.profile" }).await?.to_string().contains(&markers.value)
    );
    let log = cluster.member(cluster.leader().await?).output();
    let line = log
        .lines()
        .find(|line| line.contains("slow operation") && line.contains("distinct"))
        .expect("a line");
    assert!(line.contains("IXSCAN") && line.contains("documents_examined"), "{line}");
    let id = line.split(|c: char| !c.is_ascii_hexdigit()).rfind(|word| word.len() == 16).expect("an id");
    let shown = cluster.coffer(&["queries", "--shape", id]).await?.succeeded()?.stdout;
    assert!(
        shown.starts_with(&format!("distinct {}.texts {{{}: ?}}", markers.database, markers.field)),
        "{shown}"
    );
    for (id, address) in cluster.ids().into_iter().zip(metrics) {
        let mut stream = std::net::TcpStream::connect(address)?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
        let page = std::io::read_to_string(stream)?;
        assert!(page.contains("coffer_slow_operations_total"), "{page}");
        std::fs::write(cluster.folder().join(format!("member-{id}/logs/metrics")), page)?;
    }
    Ok(())
}

/// Every member has the markers of [`write_events`], and accepts its token.
async fn read_events(cluster: &Cluster, markers: &Markers, token: &str) -> anyhow::Result<()> {
    let mut options = resume_after(token);
    options.extend(doc! { "fullDocument": "required", "fullDocumentBeforeChange": "required" });
    for member in cluster.members() {
        let scope = Scope::Collection(&markers.database, WATCHED);
        let events = ChangeStream::open(member.address(), scope, options.clone()).await?.take(2).await?;
        let mut image = doc! { "_id": 1, "image": &markers.image };
        assert_eq!(events[0].get_document("fullDocumentBeforeChange")?, &image);
        image.insert("event", &markers.event);
        assert_eq!(events[0].get_document("fullDocument")?, &image);
        assert_eq!(events[1].get_document("fullDocumentBeforeChange")?, &image);
    }
    Ok(())
}

/// Writes markers in every way, makes a new member install a snapshot, and kills all members with SIGKILL. `look` is
/// called while the members run, after the snapshot, and after the kill. Returns the token of [`write_events`].
async fn write_everywhere(
    cluster: &mut Cluster,
    markers: &Markers,
    rng: &mut ChaCha8Rng,
    mut look: impl FnMut(&Cluster, &str) -> anyhow::Result<()>,
) -> anyhow::Result<String> {
    let addresses: Vec<_> = reserve_ports(3)?.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    for (member, address) in cluster.members_mut().iter_mut().zip(&addresses) {
        member.configure(|settings| _ = settings.text("metrics.address", address))?;
    }
    cluster.start_all()?;
    cluster.wait_serving(Duration::from_secs(30)).await?;
    cluster.client()?.database(&markers.database).run_command(&doc! { "profile": 2 }).await?;
    let token = write_events(cluster, markers).await?;
    write_other_kinds(cluster, markers).await?;
    let client = cluster.client()?;
    let collection = client.database(&markers.database).collection(&markers.collection);
    let document = |n: i32| {
        let mut document = doc! { "_id": format!("{}-{n}", markers.id), "n": n };
        document.insert(&markers.field, &markers.value);
        document
    };
    collection.insert_many((0..50).map(document), InsertManyOptions::default()).await?;
    let mut set = doc! {};
    set.insert(&markers.field, &markers.updated);
    let some = doc! { "n": { "$gte": 25 } };
    collection.update_many(&some, &doc! { "$set": set }, UpdateOptions::default()).await?;
    collection.delete_one(&doc! { "n": 49 }).await?;
    // A failing query with a marker: errors must not write it to a log.
    let wrong = doc! { &markers.field: { "$inc": &markers.value } };
    assert!(collection.find_one(&wrong, coffer_client::FindOptions::default()).await.is_err());
    watch_queries(cluster, markers, &addresses).await?;
    look(cluster, "while the members run")?;

    // Enough that the log no longer contains what a new member needs: it requires a snapshot.
    bulk(&client.database(&markers.database).collection("bulk"), 0, 60, 1 << 20, rng).await?;
    let leader = cluster.leader().await?;
    wait_for("the log to be purged", Duration::from_secs(30), async || {
        let status = cluster.member(leader).status().await.map_err(|error| error.to_string())?;
        if status.purged_index > 10 { Ok(()) } else { Err(format!("purged up to {}", status.purged_index)) }
    })
    .await?;
    cluster.join(4).await?;
    cluster.wait_converged(Duration::from_secs(60)).await?;
    look(cluster, "after a snapshot was taken in")?;

    collection.insert_one(doc! { "_id": "late", "late": &markers.late }).await?;
    cluster.kill_all()?;
    look(cluster, "after a kill")?;
    Ok(token)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_marker_can_be_read_from_disks_and_logs() -> anyhow::Result<()> {
    let mut rng = seeded();
    let markers = Markers::random(&mut rng);
    let mut cluster = small_log(ClusterBuilder::new("markers")).prepare().await?;
    let token = write_everywhere(&mut cluster, &markers, &mut rng, |cluster, when| {
        let found = found(cluster, &markers)?;
        assert!(found.is_empty(), "{when}: {found:#?}");
        Ok(())
    })
    .await?;
    // Encrypted files exist, although their content isn't readable.
    cluster.start_all()?;
    cluster.wait_serving(Duration::from_secs(30)).await?;
    let collection = cluster.client()?.database(&markers.database).collection(&markers.collection);
    assert_eq!(collection.count(&doc! {}, Default::default()).await?.count, 50);
    // After a restart of all, and also on the member that has the events only from a snapshot.
    read_events(&cluster, &markers, &token).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_encryption_the_same_search_finds_every_marker() -> anyhow::Result<()> {
    let mut rng = seeded();
    let markers = Markers::random(&mut rng);
    let mut cluster = small_log(ClusterBuilder::new("markers-plain")).plaintext().prepare().await?;
    let mut seen = Vec::new();
    write_everywhere(&mut cluster, &markers, &mut rng, |cluster, _| {
        seen.extend(found(cluster, &markers)?);
        Ok(())
    })
    .await?;
    for marker in markers.all() {
        assert!(seen.iter().any(|(_, found)| *found == marker), "{marker} was not found");
    }
    // The new member has them only from the snapshot.
    assert!(seen.iter().any(|(path, _)| path.starts_with(cluster.member(4).data_dir())));
    let logs: Vec<_> =
        seen.iter().filter(|(path, _)| path.components().any(|part| part.as_os_str() == "logs")).collect();
    assert!(logs.is_empty(), "logs are no place for documents, encrypted or not: {logs:?}");
    cluster.finish()
}
