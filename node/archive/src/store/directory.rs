//! A directory as a store, such as a share that all members have mounted.
//!
//! Invariants:
//! - A folder gets its first file only after the folder's path is durable.
//! - A deletion is durable when it returns, because a receipt may then say that a key is destroyed.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::{Backend, Failure, Listed, MARKER, MAX_OBJECT_BYTES, check_listed};

/// Ends the name of a file that is being written. No reader asks for such a file, and the file is deleted with its folder.
const PARTIAL: &str = ".partial";

/// A directory as a store, such as a share that all members have mounted.
pub struct Directory {
    root: PathBuf,
    /// Makes the names in a folder durable.
    sync_folder: fn(&Path) -> io::Result<()>,
}

impl Directory {
    /// The store in the directory `root`.
    pub fn new(root: PathBuf) -> Self {
        Self { root, sync_folder: |folder| File::open(folder)?.sync_all() }
    }

    /// Fails unless the directory has a store's marker. Without this check, backups would fill the disk below the mount point, and missing objects would look lost.
    fn check_mounted(&self) -> io::Result<()> {
        if self.root.join(MARKER).try_exists()? {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "{} has no {MARKER}: check the path, and that the share is mounted",
            self.root.display()
        )))
    }

    /// Returns the result of a call, or `None` if a mounted store lacks the file `name`.
    fn found<T>(&self, name: &str, result: io::Result<T>) -> io::Result<Option<T>> {
        match result {
            Err(error) if error.kind() == ErrorKind::NotFound && name == MARKER => Ok(None),
            Err(error) if error.kind() == ErrorKind::NotFound => self.check_mounted().map(|()| None),
            result => result.map(Some),
        }
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<bool> {
        if name != MARKER {
            self.check_mounted()?;
        }
        let path = self.root.join(name);
        let folder = path.parent().unwrap_or(&self.root);
        self.prepare_folder_of(name)?;
        let is_new = !path.try_exists()?;
        if is_new {
            let unique = getrandom::u32().map_err(io::Error::other)?;
            let partial = self.root.join(format!("{name}.{unique:08x}{PARTIAL}"));
            let written = File::create_new(&partial)
                .and_then(|mut file| file.write_all(bytes).and_then(|()| file.sync_all()))
                .and_then(|()| fs::rename(&partial, &path));
            // On a full disk, the partial file would keep the space.
            written.inspect_err(|_| drop(fs::remove_file(&partial)))?;
        }
        // The folder is synced for an existing file too, because an earlier try may have failed at this step.
        (self.sync_folder)(folder)?;
        Ok(is_new)
    }

    /// Creates the folder of the object `name`, and makes the folder's path durable.
    fn prepare_folder_of(&self, name: &str) -> io::Result<()> {
        if name == MARKER {
            return self.create_root(&self.root);
        }
        let mut folders = Path::new(name).ancestors().skip(1).map(|folder| self.root.join(folder));
        // A folder without files may have been left by a process that was killed before its syncs.
        match folders.next() {
            Some(folder) if !has_files(&folder) => {
                fs::create_dir_all(&folder)?;
                folders.try_for_each(|parent| (self.sync_folder)(&parent))
            }
            _ => Ok(()),
        }
    }

    /// Creates the store's own directory or one of its parents, each durable in its parent. Existing parents aren't synced, because the
    /// member may not be allowed to open them.
    fn create_root(&self, folder: &Path) -> io::Result<()> {
        let Some(parent) = folder.parent().filter(|_| !folder.is_dir()) else { return Ok(()) };
        self.create_root(parent)?;
        match fs::create_dir(folder) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            _ => (self.sync_folder)(parent),
        }
    }

    fn remove_files(&self, names: &[String]) -> io::Result<()> {
        for name in names {
            self.found(name, fs::remove_file(self.root.join(name)))?;
        }
        // The folder of a missing file is synced too, because an earlier try may have failed at this step.
        let folders = BTreeSet::from_iter(names.iter().filter_map(|name| Path::new(name).parent()));
        for folder in &folders {
            // Another deletion may have removed the empty folder. Then that removal must be durable instead.
            for ancestor in folder.ancestors() {
                if self.found("", (self.sync_folder)(&self.root.join(ancestor)))?.is_some() {
                    break;
                }
            }
        }
        // As in a bucket, a folder ends with its last object. A power loss can bring back only an empty folder.
        for folder in folders {
            let inside_store = folder.ancestors().take_while(|folder| *folder != Path::new(""));
            drop(inside_store.map(|folder| self.root.join(folder)).try_for_each(fs::remove_dir));
        }
        Ok(())
    }

    fn entries(&self, folder: &str) -> io::Result<Vec<Listed>> {
        self.check_mounted()?;
        let mut listed = Vec::new();
        for entry in self.found(folder, fs::read_dir(self.root.join(folder)))?.into_iter().flatten() {
            let entry = entry?;
            // Links are not followed: a deletion must stay within the store.
            let (Ok(name), Some(meta)) =
                (entry.file_name().into_string(), self.found(folder, entry.metadata())?)
            else {
                continue;
            };
            listed.push(Listed { name, size: (!meta.is_dir()).then_some(meta.len()), is_archived: false });
        }
        Ok(listed)
    }
}

fn has_files(folder: &Path) -> bool {
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()))
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        use ErrorKind::{Interrupted, NotFound, StaleNetworkFileHandle, TimedOut};
        // Not found: an expiry has just removed the empty folder.
        let transient = matches!(error.kind(), Interrupted | NotFound | StaleNetworkFileHandle | TimedOut);
        Self { transient, ..Self::lasting(error) }
    }
}

impl Backend for Directory {
    fn put(&self, name: &str, bytes: Bytes, _: Option<i64>) -> Result<bool, Failure> {
        Ok(self.write(name, &bytes)?)
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>, Failure> {
        let Some(file) = self.found(name, File::open(self.root.join(name)))? else { return Ok(None) };
        let size = file.metadata()?.len().min(MAX_OBJECT_BYTES as u64);
        let mut bytes = Vec::with_capacity(size as usize);
        file.take(size).read_to_end(&mut bytes)?;
        Ok(Some(bytes.into()))
    }

    fn size(&self, name: &str) -> Result<Option<u64>, Failure> {
        Ok(self.found(name, fs::metadata(self.root.join(name)))?.map(|meta| meta.len()))
    }

    fn list(&self, folder: &str) -> Result<Vec<Listed>, Failure> {
        let listed = self.entries(folder)?;
        check_listed(listed.len()).map(|()| listed)
    }

    fn delete(&self, name: &str) -> Result<(), Failure> {
        self.delete_batch(&[name.to_owned()])
    }

    fn delete_batch(&self, names: &[String]) -> Result<(), Failure> {
        Ok(self.remove_files(names)?)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    thread_local! {
        /// The folders that this thread has synced, each with the number of its entries at the sync.
        static SYNCS: RefCell<Vec<(PathBuf, usize)>> = const { RefCell::new(Vec::new()) };
    }

    fn note_sync(folder: &Path) -> io::Result<()> {
        let entries = fs::read_dir(folder)?.count();
        SYNCS.with_borrow_mut(|syncs| syncs.push((folder.to_owned(), entries)));
        Ok(())
    }

    fn store_with(root: &Path, names: &[&str]) -> Directory {
        let store = Directory { root: root.to_owned(), sync_folder: note_sync };
        for name in [MARKER].iter().chain(names) {
            store.write(name, b"x").unwrap();
        }
        SYNCS.take();
        store
    }

    #[test]
    fn a_deletion_syncs_each_folder_once_after_its_files_are_gone() {
        let root = tempfile::tempdir().unwrap();
        let store = store_with(root.path(), &["a/1", "a/2", "a/3", "b/1"]);
        store.delete_batch(&["a/1", "a/2", "b/1"].map(str::to_owned)).unwrap();
        assert_eq!(SYNCS.take(), [(root.path().join("a"), 1), (root.path().join("b"), 0)]);

        // A retry can't know whether the first try has reached its syncs.
        store.delete_batch(&["a/1", "b/1"].map(str::to_owned)).unwrap();
        assert_eq!(SYNCS.take(), [(root.path().join("a"), 1), (root.path().to_owned(), 2)]);
    }

    #[test]
    fn the_first_file_makes_the_folders_of_a_killed_process_durable() {
        let root = tempfile::tempdir().unwrap();
        let store = store_with(root.path(), &[]);
        let [parent, folder] = ["a", "a/b"].map(|name| root.path().join(name));
        fs::create_dir_all(&folder).unwrap();
        store.write("a/b/1", b"x").unwrap();
        assert_eq!(SYNCS.take(), [(parent, 1), (root.path().to_owned(), 2), (folder.clone(), 1)]);
        store.write("a/b/2", b"x").unwrap();
        assert_eq!(SYNCS.take(), [(folder, 2)]);
    }
}
