//! Writes the audit log.
//!
//! Invariants:
//! - One line is written and synced at a time, so that a crash leaves at most one incomplete line.
//! - `LogWriter::segments` has the durable length of each segment. After a failed write, the file is truncated to that
//!   length before the next write.
//! - [`AuditLog::head`] never waits for a write, so async code may call it. Every other method can wait for the disk.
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
const MAX_DROP_LINE_BYTES: u64 = 512;

/// Size limits of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuditLimits {
    /// Maximum size of a segment.
    pub segment_bytes: u64,
    /// Maximum size of all segments together. Above this size the oldest segments are deleted, but never the newest.
    pub total_bytes: u64,
}

impl Default for AuditLimits {
    /// 8 MiB and 256 MiB: about 600,000 events of 400 bytes, years for a mostly idle member.
    fn default() -> Self {
        Self { segment_bytes: 8 << 20, total_bytes: 256 << 20 }
    }
}

/// The audit log of a member, open for writing. The lock on the data directory ensures that only one process writes.
/// Each write blocks until the line is durable.
pub struct AuditLog {
    dir: PathBuf,
    limits: AuditLimits,
    disk: Arc<dyn Disk>,
    state: Mutex<LogWriter>,
    /// A copy of the writer's head, whose lock is never held during a write.
    head: parking_lot::Mutex<AuditHead>,
}

struct LogWriter {
    key: Option<AuditKey>,
    head: AuditHead,
    /// The number and durable size of each segment, oldest first. New lines go to the last segment.
    segments: VecDeque<(u64, u64)>,
    file: Option<Arc<dyn DiskFile>>,
    /// Whether a write has failed, so that the last segment may have stray bytes after its durable size.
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

    /// As [`AuditLog::open_with`], but writes through `disk`. Reads bypass `disk` and use the real file system.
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
        if let Some(parent) = dir.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            sync_dir(&*disk, parent)?;
        }
        let mut segments = VecDeque::new();
        for number in segments::list(dir)? {
            let path = segments::path(dir, number);
            let len = fs::metadata(&path).map_err(AuditError::io("read", &path))?.len();
            segments.push_back((number, len));
        }
        let mut state =
            LogWriter { key, head: AuditHead::default(), segments, file: None, broken: false, lost: 0 };
        let removed_bytes = recover_tail(dir, &mut state, &*disk)?;
        let head = parking_lot::Mutex::new(state.head);
        let log = Self { dir: dir.to_owned(), limits, disk, state: Mutex::new(state), head };
        if removed_bytes > 0 {
            log.append(AuditEvent::new(AuditAction::TailHealed { bytes: removed_bytes }))?;
        }
        Ok(log)
    }

    /// Sets the key that authenticates the following lines. With `None`, the log drops its key, and only the hash chain
    /// protects new lines.
    pub fn set_key(&self, key: Option<AuditKey>) {
        self.state().key = key;
    }

    /// Writes one event durably, and returns the new head.
    ///
    /// # Errors
    /// When the disk fails or is full, or the event is too long. The next successful event is preceded by a line with
    /// the number of lost events.
    pub fn append(&self, event: AuditEvent) -> Result<AuditHead, AuditError> {
        let mut state = self.state();
        let written = self.append_event(&mut state, event);
        *self.head.lock() = state.head;
        if written.is_err() {
            state.lost = state.lost.saturating_add(1);
        }
        written?;
        Ok(state.head)
    }

    /// The current head of the log. Peers record heads, so that truncating or replacing the log can be detected.
    pub fn head(&self) -> AuditHead {
        *self.head.lock()
    }

    /// The number of lost events that the log doesn't mention yet.
    pub fn lost(&self) -> u64 {
        self.state().lost
    }

    /// Verifies the log, while other threads may append. `remembered` are earlier heads that the log must contain.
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

    /// Returns the durable lines that follow line number `after`, and the line number to pass as `after` next time.
    /// Stops after the line with which the total size exceeds `bytes`.
    ///
    /// # Errors
    ///
    /// When the files can't be read.
    pub fn read(&self, after: u64, bytes: usize) -> Result<(Vec<String>, u64), AuditError> {
        let (segments, head) = {
            let state = self.state();
            (state.segments.clone(), state.head)
        };
        // Walk back from the newest segment to the segment that contains the first wanted line.
        let mut unread = Vec::new();
        for (number, len) in segments.into_iter().rev() {
            let path = segments::path(&self.dir, number);
            // Skip a segment whose first line is damaged. Reporting damage is the job of `verify`.
            let Some(start) = head_before(&path)? else { continue };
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

    fn append_event(&self, state: &mut LogWriter, event: AuditEvent) -> Result<(), AuditError> {
        if state.lost > 0 {
            let lost = AuditEvent::new(AuditAction::EventsLost { count: state.lost });
            self.append_line(state, lost)?;
            state.lost = 0;
        }
        self.append_line(state, event)?;
        if let Err(error) = self.drop_oldest(state) {
            // The event itself is written, so this is no error for the caller. The next append retries the deletion.
            tracing::warn!(%error, "old segments of the audit log could not be deleted");
        }
        Ok(())
    }

    fn append_line(&self, state: &mut LogWriter, event: AuditEvent) -> Result<(), AuditError> {
        let line = encode(state.head, event, state.key.as_ref())?;
        let len = line.len() as u64;
        let needs_new_segment = match state.segments.back() {
            Some((_, segment_len)) => *segment_len > 0 && segment_len + len > self.limits.segment_bytes,
            None => true,
        };
        if needs_new_segment {
            // Truncate the full segment first, or the remains of a failed write would stay there forever.
            if let (true, Some((number, segment_len))) = (state.broken, state.segments.back().copied()) {
                let path = segments::path(&self.dir, number);
                state.file =
                    Some(reopen(&*self.disk, &path, segment_len).map_err(AuditError::io("open", &path))?);
                state.broken = false;
            }
            self.begin_segment(state)?;
        }
        let Some((number, segment_len)) = state.segments.back().copied() else { return Ok(()) };
        let path = segments::path(&self.dir, number);
        if state.file.is_none() || state.broken {
            state.file =
                Some(reopen(&*self.disk, &path, segment_len).map_err(AuditError::io("open", &path))?);
            state.broken = false;
        }
        let Some(file) = &state.file else { return Ok(()) };
        if let Err(error) = write_synced(&**file, &line, segment_len) {
            state.broken = true;
            return Err(AuditError::io("write", &path)(error));
        }
        state.head = AuditHead { lines: state.head.lines + 1, hash: hash(&line[..line.len() - 1]) };
        if let Some((_, segment_len)) = state.segments.back_mut() {
            *segment_len += len;
        }
        Ok(())
    }

    fn begin_segment(&self, state: &mut LogWriter) -> Result<(), AuditError> {
        let number = state.segments.back().map_or(1, |(number, _)| number + 1);
        let path = segments::path(&self.dir, number);
        let file = create_segment(&*self.disk, &path).map_err(AuditError::io("begin a segment of", &path))?;
        sync_dir(&*self.disk, &self.dir)?;
        state.segments.push_back((number, 0));
        state.file = Some(file);
        state.broken = false;
        Ok(())
    }

    /// Deletes the oldest segments if the log is too large. A line that records the deletion is written first. If a
    /// crash interrupts the deletion, a later call deletes the remaining segments.
    fn drop_oldest(&self, state: &mut LogWriter) -> Result<(), AuditError> {
        let mut total: u64 = state.segments.iter().map(|(_, len)| len).sum();
        if total <= self.limits.total_bytes {
            return Ok(());
        }
        total += MAX_DROP_LINE_BYTES;
        let mut count = 0;
        while count + 1 < state.segments.len() && total > self.limits.total_bytes {
            total -= state.segments[count].1;
            count += 1;
        }
        if count == 0 {
            return Ok(());
        }
        let segment = state.segments[count - 1].0;
        let AuditHead { lines: through, hash } = self.head_after_oldest(state, count)?;
        let action = AuditAction::SegmentDropped { segment, through, hash: hex::encode(hash) };
        self.append_line(state, AuditEvent::new(action))?;
        for _ in 0..count {
            let path = segments::path(&self.dir, state.segments[0].0);
            self.disk.remove(&path).map_err(AuditError::io("drop a segment of", &path))?;
            state.segments.pop_front();
        }
        sync_dir(&*self.disk, &self.dir)
    }

    /// Returns the number and hash of the last line in the oldest `count` segments, which must not be all segments.
    ///
    /// The first line of the following segment has both values. If that line is damaged, the last readable line of the
    /// oldest segments is used instead, or line 0 if they have no readable line.
    fn head_after_oldest(&self, state: &LogWriter, count: usize) -> Result<AuditHead, AuditError> {
        if let Some(head) = head_before(&segments::path(&self.dir, state.segments[count].0))? {
            return Ok(head);
        }
        for (number, _) in state.segments.iter().take(count).rev() {
            if let Some(last) = last_line(&segments::path(&self.dir, *number))? {
                return Ok(last.head);
            }
        }
        Ok(AuditHead::default())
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

/// A snapshot of how far the log reaches, so that verification can run without the writer's lock.
struct LogExtent {
    key: Option<AuditKey>,
    /// The heads that the log must contain: the caller's, and the writer's head at the time of the snapshot.
    remembered: Vec<AuditHead>,
    /// The number of the oldest segment.
    oldest: Option<u64>,
    /// The number and durable size of the newest segment.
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

/// Recovers the head from the last valid line, and truncates whatever follows that line in the newest segment. Such
/// bytes were never acknowledged. Returns the number of removed bytes.
///
/// The last line is also written again. The previous process may have exited after the line's fsync failed. The line is
/// then still readable from the page cache, but no later fsync would write it to the disk, and a power loss would leave
/// a hole before acknowledged lines (Rebello et al. 2020, "Can Applications Recover from fsync Failures?").
fn recover_tail(dir: &Path, state: &mut LogWriter, disk: &dyn Disk) -> Result<u64, AuditError> {
    let mut removed_bytes = 0;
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
            removed_bytes = len.saturating_sub(end);
        }
        if let Some(last) = last {
            state.head = last.head;
            break;
        }
    }
    Ok(removed_bytes)
}

/// The last valid line of a segment, and its byte range in the file.
struct LastLine {
    begin: u64,
    end: u64,
    /// The line's bytes, including the newline.
    bytes: Vec<u8>,
    head: AuditHead,
}

/// The last valid line of a file.
fn last_line(path: &Path) -> Result<Option<LastLine>, AuditError> {
    let failed = || AuditError::io("read", path);
    let mut last = None;
    let Some(mut lines) = RawLines::open(path, u64::MAX).map_err(failed())? else { return Ok(None) };
    while let Some(raw) = lines.next().map_err(failed())? {
        if !raw.is_complete {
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

/// Returns the head that the log had before this segment's first line. `None` if the file or a valid first line is
/// missing.
fn head_before(path: &Path) -> Result<Option<AuditHead>, AuditError> {
    let failed = || AuditError::io("read", path);
    let Some(mut lines) = RawLines::open(path, u64::MAX).map_err(failed())? else { return Ok(None) };
    let first = lines.next().map_err(failed())?;
    let line = first.and_then(|raw| Line::parse(&raw.bytes).ok());
    Ok(line.map(|line| AuditHead { lines: line.seq.saturating_sub(1), hash: line.prev }))
}

/// Creates an empty segment and syncs the file. The caller must still sync the directory.
fn create_segment(disk: &dyn Disk, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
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

/// Writes all of `bytes` at the offset `at`, and syncs the file.
fn write_synced(file: &dyn DiskFile, bytes: &[u8], at: u64) -> io::Result<()> {
    write_full(file, bytes, at)?;
    file.sync()
}

fn sync_dir(disk: &dyn Disk, dir: &Path) -> Result<(), AuditError> {
    disk.sync_dir(dir).map_err(AuditError::io("sync", dir))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_head_is_known_while_a_write_has_the_log_locked() {
        let dir = tempfile::tempdir().unwrap();
        let log = AuditLog::open(dir.path(), None).unwrap();
        let head = log.append(AuditEvent::new(AuditAction::Started { version: "1".to_owned() })).unwrap();
        let _write = log.state();
        assert_eq!(log.head(), head);
    }
}
