//! Whether the source is at rest: nothing has been written since a time, and no write is still to take effect.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bson::{Document, doc};
use tokio::time::sleep;

use crate::catalog::{Namespace, Selection};
use crate::changes::{self, Operation, Subject};
use crate::documents::Key;
use crate::server::Time;
use crate::{Error, Migration, Server};

/// How long `finish` waits for the open transactions of the source. Those of other databases can't be told apart.
const TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// After this time, a server with default settings has aborted a transaction: a minute, and half of one until MongoDB looks.
const TRANSACTION_LIFETIME: Duration = Duration::from_secs(90);

pub const UNSEEN_TRANSACTIONS: &str = "the source doesn't show its open transactions, so `finish` waits 90 s for them to \
    expire: to avoid that, connect to its primary with the role clusterMonitor";

impl Server {
    /// Names for the transactions and writes that have begun and not ended. `None` if this login can't see them.
    pub(crate) async fn open_writes(&self, selection: &Selection) -> Result<Option<BTreeSet<String>>, Error> {
        let hello = self.run("admin", doc! { "hello": 1 }).await?;
        if !hello.get_bool("isWritablePrimary")? {
            return Ok(None);
        }
        let writes = doc! { "op": { "$in": ["insert", "update", "remove"] }, "client": { "$exists": true } };
        let pipeline = [
            doc! { "$currentOp": { "allUsers": true, "idleSessions": true } },
            doc! { "$match": { "$or": [{ "transaction": { "$exists": true } }, writes] } },
            doc! { "$project": { "lsid.id": 1, "transaction.parameters.txnNumber": 1, "opid": 1, "ns": 1 } },
        ];
        let list = doc! { "aggregate": 1, "pipeline": pipeline.to_vec(), "cursor": {} };
        if let Some(listed) = unless_refused(self.list("admin", list).await)? {
            return Ok(Some(listed.iter().filter_map(|entry| name_of(entry, selection)).collect()));
        }
        // With only their number, they have all ended when it is zero.
        let status = unless_refused(self.run("admin", doc! { "serverStatus": 1 }).await)?;
        let open = status.and_then(|status| {
            crate::definition::whole(status.get_document("transactions").ok()?.get("currentOpen")?)
        });
        Ok(open.map(|open| (open > 0).then(|| "a transaction".to_owned()).into_iter().collect()))
    }
}

/// Atlas has a code of its own for a missing right.
fn unless_refused<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error @ Error::Command { .. }) if !error.is_transient() => Ok(None),
        result => result.map(Some),
    }
}

fn name_of(entry: &Document, selection: &Selection) -> Option<String> {
    if let Ok(transaction) = entry.get_document("transaction") {
        let session = entry.get_document("lsid").ok().and_then(|session| session.get("id"));
        let number = transaction.get_document("parameters").ok().and_then(|given| given.get("txnNumber"));
        return Some(format!("transaction {} of the session {}", number?, session?));
    }
    let (database, collection) = entry.get_str("ns").ok()?.split_once('.')?;
    let name = Namespace { database: database.to_owned(), collection: collection.to_owned() };
    selection.contains(&name).then_some(format!("operation {} on {name}", entry.get("opid")?))
}

impl Migration {
    /// Refuses if the source has been written after `since`, or a write that is open now doesn't end soon.
    /// One that this login can't see is taken to have begun before `stopped`.
    pub(crate) async fn require_rest(&self, since: Time, stopped: Instant) -> Result<(), Error> {
        let begun = Instant::now();
        let mut open = None::<BTreeSet<String>>;
        loop {
            let Some(now_open) = self.source.open_writes(&self.selection).await? else {
                self.require_quiet(since).await?;
                self.notice(UNSEEN_TRANSACTIONS.to_owned());
                sleep(TRANSACTION_LIFETIME.saturating_sub(stopped.elapsed())).await;
                break;
            };
            let still_open = open.get_or_insert_with(|| now_open.clone());
            still_open.retain(|one| now_open.contains(one));
            match still_open.first() {
                None => break,
                Some(one) if begun.elapsed() > TIMEOUT => {
                    self.require_quiet(since).await?;
                    return Err(Error::Refused(format!(
                        "{one} is still open in the source, and the target would miss its writes: let it end or abort \
                         it, and finish again; `currentOp` shows it to the role clusterMonitor"
                    )));
                }
                Some(_) => sleep(POLL_INTERVAL).await,
            }
        }
        // Afterwards, so that it sees what those have written.
        self.require_quiet(since).await
    }

    pub(crate) async fn require_quiet(&self, since: Time) -> Result<(), Error> {
        // Whether each has had only deletes. A split notes its documents, because those of other tenants may be written.
        let mut written = BTreeMap::<Namespace, BTreeMap<Option<Key>, bool>>::new();
        let note = |change: changes::Change| {
            let (key, is_delete) = match change.subject {
                Subject::Document { key, operation } => {
                    (self.router.as_ref().map(|_| key), operation == Operation::Delete)
                }
                _ => (None, false),
            };
            *written.entry(change.name).or_default().entry(key).or_insert(true) &= is_delete;
        };
        changes::between(&self.source, &self.selection, [since, self.source.now().await?], note).await?;
        self.load_places().await?;
        for (name, mut subjects) in written {
            if let Some(router) = &self.router {
                let moving = self
                    .moving_of(router, &name, &Vec::from_iter(subjects.keys().flatten().cloned()))
                    .await?;
                subjects.retain(|key, _| key.as_ref().is_none_or(|key| moving.contains(key)));
            }
            let Some(only_deletes) = subjects.into_values().min() else { continue };
            if !only_deletes
                || !self.source.definition(&name).await?.is_some_and(|definition| definition.expires())
            {
                return Err(Error::Refused(format!(
                    "the source is still being written, in {name}: stop all its writers, and finish again"
                )));
            }
        }
        Ok(())
    }
}
