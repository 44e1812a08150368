//! Writes logins and refusals to the access log, and remembers who is not ready for `require`.
//!
//! Invariant: a flood costs a limited number of lines. The first event of a kind is written at once; its repetitions are
//! counted, and written as one line when its period ends.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_keys::audit::Audit;
use parking_lot::Mutex;

use crate::lock;

/// The period and the number of different successful logins.
const LOGINS: (Duration, usize) = (Duration::from_secs(3600), 10_000);

/// The same for failures and refusals, which anybody can cause.
const REFUSALS: (Duration, usize) = (Duration::from_secs(60), 100);

/// The same for clients that the status names.
const STRAGGLERS: (Duration, usize) = (Duration::from_secs(600), 20);

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Occurrence {
    LoggedIn { mechanism: &'static str },
    LoginFailed { reason: String },
    Refused { call: &'static str, enforced: bool },
}

/// Who, from where, and what.
type Entry = (String, IpAddr, Occurrence);

/// Entries with the start of their periods, and their repetitions since.
#[derive(Default)]
struct Tally {
    entries: BTreeMap<Entry, (Instant, u64)>,
    /// Events for which there was no entry left.
    overflow: u64,
}

impl Tally {
    /// Whether it is the first of its period.
    fn add(&mut self, entry: &Entry, most: usize, now: Instant) -> bool {
        if let Some((_, repetitions)) = self.entries.get_mut(entry) {
            *repetitions += 1;
        } else if self.entries.len() >= most {
            self.overflow += 1;
        } else {
            self.entries.insert(entry.clone(), (now, 0));
            return true;
        }
        false
    }

    fn expire(&mut self, period: Duration, now: Instant) -> Vec<AuditEvent> {
        let mut events = Vec::new();
        self.entries.retain(|entry, (since, repetitions)| {
            if now < *since + period {
                return true;
            }
            // An entry that repeats starts its next period, so that it has one line in each.
            let count = std::mem::take(repetitions);
            *since = now;
            events.extend((count > 0).then(|| event(entry.clone(), count)));
            count > 0
        });
        let count = std::mem::take(&mut self.overflow);
        events.extend((count > 0).then(|| AuditEvent::new(AuditAction::EventsLost { count })));
        events
    }
}

fn event((who, address, what): Entry, count: u64) -> AuditEvent {
    let address = address.to_string();
    AuditEvent::new(match what {
        Occurrence::LoggedIn { mechanism } => {
            AuditAction::LoggedIn { address, mechanism: mechanism.to_owned(), count }
        }
        Occurrence::LoginFailed { reason } => AuditAction::LoginFailed { address, reason, count },
        Occurrence::Refused { call, enforced } => {
            AuditAction::CallRefused { address, call: call.to_owned(), enforced, count }
        }
    })
    .by(who)
}

/// Writes logins and refusals to the access log, and remembers who is not ready for `require`.
pub struct Journal {
    audit: Audit,
    logins: Mutex<Tally>,
    refusals: Mutex<Tally>,
    /// Texts, with their last time and their number.
    stragglers: Mutex<BTreeMap<String, (Instant, u64)>>,
}

impl Journal {
    pub fn new(audit: Audit) -> Self {
        Self { audit, logins: Mutex::default(), refusals: Mutex::default(), stragglers: Mutex::default() }
    }

    /// Notes an event; returns whether it was written, being the first of its period.
    pub fn note(&self, who: String, address: IpAddr, what: Occurrence) -> bool {
        let (tally, (_, most)) = match what {
            Occurrence::LoggedIn { .. } => (&self.logins, LOGINS),
            _ => (&self.refusals, REFUSALS),
        };
        let entry = (who, address, what);
        let is_first = lock(tally).add(&entry, most, Instant::now());
        if is_first {
            self.audit.record_access(event(entry, 1));
        }
        is_first
    }

    /// Writes the repetitions of periods that have ended, or of `all`.
    pub fn flush(&self, all: bool) {
        for (tally, (period, _)) in [(&self.refusals, REFUSALS), (&self.logins, LOGINS)] {
            let events = lock(tally).expire(if all { Duration::ZERO } else { period }, Instant::now());
            events.into_iter().for_each(|event| self.audit.record_access(event));
        }
        lock(&self.stragglers).retain(|_, (last, _)| last.elapsed() < STRAGGLERS.0);
    }

    /// Notes a client that a stricter mode would refuse.
    pub fn straggler(&self, text: String) {
        let mut stragglers = lock(&self.stragglers);
        let has_room = stragglers.len() < STRAGGLERS.1 || stragglers.contains_key(&text);
        let text = if has_room { text } else { "further clients would be refused".to_owned() };
        let entry = stragglers.entry(text).or_insert((Instant::now(), 0));
        *entry = (Instant::now(), entry.1 + 1);
    }

    /// Those of the last minutes, for the status.
    pub fn stragglers(&self) -> Vec<String> {
        let show = |(text, (last, count)): (&String, &(Instant, u64))| {
            format!("{text} (calls: {count}, the last {} s ago)", last.elapsed().as_secs())
        };
        lock(&self.stragglers).iter().map(show).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted_in_few_lines() {
        let mut tally = Tally::default();
        let now = Instant::now();
        let period = REFUSALS.0;
        let from = |host: u8| {
            (
                "ada".to_owned(),
                IpAddr::from([127, 0, 0, host]),
                Occurrence::Refused { call: "find", enforced: true },
            )
        };
        assert_eq!((0..1000).filter(|_| tally.add(&from(1), 2, now)).count(), 1);
        assert_eq!((2..10).filter(|host| tally.add(&from(*host), 2, now)).count(), 1);
        assert_eq!(tally.expire(period, now), [AuditEvent::new(AuditAction::EventsLost { count: 7 })]);
        assert_eq!(tally.expire(period, now + period), [event(from(1), 999)]);
        assert_eq!(tally.expire(period, now + 2 * period), []);
        assert!(tally.entries.is_empty());
    }
}
