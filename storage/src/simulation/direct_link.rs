//! Carries a copy from one engine to another in the same process.

use std::{collections::BTreeMap, sync::Arc};

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{CopyAnswer, CopyChunk, ReadExportRequest, RecordVote, copy_step::Step};

use crate::{
    CopyLink, CopyReceiver, CopySender, Repair, StorageError, engine::Engine, raft_types::Vote, read_export,
    snapshot::Snapshot,
};

/// The link of one attempt at a copy. The receiver carries each step out at once.
pub struct DirectLink {
    to: Arc<Engine>,
    receiver: Option<CopyReceiver>,
    received: Option<Snapshot>,
    /// The only database to copy, for a repair.
    pub only: Option<DatabaseId>,
    /// The result of the last step of a repair's copy.
    pub repair: Option<Repair>,
    /// The link breaks after so many steps, and the sender then fails with `Cancelled`.
    pub steps_left: usize,
    /// The running members that may have a source snapshot from their time as a leader, by id.
    pub former_leaders: BTreeMap<u64, Arc<Engine>>,
    /// The receiver's error, if that has broken the link.
    pub refusal: Option<StorageError>,
}

impl DirectLink {
    /// A link to the member with the engine `to`.
    pub fn new(to: &Arc<Engine>) -> Self {
        Self {
            to: to.clone(),
            receiver: None,
            received: None,
            only: None,
            repair: None,
            steps_left: usize::MAX,
            former_leaders: BTreeMap::new(),
            refusal: None,
        }
    }

    /// Begins or continues the copy, and sends all databases of `from` but the admin database.
    pub fn send_databases(&mut self, from: &Arc<Engine>) -> Result<CopySender, StorageError> {
        let state = self.call(Step::Start(RecordVote::default()))?.state.unwrap_or_default();
        let receiver = self.to.databases().keyring().member_id().0;
        let mut sender = CopySender::begin(from, receiver, self.only, &state, self)?;
        sender.send_databases(self).map(|()| sender)
    }

    /// Ends the copy of a leader with `vote`. Returns the staged generation, which is not installed yet.
    pub fn finish(&mut self, sender: CopySender, vote: &Vote) -> Result<Snapshot, StorageError> {
        sender.finish(self, vote)?;
        Ok(self.take_received())
    }

    /// The staged generation, after the copy's last step.
    pub fn take_received(&mut self) -> Snapshot {
        self.received.take().expect("the copy has ended")
    }

    fn receive(&mut self, step: Step) -> Result<CopyAnswer, StorageError> {
        let receiver = match (self.receiver.take(), self.only) {
            (Some(receiver), _) => receiver,
            (None, Some(id)) => CopyReceiver::open_for_repair(&self.to, id)?,
            (None, None) => CopyReceiver::open(&self.to)?,
        };
        let Step::Finish(header) = step else { return self.receiver.insert(receiver).take(step) };
        match self.only {
            Some(_) => self.repair = Some(Repair::complete(receiver, &header)?),
            None => self.received = Some(receiver.finish(&header)?.1),
        }
        Ok(CopyAnswer::default())
    }
}

impl CopyLink for DirectLink {
    fn send(&mut self, step: Step) -> Result<(), StorageError> {
        self.call(step).map(drop)
    }

    fn call(&mut self, step: Step) -> Result<CopyAnswer, StorageError> {
        self.steps_left = self.steps_left.checked_sub(1).ok_or(StorageError::Cancelled)?;
        self.receive(step).map_err(|error| {
            self.refusal = Some(error);
            StorageError::Cancelled
        })
    }

    /// A former leader that is down counts as having lost its source snapshot, so that the sender doesn't wait for the clock.
    fn read_export(
        &mut self,
        source: u64,
        request: ReadExportRequest,
    ) -> Result<Option<Vec<CopyChunk>>, StorageError> {
        let chunks = self.former_leaders.get(&source).and_then(|engine| read_export(engine, &request).ok());
        Ok(Some(chunks.unwrap_or_default()))
    }
}
