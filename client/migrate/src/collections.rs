//! Keeps the target's collections those of the source: copies new ones, drops old ones, and defines the others alike.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use bson::doc;
use futures::{StreamExt, stream};

use crate::catalog::{Catalog, Namespace};
use crate::definition::Definition;
use crate::schema::Outcome;
use crate::server::Time;
use crate::split::WITHOUT_EVENTS;
use crate::target::state::{Copy, Finished, Stage, State};
use crate::{Error, Migration, Phase};

/// The collections that belong to a migration.
pub struct Collections<'m> {
    migration: &'m Migration,
    replaces: bool,
    /// What these have handed over is never replaced.
    finished: Vec<Finished>,
    parallel: usize,
    pub copies: BTreeMap<Namespace, Copy>,
    /// The definitions of the source that the target has got from this process.
    pub defined: Catalog,
    /// How many of its places have each of those. A split finds new tenants all the time.
    defined_places: BTreeMap<Namespace, usize>,
}

impl<'m> Collections<'m> {
    pub async fn load(migration: &'m Migration, parallel: usize) -> Result<Self, Error> {
        let State { replaces, finished, .. } = migration.target.state().await?;
        let copies =
            migration.target.copies().await?.into_iter().map(|copy| (copy.name.clone(), copy)).collect();
        migration.load_places().await?;
        Ok(Self {
            migration,
            replaces,
            finished,
            parallel,
            copies,
            defined: Catalog::new(),
            defined_places: BTreeMap::new(),
        })
    }

    /// Has the next [`Collections::reconcile`] copy some anew.
    pub async fn invalidate(&mut self, is_stale: impl Fn(&Copy) -> bool) -> Result<(), Error> {
        for copy in self.copies.values_mut().filter(|copy| copy.stage != Stage::Stale && is_stale(copy)) {
            copy.stage = Stage::Stale;
            self.migration.target.save_copy(copy).await?;
        }
        Ok(())
    }

    pub async fn reconcile_all(&mut self) -> Result<(), Error> {
        let mut databases = self.migration.source.databases().await?;
        databases.extend(self.copies.keys().map(|name| name.database.clone()));
        self.reconcile(&databases).await
    }

    /// Gives the target the expiry and the caps of the source, as the last step.
    pub async fn start_limits(self) -> Result<(), Error> {
        let places = self.defined.iter().flat_map(|(name, definition)| {
            self.migration.places_of(name).into_iter().map(move |place| (place, definition))
        });
        in_parallel(places, self.parallel, async |(place, definition)| {
            for change in definition.limits() {
                self.migration.target.modify(&place, change).await?;
            }
            Ok(())
        })
        .await
        .map(drop)
    }

    pub async fn reconcile(&mut self, databases: &BTreeSet<String>) -> Result<(), Error> {
        let source = &self.migration.source;
        let phase = self.migration.target.progress.status.borrow().phase;
        // Before the catalog, so that whatever outdates it has a later event.
        let now = source.now().await?;
        let catalog = source.catalog(databases, &self.migration.selection).await?;
        if self.migration.router.as_ref().is_some_and(|router| databases.contains(&router.shared)) {
            require_events(&catalog)?;
            self.migration.places.shared.replace(catalog.clone());
        }
        for database in databases {
            self.drop_absent(database, &catalog).await?;
        }
        self.copy_missing(&catalog, now).await?;
        let unfit = self.define(&catalog).await?;
        self.invalidate(|copy| unfit.contains(&copy.name)).await?;
        self.copy_missing(&catalog, now).await?;
        if let Some(name) = self
            .define(&catalog.into_iter().filter(|(name, _)| unfit.contains(name)).collect())
            .await?
            .first()
        {
            return Err(Error::Refused(format!(
                "the target doesn't keep the options of {name}: leave it out with --exclude"
            )));
        }
        self.migration.report(|status| status.phase = phase);
        Ok(())
    }

    async fn drop_absent(&mut self, database: &str, catalog: &Catalog) -> Result<(), Error> {
        let target = &self.migration.target;
        for (name, _) in
            self.copies.extract_if(.., |name, _| name.database == database && !catalog.contains_key(name))
        {
            for place in self.migration.places_of(&name) {
                target.drop_collection(&place).await?;
                // Coffer keeps an empty database, and its key.
                if target
                    .list(&place.database, doc! { "listCollections": 1, "nameOnly": true })
                    .await?
                    .is_empty()
                {
                    target.change(&place.database, doc! { "dropDatabase": 1 }).await?;
                }
            }
            self.defined.remove(&name);
            self.migration.target.forget_copy(&name).await?;
        }
        Ok(())
    }

    async fn copy_missing(&mut self, catalog: &Catalog, now: Time) -> Result<(), Error> {
        let migration = self.migration;
        let mut missing = Vec::new();
        for (name, definition) in catalog {
            if let Some(copy) = self.to_copy(name, definition, now).await? {
                missing.push((copy, definition, migration.source.size(name, definition).await?));
            }
        }
        if !missing.is_empty() {
            migration
                .require_tenant_keys(missing.iter().map(|(copy, ..)| copy.name.database.as_str()).collect())
                .await?;
            let total = missing.iter().map(|(.., size)| size.documents).sum();
            migration.report(|status| {
                (status.phase, status.documents, status.total_documents) = (Phase::Copying, 0, total)
            });
        }
        missing.sort_by_key(|(.., size)| std::cmp::Reverse(size.bytes));
        for copy in in_parallel(missing, self.parallel, async |(copy, definition, size)| {
            migration.copy(copy, definition, size).await
        })
        .await?
        {
            self.defined.remove(&copy.name);
            self.copies.insert(copy.name.clone(), copy);
        }
        Ok(())
    }

    async fn to_copy(
        &self,
        name: &Namespace,
        definition: &Definition,
        now: Time,
    ) -> Result<Option<Copy>, Error> {
        if !self.copies.contains_key(name) {
            self.require_free(name).await?;
        }
        match self.copies.get(name) {
            Some(copy) if copy.stage != Stage::Stale && copy.uuid == definition.uuid => {
                Ok((copy.stage == Stage::Copying).then(|| copy.clone()))
            }
            _ => Ok(Some(Copy {
                name: name.clone(),
                uuid: definition.uuid.clone(),
                since: now,
                stage: Stage::Copying,
                last: None,
                copied: 0,
                counted_in: None,
                limits: Some(definition.limits()),
            })),
        }
    }

    /// Refuses to replace a collection that is not the migration's own.
    async fn require_free(&self, name: &Namespace) -> Result<(), Error> {
        // A split has checked each of its databases before the first write to it.
        if self.migration.router.is_some() || self.migration.target.definition(name).await?.is_none() {
            return Ok(());
        }
        match self.finished.iter().find(|finished| finished.may_have_written(name)) {
            Some(finished) => Err(Error::Refused(format!(
                "leave {name} out with --exclude, because of an earlier migration: {}",
                finished.refusal(name)
            ))),
            None if self.replaces => Ok(()),
            None => Err(Error::Refused(format!(
                "the target already has {name}: replace it with --drop, or leave it out with --exclude"
            ))),
        }
    }

    /// Returns those that need a new copy for it.
    async fn define(&mut self, catalog: &Catalog) -> Result<Vec<Namespace>, Error> {
        let migration = self.migration;
        let mut places = Vec::new();
        let mut outcomes = BTreeMap::new();
        for (name, definition) in catalog {
            let limits = Some(definition.limits());
            if let Some(copy) = self.copies.get_mut(name).filter(|copy| copy.limits != limits) {
                copy.limits = limits;
                migration.target.save_copy(copy).await?;
            }
            let all = migration.places_of(name);
            let done = self.defined_places.insert(name.clone(), all.len());
            let done = done.filter(|_| self.defined.remove(name).as_ref() == Some(definition)).unwrap_or(0);
            places.extend(all.into_iter().skip(done).map(|place| (name, definition, place)));
            outcomes.insert(name, Outcome::Equal);
        }
        let defined = in_parallel(places, self.parallel, async |(name, definition, place)| {
            migration.report(|status| status.phase = Phase::Indexing);
            Ok((name, migration.target.define(&place, &definition.without_limits()).await?))
        });
        for (name, outcome) in defined.await? {
            outcomes.entry(name).and_modify(|worst| *worst = outcome.max(*worst));
        }
        let with = |wanted| {
            outcomes.iter().filter(move |(_, outcome)| **outcome == wanted).map(|(name, _)| (*name).clone())
        };
        self.defined.extend(with(Outcome::Equal).map(|name| (name.clone(), catalog[&name].clone())));
        Ok(with(Outcome::NeedsCopy).collect())
    }
}

/// A split can follow only collections whose changes have events.
fn require_events(catalog: &Catalog) -> Result<(), Error> {
    match catalog.iter().find(|(name, definition)| !definition.has_events(name)) {
        Some((name, _)) => Err(Error::Refused(format!("{name}: {WITHOUT_EVENTS}"))),
        None => Ok(()),
    }
}

/// After a failure it begins no more, and waits for those that write.
pub async fn in_parallel<I, T>(
    items: impl IntoIterator<Item = I>,
    most: usize,
    work: impl AsyncFn(I) -> Result<T, Error>,
) -> Result<Vec<T>, Error> {
    let has_failed = Cell::new(false);
    let running = stream::iter(items.into_iter().take_while(|_| !has_failed.get()))
        .map(|item| work(item))
        .buffer_unordered(most);
    running
        .inspect(|result| has_failed.set(has_failed.get() || result.is_err()))
        .collect::<Vec<_>>()
        .await
        .into_iter()
        .collect()
}
