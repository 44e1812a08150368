//! A change stream delivers every change once and in order, however often it is resumed.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::operation::{Operation, evidence};
use super::show::Show;
use super::verdict::MAX_VIOLATIONS;
use super::{Checker, Verdict, Violation};
use crate::history::{History, Value};
use crate::workloads::streams::{COVERED, HISTORY_LOST, database_of};

/// Checks the workload `streams`, in time and memory proportional to its history.
///
/// The batches of one stream never overlap, so their order in the history is the order of delivery.
#[derive(Clone, Copy, Debug, Default)]
pub struct StreamedChanges;

/// The writes of a history.
#[derive(Default)]
struct Writes<'a> {
    all: Vec<(Operation<'a>, Vec<i64>)>,
    by_change: HashMap<i64, usize>,
}

impl<'a> Writes<'a> {
    fn of(&self, change: i64) -> &Operation<'a> {
        &self.all[self.by_change[&change]].0
    }
}

/// An event of a stream.
struct Arrival<'a> {
    change: i64,
    time: i64,
    batch: Operation<'a>,
}

/// One stream, as far as the history has been read.
#[derive(Default)]
struct Stream<'a> {
    number: usize,
    arrivals: Vec<Arrival<'a>>,
    /// The place of each change in `arrivals`.
    places: HashMap<i64, usize>,
    /// The token of the last event, and the greatest of all events and batches.
    event_token: &'a str,
    greatest_token: &'a str,
    comparison: Option<Operation<'a>>,
    violations: Vec<Violation>,
}

impl<'a> Stream<'a> {
    fn report(&mut self, what: &str, operations: &[&Operation<'a>]) {
        if self.violations.len() < MAX_VIOLATIONS {
            let what = format!("stream {}: {what}", self.number);
            self.violations.push(Violation::at(what, evidence(operations.iter().copied())));
        }
    }

    /// `None` if it is malformed.
    fn receive(&mut self, batch: Operation<'a>, writes: &Writes<'a>) -> Option<()> {
        if batch.refused_as(HISTORY_LOST) {
            self.report("its history was lost within the retention", &[&batch]);
        }
        let Some(result) = batch.result() else { return Some(()) };
        let [_, Value::List(events), Value::Text(end)] = result.as_list()? else { return None };
        for event in events {
            match event.as_list()? {
                [Value::Int(change), Value::Int(time), Value::Text(token)] => {
                    self.arrive(Arrival { change: *change, time: *time, batch }, token, writes);
                }
                _ => self.report(&format!("the event {} is corrupted", Show(event)), &[&batch]),
            }
        }
        if end.as_str() < self.event_token {
            self.report("the token of a batch is before an event that has arrived", &[&batch]);
        }
        self.greatest_token = self.greatest_token.max(end);
        Some(())
    }

    fn arrive(&mut self, arrival: Arrival<'a>, token: &'a str, writes: &Writes<'a>) {
        let Arrival { change, batch, .. } = arrival;
        if let Some(place) = self.places.get(&change) {
            let first = self.arrivals[*place].batch;
            return self.report(&format!("change {change} arrived twice"), &[&first, &batch]);
        }
        if !writes.by_change.contains_key(&change) || writes.of(change).invoked() > batch.returned() {
            return self.report(&format!("change {change} arrived, but nobody had written it"), &[&batch]);
        }
        let write = writes.of(change);
        if !write.may_have_happened() {
            self.report(&format!("change {change} was refused but arrived"), &[write, &batch]);
        } else if !self.covers(change) {
            self.report(&format!("change {change} is of another database"), &[write, &batch]);
        } else if token <= self.greatest_token {
            self.report(&format!("the token of change {change} does not ascend"), &[&batch]);
        }
        (self.event_token, self.greatest_token) = (token, self.greatest_token.max(token));
        self.places.insert(change, self.arrivals.len());
        self.arrivals.push(arrival);
    }

    fn covers(&self, change: i64) -> bool {
        COVERED[self.number].contains(&database_of(change))
    }

    /// Everything that was acknowledged before the comparison has arrived, and so has the rest of each transaction.
    fn check_complete(&mut self, writes: &Writes<'a>, times: &HashMap<i64, i64>) {
        let Some(comparison) = self.comparison else { return };
        for (write, changes) in &writes.all {
            let has_arrived = |change: &i64| times.contains_key(change);
            let is_due = (write.is_ok() && write.returned() < comparison.invoked())
                || (write.function() == "transaction" && changes.iter().any(has_arrived));
            for change in changes {
                if is_due && self.covers(*change) && !self.places.contains_key(change) {
                    self.report(
                        &format!("change {change} was made but never arrived"),
                        &[write, &comparison],
                    );
                }
            }
        }
    }

    /// Events are in the order of real time, and their cluster times never fall and are the same in all streams.
    fn check_order(&mut self, writes: &Writes<'a>, times: &HashMap<i64, i64>) {
        let mut newest = None::<i64>;
        let mut last_time = i64::MIN;
        for place in 0..self.arrivals.len() {
            let Arrival { change, time, batch } = self.arrivals[place];
            let write = writes.of(change);
            if let Some(newer) = newest.filter(|newer| write.returned() < writes.of(*newer).invoked()) {
                let what = format!("change {change} arrived after the later change {newer}");
                self.report(&what, &[write, writes.of(newer), &batch]);
            } else if time < last_time || time != times[&change] {
                self.report(&format!("change {change} has the wrong cluster time"), &[write, &batch]);
            }
            if newest.is_none_or(|newest| writes.of(newest).invoked() < write.invoked()) {
                newest = Some(change);
            }
            last_time = time;
        }
    }

    /// A write's changes to one database are in its order. Those of a transaction are adjacent, with one cluster time.
    fn check_writes(&mut self, writes: &Writes<'a>, times: &HashMap<i64, i64>) {
        for (write, changes) in &writes.all {
            let places_in = |databases: &[i64]| -> Vec<usize> {
                let own = changes.iter().filter(|change| databases.contains(&database_of(**change)));
                own.filter_map(|change| self.places.get(change).copied()).collect()
            };
            let is_ordered = COVERED[0].iter().all(|database| places_in(&[*database]).is_sorted());
            let places: BTreeSet<usize> = places_in(COVERED[0]).into_iter().collect();
            let (Some(first), Some(last)) = (places.first(), places.last()) else { continue };
            let own_times: BTreeSet<_> = changes.iter().filter_map(|change| times.get(change)).collect();
            let is_together = last - first + 1 == places.len() && own_times.len() == 1;
            let shown = Show(write.argument());
            let batch = self.arrivals[*last].batch;
            if !is_ordered {
                self.report(&format!("the changes {shown} arrived in another order"), &[write, &batch]);
            } else if write.function() == "transaction" && !is_together {
                self.report(&format!("the transaction {shown} did not stay together"), &[write, &batch]);
            }
        }
    }

    fn check_mirror(&mut self) {
        let Some(comparison) = self.comparison else { return };
        if !matches!(comparison.result().and_then(Value::as_list), Some([_, mirror, source]) if mirror == source)
        {
            self.report("the mirror differs from its source", &[&comparison]);
        }
    }
}

/// The writes and the streams of a history; `None` if it is malformed.
fn read(history: &History) -> Option<(Writes<'_>, Vec<Stream<'_>>)> {
    let operations = Operation::all(history).into_iter();
    let (reads, changes): (Vec<_>, Vec<_>) =
        operations.partition(|operation| ["watch", "compare"].contains(&operation.function()));
    let mut writes = Writes::default();
    for write in changes {
        let changes: Vec<i64> =
            write.argument().as_list()?.iter().map(Value::as_int).collect::<Option<_>>()?;
        for change in &changes {
            if writes.by_change.insert(*change, writes.all.len()).is_some() {
                return None;
            }
        }
        writes.all.push((write, changes));
    }
    let mut streams: Vec<_> =
        (0..COVERED.len()).map(|number| Stream { number, ..Stream::default() }).collect();
    for read in reads {
        let stream = streams.get_mut(usize::try_from(read.argument().as_list()?.first()?.as_int()?).ok()?)?;
        if read.function() == "watch" {
            stream.receive(read, &writes)?;
        } else if read.is_ok() {
            stream.comparison = Some(read);
        }
    }
    Some((writes, streams))
}

impl Checker for StreamedChanges {
    fn name(&self) -> &'static str {
        "streamed-changes"
    }

    fn what(&self) -> &'static str {
        "resumed streams deliver every change once, in order and with ascending tokens, and nothing else; \
         transactions stay together; mirrors equal their sources"
    }

    fn source(&self) -> &'static str {
        "MongoDB's manual, Change Streams; the drivers' specification of change streams, on resuming"
    }

    fn check(&self, history: &History) -> Verdict {
        let Some((writes, mut streams)) = read(history) else {
            return Verdict::Undecided("the history is not one of changes and streams".to_owned());
        };
        let arrivals = streams.iter().flat_map(|stream| &stream.arrivals);
        let times: HashMap<i64, i64> = arrivals.map(|arrival| (arrival.change, arrival.time)).collect();
        for stream in &mut streams {
            stream.check_complete(&writes, &times);
            stream.check_order(&writes, &times);
            stream.check_writes(&writes, &times);
            stream.check_mirror();
        }
        let violations = streams.iter().flat_map(|stream| &stream.violations);
        let violations: Vec<_> = violations.take(MAX_VIOLATIONS).cloned().collect();
        if violations.is_empty() && streams.iter().any(|stream| stream.comparison.is_none()) {
            return Verdict::Undecided("a stream was not read to its end".to_owned());
        }
        Verdict::from_violations(violations, streams.iter().map(|stream| stream.arrivals.len() as u64).sum())
    }

    fn note(&self, history: &History) -> Option<String> {
        let mut resumed: BTreeMap<&str, u64> = BTreeMap::new();
        for batch in Operation::all(history).iter().filter(|batch| batch.is_ok()) {
            if let Some([_, _, Value::Keyword(how)]) = batch.argument().as_list() {
                *resumed.entry(how).or_default() += 1;
            }
        }
        let events = resumed.get("event-token")?;
        let batches = resumed.get("batch-token")?;
        Some(format!("resumed {events} times after an event, and {batches} times after a batch"))
    }
}
