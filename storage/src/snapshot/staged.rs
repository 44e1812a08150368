//! A received generation that is not live yet.

use std::{path::PathBuf, sync::Arc};

use coffer_disk::Disk;
use coffer_keyring::{DatabaseId, Generation, StagedKey};
use coffer_proto::internal::v1::{CheckpointDatabase, SnapshotHeader};

use crate::{
    Features, Room,
    engine::{Engine, StagingGuard},
    error::StorageError,
    raft_types::{SnapshotMeta, Vote, wire},
};

/// Durable databases in a separate directory, with their keys, which are not in the keystore yet.
///
/// The files of a generation that is dropped without being installed stay, so that the next copy can continue from them.
pub struct StagedGeneration {
    pub(super) generation: Generation,
    pub(super) dir: PathBuf,
    pub(super) disk: Arc<dyn Disk>,
    /// The position of each database's writes.
    pub(super) databases: Vec<CheckpointDatabase>,
    /// The databases whose files have arrived damaged, or that the sender could not read.
    pub(super) damaged: Vec<(DatabaseId, StorageError)>,
    /// Taken when it is installed.
    pub(super) keys: parking_lot::Mutex<Option<Vec<StagedKey>>>,
    /// Keeps a second copy out of the directory.
    _place: StagingGuard,
}

impl StagedGeneration {
    /// The next generation, still without databases.
    pub(super) fn new(engine: &Engine, place: StagingGuard) -> Self {
        let live = engine.databases();
        Self {
            generation: Generation(live.keyring().generation().0 + 1),
            dir: live.next_generation_dir(),
            disk: live.opener().disk().clone(),
            databases: Vec::new(),
            damaged: Vec::new(),
            keys: Some(Vec::new()).into(),
            _place: place,
        }
    }
}

/// Reserves the next generation.
pub(super) fn take_place(engine: &Engine) -> Result<StagingGuard, StorageError> {
    let why = "another snapshot is being received or installed: retry later";
    engine.staging().take().ok_or_else(|| StorageError::Snapshot(why.to_owned()))
}

/// A snapshot is stored beside the live data, and must not use up the disk's reserve.
pub(super) fn check_room(engine: &Engine) -> Result<(), StorageError> {
    let why = "this member's disk has no room for it beside the present data: enlarge the disk (CK0100)";
    match engine.databases().space().measure() {
        Room::Enough => Ok(()),
        Room::Short | Room::Full => Err(StorageError::Snapshot(why.to_owned())),
    }
}

/// The leader's vote, and the entry and the members of the snapshot.
pub(super) fn read_header(header: &SnapshotHeader) -> Result<(Vote, SnapshotMeta), StorageError> {
    let refuse = |why: &dyn ToString| StorageError::Snapshot(why.to_string());
    wire::check_format("snapshot header", header.format).map_err(|error| refuse(&error))?;
    Features::check_known(header.feature)?;
    let vote = wire::vote_from_pb(header.vote.as_ref().ok_or_else(|| refuse(&"the header lacks the vote"))?);
    let last = header.last_log_id.as_ref().ok_or_else(|| refuse(&"the header lacks the log id"))?;
    let membership = header.membership.as_ref().ok_or_else(|| refuse(&"the header lacks the membership"))?;
    let last_membership = wire::stored_membership_from_pb(membership).map_err(|error| refuse(&error))?;
    if last.term > vote.leader_id.term {
        return Err(refuse(&"it has entries of a later term than its leader's"));
    }
    Ok((vote, SnapshotMeta { last_log_id: Some(wire::log_id_from_pb(last)), last_membership }))
}
