//! A deletion removes what was ordered, and breaks no other backup wherever it is interrupted.

use coffer_archive::Target;
use coffer_testkit::seeds;
use rand::RngExt;

use crate::set::Set;

#[test]
fn backups_go_in_any_order_with_interruptions() {
    seeds::each(6, |seed| {
        let mut set = Set::new(seed);
        let mut left = Vec::new();
        for round in 0..5 {
            // Few writes, so that increments take whole databases over.
            set.write(if round == 0 { 30 } else { 1 }, 20);
            set.ship().unwrap();
            left.push(set.back_up(0).unwrap().id);
        }
        let place = set.chain.place().clone();
        while !left.is_empty() {
            let id = left.remove(set.rng.random_range(0..left.len()));
            let deletion = set.catalog().unwrap().chains[0].deletion_of(id).unwrap();
            for calls in (1..).map(|round| round * 3) {
                set.memory.state().calls_left = calls;
                let is_done = deletion.run(&place).is_ok();
                set.memory.heal();
                for (_, backup) in set.catalog().unwrap().backups() {
                    set.assert_restores(Target::Backup(backup.id), backup.log_index);
                }
                if is_done {
                    break;
                }
            }
            let listed: Vec<_> = set.catalog().unwrap().backups().map(|(_, backup)| backup.id).collect();
            assert_eq!(listed, left);
            let mut packs = set.names("/packs/").into_iter();
            let writer = |name: String| name.rsplit('/').nth(1).unwrap().parse::<u64>().unwrap();
            assert!(packs.all(|name| Some(&writer(name)) <= left.last()), "packs after the last backup");
        }
        assert_eq!(set.names("/"), [""; 0]);
    });
}

#[test]
fn no_packs_go_while_a_backup_that_may_share_them_is_unlisted() {
    let set = Set::with_backups(seeds::seed());
    let mut chain = set.catalog().unwrap().chains.remove(0);
    chain.backups.pop();
    let refusal = chain.deletion_of(chain.backups[0].id).unwrap_err().to_string();
    assert!(refusal.contains("may share data"), "{refusal}");
}
