//! Monitors the leader and the progress of members from outside.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_proto::v1::admin_client::AdminClient;
use coffer_proto::v1::{RaftRole, StatusRequest, StatusResponse};
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint};

use crate::invariants::ForwardOnly;
use crate::report::Leadership;
use crate::workloads::Members;

/// The polling interval: an election takes at least its timeout, 500 ms.
const EVERY: Duration = Duration::from_millis(200);

/// The timeout for a member's answer.
const ANSWER: Duration = Duration::from_millis(500);

/// Most stored periods of leadership: more than a run of a day has.
const MOST_SPANS: usize = 100_000;

/// Continuously polls every member for its role and its progress.
#[derive(Debug)]
pub struct Watcher {
    members: Members,
    seen: Arc<Mutex<Vec<Leadership>>>,
    forward: Arc<Mutex<ForwardOnly>>,
    task: JoinHandle<()>,
}

impl Watcher {
    /// Starts polling `members`, which can change; times count from `start`.
    pub fn start(members: Members, start: Instant) -> Self {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let forward = Arc::new(Mutex::new(ForwardOnly::default()));
        let task = tokio::spawn(watch(members.clone(), Arc::clone(&seen), Arc::clone(&forward), start));
        Self { members, seen, forward, task }
    }

    /// Sets the members to poll and their addresses.
    pub fn set_members(&self, members: BTreeMap<u64, String>) {
        self.members.set(members);
    }

    /// Whether any reported progress decreased.
    pub fn forward(&self) -> ForwardOnly {
        self.forward.lock().clone()
    }

    /// Who led when.
    pub fn leaderships(&self) -> Vec<Leadership> {
        self.seen.lock().clone()
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn watch(
    members: Members,
    seen: Arc<Mutex<Vec<Leadership>>>,
    forward: Arc<Mutex<ForwardOnly>>,
    start: Instant,
) {
    let mut channels: BTreeMap<u64, (String, Channel)> = BTreeMap::new();
    let mut ticks = tokio::time::interval(EVERY);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let now = members.now();
        channels.retain(|id, (address, _)| now.get(id) == Some(address));
        for (id, address) in now {
            if !channels.contains_key(&id)
                && let Ok(endpoint) = Endpoint::from_shared(format!("http://{address}"))
            {
                let channel = endpoint.connect_timeout(ANSWER).connect_lazy();
                channels.insert(id, (address, channel));
            }
        }
        let asked = channels.iter().map(|(id, (_, channel))| ask(*id, channel.clone()));
        let answers = join_all(asked).await;
        let at = u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX);
        let mut seen = seen.lock();
        let mut forward = forward.lock();
        for (id, status) in answers.into_iter().flatten() {
            forward.note(&status);
            if status.role() == RaftRole::Leader {
                note(&mut seen, id, status.term, at);
            }
        }
    }
}

async fn ask(id: u64, channel: Channel) -> Option<(u64, StatusResponse)> {
    let mut admin = AdminClient::new(channel);
    let answer = tokio::time::timeout(ANSWER, admin.status(StatusRequest {})).await.ok()?.ok()?;
    Some((id, answer.into_inner()))
}

/// Extends the current leadership period, or starts a new one.
fn note(seen: &mut Vec<Leadership>, member: u64, term: u64, at: u64) {
    if let Some(span) = seen.iter_mut().rev().find(|span| span.member == member && span.term == term) {
        span.to = at;
    } else if seen.len() < MOST_SPANS {
        seen.push(Leadership { member, term, from: at, to: at });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leadership_is_one_span_and_two_leaders_of_a_term_are_two() {
        let mut seen = Vec::new();
        note(&mut seen, 1, 4, 10);
        note(&mut seen, 1, 4, 20);
        note(&mut seen, 2, 4, 15);
        note(&mut seen, 2, 5, 30);
        let span = |member, term, from, to| Leadership { member, term, from, to };
        assert_eq!(seen, [span(1, 4, 10, 20), span(2, 4, 15, 15), span(2, 5, 30, 30)]);
    }
}
