//! A view of all databases at one applied id, from which a backup is read.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, Ordering},
};

use coffer_keyring::DatabaseId;
use parking_lot::Mutex;

use super::images::Images;
use crate::{
    engine::{ADMIN, DatabaseSlot, Engine, LatePin, Sending, catalog_entry},
    error::StorageError,
    instance::{DatabaseInstance, Image, Key, Pinned},
    raft_types::SnapshotMeta,
};

/// All databases, pinned between two entries; closed ones are opened when they are read.
pub struct PinnedDatabases {
    meta: SnapshotMeta,
    databases: Vec<(Arc<DatabaseSlot>, Hold)>,
    engine: Weak<Engine>,
    sending: Sending,
    images: Option<Images>,
}

/// What a view keeps of one database.
struct Hold {
    /// Absent once the database is released, and if its open instance was damaged when the view was made.
    pin: Mutex<Option<Arc<LatePin>>>,
    /// Whether the view has opened the database, rather than a request.
    has_opened: AtomicBool,
    /// Whether it was no tenant's when the view was made.
    was_plain: bool,
}

impl Hold {
    fn pin(&self) -> Result<Arc<LatePin>, StorageError> {
        self.pin.lock().clone().ok_or(StorageError::Busy("a database was damaged, or has been read before"))
    }
}

/// A database of a view.
pub struct PinnedDatabase {
    /// Its id.
    pub id: DatabaseId,
    /// Its name; empty for the admin database.
    pub name: String,
}

/// How much a scan reads between two looks for locked tenants.
const BYTES_BETWEEN_CHECKS: usize = 256 << 10;

impl PinnedDatabases {
    /// Pins the current state. Must not run while an entry is applied: openraft calls it in between.
    ///
    /// # Errors
    /// The engine is closing.
    pub fn new(engine: &Arc<Engine>) -> Result<Self, StorageError> {
        let state = engine.databases().applied_state();
        let meta = SnapshotMeta { last_log_id: state.log_id, last_membership: state.membership };
        let mut databases = Vec::new();
        for slot in engine.databases().slots() {
            // A pin would keep a tenant's key in memory.
            let was_plain = slot.lock().is_none();
            let pin = Arc::default();
            let pin = match was_plain.then(|| slot.pin(&pin)) {
                Some(Err(StorageError::Locked(_))) => None,
                pinned => pinned.transpose().map(|_| Some(pin))?,
            };
            databases
                .push((slot, Hold { pin: Mutex::new(pin), has_opened: AtomicBool::new(false), was_plain }));
        }
        Ok(Self {
            meta,
            databases,
            engine: Arc::downgrade(engine),
            sending: engine.sending().clone(),
            images: None,
        })
    }

    /// A view that can be read whole: this one, or with tenants a later one that has their images. Blocks.
    ///
    /// # Errors
    /// `Busy`; the disk fails, or the engine is closing.
    pub fn with_images(self: &Arc<Self>) -> Result<Arc<Self>, StorageError> {
        if self.databases.iter().all(|(slot, _)| slot.lock().is_none()) {
            return Ok(self.clone());
        }
        let engine = self.engine.upgrade().ok_or(StorageError::Closed)?;
        let databases = engine.databases();
        let through = databases.published_index();
        let _kept_log = self.sending.keep_log(through);
        let mut images = Images::begin(databases, &databases.slots(), through)?;
        let view = {
            let _between_entries = databases.published_turn()?;
            Self::new(&engine)?
        };
        let last = view.meta.last_log_id.ok_or(StorageError::Closed)?;
        images.complete(databases, view.databases.iter().map(|(slot, _)| slot.clone()), last.index)?;
        Ok(Arc::new(Self { images: Some(images), ..view }))
    }

    /// Refuses images that may have later writes than their view, as after a crash. A backup with such images could
    /// never be restored to its own moment.
    ///
    /// # Errors
    /// `Busy`.
    pub fn check_exact(&self) -> Result<(), StorageError> {
        match self.images.as_ref().and_then(Images::ahead_until) <= self.meta.last_log_id {
            true => Ok(()),
            false => Err(StorageError::Busy("this member has not applied the log that it started with")),
        }
    }

    /// Whether the view has the image of a database that is damaged on this member, and that no peer could repair.
    pub fn has_damaged_image(&self) -> bool {
        self.images.as_ref().is_some_and(Images::has_damaged)
    }

    /// The id and membership of the view.
    pub fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    /// Its databases in the order of their ids. Blocks.
    ///
    /// # Errors
    /// The disk fails, or the engine is closing.
    pub fn databases(&self) -> Result<Vec<PinnedDatabase>, StorageError> {
        let pin = self.open(ADMIN)?;
        let (admin, pinned) = opened(&pin);
        let mut databases = vec![PinnedDatabase { id: ADMIN, name: String::new() }];
        let mut iterator =
            pinned.iterate(Some(Key::DATABASES.to_vec()), Some(Key::after_prefix(Key::DATABASES)), true);
        iterator.seek_to_first();
        while let Some(value) = iterator.value() {
            let (name, id) = catalog_entry(admin, value)?;
            databases.push(PinnedDatabase { id, name });
            iterator.next();
        }
        iterator.status().map_err(|error| admin.engine(error))?;
        databases.sort_by_key(|database| database.id);
        Ok(databases)
    }

    /// One more than the index of the last entry that wrote to a database. A closed one stays closed. Blocks.
    ///
    /// # Errors
    /// `DatabaseNotFound` if the database was dropped in the meantime; the disk fails.
    pub fn writes_end(&self, id: DatabaseId) -> Result<u64, StorageError> {
        let (slot, hold) = self.find(id)?;
        if let Some(Image { note, .. }) = self.image(slot)? {
            return Ok(note.writes_end.max(note.backlog.unwrap_or_default().end));
        }
        let pin = hold.pin()?;
        let Some((instance, pinned)) = pin.get() else { return Ok(pin.closed_end()) };
        let applied = pinned.get(Key::APPLIED).map_err(|error| instance.engine(error))?;
        Ok(applied
            .map(|bytes| instance.decode_applied(&bytes))
            .transpose()?
            .flatten()
            .map_or(0, |id| id.index + 1))
    }

    /// Passes the keys and values of a database to `take`, in order. Blocks.
    ///
    /// # Errors
    /// Any error that `take` returns, and the errors of [`PinnedDatabases::writes_end`].
    pub fn scan<E: From<StorageError>>(
        &self,
        id: DatabaseId,
        mut take: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut unchecked_bytes = BYTES_BETWEEN_CHECKS;
        let mut take = |key: &[u8], value: &[u8]| {
            if unchecked_bytes >= BYTES_BETWEEN_CHECKS {
                self.check_no_locked_pin()?;
                unchecked_bytes = 0;
            }
            unchecked_bytes += key.len() + value.len();
            take(key, value)
        };
        let (slot, _) = self.find(id)?;
        if let Some(image) = self.image(slot)? {
            let engine = self.engine.upgrade().ok_or(StorageError::Closed)?;
            return image.scan(engine.databases().opener().disk(), |key, value| {
                // A drop must end its copies too.
                let exists = engine.databases().map().holds(slot);
                if exists { take(key, value) } else { Err(StorageError::DatabaseNotFound(id).into()) }
            });
        }
        let pin = self.open(id)?;
        let (instance, pinned) = opened(&pin);
        let mut iterator = pinned.iterate(None, None, true);
        iterator.seek_to_first();
        while let Some((key, value)) = iterator.item() {
            take(key, value)?;
            iterator.next();
        }
        Ok(iterator.status().map_err(|error| instance.engine(error))?)
    }

    /// Lets go of a database that has been read, and closes it if only the view has needed it. Otherwise a view would end up with
    /// all databases open. The admin database stays readable. Blocks.
    ///
    /// # Errors
    /// The disk fails, or the engine is closing.
    pub fn release(&self, id: DatabaseId) -> Result<(), StorageError> {
        let (_, hold) = self.find(id)?;
        if id != ADMIN && hold.pin.lock().take().is_some() && hold.has_opened.load(Ordering::Relaxed) {
            self.engine.upgrade().ok_or(StorageError::Closed)?.databases().close_idle(id)?;
        }
        Ok(())
    }

    /// The image of a database; `None` if it is no tenant's.
    fn image(&self, slot: &DatabaseSlot) -> Result<Option<&Image>, StorageError> {
        match self.images.as_ref().and_then(|images| images.get(slot.id())) {
            None if slot.lock().is_some() => Err(StorageError::Busy("a database has become a tenant's")),
            image => Ok(image),
        }
    }

    /// Fails if a pinned database was found damaged since, or was converted and its tenant locked. The view must then be dropped,
    /// because the pin keeps a repair from replacing the files, and keeps the tenant's key in memory.
    ///
    /// # Errors
    /// `Busy`.
    pub fn check_no_locked_pin(&self) -> Result<(), StorageError> {
        let is_pinned = |hold: &Hold| hold.pin.lock().as_ref().is_some_and(|pin| pin.get().is_some());
        match self.databases.iter().any(|(slot, hold)| hold.was_plain && slot.is_refused() && is_pinned(hold))
        {
            true => Err(StorageError::Busy("a database is damaged, or has become a locked tenant's")),
            false => Ok(()),
        }
    }

    fn find(&self, id: DatabaseId) -> Result<&(Arc<DatabaseSlot>, Hold), StorageError> {
        let at = self.databases.binary_search_by_key(&id, |(slot, _)| slot.id());
        at.map(|at| &self.databases[at]).map_err(|_| StorageError::DatabaseNotFound(id))
    }

    /// The pin of a database, which is opened if necessary.
    fn open(&self, id: DatabaseId) -> Result<Arc<LatePin>, StorageError> {
        let (slot, hold) = self.find(id)?;
        let pin = hold.pin()?;
        if pin.get().is_none() {
            let engine = self.engine.upgrade().ok_or(StorageError::Closed)?;
            engine.databases().reopen(slot)?.ok_or(StorageError::DatabaseNotFound(id))?;
            hold.has_opened.store(true, Ordering::Relaxed);
        }
        if pin.get().is_some() {
            Ok(pin)
        } else {
            Err(StorageError::Busy("a database was repaired meanwhile"))
        }
    }
}

/// The state in a pin from [`PinnedDatabases::open`].
fn opened(pin: &LatePin) -> (&Arc<DatabaseInstance>, &Pinned) {
    pin.get().expect("its database was opened")
}
