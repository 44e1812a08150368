//! Writes the journal as JSON lines. They are not synced, because the journal must survive only the process, not the
//! machine.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::event::Event;
use super::journal::Journal;
use crate::power_loss::Named;

/// Size at which the file is rewritten: some ten thousand events.
const FILE_BYTES: u64 = 4 << 20;

/// A longer line can't be one of our events: an overwrite is at most a frame, in hex.
const LINE_BYTES: usize = 64 << 20;

/// The target of a path; files are identified by their inode.
pub(super) type Entry = Named<u64>;

pub(super) struct Recorder {
    pub(super) journal: Journal,
    /// Holds the journal's file, and a second name for each file that a power loss may restore.
    dir: PathBuf,
    file: File,
    written: u64,
}

impl Recorder {
    /// Continues the journal of an earlier process in `dir`.
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        let found = read(&dir.join("journal"))?;
        let mut recorder =
            Self { journal: Journal::default(), dir: dir.to_owned(), file: begin(dir)?, written: 0 };
        match found.filter(fits) {
            Some(journal) => recorder.journal = journal,
            None => recorder.forget()?,
        }
        recorder.begin_anew()?;
        Ok(recorder)
    }

    /// Notes what happened.
    pub(super) fn record(&mut self, event: Event) -> io::Result<()> {
        let mut line = serde_json::to_vec(&event).map_err(io::Error::from)?;
        line.push(b'\n');
        self.file.write_all(&line)?;
        self.written += line.len() as u64;
        for inode in self.journal.apply(event) {
            remove(&self.second_name(inode))?;
        }
        if self.written > FILE_BYTES { self.begin_anew() } else { Ok(()) }
    }

    /// Creates a hard link to the file at `path`, so that it can be restored.
    pub(super) fn hold(&self, path: &Path, inode: u64) -> io::Result<()> {
        if self.journal.holds(inode) {
            return Ok(());
        }
        link(path, &self.second_name(inode))
    }

    /// The same for an open file, whatever its current name; false if it has none.
    pub(super) fn hold_open(&self, file: &File, inode: u64) -> io::Result<bool> {
        use std::os::fd::AsRawFd;
        if self.journal.holds(inode) {
            return Ok(true);
        }
        if file.metadata()?.nlink() == 0 {
            return Ok(false);
        }
        let own = format!("/proc/self/fd/{}", file.as_raw_fd());
        let flags = rustix::fs::AtFlags::SYMLINK_FOLLOW;
        let linked =
            rustix::fs::linkat(rustix::fs::CWD, own, rustix::fs::CWD, self.second_name(inode), flags);
        match linked {
            Ok(()) | Err(rustix::io::Errno::EXIST) => Ok(true),
            Err(rustix::io::Errno::NOENT) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// The path of a file's hard link.
    pub(super) fn second_name(&self, inode: u64) -> PathBuf {
        self.dir.join(inode.to_string())
    }

    /// Marks everything as durable.
    pub(super) fn forget(&mut self) -> io::Result<()> {
        self.journal = Journal::default();
        self.begin_anew()?;
        for entry in fs::read_dir(&self.dir)? {
            let name = entry?.file_name();
            if name.to_str().is_some_and(|name| name.parse::<u64>().is_ok()) {
                remove(&self.dir.join(name))?;
            }
        }
        Ok(())
    }

    fn begin_anew(&mut self) -> io::Result<()> {
        self.file = begin(&self.dir)?;
        let mut line =
            serde_json::to_vec(&Event::Everything(self.journal.clone())).map_err(io::Error::from)?;
        line.push(b'\n');
        self.file.write_all(&line)?;
        fs::rename(self.dir.join("journal.new"), self.dir.join("journal"))?;
        self.written = 0;
        Ok(())
    }
}

fn begin(dir: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(dir.join("journal.new"))
}

fn read(path: &Path) -> io::Result<Option<Journal>> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut journal = Journal::default();
    for line in BufReader::new(file).split(b'\n') {
        let line = line?;
        // The process may have been killed while it wrote the last line.
        let Some(event) = (line.len() <= LINE_BYTES).then(|| serde_json::from_slice(&line).ok()).flatten()
        else {
            break;
        };
        journal.apply(event);
    }
    Ok(Some(journal))
}

/// Whether the names match the journal. They don't if a test replaced the directory, or the process was killed between
/// a change and its record. The current state then counts as durable.
fn fits(journal: &Journal) -> bool {
    journal.names.seen().iter().all(|(path, entry)| entry_at(path).is_ok_and(|found| found == *entry))
}

/// The target of a path.
pub(super) fn entry_at(path: &Path) -> io::Result<Option<Entry>> {
    match fs::symlink_metadata(path) {
        Ok(meta) if meta.is_dir() => Ok(Some(Entry::Dir)),
        Ok(meta) => Ok(Some(Entry::File(meta.ino()))),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

pub(super) fn link(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        other => other,
    }
}

/// Removes a file if it exists.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}
