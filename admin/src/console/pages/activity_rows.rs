//! The rows of the activity. A revocation is dozens of events from all members and the console, and one row.

use std::collections::BTreeSet;

use crate::activity::audit_line::DENIAL_REPORTED;
use crate::model::{Event, Fact, Topic, listed};

/// Members notice a revocation within a minute of each other.
const MAX_GAP_SECONDS: i64 = 120;

pub struct Row {
    /// The newest first; never empty.
    pub events: Vec<Event>,
}

/// Of events that are the newest first.
pub fn rows(events: Vec<Event>) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for event in events {
        match rows.iter_mut().rev().find(|row| row.takes(&event)) {
            Some(row) => row.events.push(event),
            None => rows.push(Row { events: vec![event] }),
        }
    }
    rows
}

impl Row {
    pub fn oldest(&self) -> &Event {
        &self.events[self.events.len() - 1]
    }

    pub fn summary(&self) -> String {
        let steps = [
            (Fact::Denied, "Denied the key"),
            (Fact::Stopped, "Stopped"),
            (Fact::Granted, "Had access again"),
        ];
        let sentence = |(fact, words): (Fact, &str)| {
            let events = self.events.iter().filter(|event| event.fact.as_ref() == Some(&fact));
            let members: BTreeSet<_> =
                events.filter_map(|event| Some(event.source.as_ref()?.member)).collect();
            let noun = if members.len() == 1 { "member" } else { "members" };
            (!members.is_empty()).then(|| format!("{words}: {noun} {}.", listed(members)))
        };
        let sentences: Vec<_> = steps.into_iter().filter_map(sentence).collect();
        if sentences.is_empty() {
            "Keys have changed their state in KMS.".to_owned()
        } else {
            sentences.join(" ")
        }
    }

    pub fn cluster_name(&self) -> &str {
        self.events.iter().find_map(|event| event.source.as_ref()).map_or("", |source| &source.cluster_name)
    }

    fn takes(&self, older: &Event) -> bool {
        let cluster = |event: &Event| event.source.as_ref().map(|source| source.cluster);
        let own = self.events.iter().find_map(cluster);
        // Access that came back before a member's denial ends an earlier revocation.
        let is_earlier = older.fact == Some(Fact::Granted)
            && self
                .events
                .iter()
                .any(|event| event.fact == Some(Fact::Denied) && event.source == older.source);
        [older, self.oldest()].into_iter().all(is_part_of_revocation)
            && older.project == self.oldest().project
            && own.zip(cluster(older)).is_none_or(|(own, other)| own == other)
            && older.created.plus(MAX_GAP_SECONDS) >= self.oldest().created
            && !is_earlier
    }
}

/// A peer's report has another topic, because it is no denial of the member that records it.
fn is_part_of_revocation(event: &Event) -> bool {
    event.topic() == Topic::Revocations || event.kind.eq_ignore_ascii_case(DENIAL_REPORTED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Author, Id, Moment, Source};

    fn event((second, cluster, member, fact): (i64, u8, u64, Option<Fact>)) -> Event {
        let topic = if fact.is_some() { Topic::Revocations } else { Topic::Other };
        let mut event = Event::new(&Author::console(), None, "TEST", String::new()).about(topic);
        event.created = Moment(second);
        event.on(Source { cluster_name: String::new(), cluster: Id([cluster; 12]), member }, fact)
    }

    #[test]
    fn each_revocation_of_each_cluster_is_one_row() {
        let events = [
            (1000, 1, 1, Some(Fact::Granted)),
            (60, 1, 2, Some(Fact::Stopped)),
            (59, 1, 2, None),
            (58, 2, 1, Some(Fact::Denied)),
            (50, 1, 2, Some(Fact::Denied)),
            (45, 1, 1, Some(Fact::Denied)),
            (30, 1, 1, Some(Fact::Granted)),
            (20, 1, 1, Some(Fact::Denied)),
        ];
        let rows = rows(events.map(event).into());
        assert_eq!(Vec::from_iter(rows.iter().map(|row| row.events.len())), [1, 3, 1, 1, 2]);
        assert_eq!(rows[1].summary(), "Denied the key: members 1, 2. Stopped: member 2.");
    }

    #[test]
    fn the_reports_of_peers_are_in_the_row_of_their_revocation() {
        let mut report = event((51, 1, 2, None));
        report.kind = "DENIAL_REPORTED".into();
        let rows =
            rows(vec![event((60, 1, 1, Some(Fact::Stopped))), report, event((50, 1, 1, Some(Fact::Denied)))]);
        assert_eq!(
            Vec::from_iter(rows.iter().map(Row::summary)),
            ["Denied the key: member 1. Stopped: member 1."]
        );
    }
}
