//! A small file whose content is changed in memory at once, and saved in a step of its own.
//!
//! Invariant: no lock is held while the disk is in use. So the key's monitor can read and change the content while a save hangs.

use std::io;

use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::small_file::SmallFile;

/// A file next to the keystore, with its content in memory. The content `None` stands for a file that doesn't exist.
#[derive(Debug)]
pub(super) struct StateFile<T> {
    file: SmallFile,
    /// What the file holds, as the object of a sentence in the log.
    subject: &'static str,
    state: Mutex<State<T>>,
}

#[derive(Debug)]
struct State<T> {
    content: Option<T>,
    /// Whether the content has changed since the last save began, or that save has failed.
    is_dirty: bool,
    is_saving: bool,
    /// Whether the last save has failed. Only the first failure in a row is logged.
    has_failed: bool,
}

impl<T: Clone + PartialEq + Serialize + DeserializeOwned> StateFile<T> {
    /// Reads `file`. A file that can't be read counts as missing: whoever can damage the file could as well delete it, so refusing to
    /// start would gain nothing.
    pub(super) fn open(file: SmallFile, subject: &'static str) -> Self {
        let content = file.read().unwrap_or_else(|error| {
            tracing::error!(%error, path = %file.path().display(), "can't read {subject}: the file is ignored");
            None
        });
        let state = State { content, is_dirty: false, is_saving: false, has_failed: false };
        Self { file, subject, state: Mutex::new(state) }
    }

    /// The current content, whether or not it is saved.
    pub(super) fn get(&self) -> Option<T> {
        self.state.lock().content.clone()
    }

    /// Replaces the content in memory.
    pub(super) fn set(&self, content: Option<T>) {
        let mut state = self.state.lock();
        state.is_dirty |= state.content != content;
        state.content = content;
    }

    /// Whether the file is outdated, and no running save will update it.
    pub(super) fn needs_save(&self) -> bool {
        let state = self.state.lock();
        state.is_dirty && !state.is_saving
    }

    /// Writes the content if it has changed, also a change that arrives meanwhile. Blocks, unless another thread is saving already.
    /// After a failure, the next call tries again.
    pub(super) fn save(&self) {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.is_saving, true) {
            return;
        }
        while std::mem::take(&mut state.is_dirty) {
            let content = state.content.clone();
            let written = MutexGuard::unlocked(&mut state, || self.write(content.as_ref()));
            let had_failed = std::mem::replace(&mut state.has_failed, written.is_err());
            if let Err(error) = written {
                if !had_failed {
                    let (path, subject) = (self.file.path().display(), self.subject);
                    tracing::error!(%error, %path, "can't write {subject}, so a restart would use an outdated file; retrying");
                }
                state.is_dirty = true;
                break;
            }
        }
        state.is_saving = false;
    }

    fn write(&self, content: Option<&T>) -> io::Result<()> {
        match content {
            // A member without a keystore has nothing to protect.
            _ if !self.file.dir_exists() => Ok(()),
            Some(content) => self.file.replace(content),
            None => self.file.remove(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    fn open(dir: &Path) -> StateFile<u32> {
        StateFile::open(SmallFile::new(dir.join("number.json")), "the number")
    }

    #[test]
    fn a_change_is_in_memory_at_once_and_in_the_file_after_a_save() {
        let dir = tempfile::tempdir().unwrap();
        let file = open(dir.path());
        file.set(Some(1));
        assert_eq!((file.get(), open(dir.path()).get(), file.needs_save()), (Some(1), None, true));
        file.save();
        file.set(Some(1));
        assert_eq!((open(dir.path()).get(), file.needs_save()), (Some(1), false));
        file.set(None);
        file.save();
        assert!(!dir.path().join("number.json").exists());
    }

    #[test]
    fn a_member_without_a_keystore_writes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let file = open(&dir.path().join("keyring"));
        file.set(Some(1));
        file.save();
        assert!(!dir.path().join("keyring").exists());
    }

    #[test]
    fn what_could_not_be_written_is_written_later() {
        let dir = tempfile::tempdir().unwrap();
        let in_the_way = dir.path().join("number.new");
        fs::create_dir(&in_the_way).unwrap();
        let file = open(dir.path());
        file.set(Some(1));
        file.save();
        assert_eq!((open(dir.path()).get(), file.needs_save()), (None, true));
        fs::remove_dir(&in_the_way).unwrap();
        file.save();
        assert_eq!(open(dir.path()).get(), Some(1));
    }

    #[test]
    fn a_damaged_file_counts_as_missing() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("number.json"), "{").unwrap();
        assert_eq!(open(dir.path()).get(), None);
    }
}
