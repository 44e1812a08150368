//! A revocation as the console sees it. The last lines of a member that stops can be read only after its next start.

use std::collections::{BTreeMap, BTreeSet};

use coffer_client::status::MemberState;

use crate::fleet::{Denial, Health, View};
use crate::model::Fact;

/// Watches one cluster.
#[derive(Default)]
pub struct Witness {
    /// The members that were denied the key, and have not had it since.
    denied: BTreeSet<u64>,
    served: BTreeMap<u64, bool>,
}

impl Witness {
    /// Continues with the members that were denied before a restart.
    pub fn new(denied: BTreeSet<u64>) -> Self {
        Self { denied, ..Self::default() }
    }

    /// What has happened to each member since the last look.
    pub fn look(&mut self, view: &View) -> Vec<(u64, Fact, String)> {
        let mut news = Vec::new();
        for member in view.members.iter().filter(|member| member.was_denied()) {
            if self.denied.insert(member.id) {
                let why = member.encryption().map(|key| Denial::of(key).text).unwrap_or_default();
                news.push((member.id, Fact::Denied, format!("Saw that the key was revoked. {why}")));
            }
        }
        for member in &view.members {
            let serves = member.is(MemberState::Serving);
            // A peer's report can stop it before it says that it was denied.
            if self.served.insert(member.id, serves) == Some(true) && !serves && !self.denied.is_empty() {
                self.denied.insert(member.id);
                news.push((
                    member.id,
                    Fact::Stopped,
                    "Saw the member stop serving while the key was revoked".to_owned(),
                ));
            } else if serves
                && !member.was_denied()
                && member.health() <= Health::NotEncrypted
                && self.denied.remove(&member.id)
            {
                news.push((
                    member.id,
                    Fact::Granted,
                    "Saw the member serve with access to the key again".to_owned(),
                ));
            }
        }
        self.denied.retain(|id| view.members.iter().any(|member| member.id == *id));
        news
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fleet::examples::{down, member, view};

    #[test]
    fn each_step_of_a_revocation_is_news_once_and_an_outage_is_none() {
        let mut witness = Witness::default();
        for (state, wanted) in [
            (member(1, "unreachable"), None),
            (down(member(1, "unreachable")), None),
            (member(1, "denied"), Some(Fact::Denied)),
            (down(member(1, "denied")), Some(Fact::Stopped)),
            (member(1, "accessible"), Some(Fact::Granted)),
        ] {
            let view = view([state]);
            assert_eq!(witness.look(&view).pop().map(|(_, fact, _)| fact), wanted);
            assert!(witness.look(&view).is_empty());
        }
    }
}
