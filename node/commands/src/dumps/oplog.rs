//! `applyOps`: entries of MongoDB's oplog, as ordinary commands of their caller.
//!
//! A dump reads while these entries are written, so each may have happened already, or concern what a later one has removed.
//! Neither is an error. Entries are applied one by one, also those of a transaction.

use bson::{Bson, Document, doc};
use bytes::Bytes;
use coffer_access::Resource;
use coffer_access::manage::{Change, Replaced, Restored};
use coffer_document::ErrorCode;
use coffer_document::{DocumentError, apply_oplog_diff, decode_stored};
use coffer_replica::{Refusal, ServiceError};

use super::bucket_oplog;
use crate::arguments::Arguments;
use crate::call::Call;
use crate::handlers::admin_collections;
use crate::internal_collections::BUCKETS;
use crate::internal_collections::{ADMIN_ROLES, ADMIN_USERS};
use crate::reply::{Reply, count, encode, only};
use crate::user_documents::{read_role, read_user};

/// Options that only MongoDB's own members give each other.
const INTERNAL: [&str; 7] = [
    "temp",
    "stayTemp",
    "uuid",
    "recordIdsReplicated",
    "recordPreImages",
    "timeseriesBucketsMayHaveMixedSchemaData",
    "indexBuildUUID",
];

struct Entry {
    namespace: String,
    action: Action,
}

enum Action {
    /// With the UUID of its collection.
    Command(Document, Option<Bytes>),
    /// With the `_id` of its document.
    Edit(Bson, Edit),
}

/// What becomes of a document.
pub(super) enum Edit {
    Insert(Document),
    Replace(Document),
    Patch(Document),
    /// `$set` and `$unset`, as MongoDB wrote them before 5.0.
    Modify(Document),
    Delete,
}

impl Edit {
    /// The document afterwards.
    pub fn apply(self, before: Option<Document>) -> Result<Option<Document>, DocumentError> {
        match (self, before) {
            (Self::Insert(after), _) | (Self::Replace(after), Some(_)) => Ok(Some(after)),
            (Self::Delete, _) | (_, None) => Ok(None),
            (Self::Patch(diff), Some(mut document)) => {
                apply_oplog_diff(&mut document, &diff).map(|()| Some(document))
            }
            (Self::Modify(_), _) => Err(DocumentError::bad_value(
                "a user or a role was changed during a dump of MongoDB 4: dump again",
            )),
        }
    }
}

/// Reads all entries, and then applies them.
pub async fn run(call: &Call, mut arguments: Arguments<'_>) -> Result<Reply, ServiceError> {
    let mut entries = Vec::new();
    for entry in arguments.documents("applyOps")?.unwrap_or_default() {
        read(decode_stored(&entry)?, &mut entries)?;
    }
    let bypass = arguments.flag("bypassDocumentValidation")?;
    let applied = entries.len();
    for Entry { namespace, action } in entries {
        let replay = Replay { call, on: Resource::of_namespace(&namespace), bypass };
        match action {
            Action::Command(command, uuid) => replay.command(command, uuid).await?,
            Action::Edit(id, edit) => replay.edit(id, edit).await?,
        }
    }
    Reply::new(doc! { "applied": count(applied as u64), "results": vec![true; applied] }, 0)
}

fn read(mut entry: Document, entries: &mut Vec<Entry>) -> Result<(), DocumentError> {
    let malformed = || {
        DocumentError::failed_to_parse(
            "an oplog entry needs 'op', 'ns' and 'o', and that of a document its '_id'",
        )
    };
    let (Some(Bson::Document(mut object)), Ok(kind), Ok(namespace)) =
        (entry.remove("o"), entry.get_str("op"), entry.get_str("ns"))
    else {
        return Err(malformed());
    };
    let id = entry.get_document("o2").unwrap_or(&object).get("_id").cloned().ok_or_else(malformed);
    let action = match kind {
        "n" => return Ok(()),
        "c" if object.contains_key("applyOps") => {
            let inner = object.get_array("applyOps").map_err(|_| malformed())?;
            return inner
                .iter()
                .try_for_each(|entry| read(entry.as_document().ok_or_else(malformed)?.clone(), entries));
        }
        _ if matches!(Resource::of_namespace(namespace).database, "config" | "local") => return Ok(()),
        "c" => {
            let uuid = match entry.get("ui") {
                Some(Bson::Binary(uuid)) if uuid.bytes.len() == 16 => Some(uuid.bytes.clone().into()),
                _ => None,
            };
            let Some(command) = to_command(object)? else { return Ok(()) };
            Action::Command(command, uuid)
        }
        "i" => Action::Edit(id?, Edit::Insert(object)),
        "d" => Action::Edit(id?, Edit::Delete),
        "u" if object.contains_key("_id") => Action::Edit(id?, Edit::Replace(object)),
        "u" => match (object.remove("$v"), object.get_document("diff")) {
            (Some(_), Ok(diff)) => Action::Edit(id?, Edit::Patch(diff.clone())),
            _ => Action::Edit(id?, Edit::Modify(object)),
        },
        _ => return Err(DocumentError::bad_value("the 'op' of an oplog entry is i, u, d, c or n")),
    };
    entries.push(Entry { namespace: namespace.to_owned(), action });
    Ok(())
}

/// The command that a client would send; `None` if nothing is to be done.
fn to_command(logged: Document) -> Result<Option<Document>, DocumentError> {
    let mut fields = logged.into_iter().filter(|(name, _)| !INTERNAL.contains(&name.as_str()));
    let (name, subject) = fields.next().unwrap_or_default();
    let mut rest: Document = fields.collect();
    let collection = subject.as_str().unwrap_or_default();
    let series = collection.strip_prefix(BUCKETS);
    let mut command = match name.as_str() {
        _ if collection.starts_with("system.") && collection != "system.js" && series.is_none() => {
            return Ok(None);
        }
        "startIndexBuild" | "abortIndexBuild" | "dbCheck" => return Ok(None),
        "commitIndexBuild" => {
            return Ok(Some(doc! { "createIndexes": collection, "indexes": rest.remove("indexes") }));
        }
        "createIndexes" => {
            return Ok(Some(
                doc! { "createIndexes": collection, "indexes": [rest.remove("spec").unwrap_or(rest.into())] },
            ));
        }
        "create" if rest.contains_key("timeseries") => {
            rest = only(rest, &["timeseries", "collation", "expireAfterSeconds"]);
            doc! { "create": series.unwrap_or(collection) }
        }
        // The oplog has the UUID of what was dropped.
        "renameCollection" => {
            doc! { name: subject, "dropTarget": rest.remove("dropTarget").is_some_and(|target| target != false.into()) }
        }
        "collMod" | "convertToCapped" | "create" | "deleteIndexes" | "drop" | "dropDatabase"
        | "dropIndexes" => doc! { name: subject },
        _ => return Err(DocumentError::bad_value(format!("the command {name:.64} can't be replayed"))),
    };
    command.extend(rest);
    Ok(Some(command))
}

struct Replay<'a> {
    call: &'a Call,
    on: Resource<'a>,
    bypass: bool,
}

impl Replay<'_> {
    async fn command(&self, command: Document, uuid: Option<Bytes>) -> Result<(), ServiceError> {
        let is_creation = command.contains_key("create");
        let is_done = |found| {
            ErrorCode::is_among(found, &[ErrorCode::NamespaceNotFound, ErrorCode::IndexNotFound])
                || (is_creation && found == ErrorCode::NamespaceExists)
        };
        match self.call.run_inner(self.on.database, command, uuid).await {
            Err(ServiceError::Refused(refusal)) if is_done(refusal.code) => Ok(()),
            result => result.map(drop),
        }
    }

    async fn edit(&self, id: Bson, edit: Edit) -> Result<(), ServiceError> {
        match (self.on.database, self.on.collection) {
            ("admin", ADMIN_USERS | ADMIN_ROLES) => self.edit_user(&id, edit).await,
            ("admin", name) if name.starts_with("system.") => Ok(()),
            (_, "system.views") => self.edit_view(&id, edit).await,
            (database, name) => match name.strip_prefix(BUCKETS) {
                Some(collection) => {
                    bucket_oplog::replay(self.call, Resource { database, collection }, id, edit).await
                }
                None => self.edit_document(doc! { "_id": { "$eq": id } }, edit).await,
            },
        }
    }

    async fn edit_document(&self, key: Document, edit: Edit) -> Result<(), ServiceError> {
        let name = self.on.collection;
        let delete = doc! { "delete": name, "deletes": [{ "q": &key, "limit": 1 }] };
        let update = match edit {
            Edit::Delete => return self.write(delete).await,
            Edit::Insert(document) => {
                let insert = doc! { "insert": name, "documents": [document] };
                match self.write(insert.clone()).await {
                    Err(ServiceError::Refused(refusal)) if refusal.code == ErrorCode::DuplicateKey => {
                        self.write(delete).await?
                    }
                    inserted => return inserted,
                }
                return self.write(insert).await;
            }
            Edit::Replace(document) => doc! { "q": key, "u": replacement(document) },
            Edit::Modify(operators) => doc! { "q": key, "u": operators },
            Edit::Patch(_) => {
                let found = self
                    .call
                    .run_inner(
                        self.on.database,
                        doc! { "find": name, "filter": &key, "singleBatch": true },
                        None,
                    )
                    .await?;
                let before = || {
                    found.get_document("cursor").ok()?.get_array("firstBatch").ok()?.first()?.as_document()
                };
                let Some(after) = edit.apply(before().cloned())? else { return Ok(()) };
                doc! { "q": key, "u": replacement(after) }
            }
        };
        match self.write(doc! { "update": name, "updates": [update] }).await {
            // A later document, whose `_id` is equal only by the collation.
            Err(ServiceError::Refused(refusal)) if refusal.code == ErrorCode::ImmutableField => Ok(()),
            updated => updated,
        }
    }

    async fn write(&self, mut command: Document) -> Result<(), ServiceError> {
        command.insert("bypassDocumentValidation", self.bypass);
        let reply = self.call.run_inner(self.on.database, command, None).await?;
        let error = reply.get_array("writeErrors").ok().and_then(|errors| errors.first()?.as_document());
        error.map_or(Ok(()), |error| {
            let message = error.get_str("errmsg").unwrap_or_default();
            let error = DocumentError::location(error.get_i32("code").unwrap_or(8), message);
            Err(DocumentError { code_name: "WriteError".into(), ..error }.into())
        })
    }

    /// The entries have whole definitions. Those of time series come with a command on their buckets.
    async fn edit_view(&self, id: &Bson, edit: Edit) -> Result<(), ServiceError> {
        let name = Resource::of_namespace(id.as_str().unwrap_or_default()).collection;
        self.call
            .require(coffer_access::Right::DropCollection, Resource { collection: name, ..self.on })
            .await?;
        if self.call.options_of(self.on.database, name).await?.view.is_some() {
            self.command(doc! { "drop": name }, None).await?;
        }
        match edit.apply(Some(doc! {}))? {
            Some(view) if !view.get_str("viewOn").is_ok_and(|source| source.starts_with(BUCKETS)) => {
                let options = only(view, &["viewOn", "pipeline", "collation"]);
                self.command(doc! { "create": name }.into_iter().chain(options).collect(), None).await
            }
            _ => Ok(()),
        }
    }

    async fn edit_user(&self, id: &Bson, edit: Edit) -> Result<(), ServiceError> {
        let named =
            id.as_str().and_then(|id| id.split_once('.')).filter(|(database, _)| !database.is_empty());
        let (database, name) =
            named.ok_or_else(|| Refusal::argument("the _id of a user or a role is DATABASE.NAME"))?;
        let before = admin_collections::documents(self.call, self.on.collection)?
            .into_iter()
            .find(|one| one.get("_id") == Some(id));
        if before.is_none() && !matches!(edit, Edit::Insert(_) | Edit::Delete) {
            return Ok(());
        }
        let after = edit.apply(before)?.as_ref().map(encode).transpose()?;
        let replaced = Replaced::One(name.to_owned());
        let mut restored = Restored { database: database.to_owned(), ..Restored::default() };
        if self.on.collection == ADMIN_USERS {
            (restored.users, restored.replaced_users) =
                (after.iter().map(read_user).collect::<Result<_, _>>()?, replaced);
        } else {
            (restored.roles, restored.replaced_roles) =
                (after.iter().map(read_role).collect::<Result<_, _>>()?, replaced);
        }
        self.call.change_users(Change::Restore(restored)).await.map(drop)
    }
}

/// Only a pipeline can write names that look like operators.
fn replacement(document: Document) -> Bson {
    if document.keys().any(|name| name.starts_with('$')) {
        vec![doc! { "$replaceWith": { "$literal": document } }].into()
    } else {
        document.into()
    }
}
