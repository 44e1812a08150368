//! Copies the audit logs of a cluster's members into the activity, and has them verified.

use std::collections::HashMap;

use coffer_client::keys::VerifyAuditResponse;
use coffer_client::monitoring::ReadAuditRequest;
use coffer_client::status::MemberState;
use coffer_proto::check::Outcome;

use super::Place;
use crate::activity::{Entry, audit_line};
use crate::app::App;
use crate::fleet::{Link, MemberView};
use crate::model::{Author, DAY, Event, Fact, Moment, Source, Topic, listed};
use crate::problem::Result;
use crate::sync::lock;

const VERIFICATION_PERIOD: u64 = 7 * DAY.unsigned_abs();

/// How long a verification is postponed that found no head to compare with.
const HEAD_SECONDS: i64 = 5;

/// Reads the logs of one cluster.
pub struct AuditReader<'a> {
    app: &'a App,
    place: Place,
    link: &'a Link,
    marks: HashMap<(u64, Mark), u64>,
    postponed: HashMap<u64, Moment>,
}

/// The last line that was read of each log, and the time of the last verification. Their names are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Mark {
    Keys,
    Access,
    Verified,
    /// Kept apart, so that a member is verified as soon as it has a key.
    VerifiedWithoutKey,
}

impl<'a> AuditReader<'a> {
    pub fn new(app: &'a App, place: Place, link: &'a Link) -> Self {
        Self { app, place, link, marks: HashMap::new(), postponed: HashMap::new() }
    }

    /// Calls only members whose status shows news. Returns whether all have answered.
    pub async fn step(&mut self) -> bool {
        let mut have_answered = true;
        for member in &self.link.view().members {
            if let Err(problem) = self.read(member).await {
                tracing::debug!(cluster = %self.place.cluster, member.id, %problem, "can't read an audit log");
                have_answered = false;
            }
        }
        have_answered
    }

    async fn read(&mut self, member: &MemberView) -> Result<()> {
        let Some(usage) =
            member.current().and_then(|status| status.usage).filter(|_| !self.app.activity.is_failing())
        else {
            return Ok(());
        };
        let Some(source) = self.place.source(self.app, member.id) else { return Ok(()) };
        let mut is_complete = true;
        for (log, lines) in [(Mark::Keys, usage.key_audit_lines), (Mark::Access, usage.access_audit_lines)] {
            let after = self.mark(member.id, log).await?;
            if lines == after || lines == 0 {
                // A log that isn't open has no lines.
                is_complete &= lines == after;
                continue;
            }
            let request = ReadAuditRequest { access: log == Mark::Access, after };
            let answer =
                self.link.client()?.admin().monitoring().read_audit(&member.endpoint, request).await?;
            if answer.through < after {
                let text = format!(
                    "Found an audit log shortened or replaced: it had {after} lines, and has {}",
                    answer.through
                );
                let event =
                    Event::new(&Author::console(), Some(self.place.project), "AUDIT_LOG_SHORTENED", text);
                self.record(
                    member.id,
                    log,
                    0,
                    [event.about(Topic::AuditLogs).on(source.clone(), Some(Fact::Passed(false)))],
                );
            } else {
                let project = self.place.project;
                let events = answer.lines.iter().filter_map(|line| {
                    audit_line::to_event(line, project, source.clone(), member.encryption())
                });
                self.record(member.id, log, answer.through, events.collect::<Vec<_>>());
            }
            is_complete &= self.mark(member.id, log).await? >= lines;
        }
        if is_complete {
            lock(&self.link.recorded).lines.insert(member.id, member.heard);
        }
        self.verify_weekly(member, source).await
    }

    async fn verify_weekly(&mut self, member: &MemberView, source: Source) -> Result<()> {
        let now = Moment::now();
        let mark = if member.encryption().is_some() { Mark::Verified } else { Mark::VerifiedWithoutKey };
        let is_due = member.is(MemberState::Serving)
            && self.postponed.get(&member.id).is_none_or(|until| *until <= now)
            && self.mark(member.id, mark).await? + VERIFICATION_PERIOD < now.0.cast_unsigned();
        if !is_due || self.link.view().leader().is_none() {
            return Ok(());
        }
        let log = self.link.client()?.key_admin().verify_audit(&member.endpoint).await?;
        // The leader records the head of a new member within moments.
        if log.check(now.millis()).outcome() == Outcome::Unknown && mark == Mark::Verified {
            self.postponed.insert(member.id, now.plus(HEAD_SECONDS));
            return Ok(());
        }
        let event = verification(&Author::console(), self.place, source, &log, now);
        self.record(member.id, mark, now.0.cast_unsigned(), [event]);
        Ok(())
    }

    async fn mark(&mut self, member: u64, mark: Mark) -> Result<u64> {
        if let Some(known) = self.marks.get(&(member, mark)) {
            return Ok(*known);
        }
        let name = self.name(member, mark);
        let stored = self.app.activity.with(move |journal| journal.mark(&name)).await?;
        Ok(*self.marks.entry((member, mark)).or_insert(stored))
    }

    fn record(&mut self, member: u64, mark: Mark, value: u64, events: impl IntoIterator<Item = Event>) {
        let entries = events.into_iter().map(|event| Entry::New(self.place.organization, event));
        if self.app.activity.add(entries.chain([Entry::Mark(self.name(member, mark), value)])) {
            self.marks.insert((member, mark), value);
        }
    }

    fn name(&self, member: u64, mark: Mark) -> String {
        format!("{mark:?} of member {member} of {}", self.place.cluster)
    }
}

/// The event of a verification. It has the time at which that was `asked` for: later lines may not be covered.
pub fn verification(
    author: &Author,
    place: Place,
    source: Source,
    log: &VerifyAuditResponse,
    asked: Moment,
) -> Event {
    let (text, fact) = match log.check(asked.millis()).outcome() {
        Outcome::Good => (
            format!("Verified the audit logs: the chain of {} key events is intact, as is that of access", log.lines),
            Some(Fact::Passed(true)),
        ),
        Outcome::Unknown => (
            "Could not verify the audit logs: their chains are intact, but there is no head to show that they are whole. \
             The member doesn't serve, or has never had a key"
                .to_owned(),
            None,
        ),
        Outcome::Bad => (
            format!("Found the audit logs invalid: {}", listed(log.problems.iter().take(5))),
            Some(Fact::Passed(false)),
        ),
    };
    let mut event = Event::new(author, Some(place.project), "AUDIT_LOGS_VERIFIED", text);
    event.created = asked;
    event.about(Topic::AuditLogs).on(source, fact)
}
