//! Tells apart replica sets that have the same cluster id, by the foundings in their status answers. Without I/O.
//!
//! A *rival* is a member whose founding is not the prevailing one: it belongs to a second, empty replica set with the
//! same configuration, or was left behind by a recovery from a survivor.
//!
//! Invariant: the prevailing founding of a cluster id is only ever replaced by one that prevails over it.

use std::collections::HashMap;

use coffer_proto::founding::Founding;

/// The most addresses, and the most cluster ids, that are remembered: far more than a client meets.
const MAX_REMEMBERED: usize = 256;

/// Which history of its cluster id a member belongs to. Members with the same cluster id and different foundings belong
/// to different replica sets.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberFounding {
    /// Equal for all members of one founding. Its form has no meaning.
    pub id: String,
    /// A text for people, such as "founded 2027-01-05T02:40:00Z".
    pub description: String,
    /// False if the client has seen the real replica set, and this member doesn't belong to that set.
    pub prevails: bool,
}

/// The last status answer from an address.
#[derive(Clone, Debug)]
struct Answer {
    cluster_id: String,
    founding: Option<Founding>,
    /// Whether a call to the address has failed since, so that another process may listen there now.
    is_stale: bool,
}

/// The foundings that a client has seen.
#[derive(Clone, Debug, Default)]
pub(crate) struct Foundings {
    /// By cluster id.
    prevailing: HashMap<String, Founding>,
    /// By address.
    answers: HashMap<String, Answer>,
}

impl Foundings {
    /// Records a status answer from `address`. `founding` is `None` if the member has reported none.
    pub(crate) fn observe(&mut self, address: &str, cluster_id: &str, founding: Option<Founding>) {
        if let Some(founding) = founding {
            let replaces = match self.prevailing.get(cluster_id) {
                Some(known) => founding.prevails_over(known),
                None => self.prevailing.len() < MAX_REMEMBERED,
            };
            if replaces {
                self.prevailing.insert(cluster_id.to_owned(), founding);
            }
        }
        if self.answers.len() >= MAX_REMEMBERED && !self.answers.contains_key(address) {
            self.answers.clear();
        }
        let answer = Answer { cluster_id: cluster_id.to_owned(), founding, is_stale: false };
        self.answers.insert(address.to_owned(), answer);
    }

    /// The founding of the real replica set with the id `cluster_id`, as far as the client has seen.
    pub(crate) fn prevailing(&self, cluster_id: &str) -> Option<Founding> {
        self.prevailing.get(cluster_id).copied()
    }

    /// Records that a call to `address` has failed.
    pub(crate) fn note_failure(&mut self, address: &str) {
        if let Some(answer) = self.answers.get_mut(address) {
            answer.is_stale = true;
        }
    }

    /// The founding in the last status answer from `address`, if that answer had one.
    pub(crate) fn of(&self, address: &str) -> Option<MemberFounding> {
        let founding = self.answers.get(address)?.founding?;
        Some(MemberFounding {
            id: format!("{}/{}/{}", founding.founded_ms, founding.nonce, founding.recoveries),
            description: founding.to_string(),
            prevails: self.rivalry(address).is_none(),
        })
    }

    /// If the member at `address` is a rival, returns the reason why it gets no calls, for error messages.
    pub(crate) fn rivalry(&self, address: &str) -> Option<String> {
        let answer = self.answers.get(address)?;
        let founding = answer.founding?;
        let prevailing = self.prevailing.get(&answer.cluster_id)?;
        (founding != *prevailing).then(|| {
            format!(
                "belongs to another replica set with the same id, {founding}; the real one was {prevailing}"
            )
        })
    }

    /// Whether the status of `address` must be queried before a call goes there, because the member may be a rival.
    pub(crate) fn needs_check(&self, address: &str) -> bool {
        let is_current = self.answers.get(address).is_some_and(|answer| !answer.is_stale);
        !self.prevailing.is_empty() && (!is_current || self.rivalry(address).is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Founding = Founding { founded_ms: 1_000, nonce: 7, recoveries: 0 };
    const SECOND: Founding = Founding { founded_ms: 2_000, nonce: 3, recoveries: 0 };

    #[test]
    fn the_prevailing_founding_is_remembered_in_any_order() {
        let recovered = Founding { recoveries: 1, ..FIRST };
        for (real, rival) in [(FIRST, SECOND), (recovered, FIRST)] {
            for answers in [[("real:1", real), ("rival:1", rival)], [("rival:1", rival), ("real:1", real)]] {
                let mut foundings = Foundings::default();
                for (address, founding) in answers {
                    foundings.observe(address, "c", Some(founding));
                }
                assert!(foundings.of("real:1").unwrap().prevails);
                assert!(!foundings.of("rival:1").unwrap().prevails);
                // The last member of the real replica set loses its data too.
                foundings.observe("real:1", "c", Some(rival));
                assert!(foundings.rivalry("real:1").is_some());
            }
        }
    }

    #[test]
    fn a_member_without_a_founding_or_of_another_cluster_is_no_rival() {
        let mut foundings = Foundings::default();
        foundings.observe("a:1", "c", Some(SECOND));
        foundings.observe("b:1", "c", None);
        foundings.observe("c:1", "another", Some(FIRST));
        for address in ["a:1", "b:1", "c:1"] {
            assert_eq!(foundings.rivalry(address), None, "{address}");
        }
    }

    #[test]
    fn unknown_failed_and_rival_members_are_checked_once_a_founding_is_known() {
        let mut foundings = Foundings::default();
        assert!(!foundings.needs_check("a:1"));
        foundings.observe("a:1", "c", Some(FIRST));
        assert!(!foundings.needs_check("a:1") && foundings.needs_check("b:1"));
        foundings.note_failure("a:1");
        assert!(foundings.needs_check("a:1"));
        foundings.observe("b:1", "c", Some(SECOND));
        assert!(foundings.needs_check("b:1"));
        // The rival was replaced by a member of the real replica set.
        foundings.observe("b:1", "c", Some(FIRST));
        assert!(!foundings.needs_check("b:1"));
    }
}
