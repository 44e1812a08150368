//! Writes to the target so that a process which has been replaced does no harm, wherever it was paused. A check of its
//! own would not do: the pause can come between the check and the write.
//!
//! | write | how |
//! | --- | --- |
//! | to Coffer | it names its owner, and Coffer refuses any but the present one |
//! | of documents to MongoDB | in a transaction with a lease, which the next owner takes away |
//! | any other to MongoDB | it is announced in the state, and the migration doesn't end while it may be on its way |

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use bson::oid::ObjectId;
use bson::raw::{CStr, cstr};
use bson::{Document, RawArray, RawDocumentBuf, doc, rawdoc, serialize_to_bson};
use coffer_document::ErrorCode;

use super::Target;
use super::leases::Leases;
use super::process::Process;
use super::state::{DATABASE, STATE};
use crate::Error;
use crate::catalog::Namespace;
use crate::error::unless;
use crate::server::write_errors;

/// Coffer's argument.
const OWNER: &CStr = cstr!("migrationOwner");

const SEARCH_COMMANDS: [&str; 3] = ["createSearchIndexes", "dropSearchIndex", "updateSearchIndex"];

/// The places in a batch of what was refused, with the reasons.
pub type Refusals = Vec<(usize, Error)>;

/// A command that writes a batch.
#[derive(Clone, Copy)]
pub enum Write {
    Insert,
    Update,
    Delete,
}

impl Write {
    /// The command that writes a batch as it is.
    pub(super) fn command(self, collection: &str, batch: &RawArray) -> RawDocumentBuf {
        let (name, field) = match self {
            Self::Insert => (cstr!("insert"), cstr!("documents")),
            Self::Update => (cstr!("update"), cstr!("updates")),
            Self::Delete => (cstr!("delete"), cstr!("deletes")),
        };
        let mut command = RawDocumentBuf::new();
        command.append(name, collection);
        command.append(cstr!("ordered"), false);
        command.append(cstr!("bypassDocumentValidation"), true);
        command.append(cstr!("bypassEmptyTsReplacement"), true);
        command.append(field, batch);
        command
    }
}

/// What an owner needs in order to write.
pub(super) struct Fence {
    pub owner: ObjectId,
    /// `None` if the target checks the owner itself.
    leases: Option<Leases>,
    /// The transactions and announced writes that have not returned.
    running: Cell<usize>,
    /// Whether it knows that it is no longer the owner.
    pub is_lost: Cell<bool>,
    /// Fields of the state that announce writes which have returned.
    outdated: RefCell<Vec<String>>,
}

impl Fence {
    /// Whether a write must not be cut off: a transaction would keep its locks, and an announcement would stay.
    pub fn is_busy(&self) -> bool {
        self.running.get() > 0
    }

    async fn busy_with<T>(&self, write: impl Future<Output = T>) -> T {
        self.running.update(|count| count + 1);
        let result = write.await;
        self.running.update(|count| count - 1);
        result
    }
}

impl Target {
    pub(super) fn fence(&self) -> Result<Rc<Fence>, Error> {
        self.fence.borrow().clone().filter(|fence| !fence.is_lost.get()).ok_or(Error::TakenOver)
    }

    /// When it returns, the target refuses earlier owners.
    pub(super) async fn raise_fence(&self, owner: ObjectId) -> Result<Fence, Error> {
        if self.is_coffer {
            // Coffer answers when the running commands of earlier owners have ended.
            self.run(DATABASE, doc! { "count": STATE, OWNER.as_str(): owner }).await?;
        }
        // In Coffer too: a migration that began while the target ran release 0.1.0 has stored leases.
        self.revoke_leases(owner).await?;
        if !self.is_coffer {
            // Transactions that create them at the same time would conflict.
            let is_split = self.state().await?.selection.split.is_some();
            for list in [self.copies_name()].into_iter().chain(is_split.then(|| self.places_name())) {
                unless(&[ErrorCode::NamespaceExists], self.send(DATABASE, doc! { "create": list }).await)?;
            }
        }
        let leases = (!self.is_coffer).then(|| Leases::new(owner));
        Ok(Fence {
            owner,
            leases,
            running: Cell::new(0),
            is_lost: Cell::new(false),
            outdated: RefCell::default(),
        })
    }

    /// Removes what an owner that writes no more has in the target.
    pub(super) async fn lower_fence(&self, fence: &Fence) -> Result<(), Error> {
        self.withdraw_announcements(fence).await?;
        match &fence.leases {
            Some(leases) => self.return_leases(leases).await,
            None => Ok(()),
        }
    }

    /// Runs a command that changes something, on a majority.
    pub(crate) async fn change(&self, database: &str, command: Document) -> Result<(), Error> {
        let fence = self.fence()?;
        let command = RawDocumentBuf::try_from(&command)?;
        let place = self.place_of(database, &command);
        let reply = match &fence.leases {
            Some(leases) if database == DATABASE => {
                fence.busy_with(self.in_transaction(leases, database, command)).await?
            }
            _ => self.outside_transaction(&fence, database, command).await?,
        };
        write_errors(&place, &reply)?.pop().map_or(Ok(()), |(_, error)| Err(error))
    }

    pub(crate) async fn create_collection(&self, name: &Namespace, options: &Document) -> Result<(), Error> {
        let create = doc! { "create": &name.collection }.into_iter().chain(options.clone());
        self.change(&name.database, create.collect()).await
    }

    pub(crate) async fn drop_collection(&self, name: &Namespace) -> Result<(), Error> {
        self.fence()?.leases.iter().for_each(|leases| leases.forget(name));
        let dropped = self.change(&name.database, doc! { "drop": &name.collection }).await;
        unless(&[ErrorCode::NamespaceNotFound], dropped).map(drop)
    }

    /// Writes a batch as it is, on a majority.
    pub(crate) async fn write(
        &self,
        to: &Namespace,
        kind: Write,
        batch: &RawArray,
    ) -> Result<Refusals, Error> {
        if batch.is_empty() {
            return Ok(Vec::new());
        }
        let fence = self.fence()?;
        if let Some(leases) = &fence.leases
            && let Some(refusals) =
                fence.busy_with(self.write_in_transactions(leases, to, kind, batch)).await?
        {
            return Ok(refusals);
        }
        let command = kind.command(&to.collection, batch);
        let place = self.place_of(&to.database, &command);
        let reply = self.outside_transaction(&fence, &to.database, command).await?;
        write_errors(&place, &reply).map_err(|error| self.note_refusal(&to.database, error))
    }

    /// Changes the migration's own records without a fence, on a majority.
    pub(super) async fn send(&self, database: &str, mut command: Document) -> Result<Document, Error> {
        command.insert("writeConcern", doc! { "w": "majority" });
        let reply = self.run(database, command).await?;
        write_errors(self.side, &reply)?.pop().map_or(Ok(reply), |(_, error)| Err(error))
    }

    async fn outside_transaction(
        &self,
        fence: &Fence,
        database: &str,
        mut command: RawDocumentBuf,
    ) -> Result<Document, Error> {
        // MongoDB keeps search indexes in another service, and refuses a write concern for them.
        if self.is_coffer || !SEARCH_COMMANDS.iter().any(|name| command.get_str(name).is_ok()) {
            command.append(cstr!("writeConcern"), rawdoc! { "w": "majority" });
        }
        if fence.leases.is_none() {
            command.append(OWNER, fence.owner);
            return self.run_raw(database, command, None).await;
        }
        // These destroy nothing, and a build would keep its announcement for hours.
        if ["create", "createIndexes"].iter().any(|name| command.get_str(name).is_ok()) {
            self.update_owned(fence.owner, doc! { "$inc": { "beats": 1_i64 } }).await?;
            return self.run_raw(database, command, None).await;
        }
        let field = format!("unfenced.{}", ObjectId::new());
        let announcement = doc! { "$set": { &field: serialize_to_bson(&Process::own())? } };
        let write = async {
            self.update_owned(fence.owner, announcement).await?;
            self.run_raw(database, command, None).await
        };
        let reply = fence.busy_with(write).await;
        fence.outdated.borrow_mut().push(field);
        // If that fails, the heartbeat tries again.
        drop(self.withdraw_announcements(fence).await);
        reply
    }

    /// Those of writes that have returned. It works also for an owner that has been replaced.
    pub(super) async fn withdraw_announcements(&self, fence: &Fence) -> Result<(), Error> {
        let fields: Document =
            fence.outdated.borrow().iter().map(|field| (field.clone(), 1.into())).collect();
        if !fields.is_empty() {
            self.update_state(doc! { "_id": 1 }, doc! { "$unset": &fields }).await?;
            fence.outdated.borrow_mut().retain(|field| !fields.contains_key(field));
        }
        Ok(())
    }
}
