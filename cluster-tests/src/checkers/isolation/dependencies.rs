//! Derives the dependencies between transactions from the order of each list.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::super::Violation;
use super::super::append_lists::List;
use super::super::operation::{Operation, evidence};
use super::super::show::Show;
use super::super::verdict::room;
use super::transaction::Transaction;
use crate::history::Value;

/// Why one transaction precedes another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason<'a> {
    /// The second appended to this key after the first.
    WriteWrite(&'a Value),
    /// The second read an append of the first to this key.
    WriteRead(&'a Value),
    /// The first was acknowledged before the second started.
    RealTime,
    /// The first read this key without an append of the second.
    ReadWrite(&'a Value),
}

/// Transaction `from` precedes `to`; both are indexes of operations.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dependency<'a> {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) reason: Reason<'a>,
}

/// All dependencies through keys; or the reads that show a part of a transaction's appends to a key. The lists must
/// have passed [`List::judge`], so that every element has an append.
pub(super) fn dependencies<'a>(
    operations: &[Operation<'a>],
    transactions: &[Transaction<'a>],
    lists: &BTreeMap<&'a Value, List<'a>>,
) -> Result<Vec<Dependency<'a>>, Vec<Violation>> {
    let committed = committed(operations, lists);
    let mut dependencies = Vec::new();
    let mut violations = Vec::new();
    let mut depend = |from, to, reason| {
        if from != to {
            dependencies.push(Dependency { from, to, reason });
        }
    };
    let mut violate = |key: &Value, what: String, shown: [usize; 2]| {
        if room(&violations) {
            let events = evidence(shown.map(|source| &operations[source]));
            violations.push(Violation::at(format!("key {}: {what}", Show(key)), events));
        }
    };
    let mut orders = BTreeMap::new();
    for (&key, list) in lists {
        let Some((read, elements)) = list.longest() else { continue };
        let order = Order::new(list, elements, &committed);
        let mut seen = HashSet::new();
        for (place, &writer) in order.writers.iter().enumerate() {
            for &next in order.next_writers(place + 1) {
                depend(writer, next, Reason::WriteWrite(key));
            }
            // The first element of a transaction is followed by its others, as far as the list is known.
            let is_first = seen.insert(writer);
            if is_first
                && transactions[writer].appended(key).zip(&elements[place..]).any(|(own, it)| own != it)
            {
                violate(
                    key,
                    "the appends of a transaction are apart or out of order".to_owned(),
                    [writer, read],
                );
            }
        }
        orders.insert(key, order);
    }
    for (reader, transaction) in transactions.iter().enumerate() {
        for &(key, snapshot) in &transaction.reads {
            let order = &orders[key];
            if let Some(last) = snapshot.last() {
                let writer = order.writers[snapshot.len() - 1];
                depend(writer, reader, Reason::WriteRead(key));
                if transactions[writer].appended(key).last() != Some(last) {
                    let what =
                        format!("a read ends with {}, in the middle of a transaction (G1b)", Show(last));
                    violate(key, what, [writer, reader]);
                }
            }
            for &next in order.next_writers(snapshot.len()) {
                depend(reader, next, Reason::ReadWrite(key));
            }
        }
    }
    if violations.is_empty() { Ok(dependencies) } else { Err(violations) }
}

/// For each transaction, whether it has certainly committed: it was acknowledged, or one of its appends was read.
fn committed(operations: &[Operation<'_>], lists: &BTreeMap<&Value, List<'_>>) -> Vec<bool> {
    let mut committed: Vec<bool> = operations.iter().map(Operation::is_ok).collect();
    for list in lists.values() {
        for element in list.longest().into_iter().flat_map(|(_, elements)| elements) {
            committed[list.appends[element]] = true;
        }
    }
    committed
}

/// The transactions that appended to one list.
struct Order {
    /// That of each element of the longest read.
    writers: Vec<usize>,
    /// Committed ones with an element that was never read: they follow the others, in an unknown order.
    unread: Vec<usize>,
}

impl Order {
    fn new(list: &List<'_>, elements: &[Value], committed: &[bool]) -> Self {
        let read: HashSet<&Value> = elements.iter().collect();
        let unread =
            list.appends.iter().filter(|(element, writer)| committed[**writer] && !read.contains(*element));
        let unread: BTreeSet<usize> = unread.map(|(_, writer)| *writer).collect();
        let writers = elements.iter().map(|element| list.appends[element]).collect();
        Self { writers, unread: unread.into_iter().collect() }
    }

    /// Who may have appended next when the list had `length` elements.
    fn next_writers(&self, length: usize) -> &[usize] {
        self.writers.get(length..=length).unwrap_or(&self.unread)
    }
}
