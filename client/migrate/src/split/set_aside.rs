//! Lets a split go on without the tenants that refuse requests, such as a suspended one.
//!
//! The database of such a tenant is *set aside*: the split skips its documents, and fills the database anew from the source
//! as soon as the tenant accepts requests again. Until then, `verify` and `finish` refuse.
//!
//! Invariant: the target's state lists a database as set aside before the split skips any of its documents.

use std::collections::BTreeSet;

use bson::{RawArrayBuf, doc};

use super::Router;
use crate::definition::Kind;
use crate::error::{TENANT_REFUSALS, unless};
use crate::target::state::Verified;
use crate::{Error, Migration};

impl Migration {
    /// Runs `work`. Whenever a tenant's refusal ends the work, sets that tenant's database aside, and begins the work again.
    pub(crate) async fn around_refusing_tenants<T>(
        &self,
        mut work: impl AsyncFnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let Some(router) = &self.router else { return work().await };
        loop {
            self.target.refusing_databases.take();
            let error = match work().await {
                Err(error) if error.has_code(&TENANT_REFUSALS) => error,
                ended => return ended,
            };
            let mut refusing = self.target.refusing_databases.take();
            refusing.retain(|database| router.fills(database) && !self.places.is_set_aside(database));
            // The source has refused, or an open cursor, whose next command will show the database.
            if refusing.is_empty() {
                return Err(Error::Unavailable(error.to_string()));
            }
            self.set_aside(refusing).await?;
        }
    }

    /// Skips the documents of these databases from now on.
    pub(super) async fn set_aside(&self, databases: BTreeSet<String>) -> Result<(), Error> {
        let all = &self.places.set_aside.borrow().clone() | &databases;
        self.target.save("set_aside", &all).await?;
        self.places.set_aside.replace(all);
        for database in databases {
            self.notice(format!(
                "the tenant of {database} refuses requests, as `coffer tenant show` explains: the split goes on without that \
                 database, and fills it when the tenant accepts requests again"
            ));
        }
        Ok(())
    }

    /// Fills the databases whose tenants accept requests again. Returns whether there were any.
    ///
    /// All collections must be copied, and no changes may be applied meanwhile. Each later change of a document that is read
    /// here then has an event that is still to be applied.
    pub(crate) async fn fill_set_aside(&self) -> Result<bool, Error> {
        let Some(router) = &self.router else { return Ok(false) };
        let mut has_filled = false;
        let waiting = self.places.set_aside.borrow().clone();
        for database in waiting {
            if unless(&TENANT_REFUSALS, self.fill_anew(router, &database).await)?.is_none() {
                continue;
            }
            // An earlier comparison says nothing about the new collections.
            self.target.save("verified", None::<Verified>).await?;
            let mut rest = self.places.set_aside.borrow().clone();
            rest.remove(&database);
            self.target.save("set_aside", &rest).await?;
            self.places.set_aside.replace(rest);
            self.notice(format!("{database} is part of the split again"));
            self.places.add(database);
            has_filled = true;
        }
        Ok(has_filled)
    }

    /// Replaces the collections in `database` by the documents that the source has for it now.
    async fn fill_anew(&self, router: &Router, database: &str) -> Result<(), Error> {
        let shared = self.places.shared.borrow().clone();
        self.open_place(router, database, &self.target.state().await?, &shared).await?;
        let now = self.source.now().await?;
        for (name, definition) in shared.iter().filter(|(_, definition)| definition.kind() != Kind::View) {
            let batch_size = self.source.size(name, definition).await?.batch();
            let find = doc! { "find": &name.collection, "readConcern": now.read_concern() };
            let mut batches = self.source.cursor(&name.database, find, batch_size).await?;
            while let Some(batch) = batches.next().await? {
                let mut own = RawArrayBuf::new();
                for document in batch.documents()? {
                    if router.tenant_of(document)?.as_deref().unwrap_or(&router.shared) == database {
                        own.push(document);
                    }
                }
                self.insert(&name.within(database), &own).await?;
            }
        }
        Ok(())
    }

    /// Refuses a comparison while a database is set aside, because the split would end without that tenant's documents.
    pub(crate) fn require_none_set_aside(&self) -> Result<(), Error> {
        let set_aside = self.places.set_aside.borrow();
        let Some(first) = set_aside.first() else { return Ok(()) };
        Err(Error::Refused(format!(
            "the split still lacks the databases of tenants that refuse requests: {}, such as {first}. Resume those tenants, or \
             give them their key or a larger quota, and let `coffer migrate run` fill the databases",
            set_aside.len()
        )))
    }
}
