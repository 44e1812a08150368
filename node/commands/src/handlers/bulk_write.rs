//! `bulkWrite`: inserts, updates and deletions in any collections, in their order.

use std::collections::BTreeMap;

use bson::doc;
use bson::raw::RawBsonRef;
use bytes::Bytes;
use coffer_document::{DocumentError, decode_document};
use coffer_proto::internal::v1::{DeleteDocuments, UpdateDocuments};
use coffer_replica::{Refusal, ServiceError};

use super::update::read_rest;
use crate::arguments::{Arguments, check_shared, first_name, whole};
use crate::call::Call;
use crate::cursors::{Batches, Listed};
use crate::first_batch::First;
use crate::query::write_collation;
use crate::reply::{Messages, Reply, count, position};
use crate::subjects::hint;
use crate::timestamps::EmptyTimestamps;
use crate::write::{Done, Outcome, Statement, run_in_databases, validate_target};

/// What the reply calls its list of results.
const NAMESPACE: &str = "admin.$cmd.bulkWrite";

/// What the operations have in common.
struct Shared {
    collections: Vec<Collection>,
    definitions: Bytes,
    bypass_validation: bool,
    timestamps: EmptyTimestamps,
}

/// An entry of `nsInfo`.
#[derive(Clone)]
struct Collection {
    /// The position of its database among the distinct ones.
    database: usize,
    name: String,
}

/// The kind of an operation, which determines its result.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Insert,
    Update,
    Delete,
}

/// Runs the operations.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    arguments.ignore(&["bulkWrite"]);
    let operations = arguments.batch("ops")?;
    let namespaces = arguments.batch("nsInfo")?;
    let (databases, collections) = read_namespaces(&namespaces)?;
    let shared = Shared {
        collections,
        timestamps: call.timestamps,
        definitions: arguments.document("let")?.unwrap_or_default(),
        bypass_validation: arguments.flag("bypassDocumentValidation")?,
    };
    check_shared(&shared.definitions, operations.len())?;
    let ordered = call.ordered(&mut arguments)?;
    let errors_only = arguments.flag("errorsOnly")?;
    let first = First::read_or_all(&mut arguments)?;
    arguments.finish()?;
    let read =
        operations.iter().map(|operation| shared.read(operation).map(|(kind, database, _)| (kind, database)));
    let (kinds, places): (Vec<Kind>, Vec<usize>) = read.collect::<Result<_, _>>()?;
    let bytes = operations.iter().map(Bytes::len).sum();
    let written = databases.clone();
    let done = call.write(bytes, move |mut write| async move {
        let databases: Vec<&str> = databases.iter().map(String::as_str).collect();
        let statement = |index: usize| shared.read(&operations[index]).map(|(_, _, statement)| statement);
        let count = operations.len();
        let bypass = shared.bypass_validation;
        run_in_databases(&mut write, &databases, |index| places[index], count, ordered, bypass, statement)
            .await
    });
    let (outcomes, applied_index) = done.await?;

    let mut totals = Totals::default();
    let mut results = Vec::new();
    let mut messages = Messages::default();
    for outcome in &outcomes {
        let kind = kinds[outcome.index];
        totals.add(kind, &outcome.result);
        if outcome.result.is_err() || !errors_only {
            results.push(result(kind, outcome, &mut messages)?);
        }
    }
    let further = doc! {
        "nErrors": count(totals.errors), "nInserted": count(totals.inserted), "nMatched": count(totals.matched),
        "nModified": count(totals.modified), "nUpserted": count(totals.upserted), "nDeleted": count(totals.deleted),
    };
    let reply = |first: First| {
        let mut batches = Batches::new(Listed::from(results.clone()));
        // Errors quote stored values, so a lock of any of these databases must end the cursor.
        batches.other_databases.clone_from(&written);
        first.uncut().of_ready(call, NAMESPACE.to_owned(), batches, applied_index, further.clone())
    };
    match reply(first) {
        // All is done, and that there is no place for a cursor must not hide it.
        Err(ServiceError::Overloaded { .. }) => reply(First::of_size(Some(u64::MAX))),
        reply => reply,
    }
}

/// The distinct databases of `nsInfo`, and its collections.
fn read_namespaces(namespaces: &[Bytes]) -> Result<(Vec<String>, Vec<Collection>), Refusal> {
    let mut databases = Vec::new();
    let mut places = BTreeMap::new();
    let mut collections = Vec::with_capacity(namespaces.len());
    for namespace in namespaces {
        let mut fields = Arguments::read("bulkWrite.nsInfo", namespace)?;
        let name = fields.text("ns")?;
        let name = fields.required("ns", name)?;
        fields.finish()?;
        let (of, collection) = name.split_once('.').ok_or_else(|| {
            DocumentError::invalid_namespace("'ns' must be a namespace such as shop.orders")
        })?;
        validate_target(of, collection)?;
        let database = *places.entry(of).or_insert_with(|| {
            databases.push(of.to_owned());
            databases.len() - 1
        });
        collections.push(Collection { database, name: collection.to_owned() });
    }
    Ok((databases, collections))
}

impl Shared {
    /// Parses an operation, whose first field contains its kind and namespace. The number is that of its database.
    fn read(&self, operation: &Bytes) -> Result<(Kind, usize, Statement), Refusal> {
        let kind = match first_name("bulkWrite.ops", operation)? {
            "insert" => Kind::Insert,
            "update" => Kind::Update,
            "delete" => Kind::Delete,
            _ => {
                let message =
                    "an operation must start with insert, update or delete and the index of its 'nsInfo'";
                return Err(DocumentError::failed_to_parse(message).into());
            }
        };
        let mut fields = Arguments::read("bulkWrite.ops", operation)?;
        let Collection { database, name: collection } = self.collection(&mut fields)?;
        let statement = match kind {
            Kind::Insert => {
                let document = fields.document("document")?;
                let document = fields.required("document", document)?;
                fields.finish()?;
                Statement::Insert(collection, self.timestamps.fill(document))
            }
            Kind::Update => {
                let filter = fields.document("filter")?;
                let action = UpdateDocuments {
                    collection,
                    filter: fields.required("filter", filter)?,
                    r#let: self.definitions.clone(),
                    bypass_validation: self.bypass_validation,
                    ..UpdateDocuments::default()
                };
                let action = read_rest(action, fields, "updateMods", "constants")?;
                Statement::Update(Box::new(UpdateDocuments {
                    update: self.timestamps.fill(action.update),
                    ..action
                }))
            }
            Kind::Delete => {
                let filter = fields.document("filter")?;
                let action = DeleteDocuments {
                    collection,
                    filter: fields.required("filter", filter)?,
                    multi: fields.flag("multi")?,
                    r#let: self.definitions.clone(),
                    hint: hint(&mut fields, "hint")?,
                    collation: write_collation(&mut fields)?,
                    ..DeleteDocuments::default()
                };

                fields.finish()?;
                Statement::Delete(Box::new(action))
            }
        };
        Ok((kind, database, statement))
    }

    /// The collection that the first field means.
    fn collection(&self, fields: &mut Arguments<'_>) -> Result<Collection, Refusal> {
        let place =
            fields.first().and_then(|kind| fields.take(kind)).and_then(|place: RawBsonRef<'_>| whole(place));
        let collection = place.and_then(|place| self.collections.get(usize::try_from(place).ok()?));
        collection.cloned().ok_or_else(|| {
            Refusal::argument("an operation of the bulkWrite refers to a missing index of 'nsInfo'")
        })
    }
}

/// The counts of the reply.
#[derive(Default)]
struct Totals {
    errors: u64,
    inserted: u64,
    matched: u64,
    modified: u64,
    upserted: u64,
    deleted: u64,
}

impl Totals {
    fn add(&mut self, kind: Kind, result: &Result<Done, Refusal>) {
        match (kind, result) {
            (_, Err(_)) => self.errors += 1,
            (Kind::Insert, Ok(done)) => self.inserted += done.count,
            (Kind::Delete, Ok(done)) => self.deleted += done.count,
            (Kind::Update, Ok(done)) => {
                self.matched += done.count;
                self.modified += done.modified;
                self.upserted += u64::from(!done.upserted_id.is_empty());
            }
        }
    }
}

/// What the reply says of one operation.
fn result(kind: Kind, outcome: &Outcome, messages: &mut Messages) -> Result<Bytes, ServiceError> {
    let index = position(outcome.index);
    let document = match &outcome.result {
        Err(refusal) => {
            let mut document = doc! {
                "ok": 0.0, "idx": index, "code": refusal.code, "codeName": refusal.code_name.as_ref(),
            };
            document.extend(messages.show(refusal));
            document.insert("n", 0);
            if kind == Kind::Update {
                document.insert("nModified", 0);
            }
            document
        }
        Ok(done) => {
            let upserted = !done.upserted_id.is_empty();
            let mut document = doc! { "ok": 1.0, "idx": index, "n": count(done.count + u64::from(upserted)) };
            if kind == Kind::Update {
                document.insert("nModified", count(done.modified));
            }
            if upserted {
                document.insert("upserted", decode_document(&done.upserted_id)?);
            }
            document
        }
    };
    let bytes = document.to_vec().map_err(|error| ServiceError::internal("write a result", &error))?;
    Ok(bytes.into())
}
