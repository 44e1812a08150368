//! The states of a member, and the problems that a serving member can report.

use std::collections::BTreeMap;
use std::fmt;

use coffer_proto::help::HelpCode;
use coffer_proto::v1 as pb;

/// The stage of a member between the start and the exit of its process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum MemberState {
    /// The member reads its configuration and opens its data directory.
    Starting,
    /// The process runs, but doesn't have its master key, so no data is readable.
    Sealed,
    /// The member has its keys, and runs the rollback check with its peers or recovers its storage.
    Recovering,
    /// The member takes part in Raft and answers clients.
    Serving,
    /// The member is shutting down. No other state follows.
    Stopping,
}

impl MemberState {
    /// All states, in the order in which a member passes through them.
    pub const ALL: [Self; 5] =
        [Self::Starting, Self::Sealed, Self::Recovering, Self::Serving, Self::Stopping];

    /// The name of the state in metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Sealed => "sealed",
            Self::Recovering => "recovering",
            Self::Serving => "serving",
            Self::Stopping => "stopping",
        }
    }
}

impl fmt::Display for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl From<MemberState> for pb::MemberState {
    fn from(state: MemberState) -> Self {
        match state {
            MemberState::Starting => Self::Starting,
            MemberState::Sealed => Self::Sealed,
            MemberState::Recovering => Self::Recovering,
            MemberState::Serving => Self::Serving,
            MemberState::Stopping => Self::Stopping,
        }
    }
}

/// A member's state, with the reason for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The member's state.
    pub state: MemberState,
    /// Why the member is in this state, as text for an operator. In the state Serving, it lists the current problems,
    /// and is empty if the member is healthy.
    pub reason: String,
}

/// The error of a call that needs data while the member is not in the state Serving.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this member is {state}: {reason}")]
pub struct NotServing {
    /// The member's current state.
    pub state: MemberState,
    /// Why the member is in that state, as text for an operator.
    pub reason: String,
}

/// A kind of problem that degrades a member without stopping it. A member keeps the latest text for each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Concern {
    /// The customer key can't be reached, or access to it was denied but the member has not stopped yet.
    Key,
    /// This member's copy of a database is damaged.
    Damage,
    /// The replica set has not been initialized yet, or this member has not been added to it.
    Set,
    /// No majority has confirmed a leader for some time, or this member can't reach that leader.
    Leader,
    /// This member leads, and some other members don't answer it.
    Peers,
    /// The membership has another address for this member than its configuration.
    Address,
}

impl Concern {
    /// The help code for this concern. `None` for the customer key, whose code depends on the key service's error.
    fn help(self) -> Option<HelpCode> {
        match self {
            Self::Key => None,
            Self::Damage => Some(HelpCode::DatabaseDamaged),
            Self::Set => Some(HelpCode::SetNotStarted),
            Self::Leader => Some(HelpCode::NoLeader),
            Self::Peers => Some(HelpCode::MemberSilent),
            Self::Address => Some(HelpCode::AddressDiffers),
        }
    }
}

/// The current concerns of a member, each with its text.
#[derive(Debug, Default)]
pub(super) struct Concerns(BTreeMap<Concern, String>);

impl Concerns {
    /// Whether `concern` is set.
    pub(super) fn has(&self, concern: Concern) -> bool {
        self.0.contains_key(&concern)
    }

    /// Sets the text of `concern`, or clears the concern if `text` is `None`. Returns whether anything has changed.
    pub(super) fn set(&mut self, concern: Concern, text: Option<String>) -> bool {
        match text {
            Some(text) => {
                let changed = self.0.get(&concern) != Some(&text);
                if changed {
                    self.0.insert(concern, text);
                }
                changed
            }
            None => self.0.remove(&concern).is_some(),
        }
    }

    /// The help code of the first concern that has one, in the order of the variants.
    pub(super) fn help(&self) -> Option<HelpCode> {
        self.0.keys().find_map(|concern| concern.help())
    }

    /// The texts of all concerns, joined with semicolons; empty if there are none.
    pub(super) fn text(&self) -> String {
        self.0.values().map(String::as_str).collect::<Vec<_>>().join("; ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_thing_has_one_text_until_it_is_over() {
        let mut concerns = Concerns::default();
        assert!(!concerns.set(Concern::Leader, None));
        assert!(concerns.set(Concern::Leader, Some("nobody leads".to_owned())));
        assert!(!concerns.set(Concern::Leader, Some("nobody leads".to_owned())));
        assert!(concerns.set(Concern::Key, Some("no answer".to_owned())));
        assert_eq!(concerns.text(), "no answer; nobody leads");
        assert_eq!(concerns.help(), Some(HelpCode::NoLeader));
        assert!(concerns.set(Concern::Leader, None));
        assert_eq!(concerns.text(), "no answer");
        assert_eq!(concerns.help(), None, "the key's has its own place");
    }
}
