//! Histories of change streams with one bug. Reading a stream moves it, so they don't fit [`super::simulation`].

use coffer_testkit::seeded;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::super::testing::{Script, int, ints};
use super::super::{Checker as _, StreamedChanges, Verdict};
use crate::history::Value;
use crate::workloads::streams::{COVERED, HISTORY_LOST, database_of};

/// A change and its cluster time.
type Events = Vec<(i64, i64)>;

/// 2 and 4 are written in turn; 6 during the transaction of 8, 9 and 10; 12 is refused; the transaction of 14 and 15
/// takes effect without an answer, and 16 doesn't; 18 and 20 are a bulk.
fn writes() -> Script {
    let script = Script::default().done(0, "write", ints(&[2])).done(0, "write", ints(&[4]));
    let script =
        script.invoke(1, "write", ints(&[6])).done(0, "transaction", ints(&[8, 9, 10])).ok(1, ints(&[6]));
    let script = script.invoke(0, "write", ints(&[12])).fail(0, "Refused");
    let script =
        script.invoke(2, "transaction", ints(&[14, 15])).info(2).invoke(3, "write", ints(&[16])).info(3);
    script.done(0, "bulk", ints(&[18, 20]))
}

fn events() -> Events {
    vec![(2, 1), (4, 2), (6, 3), (8, 4), (10, 4), (9, 4), (14, 5), (15, 5), (18, 6), (20, 6)]
}

fn token(place: usize) -> Value {
    Value::Text(format!("{place:04X}"))
}

fn watch(script: Script, stream: usize) -> Script {
    script.invoke(9, "watch", Value::list([int(stream as i64), int(1), Value::keyword("more")]))
}

/// Delivers `first` to the stream over the whole set and the right events to the others, in random batches.
fn history(first: &Events, rng: &mut ChaCha8Rng) -> Script {
    let mut script = writes();
    for (stream, covered) in COVERED.iter().enumerate() {
        let mut events = if stream == 0 { first.clone() } else { events() };
        events.retain(|(change, _)| covered.contains(&database_of(*change)));
        let number = int(stream as i64);
        let mut read = 0;
        while read < events.len() {
            let end = events.len().min(read + rng.random_range(0..4));
            let event = |at: usize| Value::list([int(events[at].0), int(events[at].1), token(2 * at + 2)]);
            let batch = [number.clone(), Value::list((read..end).map(event)), token(2 * end + 1)];
            script = watch(watch(script, stream).fail(9, "Unreachable"), stream).ok(9, Value::list(batch));
            read = end;
        }
        let compared = Value::list([number.clone(), token(0), token(0)]);
        script = script.invoke(9, "compare", Value::list([number])).ok(9, compared);
    }
    script
}

fn is_found(script: &Script, part: &str) {
    let verdict = StreamedChanges.check(&script.history);
    let is_named =
        matches!(&verdict, Verdict::Violated(all) if all.iter().any(|one| one.what.contains(part)));
    assert!(is_named, "{part}: {verdict:?}");
}

#[test]
fn right_streams_hold() {
    history(&events(), &mut seeded()).holds(&StreamedChanges);
}

#[test]
fn wrong_events_are_found() {
    let mut rng = seeded();
    let mut falsify = |part: &str, mistake: fn(&mut Events)| {
        let mut events = events();
        mistake(&mut events);
        is_found(&history(&events, &mut rng), part);
    };
    falsify("4 was made but never arrived", |events| _ = events.remove(1));
    falsify("20 was made but never arrived", |events| _ = events.pop());
    falsify("15 was made but never arrived", |events| _ = events.remove(7));
    falsify("4 arrived twice", |events| events.insert(2, (4, 2)));
    falsify("12 was refused but arrived", |events| events.insert(6, (12, 4)));
    falsify("22 arrived, but nobody had written it", |events| events.push((22, 7)));
    falsify("2 arrived after the later change 4", |events| events.swap(0, 1));
    falsify("[18 20] arrived in another order", |events| events.swap(8, 9));
    falsify("[8 9 10] did not stay together", |events| events.swap(2, 3));
    falsify("has the wrong cluster time", |events| events[1].1 = 1);
}

#[test]
fn wrong_tokens_scopes_and_mirrors_are_found() {
    let good = || history(&events(), &mut seeded());
    let batch = |stream: usize, events: Vec<Value>, end| {
        watch(good(), stream).ok(9, Value::list([int(stream as i64), Value::List(events), token(end)]))
    };
    let event = |change, place| vec![Value::list([change, int(7), token(place)])];
    is_found(&batch(0, event(int(16), 21), 99), "the token of change 16 does not ascend");
    is_found(&batch(0, Vec::new(), 19), "the token of a batch is before an event");
    is_found(&batch(2, event(int(16), 98), 99), "16 is of another database");
    is_found(&batch(0, event(Value::Nil, 98), 99), "is corrupted");
    is_found(&watch(good(), 1).fail(9, HISTORY_LOST), "its history was lost");
    let differs = Value::list([int(1), token(0), token(1)]);
    is_found(&good().invoke(9, "compare", ints(&[1])).ok(9, differs), "the mirror differs");
}

#[test]
fn streams_that_were_not_read_to_their_end_prove_nothing() {
    assert!(matches!(StreamedChanges.check(&writes().history), Verdict::Undecided(_)));
}
