//! Passes the writes of many clients to Raft in groups.
//!
//! Writes that arrive while a group is being committed form the next one. A group costs each member one sync, one message
//! and one answer, however large it is; writes that trickle in cost that for every few. A lone client never waits:
//! its last write is committed before it is answered.

use std::sync::Arc;
use std::time::Duration;

use coffer_storage::raft::{Proposal, Raft, TypeConfig, WriteAnswer, WriteResponder};
use coffer_storage::write_stages::WriteTrace;
use openraft::raft::ClientWriteResult;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

/// How long a group holds back the next one at most: with distant members or slow disks, several are under way.
const LONGEST_WAIT: Duration = Duration::from_millis(5);

/// A command on its way to Raft.
pub(crate) struct Queued {
    proposal: Proposal,
    responder: WriteResponder<ClientWriteResult<TypeConfig>>,
    /// The term outside of which it is refused.
    term: u64,
}

impl Queued {
    pub(crate) fn new(proposal: Proposal, term: u64, trace: Option<Arc<WriteTrace>>) -> (Self, Answer) {
        let (responder, answer) = WriteAnswer::new(trace.clone());
        (Self { proposal: trace.into_iter().fold(proposal, Proposal::traced), responder, term }, answer)
    }

    /// Holds a receiver of `in_flight` until Raft has answered.
    pub(crate) fn count_in(&mut self, in_flight: &watch::Sender<()>) {
        self.responder.hold(in_flight.subscribe());
    }
}

/// The pending result of a command in Raft.
pub(crate) type Answer = WriteAnswer<ClientWriteResult<TypeConfig>>;

/// Writes that wait for Raft, in order.
#[derive(Clone)]
pub struct ProposalQueue(mpsc::Sender<Queued>);

/// More than the calls that a member admits by default; further ones wait.
const MOST_QUEUED: usize = 4096;

impl ProposalQueue {
    /// Starts its task, which ends with the queue or with Raft.
    pub fn start(raft: Raft) -> Self {
        let (sender, receiver) = mpsc::channel(MOST_QUEUED);
        tokio::spawn(pass_on(raft, receiver));
        Self(sender)
    }

    /// Adds a command. If Raft has stopped, its answer says so.
    pub(crate) async fn push(&self, command: Queued) {
        drop(self.0.send(command).await);
    }
}

async fn pass_on(raft: Raft, mut queue: mpsc::Receiver<Queued>) -> Option<()> {
    let mut group = Vec::new();
    loop {
        queue.recv_many(&mut group, MOST_QUEUED).await;
        let decided = group.last_mut()?.responder.decided();
        for Queued { proposal, responder, term } in group.drain(..) {
            raft.write(proposal).responder(responder).with_leader(term).await.ok()?;
        }
        let _ = timeout(LONGEST_WAIT, decided).await;
    }
}
