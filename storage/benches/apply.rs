//! Commands applied to a database, and reads.
//!
//! Entries go through the state machine as openraft delivers them: decoded, with a log that reports them as durable.
//! `retried` includes a retry id, as the driver's writes do.

#[path = "../../document/benches/support/mod.rs"]
mod shared;
mod support;

use std::hint::black_box;

use bson::{Document, doc};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{
    Command, DeleteDocuments, InsertDocuments, RetryId, UpdateDocuments, command::Action,
};
use coffer_storage::FindQuery;
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use prost::bytes::Bytes;
use support::{Form, Member, command};

/// Bytes of a document.
const SIZE: usize = 1 << 10;
/// Documents that are updated, found and scanned.
const DOCUMENTS: u32 = 1000;
/// As the daemon has it by default: nothing is flushed unless much is written.
const WRITE_BUFFER: usize = 64 << 20;
/// So little that all but the last writes are in files.
const SMALL_WRITE_BUFFER: usize = 1 << 20;
/// As the daemon answers them: documents, and bytes, of one answer.
const BATCH: (usize, usize) = (101, 1 << 20);

const COLLECTION: &str = "documents";

fn bytes(document: &Document) -> Bytes {
    document.to_vec().expect("it can be encoded").into()
}

fn insert(database: DatabaseId, collection: &str, numbers: std::ops::Range<u32>) -> Action {
    Action::Insert(InsertDocuments {
        database_id: database.0,
        collection: collection.to_owned(),
        documents: numbers.map(|number| bytes(&shared::document(number, SIZE))).collect(),
        ordered: true,
        bypass_validation: false,
        ids_ms: 0,
        ids_number: 0,
    })
}

fn update(database: DatabaseId, number: u32) -> Action {
    Action::Update(UpdateDocuments {
        database_id: database.0,
        collection: COLLECTION.to_owned(),
        filter: bytes(&doc! {"_id": shared::id(number)}),
        update: bytes(&doc! {"$inc": {"count": 1}, "$set": {"address.zip": "79100"}}),
        ..UpdateDocuments::default()
    })
}

fn delete(database: DatabaseId, number: u32) -> Action {
    Action::Delete(DeleteDocuments {
        database_id: database.0,
        collection: COLLECTION.to_owned(),
        filter: bytes(&doc! {"_id": shared::id(number)}),
        ..DeleteDocuments::default()
    })
}

/// One session that writes one thing after the other.
fn retry(sequence: u32) -> RetryId {
    RetryId { session_id: vec![9; 16].into(), sequence: u64::from(sequence), part: 0 }
}

/// A member with a database of [`DOCUMENTS`].
fn member(form: Form, write_buffer_bytes: usize) -> (Member, DatabaseId) {
    let mut member = Member::new(form, write_buffer_bytes);
    let database = member.create_database("bench");
    member.apply(1, || command(insert(database, COLLECTION, 0..DOCUMENTS), None));
    assert_eq!(count(&member, database), u64::from(DOCUMENTS), "all were inserted");
    (member, database)
}

fn count(member: &Member, database: DatabaseId) -> u64 {
    member.engine.queries().count(query(database, doc! {})).expect("a count").0
}

fn query(database: DatabaseId, filter: Document) -> FindQuery {
    FindQuery { filter, ..FindQuery::new(database, COLLECTION) }
}

fn writes(c: &mut Criterion) {
    let mut group = c.benchmark_group("apply");
    for form in Form::ALL {
        let (mut member, database) = member(form, WRITE_BUFFER);
        // Of the next document that is not there yet; deletes follow behind.
        let mut next = DOCUMENTS;
        let mut bench = |name, per_command: u64, make: &mut dyn FnMut() -> Command| {
            group.throughput(Throughput::Elements(per_command));
            group.bench_function(BenchmarkId::new(name, form.name()), |b| {
                b.iter_custom(|iterations| member.apply(iterations, &mut *make));
            });
        };
        bench("insert", 1, &mut || {
            next += 1;
            command(insert(database, COLLECTION, next - 1..next), None)
        });
        bench("insert_retried", 1, &mut || {
            next += 1;
            command(insert(database, COLLECTION, next - 1..next), Some(retry(next)))
        });
        bench("insert_100", 100, &mut || {
            next += 100;
            command(insert(database, COLLECTION, next - 100..next), None)
        });
        let mut updated = 0;
        bench("update", 1, &mut || {
            updated = (updated + 1) % DOCUMENTS;
            command(update(database, updated), None)
        });
        let inserted = u64::from(next);
        let mut deleted = DOCUMENTS;
        assert_eq!(count(&member, database), inserted, "every insert took effect");
        group.throughput(Throughput::Elements(1));
        group.bench_function(BenchmarkId::new("delete", form.name()), |b| {
            b.iter_custom(|iterations| {
                while u64::from(next - deleted) < iterations {
                    member.apply(1, || command(insert(database, COLLECTION, next..next + 1000), None));
                    next += 1000;
                }
                member.apply(iterations, || {
                    deleted += 1;
                    command(delete(database, deleted - 1), None)
                })
            });
        });
        let left = u64::from(next - deleted + DOCUMENTS);
        assert_eq!(count(&member, database), left, "every delete took effect");
    }
}

/// Reads of what is in memory, and of what is in files, of which a point is found in the block cache and a scan passes the
/// cache by.
fn reads(c: &mut Criterion) {
    for (place, write_buffer_bytes) in [("memory", WRITE_BUFFER), ("files", SMALL_WRITE_BUFFER)] {
        for form in Form::ALL {
            let (mut member, database) = member(form, write_buffer_bytes);
            if place == "files" {
                // Behind these the documents are flushed.
                for number in 0..16 {
                    let numbers = number * 1000..(number + 1) * 1000;
                    member.apply(1, || command(insert(database, "others", numbers.clone()), None));
                }
            }
            let mut group = c.benchmark_group(format!("find_in_{place}"));
            let mut number = 0;
            group.throughput(Throughput::Elements(1));
            group.bench_function(BenchmarkId::new("id", form.name()), |b| {
                b.iter(|| {
                    number = (number + 1) % DOCUMENTS;
                    drain(&member, query(database, doc! {"_id": shared::id(number)}), 1)
                });
            });
            group.throughput(Throughput::Elements(DOCUMENTS.into()));
            group.bench_function(BenchmarkId::new("scan_1000", form.name()), |b| {
                b.iter(|| drain(&member, query(database, doc! {}), DOCUMENTS));
            });
            // Reads as much and answers one.
            let one = doc! {"name": "user 00000500"};
            group.bench_function(BenchmarkId::new("scan_1000_for_one", form.name()), |b| {
                b.iter(|| drain(&member, query(database, one.clone()), 1));
            });
        }
    }
}

/// Runs a find to its end, in batches.
fn drain(member: &Member, query: FindQuery, expected: u32) {
    let mut cursor = member.engine.queries().find(query).expect("a find");
    let mut found = 0;
    loop {
        let batch = black_box(cursor.next_batch(BATCH.0, BATCH.1).expect("a batch"));
        if batch.is_empty() {
            break;
        }
        found += batch.len();
    }
    assert_eq!(found, expected as usize);
}

criterion_group! { name = benches; config = shared::criterion(); targets = writes, reads }
criterion_main!(benches);
