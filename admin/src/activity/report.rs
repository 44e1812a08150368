//! What an auditor asks about a project and a period.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use coffer_proto::check::Check;

use super::journal::{Result, own_list};
use super::{DatabaseNames, Filter, Journal, key_states};
use crate::model::{Event, Fact, Held, Id, Moment, Source, Topic};

/// Of one topic: a printed report with more is of no use.
const MAX_EVENTS: usize = 5000;

/// All lists have the oldest first.
#[derive(Default)]
pub struct Report {
    pub keys: Vec<Tenure>,
    /// The states of keys other than enabled.
    pub key_states: Vec<Tenure>,
    pub roles: Vec<Tenure>,
    pub rotations: Vec<Event>,
    pub revocations: Vec<Revocation>,
    /// When members locked a tenant because its key was revoked, and when they got the key back.
    pub tenant_revocations: Vec<Event>,
    pub backup_tests: Vec<Event>,
    pub access: Vec<Event>,
    /// The last verification of each member, and all that went wrong with audit logs in the period.
    pub audit_logs: Vec<Event>,
    /// When the console began to record holdings.
    pub since: Option<Moment>,
    /// Whether a list lacks its oldest events.
    pub is_cut: bool,
}

/// A time in which a holder had a role or a key.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tenure {
    pub holder: String,
    pub from: Moment,
    pub held: String,
    pub until: Option<Moment>,
    /// That of a database user or an operator.
    pub cluster: Option<Id>,
}

/// On one member.
#[derive(Debug, PartialEq)]
pub struct Revocation {
    pub source: Source,
    pub denied: Moment,
    pub stopped: Option<Moment>,
    pub granted: Option<Moment>,
}

impl Report {
    /// With `organization`, it has the roles in that too. Blocks.
    pub fn read(
        journal: &Journal,
        project: Id,
        organization: Option<Id>,
        period: &RangeInclusive<Moment>,
    ) -> Result<Self> {
        let mut is_cut = false;
        let ever = Moment(0)..=Moment(i64::MAX);
        let mut all = |owner, topic, times: &RangeInclusive<Moment>| -> Result<Vec<Event>> {
            let limit = if topic == Topic::Holdings { usize::MAX } else { MAX_EVENTS };
            let found = journal.find(owner, &Filter::new(Some(topic), times.clone(), limit))?;
            is_cut |= found.next.is_some()
                && found.events.last().is_some_and(|oldest| oldest.created >= *period.start());
            Ok(found.events.into_iter().rev().collect())
        };
        let overlaps = |from: Moment, until: Option<Moment>| {
            from <= *period.end() && until.is_none_or(|until| until >= *period.start())
        };
        let holdings = all(project, Topic::Holdings, &ever)?;
        let mut keys = tenures(&holdings, Held::Keys);
        let mut roles = tenures(&holdings, Held::Roles);
        if let Some(organization) = organization {
            roles.extend(tenures(&all(own_list(organization), Topic::Holdings, &ever)?, Held::Roles));
        }
        let recorded = holdings.iter().filter_map(|event| match event.fact {
            Some(Fact::Holdings { of, .. }) => Some(of),
            _ => None,
        });
        for held in recorded.collect::<BTreeSet<_>>() {
            match held {
                Held::Users(_) => roles.extend(tenures(&holdings, held)),
                Held::TenantKeys(_) => keys.extend(tenures(&holdings, held)),
                Held::Roles | Held::Keys | Held::KeyStates => {}
            }
        }
        let mut key_states = tenures(&holdings, Held::KeyStates);
        key_states.retain(|one| one.held != key_states::ENABLED);
        for list in [&mut keys, &mut key_states, &mut roles] {
            list.retain(|one| overlaps(one.from, one.until));
            list.sort();
        }
        let mut revocations = revocations(all(project, Topic::Revocations, &ever)?);
        revocations.retain(|one| overlaps(one.denied, one.granted));
        let mut tenant_revocations = all(project, Topic::Revocations, period)?;
        tenant_revocations.retain(|event| event.kind == "TENANT_CHANGED");
        // A later verification covers the lines of the period too.
        let mut audit_logs = all(project, Topic::AuditLogs, &(*period.start()..=*ever.end()))?;
        let last: BTreeMap<_, _> = audit_logs
            .iter()
            .filter(|event| event.fact.is_some())
            .map(|event| (event.source.clone(), event.id))
            .collect();
        audit_logs.retain(|event| {
            last.get(&event.source) == Some(&event.id)
                || (event.fact != Some(Fact::Passed(true)) && period.contains(&event.created))
        });
        Ok(Self {
            rotations: all(project, Topic::Rotations, period)?,
            backup_tests: all(project, Topic::BackupTests, period)?,
            access: all(project, Topic::Access, period)?,
            since: holdings.first().map(|first| first.created),
            keys,
            key_states,
            roles,
            revocations,
            tenant_revocations,
            audit_logs,
            is_cut,
        })
    }

    /// Whether the audit logs were verified through `until`, for these `members`. Former members that the report
    /// quotes count too, through their last event.
    pub fn chains(&self, members: impl Iterator<Item = Source>, until: Moment) -> BTreeMap<Source, Check> {
        let mut needed = BTreeMap::<Source, Moment>::new();
        for event in
            self.rotations.iter().chain(&self.backup_tests).chain(&self.access).chain(&self.audit_logs)
        {
            if let Some(source) = &event.source {
                let last = needed.entry(source.clone()).or_default();
                *last = event.created.min(until).max(*last);
            }
        }
        needed.extend(members.map(|member| (member, until)));
        let check = |source: &Source| {
            let own = self.audit_logs.iter().filter(|event| event.source.as_ref() == Some(source));
            Check::all(own.filter_map(|event| match event.fact {
                Some(Fact::Passed(passed)) => Some(Check::of(passed, event.created.millis())),
                _ => None,
            }))
        };
        needed.iter().map(|(source, last)| (source.clone(), check(source).since(last.millis()))).collect()
    }

    pub fn name_databases(&mut self, names: &DatabaseNames) {
        self.rotations.iter_mut().chain(&mut self.access).for_each(|event| names.fill_event(event));
        for Tenure { holder, held, cluster, .. } in &mut self.roles {
            if let Some(cluster) = *cluster {
                names.fill(cluster, holder);
                names.fill(cluster, held);
            }
        }
    }
}

fn tenures(events: &[Event], wanted: Held) -> Vec<Tenure> {
    let mut open = BTreeMap::<&String, BTreeMap<&String, Moment>>::new();
    let mut all = Vec::new();
    let tenure = |holder: &String, (held, from): (&String, Moment), until| Tenure {
        holder: holder.clone(),
        held: held.clone(),
        from,
        until,
        cluster: if let Held::Users(cluster) = wanted { Some(cluster) } else { None },
    };
    for event in events {
        let Some(Fact::Holdings { of, changes, is_complete }) = &event.fact else { continue };
        let others: Vec<_> = if *is_complete { open.keys().copied().collect() } else { Vec::new() };
        for holder in changes.keys().chain(others).filter(|_| *of == wanted) {
            let had = open.entry(holder).or_default();
            let has = changes.get(holder).map_or(&[][..], Vec::as_slice);
            all.extend(
                had.extract_if(.., |held, _| !has.contains(held))
                    .map(|ended| tenure(holder, ended, Some(event.created))),
            );
            has.iter().for_each(|held| _ = had.entry(held).or_insert(event.created));
        }
    }
    all.extend(
        open.into_iter()
            .flat_map(|(holder, has)| has.into_iter().map(move |held| tenure(holder, held, None))),
    );
    all
}

/// The console and the member both report each step; the earlier one counts.
fn revocations(mut events: Vec<Event>) -> Vec<Revocation> {
    events.sort_by(|one, other| (one.created, &one.fact).cmp(&(other.created, &other.fact)));
    let mut all = Vec::<Revocation>::new();
    for Event { created, source, fact, .. } in events {
        let Some((source, fact)) = source.zip(fact) else { continue };
        let first = all
            .iter()
            .find(|one| one.granted.is_none() && one.source.cluster == source.cluster)
            .map(|one| one.denied);
        match (all.iter_mut().rfind(|one| one.granted.is_none() && one.source == source), fact) {
            (None, Fact::Denied) => {
                all.push(Revocation { source, denied: created, stopped: None, granted: None })
            }
            (None, Fact::Stopped) => all.push(Revocation {
                source,
                denied: first.unwrap_or(created),
                stopped: Some(created),
                granted: None,
            }),
            (Some(open), Fact::Stopped) => open.stopped = open.stopped.or(Some(created)),
            (Some(open), Fact::Granted) => open.granted = Some(created),
            _ => {}
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::activity::Entry;
    use crate::model::{Author, DAY, examples};
    use crate::records::RecordsKey;

    #[test]
    fn a_revocation_has_one_row_for_each_member_whoever_reports_it() {
        let cluster = examples::cluster();
        let steps = [
            (10, 1, Fact::Denied),
            (11, 1, Fact::Denied),
            (30, 1, Fact::Stopped),
            (31, 1, Fact::Stopped),
            (32, 2, Fact::Stopped),
            (90, 1, Fact::Granted),
            (91, 1, Fact::Granted),
            (99, 1, Fact::Denied),
        ];
        let events = steps.map(|(time, member, fact)| {
            let mut event = Event::new(&Author::console(), None, "", String::new())
                .on(Source::new(&cluster, member), Some(fact));
            event.created = Moment(time);
            event
        });
        let rows = revocations(events.into()).into_iter().map(|one| {
            (one.source.member, one.denied.0, one.stopped.map(|at| at.0), one.granted.map(|at| at.0))
        });
        assert_eq!(
            Vec::from_iter(rows),
            [(1, 10, Some(30), Some(90)), (2, 10, Some(32), None), (1, 99, None, None)]
        );
    }

    #[test]
    fn a_verification_covers_only_what_came_before_it() {
        let cluster = examples::cluster();
        let event = |time, member, fact| {
            let mut event = Event::new(&Author::console(), None, "", String::new());
            event.created = Moment(time);
            event.on(Source::new(&cluster, member), fact)
        };
        let passed = |member| event(10, member, Some(Fact::Passed(true)));
        // Members 3 and 4 were removed.
        let report = Report {
            audit_logs: vec![passed(1), passed(3), passed(4)],
            rotations: vec![event(9, 3, None), event(11, 4, None)],
            ..Report::default()
        };
        let good = |until| {
            let chains = report.chains([1, 2].map(|id| Source::new(&cluster, id)).into_iter(), Moment(until));
            Vec::from_iter(chains.values().map(|check| check.is_good()))
        };
        assert_eq!([good(10), good(20)], [[true, false, true, true], [false, false, true, false]]);
    }

    #[test]
    fn a_role_is_reported_for_the_periods_in_which_it_was_held() {
        let folder = tempfile::tempdir().unwrap();
        let project = Id::generate();
        let now = Moment::now();
        let journal = Journal::new(folder.path(), RecordsKey::new(&[0; 32]));
        for holders in [&["ada", "bob"][..], &["ada"], &["ada"]] {
            let current = holders.iter().map(|name| (name.to_string(), vec!["Owner".to_owned()])).collect();
            journal
                .write(&[Entry::Holdings {
                    organization: Id([1; 12]),
                    project: Some(project),
                    of: Held::Roles,
                    current,
                }])
                .unwrap();
        }
        let holders = |days: i64| {
            let report =
                Report::read(&journal, project, None, &(now.plus(days * DAY)..=now.plus(days * DAY + 600)))
                    .unwrap();
            report.roles.into_iter().map(|one| one.holder).collect::<Vec<_>>().join(" ")
        };
        assert_eq!([-1, 0, 1].map(holders), ["", "ada bob", "ada"]);
    }
}
