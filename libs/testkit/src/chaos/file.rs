//! An open file of a disk with faults.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use coffer_disk::DiskFile;

use super::disk::ChaosDisk;
use super::disk_faults::Operation;
use super::event::Event;

/// Most bytes that one call overwrites or truncates, since they are stored. Coffer overwrites only headers and frames.
const MAX_OVERWRITTEN: u64 = 16 << 20;

/// An open file.
pub(super) struct ChaosFile {
    pub(super) disk: ChaosDisk,
    pub(super) path: PathBuf,
    pub(super) inode: u64,
    pub(super) file: File,
}

impl DiskFile for ChaosFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.disk.strike(Operation::Read, &self.path)?;
        let read = self.file.read_at(buf, offset);
        self.disk.check_power()?;
        read
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        let struck = self.disk.strike(Operation::Write, &self.path);
        let whole = struck.is_ok() && !(buf.len() > 1 && self.disk.shortens());
        let buf = if whole { buf } else { &buf[..buf.len() / 2] };
        let written = self.write_journalled(buf, offset)?;
        struck.map(|()| written)
    }

    /// After an error, the unsynced data is lost at the next power loss, even if a later sync succeeds.
    fn sync(&self) -> io::Result<()> {
        self.disk.pause();
        let ticket = {
            let mut recorder = self.disk.recorder()?;
            let ticket = recorder.journal.ticket(self.inode, self.file.metadata()?.len());
            recorder.record(Event::SyncBegan)?;
            ticket
        };
        let struck = self.disk.strike(Operation::Sync, &self.path);
        // Without the lock, so that others can write.
        let synced = struck.and_then(|()| self.file.sync_data());
        let inode = self.inode;
        let event = match &synced {
            Ok(()) => Event::Synced { inode, ticket },
            Err(_) => Event::SyncFailed { inode, ticket },
        };
        self.disk.recorder()?.record(event)?;
        synced
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn truncate(&self, to: u64) -> io::Result<()> {
        let grows = to > self.size()?;
        self.disk.strike(if grows { Operation::Write } else { Operation::Remove }, &self.path)?;
        let mut recorder = self.disk.recorder()?;
        if !recorder.hold_open(&self.file, self.inode)? {
            return self.file.set_len(to);
        }
        let len = self.file.metadata()?.len();
        let old = self.bytes(to.min(len), len)?;
        self.file.set_len(to)?;
        recorder.record(Event::Resized { inode: self.inode, to, len, old })
    }
}

impl ChaosFile {
    fn write_journalled(&self, buf: &[u8], from: u64) -> io::Result<usize> {
        let mut recorder = self.disk.recorder()?;
        if !recorder.hold_open(&self.file, self.inode)? {
            return self.file.write_at(buf, from);
        }
        let len = self.file.metadata()?.len();
        let old = self.bytes(from.min(len), (from + buf.len() as u64).min(len))?;
        let written = self.file.write_at(buf, from)?;
        let to = from + written as u64;
        recorder.record(Event::Wrote { inode: self.inode, from, to, len, old })?;
        Ok(written)
    }

    fn bytes(&self, from: u64, to: u64) -> io::Result<Vec<u8>> {
        if to - from > MAX_OVERWRITTEN {
            return Err(io::Error::other("more is written over in one call than a chaos build keeps"));
        }
        let mut bytes = vec![0; usize::try_from(to - from).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut bytes, from)?;
        Ok(bytes)
    }
}
