//! What one transaction read from others and wrote, and whether its statements agree with each other.

use super::super::operation::Operation;
use super::super::show::Show;
use super::super::statement::Statement;
use crate::history::Value;

/// A transaction, as others can observe it.
#[derive(Debug, Default)]
pub(super) struct Transaction<'a> {
    /// Keys and their lists in its snapshot, without its own appends. Known only if it was acknowledged.
    pub(super) reads: Vec<(&'a Value, &'a [Value])>,
    /// Keys and elements, in the order of its statements.
    appends: Vec<(&'a Value, &'a Value)>,
}

impl<'a> Transaction<'a> {
    /// The transaction of `operation`; or how its results contradict its statements.
    pub(super) fn of(operation: &Operation<'a>) -> Result<Self, String> {
        let invoked = Statement::all(operation.argument()).unwrap_or_default();
        let statements = operation.result().and_then(Statement::all).unwrap_or_else(|| invoked.clone());
        if !statements.iter().map(|statement| statement.without_result()).eq(invoked) {
            return Err(format!("the results are not those of {}", Show(operation.argument())));
        }
        let mut transaction = Self::default();
        for statement in statements {
            match statement {
                Statement::Append { key, element } => transaction.appends.push((key, element)),
                Statement::Read { key, elements: Some(elements) } => {
                    transaction.read(key, elements).map_err(|what| format!("key {}: {what}", Show(key)))?;
                }
                Statement::Read { elements: None, .. } => {}
            }
        }
        for (key, snapshot) in &transaction.reads {
            if let Some(element) = transaction.appended(key).find(|element| snapshot.contains(element)) {
                let key = Show(key);
                let element = Show(element);
                return Err(format!("key {key}: a transaction read {element} before it appended it"));
            }
        }
        Ok(transaction)
    }

    /// The elements that it appended to `key`, in order.
    pub(super) fn appended(&self, key: &Value) -> impl Iterator<Item = &'a Value> {
        self.appends.iter().filter(move |(own, _)| *own == key).map(|(_, element)| *element)
    }

    fn read(&mut self, key: &'a Value, elements: &'a [Value]) -> Result<(), &'static str> {
        let (snapshot, own) = elements.split_at(elements.len().saturating_sub(self.appended(key).count()));
        if !self.appended(key).eq(own) {
            return Err("a read doesn't end with the appends of its own transaction");
        }
        match self.reads.iter().find(|(read, _)| *read == key) {
            None => self.reads.push((key, snapshot)),
            Some((_, first)) if *first == snapshot => {}
            Some(_) => return Err("two reads of one transaction show different snapshots"),
        }
        Ok(())
    }
}
