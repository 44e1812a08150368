//! Copies the audit logs of a cluster's members into the activity, and has them verified.

use std::collections::HashMap;

use coffer_client::keys::VerifyAuditResponse;
use coffer_client::monitoring::ReadAuditRequest;
use coffer_client::status::MemberState;

use super::Place;
use crate::activity::{Entry, audit_line};
use crate::app::App;
use crate::fleet::{Link, MemberView};
use crate::model::{Author, DAY, Event, Fact, Moment, Source, Topic, listed};
use crate::problem::Result;

const VERIFICATION_PERIOD: u64 = 7 * DAY.unsigned_abs();

/// Reads the logs of one cluster.
pub struct AuditReader<'a> {
    app: &'a App,
    place: Place,
    link: &'a Link,
    marks: HashMap<(u64, Mark), u64>,
}

/// The last line that was read of each log, and the time of the last verification. Their names are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Mark {
    Keys,
    Access,
    Verified,
}

impl<'a> AuditReader<'a> {
    pub fn new(app: &'a App, place: Place, link: &'a Link) -> Self {
        Self { app, place, link, marks: HashMap::new() }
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
        for (log, lines) in [(Mark::Keys, usage.key_audit_lines), (Mark::Access, usage.access_audit_lines)] {
            let after = self.mark(member.id, log).await?;
            if lines == after || lines == 0 {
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
        }
        let now = Moment::now().0.cast_unsigned();
        if member.is(MemberState::Serving)
            && self.mark(member.id, Mark::Verified).await? + VERIFICATION_PERIOD < now
        {
            let log = self.link.client()?.key_admin().verify_audit(&member.endpoint).await?;
            self.record(
                member.id,
                Mark::Verified,
                now,
                [verification(&Author::console(), self.place, source, &log)],
            );
        }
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

pub fn verification(author: &Author, place: Place, source: Source, log: &VerifyAuditResponse) -> Event {
    let text = match log.valid {
        true => format!(
            "Verified the audit logs: the chain of {} key events is intact, as is that of access",
            log.lines
        ),
        false => format!("Found the audit logs invalid: {}", listed(log.problems.iter().take(5))),
    };
    Event::new(author, Some(place.project), "AUDIT_LOGS_VERIFIED", text)
        .about(Topic::AuditLogs)
        .on(source, Some(Fact::Passed(log.valid)))
}
