//! The times of entries and of `$currentDate`, which don't depend on when a call began.

use bson::{DateTime, doc};
use coffer_proto::internal::v1::{Command, command::Action};
use openraft::EntryPayload;

use super::Leader;
use crate::{
    raft_types::{Proposal, wire},
    sequencer::Grouping,
    testing::{
        commands::{create_database, insert, update},
        node::proposed,
    },
};

/// When a call began that has waited for long.
const BEGAN_MS: i64 = 1000;

#[test]
fn entries_get_the_time_at_which_the_log_takes_them_and_never_an_earlier_one() {
    let mut leader = Leader::new();
    let proposal = |now_ms| {
        Proposal::new(&Command {
            format: wire::FORMAT,
            now_ms,
            action: Some(create_database("d")),
            ..Command::default()
        })
    };
    let time_of = |leader: &mut Leader| {
        let EntryPayload::Normal(stored) = leader.append(proposal(BEGAN_MS).dated_by_log()).payload else {
            panic!("it is blank")
        };
        let command = stored.decode().unwrap();
        assert!(command.action == Some(create_database("d")));
        command.now_ms
    };
    let before = DateTime::now().timestamp_millis();
    assert!((before..before + 30_000).contains(&time_of(&mut leader)));
    // From an earlier leader, whose clock was ahead.
    leader.commit(proposal(before + 50_000));
    assert_eq!(time_of(&mut leader), before + 50_000);
}

#[test]
fn current_date_is_that_of_the_evaluation_and_now_that_of_the_call() {
    let mut leader = Leader::new();
    leader.node.run(insert(leader.db, "c", &[doc! {"_id": 1}]));
    let filter = doc! {"$expr": {"$eq": ["$$NOW", DateTime::from_millis(BEGAN_MS)]}};
    let touch = Action::Update(update(leader.db, "c", filter, doc! {"$currentDate": {"at": true}}));
    let mut request = leader.request([touch], Grouping::Alone);
    let before = DateTime::now();
    request.commands[0].now_ms = BEGAN_MS;
    let (proposal, _) = proposed(leader.node.sequence(&mut leader.sequencer, &request));
    leader.commit(proposal);
    assert!(*leader.documents()[0].get_datetime("at").unwrap() >= before);
}
