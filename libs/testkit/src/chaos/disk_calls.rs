//! The disk operations of a disk with faults.

use std::any::Any;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;

use coffer_disk::{Disk, DiskFile, DiskMeta, OpenMode, RealDisk, TreeSync};

use super::disk::ChaosDisk;
use super::disk_faults::Operation;
use super::event::Event;
use super::file::ChaosFile;
use super::recorder::{Entry, Recorder, entry_at};
use crate::power_loss::NameChange;

impl Disk for ChaosDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let path = &absolute(path)?;
        let file = match mode {
            OpenMode::Read => {
                self.strike(Operation::Read, path)?;
                File::open(path)?
            }
            OpenMode::Edit => {
                self.wait_while_hung();
                File::options().read(true).write(true).open(path)?
            }
            OpenMode::Create => self.make(path)?,
        };
        let inode = file.metadata()?.ino();
        Ok(Arc::new(ChaosFile { disk: self.clone(), path: path.to_owned(), inode, file }))
    }

    fn metadata(&self, path: &Path) -> io::Result<DiskMeta> {
        self.wait_while_hung();
        let meta = RealDisk.metadata(path)?;
        // The journal may have a link of its own.
        let own = u64::from(self.recorder()?.journal.holds(meta.identity.1));
        Ok(DiskMeta { links: meta.links - own, ..meta })
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        self.wait_while_hung();
        RealDisk.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        let dir = &absolute(dir)?;
        self.strike(Operation::Make, dir)?;
        let mut recorder = self.recorder()?;
        RealDisk.create_dir(dir)?;
        recorder.record(Event::Names(vec![NameChange {
            path: dir.to_owned(),
            before: None,
            after: Some(Entry::Dir),
        }]))
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        let dir = &absolute(dir)?;
        self.strike(Operation::Remove, dir)?;
        let mut recorder = self.recorder()?;
        fs::remove_dir(dir)?;
        recorder.record(Event::Names(vec![NameChange {
            path: dir.to_owned(),
            before: Some(Entry::Dir),
            after: None,
        }]))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let path = &absolute(path)?;
        self.strike(Operation::Remove, path)?;
        let mut recorder = self.recorder()?;
        let before = hold_at(&recorder, path)?;
        fs::remove_file(path)?;
        recorder.record(Event::Names(vec![NameChange { path: path.to_owned(), before, after: None }]))
    }

    /// A directory moves name by name, so a power loss can divide it. Only temporary ones are renamed, which RocksDB's
    /// checkpoints make.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let from = &absolute(from)?;
        let to = &absolute(to)?;
        self.strike(Operation::Rename, to)?;
        let mut recorder = self.recorder()?;
        let moved = hold_at(&recorder, from)?;
        if moved == Some(Entry::Dir) {
            drop(recorder);
            self.create_dir(to)?;
            self.list(from)?.iter().try_for_each(|name| self.rename(&from.join(name), &to.join(name)))?;
            return self.remove_dir(from);
        }
        let over = hold_at(&recorder, to)?;
        fs::rename(from, to)?;
        if from == to {
            return Ok(());
        }
        recorder.record(Event::Names(vec![
            NameChange { path: from.to_owned(), before: moved, after: None },
            NameChange { path: to.to_owned(), before: over, after: moved },
        ]))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let from = &absolute(from)?;
        let to = &absolute(to)?;
        self.strike(Operation::Make, to)?;
        let mut recorder = self.recorder()?;
        let after = hold_at(&recorder, from)?;
        fs::hard_link(from, to)?;
        recorder.record(Event::Names(vec![NameChange { path: to.to_owned(), before: None, after }]))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let dir = &absolute(dir)?;
        self.pause();
        self.strike(Operation::Sync, dir)?;
        let mut recorder = self.recorder()?;
        RealDisk.sync_dir(dir)?;
        recorder.record(Event::DirSynced { dir: dir.to_owned() })
    }

    fn prepare_tree_sync(&self, dir: &Path) -> io::Result<Option<Box<dyn TreeSync>>> {
        self.wait_while_hung();
        let dir = absolute(dir)?;
        let real = RealDisk.prepare_tree_sync(&dir)?;
        Ok(real.map(|real| Box::new(ChaosTree { disk: self.clone(), dir, real }) as Box<dyn TreeSync>))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Any + Send>> {
        if !path.exists() {
            self.open(path, OpenMode::Create)?;
        }
        RealDisk.lock(path)
    }

    fn free_space(&self, dir: &Path) -> io::Result<u64> {
        self.wait_while_hung();
        self.faults().capacity.map_or_else(|| RealDisk.free_space(dir), |capacity| Ok(capacity.free()))
    }
}

impl ChaosDisk {
    /// Creates an empty file. An existing one keeps its content without the name, since a power loss can leave either.
    fn make(&self, path: &Path) -> io::Result<File> {
        self.strike(Operation::Make, path)?;
        let mut recorder = self.recorder()?;
        let before = entry_at(path)?;
        match before {
            Some(Entry::Dir) => return Err(io::ErrorKind::IsADirectory.into()),
            Some(Entry::File(inode)) => {
                recorder.hold(path, inode)?;
                fs::remove_file(path)?;
            }
            None => {}
        }
        let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(path)?;
        let inode = file.metadata()?.ino();
        recorder.hold(path, inode)?;
        recorder.record(Event::Made { inode })?;
        let after = Some(Entry::File(inode));
        recorder.record(Event::Names(vec![NameChange { path: path.to_owned(), before, after }]))?;
        Ok(file)
    }
}

/// Counts only what is below one directory as synced. A real disk syncs more, which must not hide a missing sync elsewhere.
struct ChaosTree {
    disk: ChaosDisk,
    dir: PathBuf,
    real: Box<dyn TreeSync>,
}

impl TreeSync for ChaosTree {
    fn sync(&self) -> io::Result<()> {
        self.disk.pause();
        let struck = self.disk.strike(Operation::Sync, &self.dir);
        let mut recorder = self.disk.recorder()?;
        let mut files = Vec::new();
        let mut paths = vec![self.dir.clone()];
        while let Some(path) = paths.pop() {
            match entry_at(&path)? {
                Some(Entry::Dir) => paths.extend(RealDisk.list(&path)?.iter().map(|name| path.join(name))),
                Some(Entry::File(inode)) if recorder.journal.files.contains_key(&inode) => {
                    files.push((inode, recorder.journal.ticket(inode, 0)));
                }
                _ => {}
            }
        }
        recorder.record(Event::SyncBegan)?;
        if let Err(error) = struck.and_then(|()| self.real.sync()) {
            for (inode, ticket) in files {
                recorder.record(Event::SyncFailed { inode, ticket })?;
            }
            return Err(error);
        }
        recorder.record(Event::TreeSynced { dir: self.dir.clone(), files })
    }
}

/// Records the target of a path that is about to change; a file gets a second name.
fn hold_at(recorder: &Recorder, path: &Path) -> io::Result<Option<Entry>> {
    let entry = entry_at(path)?;
    if let Some(Entry::File(inode)) = entry {
        recorder.hold(path, inode)?;
    }
    Ok(entry)
}
