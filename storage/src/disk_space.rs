//! Keeps a member's disk from filling up, because a write that the log has no room for ends the member.
//!
//! As the free space shrinks, these give way, in this order:
//!
//! | free space below | what gives way |
//! | --- | --- |
//! | twice the reserve | the log that is kept for lagging members |
//! | the reserve | writes that add data, and incoming snapshots |
//! | half of the reserve | compactions, except in a database that has a [`ReserveLoan`] |
//! | [`DiskSpace::MARGIN_BYTES`] | deletes on a leader, and all entries on a follower |
//! | half of the margin | the compactions of a database that has a [`ReserveLoan`] |
//!
//! Space for the writes that are not in database files yet doesn't count as free.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use coffer_disk::Disk;
use coffer_document::{DocumentError, ErrorCode};
use parking_lot::{Mutex, RwLock};

use crate::{LogStore, StorageOptions};

/// The log that is kept even on a full disk, so that a follower's short pause costs no snapshot.
const MIN_LOG_BYTES: u64 = 16 << 20;

/// A byte of the log takes at most about this much in database files.
const FILE_BYTES_PER_LOG_BYTE: u64 = 2;

/// The current loans of all members in this process. RocksDB's threads know only a disk and a path, and look a loan up by
/// these.
static LOANS: Mutex<Vec<Arc<LoanTerms>>> = Mutex::new(Vec::new());

struct LoanTerms {
    disk: Arc<dyn Disk>,
    /// The directory of the database.
    dir: PathBuf,
    /// The free bytes that the database's compactions must leave.
    floor: Arc<AtomicU64>,
}

/// Lets the compactions of one database use most of the reserve, until this guard is dropped. A compaction must write
/// its new files before it deletes the old ones, so freeing the space of dropped data first takes space.
pub(crate) struct ReserveLoan(Arc<LoanTerms>);

impl ReserveLoan {
    /// The free bytes that compactions must leave on `disk`, if `path` belongs to a database that has a loan.
    pub(crate) fn floor_for(disk: &Arc<dyn Disk>, path: &Path) -> Option<u64> {
        let loans = LOANS.lock();
        let terms =
            loans.iter().find(|terms| Arc::ptr_eq(&terms.disk, disk) && path.starts_with(&terms.dir))?;
        Some(terms.floor.load(Ordering::Relaxed))
    }
}

impl Drop for ReserveLoan {
    fn drop(&mut self) {
        LOANS.lock().retain(|terms| !Arc::ptr_eq(terms, &self.0));
    }
}

/// How much room a disk has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// More than the reserve.
    Enough,
    /// Less than the reserve.
    Short,
    /// Less than the margin.
    Full,
}

/// The free space of a member's disk, as last measured.
pub struct DiskSpace {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    log: LogStore,
    reserve: u64,
    max_log_bytes: u64,
    free: AtomicU64,
    /// The free bytes that compactions must leave even with a [`ReserveLoan`]. Follows the needs of the next checkpoint.
    loan_floor: Arc<AtomicU64>,
    room: RwLock<Room>,
    /// The members whose disks keep the replica set from taking more data, although this one has room.
    blocking_peers: RwLock<Vec<u64>>,
}

impl DiskSpace {
    /// The space that no entry may use: room for those that are in transit, and for votes, checkpoints and the keystore.
    pub const MARGIN_BYTES: u64 = 24 << 20;

    pub(crate) fn new(options: &StorageOptions, log: &LogStore) -> Self {
        Self {
            disk: options.disk.clone(),
            dir: options.data_dir.clone(),
            log: log.clone(),
            reserve: options.reserve_bytes,
            max_log_bytes: options.max_log_bytes,
            free: AtomicU64::new(u64::MAX),
            loan_floor: Arc::new(AtomicU64::new(Self::MARGIN_BYTES)),
            room: RwLock::new(Room::Enough),
            blocking_peers: RwLock::default(),
        }
    }

    /// Asks the disk again. Without a reserve, or without an answer, nothing changes.
    pub fn measure(&self) -> Room {
        if self.reserve > 0
            && let Ok(free) = self.disk.free_space(&self.dir)
        {
            self.free.store(free, Ordering::Relaxed);
            let floor = self.needed_for_checkpoint().saturating_add(Self::MARGIN_BYTES / 2);
            self.loan_floor.store(floor, Ordering::Relaxed);
            let available = self.available();
            let mut room = self.room.write();
            // A shortage ends a little later than it begins, or every compaction would end it and begin it again.
            let wanted =
                self.reserve.saturating_add(if *room == Room::Enough { 0 } else { self.reserve / 8 });
            *room = match available {
                ..Self::MARGIN_BYTES => Room::Full,
                _ if available < wanted => Room::Short,
                _ => Room::Enough,
            };
        }
        self.room()
    }

    /// The result of the last measurement.
    pub fn room(&self) -> Room {
        *self.room.read()
    }

    /// The free bytes of the disk; `u64::MAX` without a reserve.
    pub fn free(&self) -> u64 {
        self.free.load(Ordering::Relaxed)
    }

    /// The size of the reserve.
    pub fn reserve(&self) -> u64 {
        self.reserve
    }

    /// The space that a checkpoint may take, now or after a restart.
    pub fn needed_for_checkpoint(&self) -> u64 {
        self.log.bytes_from(self.log.checkpoint_end()).saturating_mul(FILE_BYTES_PER_LOG_BYTE)
    }

    fn available(&self) -> u64 {
        self.free().saturating_sub(self.needed_for_checkpoint())
    }

    /// Lends the reserve to the compactions of the database in `dir`. Returns `None` if the last measurement has left
    /// nothing to lend.
    pub(crate) fn lend_reserve(&self, dir: &Path) -> Option<ReserveLoan> {
        if self.free() <= self.loan_floor.load(Ordering::Relaxed) {
            return None;
        }
        let terms = Arc::new(LoanTerms {
            disk: self.disk.clone(),
            dir: dir.to_owned(),
            floor: self.loan_floor.clone(),
        });
        LOANS.lock().push(terms.clone());
        Some(ReserveLoan(terms))
    }

    /// The size up to which the log may grow; `None` if that is unknown, because there is no reserve.
    pub(crate) fn room_for_log(&self) -> Option<u64> {
        let room = || {
            self.log.bytes().saturating_add(self.available()).saturating_sub(self.reserve.saturating_mul(2))
        };
        (self.reserve > 0).then(room)
    }

    /// The size beyond which the log is purged.
    pub(crate) fn log_limit(&self) -> u64 {
        self.room_for_log().map_or(u64::MAX, |room| room.max(MIN_LOG_BYTES)).min(self.max_log_bytes)
    }

    /// Whether this member can store and apply entries of this size.
    pub fn has_room_for_entries(&self, bytes: u64) -> bool {
        let needed = Self::MARGIN_BYTES + bytes * (1 + FILE_BYTES_PER_LOG_BYTE);
        self.room() == Room::Enough || self.measure() == Room::Enough || self.available() >= needed
    }

    /// Has this member, when it leads, refuse more data because of these peers, or take it again if there are none.
    pub fn set_blocking_peers(&self, peers: Vec<u64>) {
        *self.blocking_peers.write() = peers;
    }

    /// Checks that the replica set may take more data.
    ///
    /// # Errors
    /// `OutOfDiskSpace`.
    pub fn check_growth(&self) -> Result<(), DocumentError> {
        let whose = match (self.room(), self.blocking_peers.read().first()) {
            (Room::Enough, None) => return Ok(()),
            (Room::Enough, Some(peer)) => format!("member {peer}"),
            (Room::Short | Room::Full, _) => "the leader".to_owned(),
        };
        let message = format!(
            "the disk of {whose} has only its reserve left, so writes that add data are refused: enlarge the disk, or \
             drop a database. Reads, deletes and drops still work, and writes resume by themselves (CK0100)"
        );
        Err(DocumentError::new(ErrorCode::OutOfDiskSpace, message))
    }

    /// Checks that this member has room for the log entries of a delete.
    ///
    /// # Errors
    /// `OutOfDiskSpace`.
    pub(crate) fn check_delete(&self) -> Result<(), DocumentError> {
        let message =
            "the leader's disk is too full even for deletes: enlarge the disk, or drop a database (CK0100)";
        match self.room() {
            Room::Enough | Room::Short => Ok(()),
            Room::Full => Err(DocumentError::new(ErrorCode::OutOfDiskSpace, message)),
        }
    }
}
