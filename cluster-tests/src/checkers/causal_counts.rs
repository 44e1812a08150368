//! A session that carries its greatest log index from member to member never sees fewer documents than before.

use std::collections::BTreeMap;

use super::operation::{Operation, evidence, strays};
use super::show::Show;
use super::verdict::room;
use super::{Checker, Verdict, Violation};
use crate::history::{History, Value};

/// Checks counts of collections that only grow: `insert` `[key n]` returns `[key n index]`, and `read` `[key member]`,
/// a local count, returns `[key count index]`. Reads that end after a `drop` `[key]` has begun are ignored.
///
/// No count is lower than one at the same or a lower index, on any member, nor lower than the acknowledged inserts up
/// to its index; and none is higher than all inserts that were called before it ended.
#[derive(Clone, Copy, Debug, Default)]
pub struct CausalCounts;

/// The operations on one collection.
#[derive(Default)]
struct Collection<'a> {
    dropped: Option<u64>,
    /// For each insert that may have happened: its call, and the documents sent up to it.
    sent: Vec<(u64, i64)>,
    /// Acknowledged inserts: index, documents.
    inserts: Vec<(i64, i64)>,
    /// Index, count.
    reads: Vec<(i64, i64, &'a Operation<'a>)>,
}

impl Checker for CausalCounts {
    fn name(&self) -> &'static str {
        "causal-counts"
    }

    fn what(&self) -> &'static str {
        "no member shows documents ahead of the log index that it reports, so causal reads never go back"
    }

    fn source(&self) -> &'static str {
        "Terry et al. 1994 (Session guarantees): monotonic reads"
    }

    fn check(&self, history: &History) -> Verdict {
        let operations = Operation::all(history);
        let mut collections: BTreeMap<i64, Collection<'_>> = BTreeMap::new();
        for operation in &operations {
            if sort_in(&mut collections, operation).is_none() {
                let at = operation.invoked();
                let value = Show(operation.argument());
                return Verdict::Undecided(format!("event {at} is not an operation on counts: {value}"));
            }
        }
        let mut violations = strays(&operations);
        let mut looked_at = 0;
        for (key, collection) in &mut collections {
            collection.judge(*key, &mut violations);
            looked_at += collection.reads.len() as u64;
        }
        Verdict::from_violations(violations, looked_at)
    }
}

fn sort_in<'a>(collections: &mut BTreeMap<i64, Collection<'a>>, operation: &'a Operation<'a>) -> Option<()> {
    let numbers = |value: &Value| value.as_list()?.iter().map(Value::as_int).collect::<Option<Vec<_>>>();
    let argument = numbers(operation.argument())?;
    let result = operation.result().map_or(Some(Vec::new()), numbers)?;
    let collection = collections.entry(*argument.first()?).or_default();
    match (operation.function(), &argument[1..], &result[..]) {
        ("drop", [], _) => collection.dropped = collection.dropped.or(Some(operation.invoked())),
        ("insert", [documents], result) => {
            if operation.may_have_happened() {
                collection.sent.push((operation.invoked(), collection.sent_before(u64::MAX) + documents));
            }
            collection.inserts.extend(result.get(2).map(|index| (*index, *documents)));
        }
        ("read", [_], [_, count, index]) => collection.reads.push((*index, *count, operation)),
        ("read", [_], []) => {}
        _ => return None,
    }
    Some(())
}

impl Collection<'_> {
    fn sent_before(&self, event: u64) -> i64 {
        self.sent[..self.sent.partition_point(|(invoked, _)| *invoked < event)]
            .last()
            .map_or(0, |(_, sent)| *sent)
    }

    fn judge(&mut self, key: i64, violations: &mut Vec<Violation>) {
        self.reads.retain(|(.., read)| self.dropped.is_none_or(|dropped| read.returned() < dropped));
        // At one index, the greatest count comes first.
        self.reads.sort_by_key(|(index, count, _)| (*index, -*count));
        self.inserts.sort_unstable();
        let mut inserts = self.inserts.iter().peekable();
        let mut acknowledged = 0;
        let mut before = None;
        for (index, count, read) in self.reads.iter().copied() {
            while let Some((_, documents)) = inserts.next_if(|(written, _)| *written <= index) {
                acknowledged += documents;
            }
            let sent = self.sent_before(read.returned());
            let (why, other) = match before.replace((index, count, read)) {
                Some((earlier, more, other)) if more > count => {
                    (format!("another at {earlier} had {more}"), Some(other))
                }
                _ if count < acknowledged => (format!("{acknowledged} were inserted by then"), None),
                _ if count > sent => (format!("only {sent} had been sent"), None),
                _ => continue,
            };
            if room(violations) {
                let what =
                    format!("collection {key}: a read at index {index} counted {count} documents, but {why}");
                violations.push(Violation::at(what, evidence(other.into_iter().chain([read]))));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Script, ints};
    use super::*;

    fn counted(script: Script, member: i64, count: i64, index: i64) -> Script {
        script.read(9, ints(&[0, member]), ints(&[0, count, index]))
    }

    fn inserted() -> Script {
        Script::default().invoke(0, "insert", ints(&[0, 8])).ok(0, ints(&[0, 8, 12]))
    }

    #[test]
    fn counts_that_follow_their_indexes_hold() {
        let script = counted(counted(counted(inserted(), 1, 8, 12), 2, 4, 11), 3, 0, 9);
        counted(script.done(0, "drop", ints(&[0])), 1, 0, 20).holds(&CausalCounts);
    }

    #[test]
    fn documents_ahead_of_their_index_are_found() {
        let script = counted(counted(inserted(), 1, 8, 11), 2, 4, 11);
        script.violates(&CausalCounts, "counted 4 documents, but another at 11 had 8", &[2, 3, 4, 5]);
    }
}
