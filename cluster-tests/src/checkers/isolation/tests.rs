//! A history for each anomaly, and a long one of a database with snapshot isolation.

use std::collections::BTreeMap;

use coffer_testkit::seeded;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::super::statement::Statement;
use super::super::testing::{Script, int, ints};
use super::IsolationLevel::{Serializable, Snapshot};
use super::*;
use crate::history::Value;

fn append(key: i64, element: i64) -> Value {
    Value::list([Value::keyword("append"), int(key), int(element)])
}

fn read(key: i64, elements: &[i64]) -> Value {
    Value::list([Value::keyword("r"), int(key), ints(elements)])
}

/// The statements without the results of reads.
fn invocation(statements: &[Value]) -> Value {
    let transaction = Value::list(statements.to_vec());
    let parsed = Statement::all(&transaction).unwrap();
    Value::list(parsed.into_iter().zip(statements).map(|(parsed, statement)| match parsed {
        Statement::Read { key, .. } => Value::list([Value::keyword("r"), key.clone(), Value::Nil]),
        Statement::Append { .. } => statement.clone(),
    }))
}

impl Script {
    /// Transactions that all start before the first commits.
    fn overlapping(mut self, transactions: &[&[Value]]) -> Self {
        for (process, statements) in (0..).zip(transactions) {
            self = self.invoke(process, "txn", invocation(statements));
        }
        for (process, statements) in (0..).zip(transactions) {
            self = self.ok(process, Value::list(statements.to_vec()));
        }
        self
    }

    fn committed(self, statements: &[Value]) -> Self {
        self.overlapping(&[statements])
    }

    fn violates_both(&self, part: &str, events: &[u64]) {
        self.violates(&Snapshot, part, events);
        self.violates(&Serializable, part, events);
    }
}

fn overlapping(transactions: &[&[Value]]) -> Script {
    Script::default().overlapping(transactions)
}

#[test]
fn serial_transactions_hold() {
    let script = Script::default()
        .committed(&[read(1, &[]), append(1, 1), append(1, 2), read(1, &[1, 2]), append(2, 3)])
        .invoke(5, "txn", invocation(&[append(1, 4), append(2, 5)]))
        .fail(5, "aborted")
        .invoke(6, "txn", invocation(&[append(1, 6), append(2, 7)]))
        .info(6)
        .invoke(7, "txn", invocation(&[append(1, 8), read(2, &[])]))
        .info(7)
        .committed(&[read(1, &[1, 2]), read(2, &[3])])
        .committed(&[read(1, &[1, 2, 6]), append(2, 9), read(2, &[3, 7, 9])]);
    script.holds(&Snapshot);
    script.holds(&Serializable);
    assert!(Snapshot.note(&script.history).unwrap().ends_with(": 0"));
}

#[test]
fn write_skew_is_counted_with_snapshots_and_is_not_serializable() {
    let script = overlapping(&[&[read(1, &[]), append(2, 1)], &[read(2, &[]), append(1, 2)]]);
    script.holds(&Snapshot);
    assert!(Snapshot.note(&script.history).unwrap().ends_with(": 1"));
    let what = "write skew (G2-item): T0 missed T1's append to key 1, T1 missed T0's append to key 2";
    script.violates(&Serializable, what, &[0, 1, 2, 3]);
}

/// Fekete, O'Neil & O'Neil 2004: the writers alone are serializable.
#[test]
fn a_read_only_transaction_can_complete_write_skew() {
    let script =
        overlapping(&[&[read(1, &[]), append(2, 1)], &[append(1, 2)], &[read(1, &[2]), read(2, &[])]]);
    script.holds(&Snapshot);
    script.violates(&Serializable, "write skew", &[0, 1, 2, 3, 4, 5]);
}

#[test]
fn an_aborted_read_is_found() {
    let aborted =
        Script::default().invoke(5, "txn", invocation(&[append(1, 1), append(2, 2)])).fail(5, "aborted");
    aborted.committed(&[read(2, &[2])]).violates_both("2 was refused but appended", &[0, 1, 2, 3]);
}

#[test]
fn an_intermediate_read_is_found() {
    overlapping(&[&[append(1, 1), append(1, 2)], &[read(1, &[1])]]).violates_both("G1b", &[0, 1, 2, 3]);
}

#[test]
fn duplicates_and_incompatible_orders_are_found() {
    let twice = Script::default().committed(&[append(1, 1)]).committed(&[read(1, &[1, 1])]);
    twice.violates_both("1 is in the list twice", &[2, 3]);
    let forked = overlapping(&[&[append(1, 1)], &[append(1, 2)], &[read(1, &[1, 2])], &[read(1, &[2])]]);
    forked.violates_both("two reads differ", &[2, 3, 6, 7]);
}

#[test]
fn appends_of_one_transaction_stay_together() {
    let script = overlapping(&[&[append(1, 1), append(1, 2)], &[append(1, 3)], &[read(1, &[1, 3, 2])]]);
    script.violates_both("apart or out of order", &[0, 2, 3, 5]);
}

#[test]
fn a_transaction_that_contradicts_itself_is_found() {
    overlapping(&[&[append(1, 1), read(1, &[])]]).violates_both("appends of its own", &[0, 1]);
    overlapping(&[&[read(1, &[1]), append(1, 1)]]).violates_both("before it appended", &[0, 1]);
    overlapping(&[&[read(1, &[]), read(1, &[1])], &[append(1, 1)]])
        .violates_both("different snapshots", &[0, 2]);
    let asked = Script::default().invoke(0, "txn", invocation(&[read(1, &[]), read(2, &[])]));
    asked.ok(0, Value::list([read(1, &[]), read(3, &[])])).violates_both("results are not those", &[0, 1]);
}

#[test]
fn half_a_transaction_is_found_even_if_its_outcome_is_unknown() {
    let both = [append(1, 1), append(2, 2)];
    let half = |script: Script| script.committed(&[read(1, &[1])]).committed(&[read(2, &[])]);
    half(Script::default().committed(&both)).violates_both("2 was acknowledged but is lost", &[0, 1, 4, 5]);
    let unknown = half(Script::default().invoke(5, "txn", invocation(&both)).info(5));
    let what =
        "T0's append to key 1 was read by T2, T2 ended before T4 started, T4 missed T0's append to key 2";
    unknown.violates_both(what, &[0, 1, 2, 3, 4, 5]);
}

#[test]
fn a_write_cycle_is_found() {
    let script = overlapping(&[&[append(1, 1), append(2, 2)], &[append(1, 3), append(2, 4)]]);
    script.committed(&[read(1, &[1, 3]), read(2, &[4, 2])]).violates_both("G0", &[0, 1, 2, 3]);
}

#[test]
fn circular_information_flow_is_found() {
    let script = overlapping(&[&[append(1, 1), read(2, &[2])], &[append(2, 2), read(1, &[1])]]);
    script.violates_both("G1c", &[0, 1, 2, 3]);
}

#[test]
fn read_skew_and_a_lost_update_are_found() {
    let skew = overlapping(&[&[append(1, 1), append(2, 2)], &[read(1, &[]), read(2, &[2])]]);
    skew.violates_both("G-single", &[0, 1, 2, 3]);
    let lost = overlapping(&[&[read(1, &[]), append(1, 1)], &[read(1, &[]), append(1, 2)]]);
    lost.committed(&[read(1, &[1, 2])]).violates_both("G-single", &[0, 1, 2, 3]);
}

#[test]
fn a_long_fork_is_found() {
    let one = [read(1, &[1]), read(2, &[])];
    let other = [read(1, &[]), read(2, &[2])];
    let script = overlapping(&[&[append(1, 1)], &[append(2, 2)], &one, &other]);
    script.violates_both("long fork", &[0, 1, 2, 3, 4, 5, 6, 7]);
}

/// A history of a database with snapshot isolation, in which the first committer wins.
fn snapshot_history(transactions: i64, rng: &mut ChaCha8Rng) -> Script {
    let mut script = Script::default();
    let mut lists = BTreeMap::<i64, Vec<i64>>::new();
    let mut open = BTreeMap::new();
    let mut elements = 0..;
    for number in 0..transactions {
        let process = rng.random_range(0..4);
        if let Some((statements, written)) = open.remove(&process) {
            // For each key: its length in the snapshot, and its new list.
            let written: BTreeMap<i64, (usize, Vec<i64>)> = written;
            if written.iter().all(|(key, (length, _))| lists[key].len() == *length) {
                lists.extend(written.into_iter().map(|(key, (_, list))| (key, list)));
                script = script.ok(process, Value::List(statements));
            } else {
                script = script.fail(process, "aborted");
            }
        }
        let mut statements = Vec::new();
        let mut written = BTreeMap::new();
        for element in elements.by_ref().take(3) {
            let key = number / 10 + rng.random_range(0..6);
            let list = lists.entry(key).or_default();
            if rng.random() {
                written.entry(key).or_insert_with(|| (list.len(), list.clone())).1.push(element);
                statements.push(append(key, element));
            } else {
                statements.push(read(key, written.get(&key).map_or(list, |(_, own)| own)));
            }
        }
        script = script.invoke(process, "txn", invocation(&statements));
        open.insert(process, (statements, written));
    }
    script
}

#[test]
fn a_long_history_with_snapshots_has_write_skew_and_nothing_else() {
    let script = snapshot_history(20_000, &mut seeded());
    script.holds(&Snapshot);
    let Verdict::Violated(violations) = Serializable.check(&script.history) else { panic!("no write skew") };
    assert!(violations.iter().all(|violation| violation.what.starts_with("write skew")), "{violations:?}");
}

#[test]
fn a_cycle_around_a_long_history_is_reported_briefly() {
    let unknown = Script::default().invoke(5, "txn", invocation(&[append(-1, 1), append(-2, 2)])).info(5);
    let mut script = unknown.committed(&[read(-1, &[1])]);
    for key in 0..20_000 {
        script = script.committed(&[append(key, 1)]);
    }
    script.committed(&[read(-2, &[])]).violates_both("G-single", &[0, 1, 2, 3, 40_004, 40_005]);
}
