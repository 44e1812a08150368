//! The simulated disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::fault::{Fault, FaultKind, OpKind};
use super::gate::Gate;
use super::inode::Inode;
use super::names::{Entry, Names};

/// An in-memory disk; clones share it. See the [module](super) for its behaviour.
#[derive(Clone, Debug)]
pub struct SimDisk {
    state: Arc<Mutex<DiskState>>,
    pub(super) syncs: Arc<Gate>,
    /// Files whose syncs succeed without effect.
    lies: Arc<Mutex<Option<String>>>,
    pub(super) capacity: u64,
}

#[derive(Debug, Default)]
pub(super) struct DiskState {
    pub(super) names: Names,
    faults: Vec<Fault>,
    pub(super) locks: BTreeSet<PathBuf>,
    next_inode: u64,
    /// Number of changes so far.
    mutations: u64,
    /// The power fails after this many changes.
    power_until: Option<u64>,
    /// Number of syncs so far, of files and of directories.
    syncs: u64,
    /// The power fails at the sync with this number: before or after it takes effect.
    power_until_sync: Option<(u64, bool)>,
    off: bool,
    /// Incremented by each write.
    clock: u64,
}

impl SimDisk {
    /// An empty disk of `capacity` bytes.
    #[must_use]
    pub fn new(capacity: u64) -> Self {
        Self::holding(BTreeMap::new(), capacity, 0)
    }

    fn holding(names: BTreeMap<PathBuf, Entry>, capacity: u64, next_inode: u64) -> Self {
        let mut names = names;
        names.entry(PathBuf::from("/")).or_insert(Entry::Dir);
        let state = DiskState { names: Names::durable(names), next_inode, ..DiskState::default() };
        Self { state: Arc::new(Mutex::new(state)), syncs: Arc::default(), lies: Arc::default(), capacity }
    }

    /// Cuts the power: this disk fails from now on. Returns the disk after the power loss, which depends only on the
    /// seed and the history; it has no faults and no locks.
    #[must_use]
    pub fn power_loss(&self, seed: u64) -> Self {
        self.reborn(
            |names, rng| names.after_power_loss(rng),
            |inode, rng| inode.lock().after_power_loss(rng),
            seed,
        )
    }

    /// Simulates a killed process: this disk fails from now on. Returns a disk with everything that was written, synced
    /// or not.
    #[must_use]
    pub fn kill(&self) -> Self {
        self.reborn(
            |names, _| names.iter().map(|(p, e)| (p.clone(), e.clone())).collect(),
            |inode, _| inode.lock().data.clone(),
            0,
        )
    }

    fn reborn(
        &self,
        names: impl FnOnce(&Names, &mut ChaCha8Rng) -> BTreeMap<PathBuf, Entry>,
        content: impl Fn(&Inode, &mut ChaCha8Rng) -> Vec<u8>,
        seed: u64,
    ) -> Self {
        let mut state = self.state();
        state.off = true;
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut made: BTreeMap<u64, Arc<Inode>> = BTreeMap::new();
        let mut found = names(&state.names, &mut rng);
        for entry in found.values_mut() {
            if let Entry::File(inode) = entry {
                let same = made.entry(inode.id).or_insert_with(|| {
                    let data = content(inode, &mut rng);
                    Arc::new(Inode::durable(inode.id, data))
                });
                *entry = Entry::File(same.clone());
            }
        }
        // The same drive, with its lying cache.
        Self { lies: self.lies.clone(), ..Self::holding(found, self.capacity, state.next_inode) }
    }

    /// Adds a fault that affects later operations.
    pub fn inject(&self, fault: Fault) {
        self.state().faults.push(fault);
    }

    /// Removes all faults, except a scheduled power cut.
    pub fn heal(&self) {
        self.state().faults.clear();
    }

    /// Blocks the syncs of all files whose path contains this, until [`Self::release_syncs`] or until the power is cut.
    pub fn hold_syncs(&self, path_contains: &str) {
        self.syncs.close(path_contains);
    }

    /// Releases blocked syncs.
    pub fn release_syncs(&self) {
        self.syncs.open();
    }

    /// The number of blocked syncs.
    #[must_use]
    pub fn held_syncs(&self) -> usize {
        self.syncs.waiting()
    }

    /// From now on, also after a power loss, syncs of files and directories whose path contains this report success
    /// without effect, like a drive that lies about its cache.
    pub fn lie_about_syncs(&self, path_contains: &str) {
        *self.lies.lock() = Some(path_contains.to_owned());
    }

    pub(super) fn lies_about(&self, path: &Path) -> bool {
        let lies = self.lies.lock();
        lies.as_ref().is_some_and(|part| path.to_string_lossy().contains(part.as_str()))
    }

    /// The number of changes and attempted changes so far.
    #[must_use]
    pub fn mutations(&self) -> u64 {
        self.state().mutations
    }

    /// Cuts power after `mutations` changes: all later operations fail. [`Self::power_loss`] then returns the resulting
    /// disk.
    pub fn cut_power_at(&self, mutations: u64) {
        self.state().power_until = Some(mutations);
    }

    /// The number of syncs so far, of files and of directories, including failed ones.
    #[must_use]
    pub fn sync_count(&self) -> u64 {
        self.state().syncs
    }

    /// Cuts the power at the sync with this number, starting at 0: before it, or with `after` once it has taken effect,
    /// as the last operation.
    pub fn cut_power_at_sync(&self, number: u64, after: bool) {
        self.state().power_until_sync = Some((number, after));
    }

    /// Whether power is off: all operations fail until [`Self::power_loss`].
    #[must_use]
    pub fn is_off(&self) -> bool {
        self.state().off
    }

    /// Total size of all files with a name.
    #[must_use]
    pub fn used(&self) -> u64 {
        let state = self.state();
        let mut seen = BTreeSet::new();
        let mut used = 0;
        for (_, entry) in state.names.iter() {
            if let Entry::File(inode) = entry
                && seen.insert(inode.id)
            {
                used += inode.lock().data.len() as u64;
            }
        }
        used
    }

    /// All files, sorted by path.
    #[must_use]
    pub fn files(&self) -> Vec<PathBuf> {
        let state = self.state();
        let files = state.names.iter().filter(|(_, e)| matches!(e, Entry::File(_)));
        files.map(|(path, _)| path.clone()).collect()
    }

    /// The current bytes of a file.
    ///
    /// # Errors
    /// `NotFound`.
    pub fn read_file(&self, path: &Path) -> io::Result<Vec<u8>> {
        let inode = file_at(&self.state(), &normal(path))?;
        let data = inode.lock().data.clone();
        Ok(data)
    }

    /// Replaces a file's content, durably: simulates tampering. Creates the file and its directories if necessary.
    pub fn write_file(&self, path: &Path, data: Vec<u8>) {
        let mut state = self.state();
        let path = normal(path);
        let id = state.take_id();
        let inode = Arc::new(Inode::durable(id, data));
        for dir in path.ancestors().skip(1) {
            if state.names.get(dir).is_none() {
                state.names.change(vec![(dir.to_owned(), Some(Entry::Dir))]);
            }
        }
        state.names.change(vec![(path, Some(Entry::File(inode.clone())))]);
        state.names.sync_file(&inode);
    }

    pub(super) fn state(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock()
    }

    /// Counts an operation: returns an error if the power is off, otherwise the fault that affects it.
    pub(super) fn operate(&self, op: OpKind, path: &Path) -> io::Result<Option<FaultKind>> {
        let state = &mut *self.state();
        if op.mutates() {
            let is_sync = matches!(op, OpKind::Sync | OpKind::SyncDir);
            let last_sync = state.power_until_sync.is_some_and(|(number, after)| match after {
                true => state.syncs > number,
                false => is_sync && state.syncs >= number,
            });
            if last_sync || state.power_until.is_some_and(|until| state.mutations >= until) {
                state.off = true;
            }
            state.syncs += u64::from(is_sync);
            state.mutations += 1;
            state.clock += 1;
        }
        if state.off {
            return Err(power_is_off());
        }
        Ok(state.faults.iter_mut().find_map(|f| f.strikes(op, path).then_some(f.kind)))
    }

    /// As [`Self::operate`], for operations that every fault prevents completely.
    pub(super) fn attempt(&self, op: OpKind, path: &Path) -> io::Result<()> {
        match self.operate(op, path)? {
            Some(fault) => Err(fault.error()),
            None => Ok(()),
        }
    }

    pub(super) fn check_power(&self) -> io::Result<()> {
        if self.state().off { Err(power_is_off()) } else { Ok(()) }
    }

    /// Whether there is space for this many more bytes.
    pub(super) fn reserve(&self, bytes: u64) -> io::Result<()> {
        if bytes > 0 && self.used().saturating_add(bytes) > self.capacity {
            return Err(FaultKind::Enospc.error());
        }
        Ok(())
    }

    pub(super) fn now(&self) -> u64 {
        self.state().clock
    }

    pub(super) fn sync_names_of(&self, inode: &Arc<Inode>) {
        self.state().names.sync_file(inode);
    }
}

impl DiskState {
    pub(super) fn take_id(&mut self) -> u64 {
        self.next_inode += 1;
        self.next_inode
    }

    /// The directory of a new name must exist.
    pub(super) fn check_parent(&self, path: &Path) -> io::Result<()> {
        match path.parent().and_then(|dir| self.names.get(dir)) {
            Some(Entry::Dir) => Ok(()),
            _ => Err(io::ErrorKind::NotFound.into()),
        }
    }
}

fn power_is_off() -> io::Error {
    io::Error::other("the power is off")
}

/// Normalizes a path: absolute, without `.`, `..` or double slashes.
pub(super) fn normal(path: &Path) -> PathBuf {
    let mut out = PathBuf::from("/");
    for part in path.components() {
        match part {
            Component::Normal(name) => out.push(name),
            Component::ParentDir => {
                out.pop();
            }
            _ => {}
        }
    }
    out
}

pub(super) fn file_at(state: &DiskState, path: &Path) -> io::Result<Arc<Inode>> {
    match state.names.get(path) {
        Some(Entry::File(inode)) => Ok(inode.clone()),
        Some(Entry::Dir) => Err(io::ErrorKind::IsADirectory.into()),
        None => Err(io::ErrorKind::NotFound.into()),
    }
}
