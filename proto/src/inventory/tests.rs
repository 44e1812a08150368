use super::*;

const HOME: &str = "arn:aws:kms:eu-central-1:111122223333:key/mrk-0";
const REPLICA: &str = "arn:aws:kms:eu-west-1:111122223333:key/mrk-0";
const NEXT: &str = "arn:aws:kms:eu-central-1:111122223333:key/1";

fn under(arn: &str, log_index: u64) -> KeyInventory {
    let mut list = KeyInventory { log_index, updated_ms: log_index as i64 * 1000, ..KeyInventory::default() };
    list.uses_mut(arn).push(KeyUse::members(vec![1, 2]));
    list.keys.iter_mut().for_each(|key| key.current = true);
    list
}

fn see(list: &mut KeyInventory, arn: &str, state: &str, state_ms: i64) {
    let replica = list.key_mut(arn).replica_mut(arn);
    (replica.state, replica.state_ms, replica.can_open) = (state.to_owned(), state_ms, state == "Enabled");
}

#[test]
fn a_replica_opens_data_while_the_home_key_is_disabled() {
    let mut list = under(HOME, 1);
    assert!(summary(&list).ends_with("There may be more replicas."));
    list.keys[0].set_replicas(&[HOME.to_owned(), REPLICA.to_owned()], 1000);
    list.keys[0].replica_mut(HOME).configured = true;
    list.uses_mut(REPLICA).push(KeyUse::backups("s3://old", true, 1, 0));
    see(&mut list, HOME, "Disabled", 2000);
    assert_eq!(
        lines(&list)[1..],
        [
            format!("{HOME} (current)"),
            "  opens the data of members 1, 2".to_owned(),
            "  opens 1 chain of backups in the former store s3://old".to_owned(),
            "  in eu-central-1: Disabled at 1970-01-01T00:00:02Z".to_owned(),
            "  in eu-west-1 (not a configured Region): state unknown".to_owned(),
            format!("1 of 2 keys and replicas could not be checked, and may open data: {REPLICA}."),
        ]
    );
    see(&mut list, REPLICA, "Enabled", 3000);
    assert_eq!(summary(&list), format!("1 of 2 keys and replicas can still open data: {REPLICA}."));
    see(&mut list, REPLICA, "Disabled", 4000);
    assert_eq!(summary(&list), "None of these keys and replicas could open data at 1970-01-01T00:00:01Z.");
}

#[test]
fn no_all_clear_rests_on_what_was_not_seen() {
    let mut list = under(HOME, 1);
    see(&mut list, HOME, "Disabled", 2000);
    let is_clear = |list: &KeyInventory| {
        assert_eq!(summary(list).contains("None"), list.closed().is_good());
        list.closed().is_good()
    };
    assert!(!is_clear(&list), "the replicas were never listed");
    list.keys[0].set_replicas(&[HOME.to_owned()], 2000);
    assert!(is_clear(&list));

    let mut failed = list.clone();
    let mut wider = list.clone();
    let mut plain = list.clone();
    failed.keys[0].replica_mut(HOME).error_code = "AccessDeniedException".to_owned();
    wider.keys[0].replica_mut(REPLICA);
    plain.unencrypted.push(KeyUse::backups("/store", false, 1, 0));
    assert!(!is_clear(&plain));
    list.keys[0].set_replicas(&[HOME.to_owned()], 3000);
    for other in [&failed, &wider] {
        for lists in [[&list, other], [other, &list]] {
            assert!(!is_clear(&merge(lists).unwrap()), "{other:?}");
        }
    }
}

#[test]
fn the_newest_state_of_each_replica_wins_whichever_member_saw_it() {
    let mut ahead = under(HOME, 9);
    let mut behind = under(REPLICA, 8);
    see(&mut ahead, HOME, "Enabled", 1);
    see(&mut ahead, REPLICA, "Disabled", 4);
    see(&mut behind, HOME, "Disabled", 3);
    see(&mut behind, REPLICA, "Enabled", 2);
    let merged = merge([&ahead, &behind]).unwrap();
    assert_eq!((merged.log_index, merged.keys.len()), (9, 1));
    assert!(merged.keys[0].replicas.iter().all(|replica| replica.state == "Disabled"));
    assert_eq!(merge([&merged, &behind, &ahead]), Some(merged));
    assert_eq!(merge([]), None);
}

#[test]
fn a_replaced_key_and_data_without_one_are_remembered_for_their_copies() {
    let mut list = under("", 1);
    for (arn, log_index) in [(HOME, 2), (NEXT, 3), (NEXT, 4)] {
        list = merge([&list, &under(arn, log_index)]).unwrap();
    }
    assert_eq!(list.unencrypted, [KeyUse::copies(2000)]);
    assert_eq!((list.keys[1].cmk_arn.as_str(), &list.keys[1].opens[..]), (HOME, &[KeyUse::copies(3000)][..]));
    assert!(list.keys[1].is_former() && !list.keys[0].is_former());
    let back = merge([&list, &under(HOME, 5)]).unwrap();
    assert_eq!(back.keys[0].opens, [KeyUse::members(vec![1, 2])]);
}

#[test]
fn only_the_latest_former_keys_are_kept() {
    let lists = (1..100).map(|round| under(&format!("{NEXT}{round}"), round));
    let last = lists.reduce(|older, newer| merge([&older, &newer]).unwrap()).unwrap();
    assert_eq!(last.keys.len(), 1 + MAX_FORMER_KEYS);
    assert_eq!(last.keys[1].cmk_arn, format!("{NEXT}98"));
}
