//! Cuts power at every sync of a fixed run, before and after it takes effect.
//!
//! The run creates, writes and drops databases, rotates keys and rewrites everything, purges the logs, and sends a
//! copy to a member that was away. A first run counts the syncs, and then there is one run for each sync.

use bson::doc;
use coffer_proto::internal::v1::{Command, command::Action};
use coffer_testkit::simulation::{Failure, Stats};

use super::{
    commands::{create_database, drop_database, insert, old_proposal, update, with_retry},
    content::COLLECTION,
    replica_set::ReplicaSet,
    stop::Step,
    workload::plain,
};

/// Who leads in the run.
const LEADER: u64 = 1;
/// The member that is down for a while, and gets the copy.
const LAGGING: u64 = 2;

/// The members that lose power, in the order of the numbers for [`every_sync`].
const VICTIMS: [u64; 2] = [LEADER, LAGGING];

/// The range of numbers for [`every_sync`]: two for each sync of each of two members.
///
/// # Errors
/// The run fails although there is no power loss.
pub fn syncs() -> Result<u64, String> {
    Ok(counted()?.iter().map(|count| 2 * count).sum())
}

fn counted() -> Result<[u64; 2], String> {
    let mut set = ReplicaSet::new(0)?;
    let before = VICTIMS.map(|id| set.members[&id].disk.sync_count());
    let run = run(&mut set);
    set.went(run)?;
    let counts = VICTIMS.map(|id| set.members[&id].disk.sync_count());
    set.converge()?;
    Ok([counts[0] - before[0], counts[1] - before[1]])
}

/// Runs with a power loss at sync number `number`. The numbers cover the leader's syncs first, then those of the
/// lagging member, each before and after it takes effect. Beyond the last one, power fails at the end of the run.
///
/// # Errors
/// A guarantee was violated.
pub fn every_sync(number: u64) -> Result<Stats, Failure> {
    let failed = |what, trace| Failure { seed: number, what, trace };
    let mut set = ReplicaSet::new(number).map_err(|what| failed(what, Vec::new()))?;
    lose_power(&mut set, number)
        .and_then(|()| set.converge())
        .map_err(|what| failed(what, std::mem::take(&mut set.trace).into_steps()))?;
    Ok(set.stats)
}

fn lose_power(set: &mut ReplicaSet, number: u64) -> Result<(), String> {
    static COUNTED: std::sync::OnceLock<Result<[u64; 2], String>> = std::sync::OnceLock::new();
    let [of_leader, _] = COUNTED.get_or_init(counted).clone()?;
    let (victim, sync) = match (number / 2).checked_sub(of_leader) {
        None => (LEADER, number / 2),
        Some(sync) => (LAGGING, sync),
    };
    let disk = set.members[&victim].disk.clone();
    disk.cut_power_at_sync(disk.sync_count() + sync, number % 2 == 1);
    let ended = run(set);
    set.went(ended)?;
    let lost = disk.is_off();
    set.stats.count(if lost { "powers lost at a sync" } else { "powers lost at the end" });
    set.member(victim).crash(false, number);
    set.leader = None;
    Ok(())
}

/// Runs every operation once, until the power is cut.
fn run(set: &mut ReplicaSet) -> Step {
    let mut sequence = 0;
    let mut writes = |database, ids: std::ops::Range<i32>| -> Vec<Command> {
        let filler = "f".repeat(900);
        let actions = ids.flat_map(|id| {
            let document = doc! {"_id": id, "n": 0, "counted": [], "filler": &filler};
            let count = doc! {"$inc": {"n": 1}, "$push": {"counted": id}};
            [
                insert(database, COLLECTION, &[document]),
                Action::Update(update(database, COLLECTION, doc! {"_id": id}, count)),
            ]
        });
        actions
            .map(|action| {
                sequence += 1;
                with_retry(action, 1, sequence, 0, 0)
            })
            .collect()
    };
    set.elect(LEADER)?;
    let all = [LAGGING, 3];
    write(set, &all, &[plain(create_database("kept")), plain(create_database("gone"))])?;
    let kept = 1;
    let gone = 2;
    write(set, &all, &writes(kept, 0..3))?;
    write(set, &all, &writes(gone, 0..2))?;
    for id in VICTIMS {
        set.member(id).checkpoint()?;
    }
    write(set, &all, &[plain(drop_database("gone", gone))])?;
    for id in VICTIMS {
        set.member(id).rotate_database_key(kept, 1)?;
        set.member(id).rewrite_databases()?;
        set.member(id).rewrite_log(true)?;
    }
    write(set, &all, &writes(kept, 3..5))?;
    // One member is away, and the entries that it needs are purged.
    write(set, &[3], &writes(kept, 5..8))?;
    write(set, &[3], &[plain(create_database("later"))])?;
    set.member(LEADER).checkpoint()?;
    set.member(LEADER).purge(0)?;
    set.send_to(LAGGING)?;
    write(set, &all, &writes(kept, 8..10))?;
    for id in VICTIMS {
        set.member(id).rewrite_log(false)?;
        set.member(id).checkpoint()?;
    }
    Ok(())
}

fn write(set: &mut ReplicaSet, to: &[u64], commands: &[Command]) -> Step {
    // Each has its own append, and so its own sync.
    for command in commands {
        let Some(term) = set.leader.as_ref().map(|leader| leader.term) else { return Ok(()) };
        set.propose(LEADER, term, vec![old_proposal(command)])?;
        for id in to {
            set.send_to(*id)?;
        }
        set.commit()?;
        for id in std::iter::once(&LEADER).chain(to) {
            set.apply(*id)?;
        }
    }
    Ok(())
}
