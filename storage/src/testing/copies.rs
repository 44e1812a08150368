//! Sends copies between the members of a test.

use std::sync::Arc;

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{CopyAnswer, CopyChunk, CopyState, ReadExportRequest, copy_step::Step};

use super::TestNode;
use crate::{
    CopyLink, CopySender, Repair, SnapshotSource, StorageError,
    engine::Engine,
    raft_types::Vote,
    simulation::direct_link::DirectLink,
    snapshot::{self, Snapshot},
};

/// The vote of the sender of a copy. No entry has a later term.
pub fn senders_vote() -> Vote {
    Vote::new_committed(u64::MAX, 1)
}

/// Copies the databases of `from` into the next generation of `to`, without installing them.
pub fn stage_copy(from: &Arc<Engine>, to: &Arc<Engine>) -> Result<Snapshot, StorageError> {
    let mut link = DirectLink::new(to);
    let staged = link.send_databases(from).and_then(|sender| link.finish(sender, &senders_vote()));
    staged.map_err(|error| link.refusal.unwrap_or(error))
}

/// Installs a staged copy, but leaves the log as it is.
pub fn install(to: &Engine, copy: &Snapshot) -> Result<(), StorageError> {
    let SnapshotSource::Staged(staged) = &copy.snapshot else { panic!("a copy is a staged generation") };
    snapshot::install(to, &copy.meta, staged)
}

/// Copies all databases of the member `from` to the member `to`, whose own databases are replaced.
pub fn send_copy(from: &TestNode, to: &TestNode) {
    install(&to.engine, &stage_copy(&from.engine, &to.engine).unwrap()).unwrap();
}

/// Copies one database of the member `from` to the member `to`, whose own is damaged. The copy is not installed yet.
pub fn stage_repair(from: &TestNode, to: &TestNode, database: u64) -> Result<Repair, StorageError> {
    let mut link = DirectLink::new(&to.engine);
    link.only = Some(DatabaseId(database));
    let sent = link.send_databases(&from.engine).and_then(|sender| sender.finish(&mut link, &senders_vote()));
    match sent {
        Ok(_) => Ok(link.repair.expect("the copy has ended")),
        Err(error) => Err(link.refusal.unwrap_or(error)),
    }
}

/// The steps of a whole copy of `from`, for a member that has saved nothing.
pub fn steps_of_copy(from: &TestNode) -> Vec<Step> {
    let mut link = Recorder(Vec::new());
    let mut sender = CopySender::begin(&from.engine, 2, None, &CopyState::default(), &mut link).unwrap();
    sender.send_databases(&mut link).unwrap();
    sender.finish(&mut link, &senders_vote()).unwrap();
    link.0
}

/// Has `to` carry out the `steps` of a copy, and returns the staged generation.
pub fn receive_steps(to: &Arc<Engine>, steps: &[Step]) -> Result<Snapshot, StorageError> {
    let mut link = DirectLink::new(to);
    match steps.iter().try_for_each(|step| link.send(step.clone())) {
        Ok(()) => Ok(link.take_received()),
        Err(error) => Err(link.refusal.unwrap_or(error)),
    }
}

/// A link that only collects the steps.
struct Recorder(Vec<Step>);

impl CopyLink for Recorder {
    fn send(&mut self, step: Step) -> Result<(), StorageError> {
        self.0.push(step);
        Ok(())
    }

    fn call(&mut self, step: Step) -> Result<CopyAnswer, StorageError> {
        self.send(step).map(|()| CopyAnswer::default())
    }

    fn read_export(&mut self, _: u64, _: ReadExportRequest) -> Result<Option<Vec<CopyChunk>>, StorageError> {
        unreachable!("a new copy has no former leader")
    }
}
