//! The simulated documents of each workload, and the effects of its operations: implements the table in
//! [`crate::workloads`].

use std::collections::BTreeMap;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::super::testing::{int, pair};
use crate::history::Value;
use crate::workloads::scan::DOCUMENTS;
use crate::workloads::transfers::{ACCOUNTS, INITIAL};

/// Number of keys, for workloads with keys.
const KEYS: i64 = 3;

/// The documents of one workload.
pub(super) trait Store: Clone + Default + PartialEq {
    /// A client's `number`th operation.
    fn ask(&self, number: i64, rng: &mut ChaCha8Rng) -> (&'static str, Value);

    /// Executes it: returns the answer, or the reason for a rejection.
    fn act(&mut self, function: &str, argument: &Value) -> Result<Value, &'static str>;

    /// Whether it changes nothing.
    fn is_read((function, _): &(&'static str, Value)) -> bool {
        *function == "read"
    }

    /// The reads of all keys.
    fn last_reads(&self) -> Vec<(&'static str, Value)> {
        (0..KEYS).map(|key| ("read", pair(int(key), Value::Nil))).collect()
    }

    /// The reason with which the data can reject a function, if any.
    fn refusal(_function: &str) -> Option<&'static str> {
        None
    }

    /// The content of a write's acknowledgement.
    fn acknowledgement(&self, argument: &Value) -> Value {
        argument.clone()
    }

    /// The state after a part of a write; `None` if it has no parts.
    fn half(&self, _argument: &Value) -> Option<Self> {
        None
    }

    /// Combines two answers.
    fn torn(_old: &Value, _new: &Value) -> Option<Value> {
        None
    }

    /// The same operation on another key.
    fn elsewhere(argument: &Value) -> Option<Value> {
        let mut items = argument.as_list()?.to_vec();
        items[0] = int((items[0].as_int()? + 1) % KEYS);
        Some(Value::List(items))
    }

    /// Changes an answer to the key of `argument`.
    fn relabelled(answer: &Value, argument: &Value) -> Option<Value> {
        let mut items = answer.as_list()?.to_vec();
        items[0] = argument.as_list()?[0].clone();
        Some(Value::List(items))
    }
}

/// `[k v]` in parts.
fn parts(argument: &Value) -> (i64, &Value) {
    let [key, value] = argument.as_list().unwrap() else { panic!("{argument:?}") };
    (key.as_int().unwrap(), value)
}

fn list(numbers: &[i64]) -> Value {
    Value::list(numbers.iter().copied().map(int))
}

/// A list that lacks one of the newer elements in the middle.
fn with_a_hole(old: &Value, new: &Value) -> Option<Value> {
    let old = old.as_list()?;
    let mut new = new.as_list()?.to_vec();
    (new.len() > old.len() + 1).then(|| new.remove(old.len()))?;
    Some(Value::List(new))
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Registers(BTreeMap<i64, i64>);

impl Store for Registers {
    fn ask(&self, number: i64, rng: &mut ChaCha8Rng) -> (&'static str, Value) {
        let key = rng.random_range(0..KEYS);
        match (rng.random_range(0..4), self.0.get(&key)) {
            (0 | 1, _) => ("read", pair(int(key), Value::Nil)),
            (2, Some(old)) => ("cas", pair(int(key), list(&[*old, number]))),
            _ => ("write", pair(int(key), int(number))),
        }
    }

    fn act(&mut self, function: &str, argument: &Value) -> Result<Value, &'static str> {
        let (key, value) = parts(argument);
        match (function, value) {
            ("read", _) => {
                return Ok(pair(int(key), self.0.get(&key).copied().map_or(Value::Nil, int)));
            }
            ("cas", Value::List(values)) => {
                if self.0.get(&key).copied() != values[0].as_int() {
                    return Err("mismatch");
                }
                self.0.insert(key, values[1].as_int().unwrap());
            }
            _ => drop(self.0.insert(key, value.as_int().unwrap())),
        }
        Ok(argument.clone())
    }

    fn refusal(function: &str) -> Option<&'static str> {
        (function == "cas").then_some("mismatch")
    }
}

/// Lists, with transactions of at most `STATEMENTS` statements.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Lists<const STATEMENTS: usize>(BTreeMap<i64, Vec<i64>>);

fn statement(operation: &str, key: i64, value: Value) -> Value {
    Value::list([Value::keyword(operation), int(key), value])
}

/// Operation, key and value of each statement of a transaction.
fn statements(transaction: &Value) -> impl Iterator<Item = (&str, i64, &Value)> {
    transaction.as_list().unwrap().iter().map(|statement| {
        let Some([Value::Keyword(operation), key, value]) = statement.as_list() else {
            panic!("{statement:?}")
        };
        (operation.as_str(), key.as_int().unwrap(), value)
    })
}

impl<const STATEMENTS: usize> Store for Lists<STATEMENTS> {
    fn ask(&self, number: i64, rng: &mut ChaCha8Rng) -> (&'static str, Value) {
        let statements = (0..rng.random_range(1..=STATEMENTS)).map(|at| {
            let key = rng.random_range(0..KEYS);
            let element = number * STATEMENTS as i64 + at as i64;
            let reads = rng.random_range(0..5) < 2;
            if reads { statement("r", key, Value::Nil) } else { statement("append", key, int(element)) }
        });
        ("txn", Value::list(statements))
    }

    fn act(&mut self, _: &str, argument: &Value) -> Result<Value, &'static str> {
        Ok(Value::list(statements(argument).map(|(operation, key, value)| {
            if operation == "r" {
                return statement("r", key, list(self.0.get(&key).map_or(&[], Vec::as_slice)));
            }
            self.0.entry(key).or_default().push(value.as_int().unwrap());
            statement(operation, key, value.clone())
        })))
    }

    fn is_read((_, argument): &(&'static str, Value)) -> bool {
        statements(argument).all(|(operation, ..)| operation == "r")
    }

    fn last_reads(&self) -> Vec<(&'static str, Value)> {
        (0..KEYS).map(|key| ("txn", Value::list([statement("r", key, Value::Nil)]))).collect()
    }

    fn half(&self, argument: &Value) -> Option<Self> {
        let mut appends = statements(argument).filter(|(operation, ..)| *operation == "append");
        let (_, key, element) = appends.next()?;
        appends.next()?;
        let mut half = self.clone();
        half.0.entry(key).or_default().push(element.as_int()?);
        Some(half)
    }

    fn torn(old: &Value, new: &Value) -> Option<Value> {
        if let ([first, _, ..], [_, others @ ..]) = (old.as_list()?, new.as_list()?) {
            return Some(Value::list([first].into_iter().chain(others).cloned()));
        }
        let ((_, _, old), (operation, key, new)) = statements(old).zip(statements(new)).next()?;
        Some(Value::list([statement(operation, key, with_a_hole(old, new)?)]))
    }

    fn elsewhere(argument: &Value) -> Option<Value> {
        let moved =
            |(operation, key, value): (_, i64, &Value)| statement(operation, (key + 1) % KEYS, value.clone());
        Some(Value::list(statements(argument).map(moved)))
    }

    fn relabelled(answer: &Value, argument: &Value) -> Option<Value> {
        let both = statements(answer).zip(statements(argument));
        Some(Value::list(
            both.map(|((operation, _, value), (_, key, _))| statement(operation, key, value.clone())),
        ))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Accounts(Vec<i64>);

impl Default for Accounts {
    fn default() -> Self {
        Self(vec![INITIAL; ACCOUNTS as usize])
    }
}

/// From, to and amount of a transfer.
fn transfer(argument: &Value) -> (usize, usize, i64) {
    let Value::Map(entries) = argument else { panic!("{argument:?}") };
    let number = |place: usize| entries[place].1.as_int().unwrap();
    (number(1) as usize, number(2) as usize, number(0))
}

fn order(from: usize, to: usize, amount: i64) -> Value {
    let fields = [("amount", amount), ("from", from as i64), ("to", to as i64)];
    Value::map(fields.map(|(name, value)| (Value::keyword(name), int(value))))
}

impl Store for Accounts {
    fn ask(&self, _: i64, rng: &mut ChaCha8Rng) -> (&'static str, Value) {
        if rng.random_range(0..4) == 0 {
            return ("read", int(0));
        }
        let from = rng.random_range(0..self.0.len());
        let to = (from + rng.random_range(1..self.0.len())) % self.0.len();
        ("transfer", order(from, to, rng.random_range(1..=40)))
    }

    fn act(&mut self, function: &str, argument: &Value) -> Result<Value, &'static str> {
        if function == "read" {
            return Ok(Value::map((0..).map(int).zip(self.0.iter().copied().map(int))));
        }
        let (from, to, amount) = transfer(argument);
        if self.0[from] < amount {
            return Err("insufficient");
        }
        self.0[from] -= amount;
        self.0[to] += amount;
        Ok(argument.clone())
    }

    fn last_reads(&self) -> Vec<(&'static str, Value)> {
        vec![("read", int(0))]
    }

    fn refusal(_: &str) -> Option<&'static str> {
        Some("insufficient")
    }

    fn half(&self, argument: &Value) -> Option<Self> {
        let (_, to, amount) = transfer(argument);
        let mut half = self.clone();
        half.0[to] += amount;
        Some(half)
    }

    fn torn(old: &Value, new: &Value) -> Option<Value> {
        let (Value::Map(old), Value::Map(new)) = (old, new) else { return None };
        Some(Value::map(old.iter().take(4).chain(new.iter().skip(4)).cloned()))
    }

    fn elsewhere(argument: &Value) -> Option<Value> {
        let Value::Map(_) = argument else { return None };
        let (from, to, amount) = transfer(argument);
        let other = (0..ACCOUNTS as usize).find(|other| ![from, to].contains(other))?;
        Some(order(from, other, amount))
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Elements(BTreeMap<i64, Vec<i64>>);

impl Store for Elements {
    fn ask(&self, number: i64, rng: &mut ChaCha8Rng) -> (&'static str, Value) {
        let key = rng.random_range(0..KEYS);
        let reads = rng.random_range(0..4) == 0;
        (if reads { "read" } else { "add" }, pair(int(key), if reads { Value::Nil } else { int(number) }))
    }

    fn act(&mut self, function: &str, argument: &Value) -> Result<Value, &'static str> {
        let (key, value) = parts(argument);
        let elements = self.0.entry(key).or_default();
        if function == "read" {
            return Ok(pair(int(key), list(elements)));
        }
        elements.push(value.as_int().unwrap());
        elements.sort_unstable();
        Ok(argument.clone())
    }

    fn torn(old: &Value, new: &Value) -> Option<Value> {
        let (key, old) = parts(old);
        let (_, new) = parts(new);
        Some(pair(int(key), with_a_hole(old, new)?))
    }
}

/// Who won each id.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Prizes(BTreeMap<i64, i64>);

/// The contested ids, one after the other.
const PRIZES: i64 = 24;

impl Store for Prizes {
    fn ask(&self, number: i64, rng: &mut ChaCha8Rng) -> (&'static str, Value) {
        let id = (number % 1000 / 7 + rng.random_range(0..2)) % PRIZES;
        let reads = rng.random_range(0..3) == 0;
        (if reads { "read" } else { "insert" }, pair(int(id), if reads { Value::Nil } else { int(number) }))
    }

    fn act(&mut self, function: &str, argument: &Value) -> Result<Value, &'static str> {
        let (id, writer) = parts(argument);
        match (function, self.0.get(&id)) {
            ("read", winner) => return Ok(pair(int(id), winner.copied().map_or(Value::Nil, int))),
            (_, Some(_)) => return Err("duplicate"),
            (_, None) => drop(self.0.insert(id, writer.as_int().unwrap())),
        }
        Ok(argument.clone())
    }

    fn last_reads(&self) -> Vec<(&'static str, Value)> {
        (0..PRIZES).map(|id| ("read", pair(int(id), Value::Nil))).collect()
    }

    fn refusal(_: &str) -> Option<&'static str> {
        Some("duplicate")
    }

    fn elsewhere(argument: &Value) -> Option<Value> {
        let (id, value) = parts(argument);
        Some(pair(int((id + 1) % PRIZES), value.clone()))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Stairs(Vec<i64>);

impl Default for Stairs {
    fn default() -> Self {
        Self(vec![0; DOCUMENTS as usize])
    }
}

impl Store for Stairs {
    fn ask(&self, _: i64, rng: &mut ChaCha8Rng) -> (&'static str, Value) {
        if rng.random_range(0..5) == 0 {
            return ("scan", Value::Nil);
        }
        let next = self.0.windows(2).position(|two| two[1] < two[0]).map_or(0, |place| place + 1);
        ("bump", list(&[next as i64, self.0[next] + 1]))
    }

    fn act(&mut self, function: &str, argument: &Value) -> Result<Value, &'static str> {
        if function == "scan" {
            return Ok(list(&self.0));
        }
        let (document, version) = parts(argument);
        let document = document as usize;
        let version = version.as_int().unwrap();
        if self.0[document] != version - 1 {
            return Err("mismatch");
        }
        self.0[document] = version;
        Ok(argument.clone())
    }

    fn is_read((function, _): &(&'static str, Value)) -> bool {
        *function == "scan"
    }

    fn last_reads(&self) -> Vec<(&'static str, Value)> {
        vec![("scan", Value::Nil)]
    }

    fn refusal(_: &str) -> Option<&'static str> {
        Some("mismatch")
    }

    fn torn(old: &Value, new: &Value) -> Option<Value> {
        let old = old.as_list()?;
        let new = new.as_list()?;
        let first = old.iter().zip(new).position(|(old, new)| old != new)?;
        Some(Value::list(old[..=first].iter().chain(&new[first + 1..]).cloned()))
    }

    fn elsewhere(argument: &Value) -> Option<Value> {
        argument.as_list()?;
        let (document, version) = parts(argument);
        Some(pair(int((document + 1) % DOCUMENTS), version.clone()))
    }
}

/// Totals and tokens.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Counters(BTreeMap<i64, (i64, Vec<i64>)>);

impl Store for Counters {
    fn ask(&self, number: i64, rng: &mut ChaCha8Rng) -> (&'static str, Value) {
        let key = rng.random_range(0..KEYS);
        let reads = rng.random_range(0..4) == 0;
        (
            if reads { "read" } else { "increment" },
            pair(int(key), if reads { Value::Nil } else { int(number) }),
        )
    }

    fn act(&mut self, function: &str, argument: &Value) -> Result<Value, &'static str> {
        let (key, token) = parts(argument);
        let (total, tokens) = self.0.entry(key).or_default();
        if function == "read" {
            return Ok(pair(int(key), pair(int(*total), list(tokens))));
        }
        *total += 1;
        tokens.push(token.as_int().unwrap());
        Ok(argument.clone())
    }

    fn half(&self, argument: &Value) -> Option<Self> {
        let mut half = self.clone();
        half.0.entry(parts(argument).0).or_default().0 += 1;
        Some(half)
    }

    fn torn(old: &Value, new: &Value) -> Option<Value> {
        let (key, old) = parts(old);
        let (_, new) = parts(new);
        Some(pair(int(key), pair(old.as_list()?[0].clone(), new.as_list()?[1].clone())))
    }
}

/// The log index and the version of each key.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Versions {
    index: i64,
    versions: BTreeMap<i64, i64>,
}

impl Store for Versions {
    fn ask(&self, number: i64, rng: &mut ChaCha8Rng) -> (&'static str, Value) {
        let key = rng.random_range(0..KEYS);
        if rng.random_range(0..3) == 0 {
            return ("write", list(&[key, number]));
        }
        ("read", Value::list([int(key), Value::Nil, int(1)]))
    }

    fn act(&mut self, function: &str, argument: &Value) -> Result<Value, &'static str> {
        let items = argument.as_list().unwrap();
        let version = self.versions.entry(items[0].as_int().unwrap()).or_default();
        if function == "read" {
            return Ok(Value::list([items[0].clone(), int(*version), items[2].clone(), int(self.index)]));
        }
        if *version >= items[1].as_int().unwrap() {
            return Err("mismatch");
        }
        *version = items[1].as_int().unwrap();
        self.index += 1;
        Ok(self.acknowledgement(argument))
    }

    fn last_reads(&self) -> Vec<(&'static str, Value)> {
        (0..KEYS).map(|key| ("read", Value::list([int(key), Value::Nil, int(1)]))).collect()
    }

    fn refusal(_: &str) -> Option<&'static str> {
        Some("mismatch")
    }

    fn acknowledgement(&self, argument: &Value) -> Value {
        Value::list(argument.as_list().unwrap().iter().cloned().chain([int(self.index)]))
    }

    fn torn(old: &Value, new: &Value) -> Option<Value> {
        let old = old.as_list()?;
        let mut new = new.as_list()?.to_vec();
        new[1] = old[1].clone();
        Some(Value::List(new))
    }
}

/// The log index and the number of documents in each collection.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Counts {
    index: i64,
    counts: BTreeMap<i64, i64>,
}

impl Store for Counts {
    fn ask(&self, number: i64, rng: &mut ChaCha8Rng) -> (&'static str, Value) {
        let key = rng.random_range(0..KEYS);
        if rng.random_range(0..3) == 0 {
            ("insert", list(&[key, number + 1]))
        } else {
            ("read", list(&[key, 1]))
        }
    }

    fn act(&mut self, function: &str, argument: &Value) -> Result<Value, &'static str> {
        let (key, documents) = parts(argument);
        let count = self.counts.entry(key).or_default();
        if function == "read" {
            return Ok(list(&[key, *count, self.index]));
        }
        *count += documents.as_int().unwrap();
        self.index += 1;
        Ok(self.acknowledgement(argument))
    }

    fn last_reads(&self) -> Vec<(&'static str, Value)> {
        (0..KEYS).map(|key| ("read", list(&[key, 1]))).collect()
    }

    fn acknowledgement(&self, argument: &Value) -> Value {
        Value::list(argument.as_list().unwrap().iter().cloned().chain([int(self.index)]))
    }

    fn torn(old: &Value, new: &Value) -> Option<Value> {
        Versions::torn(old, new)
    }
}
