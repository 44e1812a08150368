//! Transactions that commit only while their process is the owner. Each first writes to the lease of its session, a
//! document that the next owner deletes.
//!
//! Invariant: a lease is used only if its process was still the owner after it had been stored. So the next one finds it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;

use bson::oid::ObjectId;
use bson::{Bson, Document, RawArray, RawArrayBuf, RawDocumentBuf, doc};
use coffer_document::ErrorCode;
use mongodb::ClientSession;
use mongodb::options::{ReadConcern, WriteConcern};

use super::Target;
use super::fence::{Refusals, Write};
use super::state::DATABASE;
use crate::Error;
use crate::catalog::Namespace;
use crate::definition::Kind;
use crate::error::unless;
use crate::server::write_errors;

const LEASES: &str = "leases";

/// The sessions of an owner. It has one for each write that it makes at the same time.
pub(super) struct Leases {
    owner: ObjectId,
    idle: RefCell<Vec<ClientSession>>,
    /// Whether a transaction can write to a collection.
    takes_transactions: RefCell<BTreeMap<Namespace, bool>>,
}

impl Leases {
    pub fn new(owner: ObjectId) -> Self {
        Self { owner, idle: RefCell::default(), takes_transactions: RefCell::default() }
    }

    /// Before a collection is dropped, after which its name can mean another kind.
    pub fn forget(&self, name: &Namespace) {
        self.takes_transactions.borrow_mut().remove(name);
    }
}

/// An owner is part of it, because the driver reuses sessions.
fn lease_id(owner: ObjectId, session: &ClientSession) -> Document {
    doc! { "owner": owner, "session": session.id() }
}

impl Target {
    /// Takes away those of earlier owners.
    pub(super) async fn revoke_leases(&self, owner: ObjectId) -> Result<(), Error> {
        let earlier = self.list(DATABASE, doc! { "find": LEASES }).await?;
        if earlier.is_empty() {
            return Ok(());
        }
        // So none of them belongs to a later owner.
        self.update_owned(owner, doc! { "$inc": { "beats": 1_i64 } }).await?;
        let ids: Vec<_> = earlier.iter().filter_map(|lease| lease.get_document("_id").ok()).collect();
        // The transaction of a paused process would hold up the delete until it expires.
        let sessions: Vec<Bson> = ids.iter().filter_map(|id| id.get("session")).cloned().collect();
        if !sessions.is_empty() {
            drop(self.run("admin", doc! { "killSessions": sessions }).await);
        }
        self.delete_leases(doc! { "_id": { "$in": ids } }).await
    }

    pub(super) async fn return_leases(&self, leases: &Leases) -> Result<(), Error> {
        self.delete_leases(doc! { "_id.owner": leases.owner }).await
    }

    async fn delete_leases(&self, filter: Document) -> Result<(), Error> {
        self.send(DATABASE, doc! { "delete": LEASES, "deletes": [{ "q": filter, "limit": 0 }] })
            .await
            .map(drop)
    }

    async fn takes_transactions(&self, leases: &Leases, name: &Namespace) -> Result<bool, Error> {
        if let Some(known) = leases.takes_transactions.borrow().get(name) {
            return Ok(*known);
        }
        let definition = self.definition(name).await?.unwrap_or_default();
        let is_plain = definition.kind() == Kind::Collection && !definition.is_capped();
        let takes = is_plain && !name.collection.starts_with("system.");
        leases.takes_transactions.borrow_mut().insert(name.clone(), takes);
        Ok(takes)
    }

    /// `None` if no transaction can write to this collection, or hold one of the documents.
    pub(super) async fn write_in_transactions(
        &self,
        leases: &Leases,
        to: &Namespace,
        kind: Write,
        batch: &RawArray,
    ) -> Result<Option<Refusals>, Error> {
        if !self.takes_transactions(leases, to).await? {
            return Ok(None);
        }
        let statements = batch.into_iter().collect::<Result<Vec<_>, _>>()?;
        let mut parts = Parts::new(statements.len());
        let mut refusals = Vec::new();
        while let Some(part) = parts.next() {
            let some: RawArrayBuf = statements[part.clone()].iter().copied().collect();
            let command = kind.command(&to.collection, &some);
            let place = self.place_of(&to.database, &command);
            let refused = match self.in_transaction(leases, &to.database, command).await {
                Ok(reply) => write_errors(&place, &reply)?.into_iter().next(),
                Err(error) if error.has_code(&[ErrorCode::TransactionTooLargeForCache]) => Some((0, error)),
                Err(error) => return Err(error),
            };
            match refused {
                None => parts.written(),
                Some((_, error)) if error.has_code(&[ErrorCode::TransactionTooLargeForCache]) => {
                    match part.len() {
                        1 => return Ok(None),
                        length => parts.shorten(length / 2),
                    }
                }
                Some((0, error)) => {
                    refusals.push((part.start, error));
                    parts.skip_one();
                }
                Some((place, _)) => parts.shorten(place),
            }
        }
        Ok(Some(refusals))
    }

    /// Commits a command on a majority, unless its reply has a write error.
    pub(super) async fn in_transaction(
        &self,
        leases: &Leases,
        database: &str,
        command: RawDocumentBuf,
    ) -> Result<Document, Error> {
        let idle = leases.idle.borrow_mut().pop();
        let mut session = match idle {
            Some(session) => session,
            None => self.new_lease(leases.owner).await?,
        };
        let reply = self.try_transaction(leases.owner, &mut session, database, command).await;
        // It fails, and does nothing, after a commit.
        drop(session.abort_transaction().await);
        leases.idle.borrow_mut().push(session);
        reply
    }

    async fn new_lease(&self, owner: ObjectId) -> Result<ClientSession, Error> {
        let session = self.start_session().await?;
        let insert = doc! { "insert": LEASES, "documents": [{ "_id": lease_id(owner, &session) }] };
        unless(&[ErrorCode::DuplicateKey], self.send(DATABASE, insert).await)?;
        self.update_owned(owner, doc! { "$inc": { "beats": 1_i64 } }).await.map(|()| session)
    }

    async fn try_transaction(
        &self,
        owner: ObjectId,
        session: &mut ClientSession,
        database: &str,
        command: RawDocumentBuf,
    ) -> Result<Document, Error> {
        let failed = |error| Error::of_driver(self.side, &error);
        let start = session.start_transaction().read_concern(ReadConcern::local());
        start.write_concern(WriteConcern::majority()).await.map_err(failed)?;
        // First, so that a replaced owner doesn't even lock a document of the applications.
        let renewal = doc! { "q": { "_id": lease_id(owner, session) }, "u": { "$inc": { "uses": 1_i64 } } };
        let renew = RawDocumentBuf::try_from(&doc! { "update": LEASES, "updates": [renewal] })?;
        let renewed = self.run_raw(DATABASE, renew, Some(session)).await?;
        if renewed.get_i32("n")? == 0 {
            return Err(write_errors(self.side, &renewed)?
                .pop()
                .map_or(Error::TakenOver, |(_, error)| error));
        }
        let reply = self.run_raw(database, command, Some(session)).await?;
        if !reply.contains_key("writeErrors") {
            session.commit_transaction().await.map_err(failed)?;
        }
        Ok(reply)
    }
}

/// Splits a batch into transactions. One refused statement aborts all of its transaction, so those before it are written
/// again without it. Parts then grow slowly, which keeps a batch with many refusals from being sent many times.
struct Parts {
    rest: Range<usize>,
    length: usize,
}

impl Parts {
    fn new(statements: usize) -> Self {
        Self { rest: 0..statements, length: statements }
    }

    fn next(&self) -> Option<Range<usize>> {
        (!self.rest.is_empty()).then(|| self.rest.start..self.rest.end.min(self.rest.start + self.length))
    }

    fn written(&mut self) {
        self.rest.start += self.length;
        self.length *= 2;
    }

    fn shorten(&mut self, length: usize) {
        self.length = length;
    }

    fn skip_one(&mut self) {
        self.rest.start += 1;
        self.length = 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_statement_is_written_or_refused_once_and_in_order() {
        const STATEMENTS: usize = 12;
        for refused in 0..1_u32 << STATEMENTS {
            let is_refused = |place: usize| refused >> place & 1 == 1;
            let mut parts = Parts::new(STATEMENTS);
            let mut ended = Vec::new();
            let mut sent = 0;
            while let Some(mut part) = parts.next() {
                sent += part.len();
                match part.clone().position(is_refused) {
                    None => {
                        ended.extend(part);
                        parts.written();
                    }
                    Some(0) => {
                        ended.extend(part.next());
                        parts.skip_one();
                    }
                    Some(place) => parts.shorten(place),
                }
            }
            assert_eq!(ended, Vec::from_iter(0..STATEMENTS));
            assert!(sent <= 4 * STATEMENTS, "{refused:b}: {sent}");
        }
    }
}
