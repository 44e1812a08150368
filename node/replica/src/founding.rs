//! Keeps a member apart from the members of another founding of its replica set; [`coffer_proto::founding`] explains foundings.
//!
//! Invariants:
//! - Members of different foundings exchange nothing but the `Recall` call, so neither's log, votes or records of peers change.
//! - A member that belongs to no replica set joins the founding of the first leader or candidate that calls it, before Raft sees that call.
//! - A member stops when it meets a founding that prevails over its own. Stopping changes nothing on its disk, so a wrong decision, as after a
//!   founding under a wrong clock, loses no data.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coffer_proto::founding::Founding;
use coffer_proto::help::HelpCode;
use coffer_storage::{LogStore, StorageError};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::member::{Member, has_cluster};
use crate::transport::{Route, ask_peer_record};

/// How long a peer may take to name its founding.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Why a member must stop because of what a peer has shown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Expulsion {
    /// The peer belongs to the real replica set, and this member to another with the same id.
    #[error("{}", superseded_text(*.peer, .own, .theirs))]
    Superseded {
        /// The id of the peer.
        peer: u64,
        /// This member's founding.
        own: Founding,
        /// The peer's founding, which prevails.
        theirs: Founding,
    },
    /// This member's directory is empty, but the peer remembers that this member has voted.
    #[error(
        "member {peer} remembers this member, but the data directory is empty. Mount the member's volume. If the data is lost, replace the \
         member by one with a new id (`coffer member replace`)"
    )]
    Emptied {
        /// The id of the peer.
        peer: u64,
    },
    /// The peer has applied this member's removal.
    #[error(
        "member {peer} reports that this member was removed from the replica set. To use this machine again, add a member with a new id and \
         an empty directory"
    )]
    Removed {
        /// The id of the peer.
        peer: u64,
    },
}

impl Expulsion {
    /// The help page.
    pub fn help_code(&self) -> HelpCode {
        match self {
            Self::Superseded { .. } => HelpCode::OtherFounding,
            Self::Emptied { .. } => HelpCode::WentBack,
            Self::Removed { .. } => HelpCode::MemberRemoved,
        }
    }
}

fn superseded_text(peer: u64, own: &Founding, theirs: &Founding) -> String {
    if theirs.founded_ms == own.founded_ms && theirs.recoveries > 0 {
        return format!(
            "the replica set of member {peer} was recovered from a survivor without this member, which can never rejoin it. Add a member \
             with a new id and an empty directory instead"
        );
    }
    format!(
        "this member belongs to a second replica set with the same id, {own}, but member {peer} belongs to the first, {theirs}. This \
         member was probably started on an empty directory: mount its volume"
    )
}

/// A member's founding, and what the member has learned of others.
#[derive(Default)]
pub(crate) struct Foundings {
    /// Unset while the log is closed, or belongs to no replica set.
    own: OnceLock<Founding>,
    /// Held while the member joins a founding, so that only the first caller's is stored.
    joining: Mutex<()>,
    expulsion: watch::Sender<Option<Expulsion>>,
    /// Whether a caller's claim is being checked. One check at a time is enough, because callers repeat their claims.
    is_checking: AtomicBool,
}

impl Foundings {
    /// Takes the founding from a log that has just been opened.
    pub(crate) fn load(&self, log: &LogStore) {
        if has_cluster(log) {
            self.own.get_or_init(|| log.founding());
        }
    }
}

impl Member {
    /// The founding that this member belongs to; `None` while its log is closed, or belongs to no replica set.
    pub fn founding(&self) -> Option<Founding> {
        self.foundings().own.get().copied()
    }

    /// Joins `founding`, unless this member already belongs to one. Returns the member's founding.
    ///
    /// # Errors
    /// The log is not open, or has failed.
    pub fn join_founding(&self, founding: Founding) -> Result<Founding, StorageError> {
        let foundings = self.foundings();
        let _joining = foundings.joining.lock();
        if let Some(own) = self.founding() {
            return Ok(own);
        }
        self.log().ok_or(StorageError::Closed)?.save_founding(founding, BTreeMap::new())?;
        Ok(*foundings.own.get_or_init(|| founding))
    }

    /// The metadata for this member's calls to the member `to`.
    pub fn route(&self, to: u64) -> Route {
        let stamp = self.log().and_then(|log| log.peer_memory().stamp_of(to));
        Route::new(self.identity(), to)
            .of_founding(self.founding())
            .remembering_callee(stamp.is_some_and(|stamp| stamp.vote.is_some()))
    }

    /// Returns when this member must stop, with the reason.
    pub async fn expelled(&self) -> Expulsion {
        let mut expulsion = self.foundings().expulsion.subscribe();
        let reason = expulsion.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        reason.expect("the sender lives as long as the member")
    }

    pub(crate) fn expel(&self, reason: Expulsion) {
        self.foundings().expulsion.send_modify(|known| _ = known.get_or_insert(reason));
    }

    /// Takes note that `peer` belongs to the founding `theirs`, and stops this member if that founding prevails.
    pub fn meet_founding(&self, peer: u64, theirs: Founding) {
        if let Some(own) = self.founding().filter(|own| theirs.prevails_over(own)) {
            self.expel(Expulsion::Superseded { peer, own, theirs });
        }
    }

    /// Asks `peer` at `address` for its founding, and tells the peer this member's. Whichever of the two has the other founding stops. Returns
    /// the peer's founding if the peer has answered with another one.
    pub async fn compare_foundings(&self, peer: u64, address: &str) -> Option<Founding> {
        let theirs = ask_peer_record(self, peer, address, TIMEOUT).await.ok()?.other_founding?;
        self.meet_founding(peer, theirs);
        Some(theirs)
    }

    /// Handles the claim of the caller `peer` that it belongs to the founding `theirs`.
    ///
    /// A certificate from a stolen disk is enough to make that claim, and must not stop a replica set. So a current member must repeat the
    /// claim at its known address, and a former member is ignored. Only a caller with an id that this replica set has never had is believed:
    /// it belongs to a replica set that has grown beyond the configured members.
    pub(crate) fn hear_founding(self: &Arc<Self>, peer: u64, theirs: Founding) {
        let Some(log) = self.log().filter(|_| self.founding().is_some_and(|own| theirs.prevails_over(&own)))
        else {
            return;
        };
        let Some(address) = self.peers().remove(&peer) else {
            if log.peer_memory().stamp_of(peer).is_none() && !self.trust().was_removed(peer, log) {
                self.meet_founding(peer, theirs);
            }
            return;
        };
        if !self.foundings().is_checking.swap(true, Ordering::AcqRel) {
            let member = self.clone();
            tokio::spawn(async move {
                member.compare_foundings(peer, member.dialled(peer, &address)).await;
                member.foundings().is_checking.store(false, Ordering::Release);
            });
        }
    }
}

/// Draws the founding of a new replica set at `now_ms`.
pub fn new_founding(now_ms: i64) -> Founding {
    // The time 0 stands for the foundings of earlier releases.
    Founding { founded_ms: now_ms.max(1), nonce: rand::random(), recoveries: 0 }
}

/// Draws the founding that supersedes `former` after a recovery from a survivor.
pub fn recovered_founding(former: Founding) -> Founding {
    Founding { nonce: rand::random(), recoveries: former.recoveries.saturating_add(1), ..former }
}
