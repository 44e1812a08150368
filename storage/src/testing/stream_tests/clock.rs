//! Cluster times follow the wall clock, and name their entries.

use super::*;
use crate::{engine::Committed, raft_types::Proposal};

const NOON: u32 = 1_800_000_000;

impl Member {
    fn with_clock() -> Self {
        let mut member = Self::new();
        member.record_feature();
        member
    }

    fn insert_at(&mut self, second: u32, id: i32) {
        self.run_with(insert(self.a, "c", &[doc! {"_id": id}]), |command| {
            command.now_ms = i64::from(second) * 1000
        });
    }
}

fn time(event: &Document) -> Timestamp {
    event.get_timestamp("clusterTime").unwrap()
}

#[test]
fn times_ascend_whatever_the_clock_does_and_survive_a_crash() {
    let mut member = Member::with_clock();
    member.insert(member.a, "c", [0]);
    let seconds = [NOON, NOON, NOON + 5, NOON - 3600].into_iter().chain(NOON + 6..NOON + 50);
    for (id, second) in (1..).zip(seconds) {
        member.insert_at(second, id);
        if id == 20 {
            member.node.engine.databases().checkpoint().unwrap();
        }
    }
    let events = member.events(collection(), from_the_start()).unwrap();
    assert_eq!(
        Vec::from_iter(events[..6].iter().map(|event| time(event).time)),
        [1, NOON, NOON, NOON + 5, NOON + 5, NOON + 6]
    );
    assert!(events.iter().map(time).is_sorted_by(|a, b| a < b));
    assert!(events.iter().map(|event| token(event).to_string()).is_sorted_by(|a, b| a < b));
    let member = member.after_crash();
    for (place, event) in events.iter().enumerate() {
        let behind = Timestamp { increment: time(event).increment + 1, ..time(event) };
        assert_eq!(member.events(collection(), Start::At(time(event))).unwrap(), events[place..]);
        for start in [Start::At(behind), Start::ResumeAfter(token(event))] {
            assert_eq!(member.events(collection(), start).unwrap(), events[place + 1..]);
        }
    }
}

#[test]
fn a_start_that_this_member_has_not_reached_stays_in_its_tokens() {
    let mut member = Member::with_clock();
    member.insert_at(NOON, 1);
    let now = member.node.engine.databases().cluster_time().timestamp();
    let mut stream =
        member.watch(collection(), Start::At(Timestamp { time: NOON + 2, increment: now.increment + 3 }));
    member.insert_at(NOON + 1, 2);
    assert_eq!(summarize(&member.read(&mut stream).unwrap()), "");
    let resumed = Start::ResumeAfter(stream.resume_token().unwrap().try_into().unwrap());
    (3..=5).for_each(|id| member.insert_at(NOON + 2, id));
    assert_eq!(summarize(&member.read(&mut stream).unwrap()), "insert 4, insert 5");
    assert_eq!(summarize(&member.events(collection(), resumed).unwrap()), "insert 4, insert 5");
}

#[test]
fn a_question_in_the_middle_of_a_batch_spoils_no_later_answer() {
    let mut member = Member::with_clock();
    member.insert_at(NOON, 0);
    let first = member.node.engine.databases().published_index() + 1;
    let entries = Vec::from_iter((1..=50).map(|id| {
        let action = Some(insert(member.a, "c", &[doc! {"_id": id}]));
        let now_ms = (i64::from(NOON) + id) * 1000;
        let command = Command {
            format: wire::FORMAT,
            feature: member.node.feature,
            now_ms,
            action,
            ..Command::default()
        };
        member.node.append(EntryPayload::Normal(Proposal::new(&command)))
    }));
    let clock = member.node.engine.databases().clock();
    // As a stream that resumes on a member which catches up.
    let asking = entries.iter().inspect(|entry| {
        if entry.log_id.index == first + 45 {
            clock.time_of(first + 3);
        }
    });
    member
        .node
        .engine
        .applier()
        .apply_all(asking.map(|entry| (Committed::new(entry), ())), |(), _| ())
        .unwrap();
    assert_eq!(clock.time_of(first + 3).timestamp().time, NOON + 4);
}

#[test]
fn a_token_outlives_its_tick() {
    let mut member = Member::with_clock();
    member.insert_at(NOON, 0);
    let first = member.events(collection(), from_the_start()).unwrap().remove(0);
    (1..100).for_each(|id| member.insert_at(NOON + id as u32, id));
    assert_eq!(member.events(collection(), Start::ResumeAfter(token(&first))).unwrap().len(), 99);
    assert_eq!(member.events(collection(), Start::At(time(&first))).unwrap().len(), 100);
}

#[test]
fn an_entry_of_the_admin_database_is_applied_with_its_tick() {
    let mut member = Member::new();
    member.run_with(create_database("new"), |command| command.now_ms = i64::from(NOON) * 1000);
    let member = member.after_crash();
    assert!(member.node.engine.databases().id("new").is_some());
    assert_eq!(member.node.engine.databases().cluster_time().timestamp().time, NOON);
}

#[test]
fn the_clock_waits_until_all_members_have_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    let blank = node.append(EntryPayload::Blank);
    node.engine.applier().apply(&blank).unwrap();
    let since = Feature::ClusterClock.since();
    for (name, feature, second) in [("old", since - 1, 1), ("new", since, NOON)] {
        let action = Some(create_database(name));
        let now_ms = i64::from(NOON) * 1000;
        node.run_command(Command { format: wire::FORMAT, feature, now_ms, action, ..Command::default() });
        assert_eq!(node.engine.databases().cluster_time().timestamp().time, second);
    }
}
