//! Writes the log.
//!
//! Invariants:
//! - One line is written and synced at a time, so that a crash leaves at most one incomplete line.
//! - `len` is the durable length; after a failure, the file is truncated to it before the next write.
#![expect(clippy::disallowed_types, reason = "the poison shows that a write may be half done")]

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use coffer_disk::{Disk, DiskFile, OpenMode, machine_disk, write_full};

use super::line::{Line, encode, hash};
use super::raw_lines::RawLines;
use super::verify::verify_through;
use super::{AuditAction, AuditError, AuditEvent, AuditHead, AuditKey, AuditReport, AuditSink, segments};

/// Maximum size of the line that records deleted segments.
const DROP_LINE: u64 = 512;

/// Size limits of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuditLimits {
    /// Maximum size of a segment.
    pub segment_bytes: u64,
    /// If all segments are larger than this together, the oldest are deleted; the newest always stays.
    pub total_bytes: u64,
}

impl Default for AuditLimits {
    /// 8 MiB and 256 MiB: about 600,000 events of 400 bytes, years for a mostly idle member.
    fn default() -> Self {
        Self { segment_bytes: 8 << 20, total_bytes: 256 << 20 }
    }
}

/// The audit log of a member, open for writing by one process, which the data directory's lock ensures. Writes wait for
/// the disk.
pub struct AuditLog {
    dir: PathBuf,
    limits: AuditLimits,
    disk: Arc<dyn Disk>,
    state: Mutex<LogWriter>,
}

struct LogWriter {
    key: Option<AuditKey>,
    head: AuditHead,
    /// Number and size of each segment; the last one is open for writing.
    segments: VecDeque<(u64, u64)>,
    file: Option<Arc<dyn DiskFile>>,
    /// A write failed: the file may be too long, or contain other bytes.
    broken: bool,
    /// Events lost since the last successful write.
    lost: u64,
}

impl AuditLog {
    /// Opens the log in `dir`, which is created if needed, and removes an incomplete last line. New lines have a MAC
    /// with `key`, if given.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn open(dir: &Path, key: Option<AuditKey>) -> Result<Self, AuditError> {
        Self::open_with(dir, key, AuditLimits::default())
    }

    /// As [`AuditLog::open`], with other limits.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn open_with(dir: &Path, key: Option<AuditKey>, limits: AuditLimits) -> Result<Self, AuditError> {
        Self::open_on(dir, key, limits, machine_disk())
    }

    /// As [`AuditLog::open_with`], on a disk of the caller's. It is written through that, and read from the machine's own files.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn open_on(
        dir: &Path,
        key: Option<AuditKey>,
        limits: AuditLimits,
        disk: Arc<dyn Disk>,
    ) -> Result<Self, AuditError> {
        disk.create_dir_all(dir).map_err(AuditError::io("make the directory of", dir))?;
        if let Some(above) = dir.parent().filter(|above| !above.as_os_str().is_empty()) {
            sync_dir(&*disk, above)?;
        }
        let mut segments = VecDeque::new();
        for number in segments::list(dir)? {
            let path = segments::path(dir, number);
            let len = fs::metadata(&path).map_err(AuditError::io("read", &path))?.len();
            segments.push_back((number, len));
        }
        let mut state =
            LogWriter { key, head: AuditHead::default(), segments, file: None, broken: false, lost: 0 };
        let healed = find_end(dir, &mut state, &*disk)?;
        let log = Self { dir: dir.to_owned(), limits, disk, state: Mutex::new(state) };
        if healed > 0 {
            log.append(AuditEvent::new(AuditAction::TailHealed { bytes: healed }))?;
        }
        Ok(log)
    }

    /// Authenticates further lines under another key; without one they are only chained. `None` wipes the key here.
    pub fn set_key(&self, key: Option<AuditKey>) {
        self.state().key = key;
    }

    /// Writes one event durably, and returns the new head.
    ///
    /// # Errors
    /// When the disk fails or is full, or the event is too long. The next successful event is preceded by a line with
    /// the number of lost ones.
    pub fn append(&self, event: AuditEvent) -> Result<AuditHead, AuditError> {
        let mut state = self.state();
        let written = self.append_all(&mut state, event);
        if written.is_err() {
            state.lost = state.lost.saturating_add(1);
        }
        written?;
        Ok(state.head)
    }

    /// The head of the log, which peers remember.
    pub fn head(&self) -> AuditHead {
        self.state().head
    }

    /// Lost events that the log doesn't mention yet.
    pub fn lost(&self) -> u64 {
        self.state().lost
    }

    /// Verifies the log while it may be written; `remembered` are recorded heads.
    ///
    /// # Errors
    /// When the files can't be read; problems of the content are in the report.
    pub fn verify(&self, remembered: &[AuditHead]) -> Result<AuditReport, AuditError> {
        let state = self.state();
        let snapshot = LogExtent::of(&state, remembered);
        drop(state);
        let report = snapshot.verify(&self.dir)?;
        let state = self.state();
        if state.segments.front().map(|(number, _)| *number) == snapshot.oldest {
            return Ok(report);
        }
        // A segment that was deleted during the verification looks like a manipulation: verify again without concurrent
        // writes.
        LogExtent::of(&state, remembered).verify(&self.dir)
    }

    /// The durable lines after the line `after`, until they exceed `bytes`, and the number of the last one.
    ///
    /// # Errors
    ///
    /// When the files can't be read.
    pub fn read(&self, after: u64, bytes: usize) -> Result<(Vec<String>, u64), AuditError> {
        let (segments, head) = {
            let state = self.state();
            (state.segments.clone(), state.head)
        };
        let mut unread = Vec::new();
        for (number, len) in segments.into_iter().rev() {
            let path = segments::path(&self.dir, number);
            // Damaged lines are left to the verification.
            let Some(start) = start_of(&path)? else { continue };
            unread.push((path, len, start.lines));
            if start.lines <= after {
                break;
            }
        }
        let mut found = Vec::new();
        let mut size = 0;
        for (path, len, start) in unread.into_iter().rev() {
            let failed = || AuditError::io("read", &path);
            let Some(mut lines) = RawLines::open(&path, len).map_err(failed())? else { continue };
            while let Some(line) = lines.next().map_err(failed())? {
                if start + line.number > after {
                    found.push(String::from_utf8_lossy(&line.bytes).into_owned());
                    size += line.bytes.len() + 1;
                }
                if size > bytes {
                    return Ok((found, start + line.number));
                }
            }
        }
        Ok((found, head.lines))
    }

    fn append_all(&self, state: &mut LogWriter, event: AuditEvent) -> Result<(), AuditError> {
        if state.lost > 0 {
            let lost = AuditEvent::new(AuditAction::EventsLost { count: state.lost });
            self.append_line(state, lost)?;
            state.lost = 0;
        }
        self.append_line(state, event)?;
        if let Err(error) = self.drop_oldest(state) {
            // The event is written; the next one retries.
            tracing::warn!(%error, "old segments of the audit log could not be deleted");
        }
        Ok(())
    }

    fn append_line(&self, state: &mut LogWriter, event: AuditEvent) -> Result<(), AuditError> {
        let line = encode(state.head, event, state.key.as_ref())?;
        let len = line.len() as u64;
        let full = match state.segments.back() {
            Some((_, held)) => *held > 0 && held + len > self.limits.segment_bytes,
            None => true,
        };
        if full {
            // Otherwise the remains of a failed write would stay in the previous segment forever.
            if let (true, Some((number, held))) = (state.broken, state.segments.back().copied()) {
                let path = segments::path(&self.dir, number);
                state.file = Some(reopen(&*self.disk, &path, held).map_err(AuditError::io("open", &path))?);
                state.broken = false;
            }
            self.begin_segment(state)?;
        }
        let Some((number, held)) = state.segments.back().copied() else { return Ok(()) };
        let path = segments::path(&self.dir, number);
        if state.file.is_none() || state.broken {
            state.file = Some(reopen(&*self.disk, &path, held).map_err(AuditError::io("open", &path))?);
            state.broken = false;
        }
        let Some(file) = &state.file else { return Ok(()) };
        if let Err(error) = write_synced(&**file, &line, held) {
            state.broken = true;
            return Err(AuditError::io("write", &path)(error));
        }
        state.head = AuditHead { lines: state.head.lines + 1, hash: hash(&line[..line.len() - 1]) };
        if let Some((_, held)) = state.segments.back_mut() {
            *held += len;
        }
        Ok(())
    }

    fn begin_segment(&self, state: &mut LogWriter) -> Result<(), AuditError> {
        let number = state.segments.back().map_or(1, |(number, _)| number + 1);
        let path = segments::path(&self.dir, number);
        let file = begin(&*self.disk, &path).map_err(AuditError::io("begin a segment of", &path))?;
        sync_dir(&*self.disk, &self.dir)?;
        state.segments.push_back((number, 0));
        state.file = Some(file);
        state.broken = false;
        Ok(())
    }

    /// Deletes the oldest segments if the log is too large, after a line that records it. After a crash in between, the
    /// rest is deleted next time.
    fn drop_oldest(&self, state: &mut LogWriter) -> Result<(), AuditError> {
        let mut total: u64 = state.segments.iter().map(|(_, len)| len).sum();
        if total <= self.limits.total_bytes {
            return Ok(());
        }
        total += DROP_LINE;
        let mut count = 0;
        while count + 1 < state.segments.len() && total > self.limits.total_bytes {
            total -= state.segments[count].1;
            count += 1;
        }
        if count == 0 {
            return Ok(());
        }
        let last = state.segments[count - 1].0;
        let next = state.segments[count].0;
        // The first remaining segment continues the last deleted line.
        if let Some(AuditHead { lines: through, hash }) = start_of(&segments::path(&self.dir, next))? {
            let hash = hex::encode(hash);
            let action = AuditAction::SegmentDropped { segment: last, through, hash };
            self.append_line(state, AuditEvent::new(action))?;
        }
        for _ in 0..count {
            let path = segments::path(&self.dir, state.segments[0].0);
            self.disk.remove(&path).map_err(AuditError::io("drop a segment of", &path))?;
            state.segments.pop_front();
        }
        sync_dir(&*self.disk, &self.dir)
    }

    fn state(&self) -> MutexGuard<'_, LogWriter> {
        // After a panic, the file is truncated to its known length before further writes.
        self.state.lock().unwrap_or_else(|poisoned: PoisonError<_>| {
            let mut state = poisoned.into_inner();
            state.broken = true;
            state
        })
    }
}

/// The state of a log at one moment.
struct LogExtent {
    key: Option<AuditKey>,
    /// The heads that peers remember, and those written by this process.
    remembered: Vec<AuditHead>,
    oldest: Option<u64>,
    /// The newest segment and its bytes.
    end: (u64, u64),
}

impl LogExtent {
    fn of(state: &LogWriter, remembered: &[AuditHead]) -> Self {
        Self {
            key: state.key.clone(),
            remembered: remembered.iter().copied().chain([state.head]).collect(),
            oldest: state.segments.front().map(|(number, _)| *number),
            end: state.segments.back().copied().unwrap_or((0, 0)),
        }
    }

    fn verify(&self, dir: &Path) -> Result<AuditReport, AuditError> {
        verify_through(dir, self.key.as_ref(), &self.remembered, Some(self.end))
    }
}

impl AuditSink for AuditLog {
    fn record(&self, events: Vec<AuditEvent>) {
        for event in events {
            if let Err(error) = self.append(event) {
                tracing::error!(%error, "a key event is not in the audit log");
            }
        }
    }
}

impl std::fmt::Debug for AuditLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AuditLog").field("dir", &self.dir).field("head", &self.head()).finish_non_exhaustive()
    }
}

/// Finds the last complete line and removes what follows it, which was never acknowledged. Returns the number of
/// removed bytes.
///
/// The line itself is written once more. The one who wrote it may have been told that its sync failed, and ended: then it is still
/// read from the system's cache, but no later sync would ever bring it to the disk, and after a power loss there would be a hole
/// before lines that were acknowledged (Rebello et al. 2020, "Can Applications Recover from fsync Failures?").
fn find_end(dir: &Path, state: &mut LogWriter, disk: &dyn Disk) -> Result<u64, AuditError> {
    let mut healed = 0;
    for at in (0..state.segments.len()).rev() {
        let (number, len) = state.segments[at];
        let path = segments::path(dir, number);
        let last = last_line(&path)?;
        let end = last.as_ref().map_or(0, |last| last.end);
        if at + 1 == state.segments.len() {
            let file = reopen(disk, &path, end).map_err(AuditError::io("heal", &path))?;
            if let Some(last) = &last {
                write_synced(&*file, &last.bytes, last.begin).map_err(AuditError::io("heal", &path))?;
            }
            state.segments[at].1 = end;
            healed = len.saturating_sub(end);
        }
        if let Some(last) = last {
            state.head = last.head;
            break;
        }
    }
    Ok(healed)
}

/// A line and its position in the file.
struct LastLine {
    begin: u64,
    end: u64,
    /// With the newline.
    bytes: Vec<u8>,
    head: AuditHead,
}

/// The last valid line of a file.
fn last_line(path: &Path) -> Result<Option<LastLine>, AuditError> {
    let failed = || AuditError::io("read", path);
    let mut last = None;
    let Some(mut lines) = RawLines::open(path, u64::MAX).map_err(failed())? else { return Ok(None) };
    while let Some(raw) = lines.next().map_err(failed())? {
        if !raw.whole {
            break;
        }
        if let Ok(line) = Line::parse(&raw.bytes) {
            let head = AuditHead { lines: line.seq, hash: hash(&raw.bytes) };
            let mut bytes = raw.bytes;
            bytes.push(b'\n');
            last = Some(LastLine { begin: raw.end - bytes.len() as u64, end: raw.end, bytes, head });
        }
    }
    Ok(last)
}

/// The line that a file's first line continues.
fn start_of(path: &Path) -> Result<Option<AuditHead>, AuditError> {
    let failed = || AuditError::io("read", path);
    let Some(mut lines) = RawLines::open(path, u64::MAX).map_err(failed())? else { return Ok(None) };
    let first = lines.next().map_err(failed())?;
    let line = first.and_then(|raw| Line::parse(&raw.bytes).ok());
    Ok(line.map(|line| AuditHead { lines: line.seq.saturating_sub(1), hash: line.prev }))
}

/// An empty segment, whose size is durable, but whose name isn't yet.
fn begin(disk: &dyn Disk, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
    let file = disk.open(path, OpenMode::Create)?;
    file.sync()?;
    Ok(file)
}

/// Opens an existing segment for writing, and truncates it to `len`.
fn reopen(disk: &dyn Disk, path: &Path, len: u64) -> io::Result<Arc<dyn DiskFile>> {
    let file = disk.open(path, OpenMode::Edit)?;
    file.truncate(len)?;
    file.sync()?;
    Ok(file)
}

/// Writes all of `bytes` at an offset, and waits until they are on stable storage.
fn write_synced(file: &dyn DiskFile, bytes: &[u8], at: u64) -> io::Result<()> {
    write_full(file, bytes, at)?;
    file.sync()
}

fn sync_dir(disk: &dyn Disk, dir: &Path) -> Result<(), AuditError> {
    disk.sync_dir(dir).map_err(AuditError::io("sync", dir))
}
