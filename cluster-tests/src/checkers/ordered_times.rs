//! The times in the log ascend, so a stream from a time has every later write.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::operation::{Operation, evidence};
use super::verdict::room;
use super::{Checker, Verdict, Violation};
use crate::clocks::ClockEpoch;
use crate::history::{History, Value};

/// Writes are `[change time epoch]`. A `watch` `[time first last]` returns `[epoch [[change document wall date] …]]`.
///
/// Times are only as exact as the leaders' clocks. So a watch is checked for the writes since whose invocation all clocks
/// have been right.
#[derive(Clone, Copy, Debug, Default)]
pub struct OrderedTimes;

struct Write<'a> {
    operation: &'a Operation<'a>,
    time: i64,
    epoch: i64,
}

/// An event of a stream.
struct Delivered {
    change: i64,
    wall: i64,
    /// The `_id`, and the value of `$currentDate`.
    date: Option<(i64, i64)>,
}

impl Checker for OrderedTimes {
    fn name(&self) -> &'static str {
        "ordered-times"
    }

    fn what(&self) -> &'static str {
        "while clocks are right, a stream from a time has every write invoked since, and neither `wallTime` nor a \
         document's `$currentDate` goes back"
    }

    fn source(&self) -> &'static str {
        "docs/change-streams.md: no silent gap"
    }

    fn check(&self, history: &History) -> Verdict {
        let operations = Operation::all(history);
        let mut writes = BTreeMap::new();
        let mut violations = Vec::new();
        let mut looked_at = 0;
        for operation in operations.iter().filter(|operation| operation.function() != "watch") {
            let Some([change, time, epoch]) = operation.argument().as_ints() else {
                return operation.malformed();
            };
            writes.insert(change, Write { operation, time, epoch });
        }
        for watch in operations.iter().filter(|operation| operation.function() == "watch") {
            let Some(result) = watch.result() else { continue };
            let (Some([start, first, last]), Some((epoch, mut events))) =
                (watch.argument().as_ints(), parse(result))
            else {
                return watch.malformed();
            };
            if !ClockEpoch::is_right(epoch) || first > last {
                continue;
            }
            events.retain(|event| writes.get(&event.change).is_some_and(|write| write.epoch == epoch));
            looked_at += events.len() as u64;
            let delivered: HashSet<i64> = events.iter().map(|event| event.change).collect();
            let skipped = writes.range(first..=last).find(|(change, write)| {
                let is_due = write.epoch == epoch && write.time >= start && write.operation.is_ok();
                // It is before the last one in the log, where the stream was left.
                let precedes = writes
                    .get(&last)
                    .is_some_and(|last| write.operation.returned() < last.operation.invoked());
                is_due && precedes && !delivered.contains(change)
            });
            let skipped = skipped.map(|(change, write)| {
                let what = format!(
                    "a stream skipped change {change}, invoked {} ms after its start",
                    write.time - start
                );
                Violation::at(what, evidence([write.operation, watch]))
            });
            let reversed = [wall_reversal(&events), date_reversal(&events)].into_iter().flatten();
            for violation in
                skipped.into_iter().chain(reversed.map(|what| Violation::at(what, watch.events())))
            {
                // Several streams show the same reversal.
                if room(&violations)
                    && violations.iter().all(|known: &Violation| known.what != violation.what)
                {
                    violations.push(violation);
                }
            }
        }
        Verdict::from_violations(violations, looked_at)
    }
}

fn parse(result: &Value) -> Option<(i64, Vec<Delivered>)> {
    let [Value::Int(epoch), Value::List(events)] = result.as_list()? else { return None };
    let event = |event: &Value| {
        let [Value::Int(change), document, Value::Int(wall), date] = event.as_list()? else { return None };
        Some(Delivered { change: *change, wall: *wall, date: document.as_int().zip(date.as_int()) })
    };
    Some((*epoch, events.iter().map(event).collect::<Option<_>>()?))
}

fn wall_reversal(events: &[Delivered]) -> Option<String> {
    let (before, after) =
        events.iter().zip(events.iter().skip(1)).find(|(before, after)| after.wall < before.wall)?;
    Some(format!(
        "wallTime goes back by {} ms from change {} to {}",
        before.wall - after.wall,
        before.change,
        after.change
    ))
}

fn date_reversal(events: &[Delivered]) -> Option<String> {
    let mut dates = HashMap::new();
    events.iter().find_map(|event| {
        let (document, date) = event.date?;
        let before = dates.insert(document, date).filter(|before| *before > date)?;
        Some(format!(
            "$currentDate of document {document} goes back by {} ms with change {}",
            before - date,
            event.change
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Script, int, ints, pair};
    use super::*;

    /// Changes 1 to 3 are invoked in `epoch` at 990, 1000 and 1010. A stream from 1000 ends in the epoch `end`.
    fn watched(epoch: i64, end: i64, events: &[[i64; 4]]) -> Script {
        let write =
            |script: Script, change| script.done(0, "write", ints(&[change, 980 + 10 * change, epoch]));
        let events = Value::list(events.iter().map(|event| ints(event)));
        (1..=3)
            .fold(Script::default(), write)
            .invoke(0, "watch", ints(&[1000, 1, 3]))
            .ok(0, pair(int(end), events))
    }

    #[test]
    fn ascending_times_hold_with_or_without_an_earlier_write() {
        watched(0, 0, &[[2, 7, 1001, 1001], [3, 8, 1001, 1000]]).holds(&OrderedTimes);
        watched(2, 2, &[[1, 7, 1000, 1000], [2, 7, 1001, 1000], [3, 7, 1011, 1011]]).holds(&OrderedTimes);
    }

    #[test]
    fn a_skipped_write_is_found() {
        let script = watched(0, 0, &[[3, 7, 1011, 1011]]);
        script.violates(&OrderedTimes, "skipped change 2, invoked 0 ms after", &[2, 3, 6, 7]);
    }

    #[test]
    fn times_that_go_back_are_found() {
        let wall = watched(0, 0, &[[2, 7, 1015, 1001], [3, 8, 1011, 1011]]);
        wall.violates(&OrderedTimes, "wallTime goes back by 4 ms from change 2 to 3", &[6, 7]);
        let date = watched(0, 0, &[[2, 7, 1015, 1015], [3, 7, 1016, 1011]]);
        date.violates(&OrderedTimes, "$currentDate of document 7 goes back by 4 ms", &[6, 7]);
    }

    #[test]
    fn nothing_is_concluded_across_a_wrong_clock() {
        for (epoch, end) in [(0, 1), (1, 1), (1, 2), (0, 2)] {
            let script = watched(epoch, end, &[[1, 7, 5000, 5000], [3, 7, 1011, 1011]]);
            assert_eq!(OrderedTimes.check(&script.history), Verdict::Holds { looked_at: 0 });
        }
    }
}
