//! The databases of the target that a split has filled, and which one each document belongs in.
//!
//! Invariant: a database is recorded before anything is created in it, and gets documents only when it has all collections.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use bson::{RawDocument, doc};
use futures::lock::Mutex;

use super::{MAX_TENANTS, PARALLEL, Router};
use crate::catalog::{Catalog, Namespace};
use crate::collections::in_parallel;
use crate::documents::{Found, Key};
use crate::error::{TENANT_REFUSALS, unless};
use crate::server::Time;
use crate::target::state::{self, Place, State};
use crate::tenant_keys::Protection;
use crate::{Error, Finding, Migration, Verdict};

/// Documents without a tenant that are counted in each collection.
const MAX_COUNTED: usize = 10_000;

/// What a process knows of the places of a split.
#[derive(Default)]
pub(crate) struct Places {
    /// The databases that have all collections. Between two calls of `load_places`, the list only grows at its end.
    ready: RefCell<Vec<String>>,
    /// The position of each in that list.
    numbers: RefCell<BTreeMap<String, usize>>,
    /// The databases whose documents are skipped, because their tenants refuse requests.
    pub(super) set_aside: RefCell<BTreeSet<String>>,
    /// The shared collections, as they were last read. A new place gets them all.
    pub shared: RefCell<Catalog>,
    /// The key of the shared database, which is read when the first place is opened.
    protection: RefCell<Option<Protection>>,
    /// Collections that are copied at once meet the same new tenants.
    opening: Mutex<()>,
    /// The documents without a tenant that this process has seen.
    without_tenant: RefCell<BTreeMap<Namespace, BTreeSet<Key>>>,
}

impl Places {
    pub fn count(&self) -> usize {
        self.ready.borrow().len()
    }

    pub fn databases(&self) -> Vec<String> {
        self.ready.borrow().clone()
    }

    pub fn number_of(&self, database: &str) -> Option<usize> {
        self.numbers.borrow().get(database).copied()
    }

    pub(super) fn is_set_aside(&self, database: &str) -> bool {
        self.set_aside.borrow().contains(database)
    }

    /// Takes the databases that are set aside off the list of ready ones, which gives the others new numbers.
    fn remove_set_aside(&self) {
        let ready = self.ready.take();
        self.numbers.take();
        ready
            .into_iter()
            .filter(|database| !self.is_set_aside(database))
            .for_each(|database| self.add(database));
    }

    pub(super) fn add(&self, database: String) {
        if self.number_of(&database).is_none() {
            self.numbers.borrow_mut().insert(database.clone(), self.count());
            self.ready.borrow_mut().push(database);
        }
    }
}

impl Migration {
    /// The collections of the target that stand for one of the source.
    pub(crate) fn places_of(&self, name: &Namespace) -> Vec<Namespace> {
        match self.router {
            Some(_) => self.places.ready.borrow().iter().map(|database| name.within(database)).collect(),
            None => vec![name.clone()],
        }
    }

    /// Learns of the places that other processes have opened. After the migration, they are known only by their names.
    pub(crate) async fn load_places(&self) -> Result<(), Error> {
        let Some(router) = &self.router else { return Ok(()) };
        let databases = match state::read(&self.target).await? {
            Some(state) => {
                self.places.set_aside.replace(state.set_aside);
                self.target.ready_places().await?
            }
            None => self.target.databases().await?.into_iter().filter(|name| router.fills(name)).collect(),
        };
        databases.into_iter().for_each(|database| self.places.add(database));
        self.places.remove_set_aside();
        Ok(())
    }

    /// The database that a document of the shared collection `name` belongs in; `None` if it doesn't move.
    pub(crate) fn home_of(
        &self,
        router: &Router,
        name: &Namespace,
        document: &RawDocument,
    ) -> Result<Option<String>, Error> {
        let tenant = router.tenant_of(document)?;
        if tenant.is_none() {
            let mut without_tenant = self.places.without_tenant.borrow_mut();
            let keys = without_tenant.entry(name.clone()).or_default();
            let key = Key::of(document)?;
            if keys.is_empty() {
                self.notice(format!("{name}: {}", router.action_for_rest("at least 1", &key.to_string())));
            }
            keys.extend((keys.len() < MAX_COUNTED).then_some(key));
        }
        Ok(Some(tenant.unwrap_or_else(|| router.shared.clone())).filter(|database| router.fills(database)))
    }

    /// For each collection, the documents without a tenant among those that this process has read.
    pub(crate) fn without_tenant(&self) -> Vec<Finding> {
        let describe = |(name, keys): (&Namespace, &BTreeSet<Key>)| {
            let number = format!("{}{}", if keys.len() < MAX_COUNTED { "" } else { "at least " }, keys.len());
            Some(Finding {
                name: name.to_string(),
                what: self.router.as_ref()?.action_for_rest(&number, &keys.first()?.to_string()),
            })
        };
        self.places.without_tenant.borrow().iter().filter_map(describe).collect()
    }

    /// Reads the documents with these keys from the collection of the target, not before `time`.
    pub(crate) async fn fetch_from(
        &self,
        place: &Namespace,
        mut keys: &[Key],
        time: Time,
    ) -> Result<Found, Error> {
        let mut found = Found::new();
        while !keys.is_empty() {
            found.extend(self.target.fetch(place, &mut keys, time).await?.1);
        }
        Ok(found)
    }

    /// Makes sure that these databases belong to the migration, and have all collections. A database whose tenant refuses
    /// requests is set aside instead.
    pub(super) async fn open_places(
        &self,
        router: &Router,
        databases: impl Iterator<Item = &String>,
    ) -> Result<(), Error> {
        let is_new = |database: &&String| {
            self.places.number_of(database).is_none() && !self.places.is_set_aside(database)
        };
        let mut new = BTreeSet::from_iter(databases.filter(is_new));
        if new.is_empty() {
            return Ok(());
        }
        let _turn = self.places.opening.lock().await;
        new.retain(is_new);
        if self.places.count() + new.len() > MAX_TENANTS {
            return Err(Error::Refused(format!(
                "{} names more than {MAX_TENANTS} tenants, which one replica set can't hold",
                router.field
            )));
        }
        let state = self.target.state().await?;
        let shared = self.places.shared.borrow().clone();
        let open = async |database: &String| {
            let opened = unless(&TENANT_REFUSALS, self.open_place(router, database, &state, &shared).await)?;
            opened.iter().for_each(|()| self.places.add(database.clone()));
            Ok(opened.is_none().then(|| database.clone()))
        };
        let refusing = BTreeSet::from_iter(in_parallel(new, PARALLEL, open).await?.into_iter().flatten());
        if refusing.is_empty() { Ok(()) } else { self.set_aside(refusing).await }
    }

    /// Refuses a database that may be another customer's, and shows the operator any other remark about its tenant.
    async fn require_own_tenant(&self, router: &Router, database: &str) -> Result<(), Error> {
        match router.check_owner(&self.target, database).await? {
            Some((Verdict::Blocks, why)) => {
                return Err(Error::Refused(format!("database {database}: {why}")));
            }
            Some((_, note)) => self.notice(format!("database {database}: {note}")),
            None => {}
        }
        Ok(())
    }

    /// Refuses a database in which documents from under a customer key would have no customer key.
    async fn require_customer_key(&self, router: &Router, database: &str) -> Result<(), Error> {
        let known = self.places.protection.borrow().clone();
        let shared = match known {
            Some(shared) => shared,
            None => self.source.protection(&router.shared).await?,
        };
        self.places.protection.replace(Some(shared.clone()));
        match shared.judge_split(&self.target, database).await? {
            Some((Verdict::Blocks, why)) => Err(Error::Refused(format!("database {database}: {why}"))),
            _ => Ok(()),
        }
    }

    /// Records `database` as the migration's own, and gives it empty copies of the `shared` collections.
    pub(super) async fn open_place(
        &self,
        router: &Router,
        database: &str,
        state: &State,
        shared: &Catalog,
    ) -> Result<(), Error> {
        self.require_own_tenant(router, database).await?;
        self.require_customer_key(router, database).await?;
        let taken = self.target.namesakes(database, shared).await?;
        if !self.target.has_place(database).await? {
            if let Some(why) = taken.iter().find_map(|name| state.refusal_to_replace(name)) {
                return Err(Error::Refused(why));
            }
            self.target.save_place(&Place { database: database.to_owned(), is_ready: false }).await?;
        }
        for name in &taken {
            self.target.drop_collection(name).await?;
        }
        for (name, definition) in shared {
            self.target
                .create_collection(&name.within(database), &definition.without_limits().options)
                .await?;
        }
        if self.target.is_coffer
            && database != router.shared
            && self.target.protection(database).await? == Protection::NoTenant
        {
            self.notice(
                "some databases are no tenant's, and so have no key of their own: see `coffer tenant rule`"
                    .to_owned(),
            );
        }
        self.target.save_place(&Place { database: database.to_owned(), is_ready: true }).await
    }
}

impl crate::Server {
    /// The collections of a database that have the name of a shared one.
    pub(super) async fn namesakes(&self, database: &str, shared: &Catalog) -> Result<Vec<Namespace>, Error> {
        let listed = self.list(database, doc! { "listCollections": 1, "nameOnly": true }).await?;
        let exists = |name: &&Namespace| {
            listed.iter().any(|entry| entry.get_str("name").is_ok_and(|own| own == name.collection))
        };
        Ok(shared.keys().filter(exists).map(|name| name.within(database)).collect())
    }
}
