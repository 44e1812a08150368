//! Simulates clients that overlap and lose answers, on a database that is correct except for one bug.

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::super::testing::Script;
use super::mistake::Mistake;
use super::stores::Store;
use crate::history::{Event, Value};

const CLIENTS: u64 = 4;
const OPERATIONS: i64 = 160;
/// The bug happens after this many operations, so that there is data to lose and enough operations follow to observe
/// it.
const GOOD: i64 = 60;
/// A state that is this many effects old is stale: more than can happen during one operation.
const LONG: usize = 24;

/// An operation: function and argument.
type Call = (&'static str, Value);

struct Client {
    process: u64,
    call: Option<Call>,
    answer: Option<Result<Value, &'static str>>,
    /// To be answered from a later state.
    from_the_future: bool,
}

struct Simulation<S> {
    store: S,
    /// The states after each effect.
    past: Vec<S>,
    /// Delayed writes: the length of `past` at which they take effect.
    late: Vec<(usize, Call)>,
    mistake: Option<Mistake>,
    begun: i64,
}

/// The events of a run with the bug, or of one without. `None` if it could not happen.
pub(super) fn simulate<S: Store>(
    store: S,
    mistake: Option<Mistake>,
    rng: &mut ChaCha8Rng,
) -> Option<Vec<Event>> {
    let mut clients: Vec<Client> = (0..CLIENTS)
        .map(|process| Client { process, call: None, answer: None, from_the_future: false })
        .collect();
    let mut script = Script::default();
    let mut next_process = CLIENTS;
    let mut run = Simulation { past: vec![store.clone()], store, late: Vec::new(), mistake, begun: 0 };
    // The event to be answered from a later state, with its call and time.
    let mut future: Option<(usize, Call, usize)> = None;
    while run.begun < OPERATIONS || clients.iter().any(|client| client.call.is_some()) {
        run.do_what_is_late();
        if let Some((event, (function, argument), _)) = future.take_if(|(_, _, due)| run.past.len() >= *due) {
            let answer = run.store.clone().act(function, &argument).ok()?;
            // It counts as a bug only if the result differs.
            if script.history.events[event].value == answer {
                return None;
            }
            script.history.events[event].value = answer;
        }
        let client = &mut clients[rng.random_range(0..CLIENTS as usize)];
        match (client.call.clone(), client.answer.take()) {
            (None, _) if run.begun < OPERATIONS => {
                run.begun += 1;
                let (function, argument) = run.store.ask(run.begun, rng);
                script = script.invoke(client.process, function, argument.clone());
                client.call = Some((function, argument));
            }
            (None, _) => {}
            (Some(call), None) => {
                let is_read = S::is_read(&call);
                if !is_read && (rng.random_ratio(1, 25) || run.loses_an_answer()) {
                    // It takes effect now, later or never.
                    let times = if run.loses_an_answer() { 2 } else { rng.random_range(0..2) };
                    if times == 2 {
                        run.mistake = None;
                    }
                    for time in 0..times {
                        let due = run.past.len() + rng.random_range(0..6) + time * LONG / 2;
                        run.late.push((due, call.clone()));
                    }
                    script = script.info(client.process);
                    (client.process, client.call) = (next_process, None);
                    next_process += 1;
                } else if is_read && run.is_due(Mistake::ReadFromTheFuture) {
                    run.mistake = None;
                    client.answer = Some(run.store.clone().act(call.0, &call.1));
                    client.from_the_future = true;
                } else {
                    client.answer = Some(run.act(&call, rng));
                }
            }
            (Some(call), Some(answer)) => {
                if std::mem::take(&mut client.from_the_future) {
                    future = Some((script.history.events.len(), call, run.past.len() + LONG));
                }
                script = match answer {
                    Ok(answer) => script.ok(client.process, answer),
                    Err(why) => script.fail(client.process, why),
                };
                client.call = None;
            }
        }
    }
    while !run.late.is_empty() {
        run.past.push(run.store.clone());
        run.do_what_is_late();
    }
    if run.mistake.is_some() || future.is_some() {
        return None;
    }
    for (function, argument) in run.store.last_reads() {
        let answer = run.store.clone().act(function, &argument).ok()?;
        script = script.invoke(next_process, function, argument).ok(next_process, answer);
    }
    Some(script.history.events)
}

impl<S: Store> Simulation<S> {
    fn is_due(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake) && self.begun > GOOD
    }

    fn loses_an_answer(&self) -> bool {
        self.is_due(Mistake::UnknownDoneTwice)
    }

    fn do_what_is_late(&mut self) {
        let now = self.past.len();
        let (due, late) = std::mem::take(&mut self.late).into_iter().partition(|(due, _)| *due <= now);
        self.late = late;
        let due: Vec<(usize, Call)> = due;
        for (_, call) in due {
            let _ = self.perform(&call);
        }
    }

    /// Executes an operation correctly.
    fn perform(&mut self, (function, argument): &Call) -> Result<Value, &'static str> {
        let answer = self.store.act(function, argument);
        self.past.push(self.store.clone());
        answer
    }

    /// Executes an operation, with the bug if it is due and the operation allows it.
    fn act(&mut self, call: &Call, rng: &mut ChaCha8Rng) -> Result<Value, &'static str> {
        let mistake = self.mistake.filter(|_| self.begun > GOOD);
        let wrong = mistake.and_then(|mistake| match S::is_read(call) {
            true => self.read_wrongly(mistake, call),
            false => self.write_wrongly(mistake, call, rng),
        });
        match wrong {
            Some(answer) => {
                self.mistake = None;
                answer
            }
            None => self.perform(call),
        }
    }

    fn read_wrongly(&self, mistake: Mistake, call: &Call) -> Option<Result<Value, &'static str>> {
        let (function, argument) = call;
        let right = self.store.clone().act(function, argument).ok()?;
        let long_ago = || {
            let mut past = self.past[self.past.len().checked_sub(LONG)?].clone();
            past.act(function, argument).ok()
        };
        let wrong = match mistake {
            Mistake::StaleRead => long_ago()?,
            Mistake::TornRead => S::torn(&long_ago()?, &right)?,
            Mistake::ReadElsewhere => {
                let answer = self.store.clone().act(function, &S::elsewhere(argument)?).ok()?;
                S::relabelled(&answer, argument)?
            }
            Mistake::EmptyRead => S::default().act(function, argument).ok()?,
            _ => return None,
        };
        (wrong != right).then_some(Ok(wrong))
    }

    fn write_wrongly(
        &mut self,
        mistake: Mistake,
        call: &Call,
        rng: &mut ChaCha8Rng,
    ) -> Option<Result<Value, &'static str>> {
        let (function, argument) = call;
        let mut after = self.store.clone();
        let right = after.act(function, argument);
        if mistake == Mistake::AcknowledgedAgainstData {
            return right.is_err().then(|| Ok(S::acknowledgement(&self.store, argument)));
        }
        // Operations without effect can't have the bug.
        let right = right.ok().filter(|_| after != self.store)?;
        let answer = match mistake {
            Mistake::Lost => return Some(Ok(right)),
            Mistake::RefusedAgainstData => return S::refusal(function).map(Err),
            Mistake::DoneTwice => {
                let _ = after.act(function, argument);
                Ok(right)
            }
            Mistake::DoneAgainLater => {
                self.late.push((self.past.len() + LONG / 2, call.clone()));
                Ok(right)
            }
            Mistake::RefusedAndDone => Err("Refused"),
            Mistake::DoneLate => {
                self.late.push((self.past.len() + LONG / 2, call.clone()));
                return Some(Ok(right));
            }
            Mistake::HalfDone => {
                after = self.store.half(argument)?;
                Ok(right)
            }
            Mistake::DoneElsewhere => {
                after = self.store.clone();
                after.act(function, &S::elsewhere(argument)?).ok()?;
                Ok(right)
            }
            Mistake::Phantom => {
                let (function, argument) = (0..100)
                    .map(|more| after.ask(10 * OPERATIONS + more, rng))
                    .find(|call| !S::is_read(call) && after.clone().act(call.0, &call.1).is_ok())?;
                let _ = after.act(function, &argument);
                Ok(right)
            }
            Mistake::RolledBack => {
                after = self.past[self.past.len().checked_sub(LONG)?].clone();
                Ok(right)
            }
            _ => return None,
        };
        self.store = after;
        self.past.push(self.store.clone());
        Some(answer)
    }
}
