//! `run`: copies the source, and then applies its changes.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::{Duration, Instant};

use crate::catalog::Namespace;
use crate::changes::{Change, Changes, Subject};
use crate::collections::{Collections, in_parallel};
use crate::definition::Kind;
use crate::documents::Key;
use crate::error::{HISTORY_LOST, unless};
use crate::server::Time;
use crate::state::{self, State};
use crate::{Error, Migration, Phase, Verdict};

/// What has no events is compared at most this often, and for a twentieth of the time.
const POLL: Duration = Duration::from_secs(5);
const POLL_SHARE: u32 = 20;

/// With more documents that wait for a unique key, a collection is copied anew.
const MAX_DEFERRED: usize = 100_000;

/// The options of [`Migration::run`].
#[derive(Debug)]
pub struct RunOptions {
    /// Whether collections, users and roles that the target already has are replaced.
    pub replaces: bool,
    /// Patterns of collections that are copied anew.
    pub recopy: Vec<String>,
    /// Whether all are, from the present on.
    pub restarts: bool,
    /// Collections at once.
    pub parallel: usize,
}

impl Migration {
    /// Begins the migration or continues it, until another process takes over.
    ///
    /// # Errors
    /// Something can't move, the source's history has run out, or a side stays unavailable.
    pub async fn run(&self, options: &RunOptions) -> Result<Infallible, Error> {
        self.retry(async || self.begin(options.replaces).await).await?;
        self.as_owner(async |position| {
            self.retry(async || self.take_options(options, position).await).await?;
            self.retry(async || {
                let mut follower = Follower::start(self, position, options.parallel).await?;
                loop {
                    let begun = Instant::now();
                    follower.poll().await?;
                    self.save("is_copied", true).await?;
                    self.report(|status| status.phase = Phase::Following);
                    let next_poll = Instant::now() + POLL.max(begun.elapsed() * POLL_SHARE);
                    while Instant::now() < next_poll {
                        follower.catch_up().await?;
                    }
                }
            })
            .await
        })
        .await
    }

    /// Changes nothing unless everything can move.
    async fn begin(&self, replaces: bool) -> Result<(), Error> {
        if state::read(&self.target).await?.is_some() {
            return Ok(());
        }
        let items = crate::check(&self.source, Some((&self.target, replaces)), &self.selection).await?;
        let of = |verdict| items.iter().filter(move |item| item.verdict == verdict).map(ToString::to_string);
        let obstacles: Vec<_> = of(Verdict::Blocks).collect();
        if !obstacles.is_empty() {
            return Err(Error::Refused(format!(
                "nothing was changed, because not everything can move:\n  {}",
                obstacles.join("\n  ")
            )));
        }
        self.report(|status| status.notices.extend(of(Verdict::Stays).chain(of(Verdict::Changes))));
        let databases = self.source.databases().await?;
        let (own, wanted) = tokio::try_join!(
            self.target.catalog(&databases, &self.selection),
            self.source.catalog(&databases, &self.selection)
        )?;
        let foreign: BTreeSet<_> = own.into_keys().filter(|name| !wanted.contains_key(name)).collect();
        self.report(|status| {
            status
                .notices
                .extend(foreign.iter().map(|name| format!("{name} is only in the target, and stays")))
        });
        let (source, selection, position) =
            (self.source.set.clone(), self.selection.clone(), self.source.now().await?);
        self.create_state(&State {
            source,
            selection,
            replaces,
            position,
            is_copied: false,
            foreign,
            moved: BTreeSet::new(),
            verified: None,
            owner: None,
            released: None,
        })
        .await
    }

    async fn take_options(&self, options: &RunOptions, position: &Cell<Time>) -> Result<(), Error> {
        self.save("selection", &self.selection).await?;
        if options.replaces {
            self.save("replaces", true).await?;
        }
        if options.restarts || !options.recopy.is_empty() {
            self.save("is_copied", false).await?;
            Collections::load(self, false, 1)
                .await?
                .invalidate(|copy| options.restarts || copy.name.matches(&options.recopy))
                .await?;
        }
        if options.restarts {
            position.set(self.source.now().await?);
        }
        Ok(())
    }
}

/// Applies the changes after a position, and moves that on.
pub(crate) struct Follower<'m> {
    migration: &'m Migration,
    position: &'m Cell<Time>,
    parallel: usize,
    pub collections: Collections<'m>,
    changes: Option<Changes<'m>>,
    /// See [`Migration::refresh`]. The position stays before their events.
    deferred: BTreeMap<Namespace, BTreeMap<Key, Time>>,
}

impl<'m> Follower<'m> {
    /// Completes the first copy.
    pub async fn start(
        migration: &'m Migration,
        position: &'m Cell<Time>,
        parallel: usize,
    ) -> Result<Self, Error> {
        migration.report(|status| status.lag = None);
        let mut collections =
            Collections::load(migration, migration.state().await?.replaces, parallel).await?;
        collections.reconcile_all().await?;
        Ok(Self { migration, position, parallel, collections, changes: None, deferred: BTreeMap::new() })
    }

    /// Brings over what has no events, and completes the indexes that wait.
    pub async fn poll(&mut self) -> Result<(), Error> {
        self.collections.reconcile_all().await?;
        for (name, definition) in &self.collections.defined {
            if definition.kind() == Kind::TimeSeries || name.collection == "system.js" {
                self.migration.align_hours(name, definition).await?;
            }
        }
        self.migration.align_users().await
    }

    /// Applies what has happened until now.
    pub async fn catch_up(&mut self) -> Result<(), Error> {
        let (source, now) = (&self.migration.source, self.migration.source.now().await?);
        let mut applied = unless(&[HISTORY_LOST], self.apply_all(now).await)?;
        if applied.is_none() && source.is_coffer {
            applied = unless(&[HISTORY_LOST], self.pass_dropped_database().await)?;
        }
        let history = if source.is_coffer {
            "raise its changeStreamRetention"
        } else {
            "enlarge its oplog with replSetResizeOplog"
        };
        let advice = format!("{history}, and copy anew with `coffer migrate run --restart`");
        applied.ok_or_else(|| {
            Error::Refused(format!("the source no longer has all changes since the copy: {advice}"))
        })
    }

    async fn apply_all(&mut self, now: Time) -> Result<(), Error> {
        let Migration { source, selection, .. } = self.migration;
        let mut changes = match self.changes.take() {
            Some(open) => open,
            None => Changes::after(source, selection, None, self.position.get()).await?,
        };
        loop {
            self.apply(changes.next(now).await?, now).await?;
            self.advance(changes.through);
            self.migration.report(|status| status.lag = Some(changes.lag));
            if changes.through >= now {
                self.changes = Some(changes);
                return Ok(());
            }
        }
    }

    /// Coffer destroys the events of a database with it, which ends a stream over all. Those of the others are still there.
    async fn pass_dropped_database(&mut self) -> Result<(), Error> {
        let Migration { source, selection, .. } = self.migration;
        let (now, mut starts) = (source.now().await?, BTreeMap::new());
        self.collections.reconcile_all().await?;
        for copy in self.collections.copies.values().filter(|copy| copy.uuid.is_some()) {
            let start = starts.entry(copy.name.database.clone()).or_insert(copy.since);
            *start = copy.since.min(*start);
        }
        for (database, start) in starts {
            let mut changes =
                Changes::after(source, selection, Some(&database), start.max(self.position.get())).await?;
            while changes.through < now {
                self.apply(changes.next(now).await?, now).await?;
            }
        }
        self.advance(now);
        self.changes = Some(Changes::after(source, selection, None, now).await?);
        Ok(())
    }

    fn advance(&self, through: Time) {
        self.position.set(
            self.deferred
                .values()
                .flat_map(BTreeMap::values)
                .map(|time| Time(time.0 - 1))
                .fold(through, Time::min),
        );
    }

    async fn apply(&mut self, changes: Vec<Change>, now: Time) -> Result<(), Error> {
        self.apply_to_catalog(&changes).await?;
        let (migration, count, time) =
            (self.migration, changes.len() as u64, changes.last().map_or(now, |last| last.time.max(now)));
        let earlier = std::mem::take(&mut self.deferred)
            .into_iter()
            .flat_map(|(name, keys)| keys.into_iter().map(move |(key, time)| (name.clone(), key, time)));
        let new = changes.into_iter().filter_map(|change| match change.subject {
            Subject::Document { key, .. } => Some((change.name, key, change.time)),
            _ => None,
        });
        // The keys in the order of their events, which a capped collection must keep, and the first time of each.
        let mut changed = BTreeMap::<Namespace, (Vec<Key>, BTreeMap<Key, Time>)>::new();
        for (name, key, time) in earlier.chain(new) {
            if self.collections.copies.get(&name).is_some_and(|copy| copy.since < time) {
                let (keys, times) = changed.entry(name).or_default();
                keys.extend((!times.contains_key(&key)).then(|| key.clone()));
                times.entry(key).or_insert(time);
            }
        }
        let refreshed = in_parallel(changed, self.parallel, async |(name, (keys, mut times))| {
            let deferred = migration.refresh(&name, &keys, time).await?;
            Ok((name, deferred.iter().filter_map(|key| times.remove_entry(key)).collect()))
        });
        self.deferred = refreshed.await?.into_iter().collect();
        migration.report(|status| status.changes += count);
        Ok(())
    }

    async fn apply_to_catalog(&mut self, changes: &[Change]) -> Result<(), Error> {
        let mut databases = BTreeSet::new();
        for Change { time, name, subject } in changes {
            if matches!(subject, Subject::Collection) {
                let is_meant = |own: &Namespace| {
                    own == name || (own.database == name.database && name.collection.is_empty())
                };
                self.collections.invalidate(|copy| copy.since < *time && is_meant(&copy.name)).await?;
            }
            databases.extend((!matches!(subject, Subject::Document { .. })).then(|| name.database.clone()));
        }
        for (name, _) in self.deferred.iter().filter(|(_, keys)| keys.len() > MAX_DEFERRED) {
            self.collections.invalidate(|copy| copy.name == *name).await?;
            databases.insert(name.database.clone());
        }
        if databases.is_empty() { Ok(()) } else { self.collections.reconcile(&databases).await }
    }
}
