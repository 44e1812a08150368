//! The table of all commands.

mod refused;
mod rows;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use coffer_replica::{Boxed, Refusal, ServiceError};

pub(crate) use self::refused::unknown_command;
use self::rows::ROWS;
use crate::arguments::Arguments;
use crate::call::Call;
use crate::command::Sequence;
use crate::reply::Reply;
use crate::spec::{Spec, Trait};

type Answer = Result<Reply, ServiceError>;

/// A command.
pub(crate) struct Row {
    pub(crate) spec: Spec,
    handler: Handler,
}

enum Handler {
    Now(fn(&Call, Arguments<'_>) -> Answer),
    /// Boxed: otherwise every command would be as large as the largest one.
    Later(for<'a> fn(&'a Call, Arguments<'a>) -> Boxed<'a, Answer>),
}

impl Spec {
    const fn runs(self, handler: Handler) -> Row {
        Row { spec: self, handler }
    }
}

impl Row {
    pub(crate) async fn run(&self, call: &Call, arguments: Arguments<'_>) -> Answer {
        match self.handler {
            Handler::Now(handler) => handler(call, arguments),
            Handler::Later(handler) => handler(call, arguments).await,
        }
    }
}

/// The row for any name of a command.
pub(crate) fn find(name: &str) -> Option<&'static Row> {
    match ROWS.binary_search_by_key(&name, |row| row.spec.name) {
        Ok(position) => Some(&ROWS[position]),
        Err(_) => ROWS.iter().find(|row| row.spec.alias == Some(name)),
    }
}

/// All commands.
pub fn commands() -> impl Iterator<Item = &'static Spec> {
    ROWS.iter().map(|row| &row.spec)
}

/// The command with this name or alias.
pub fn spec_of(name: &str) -> Option<&'static Spec> {
    find(name).map(|row| &row.spec)
}

/// Whether there is a command with this name or alias, and it has the trait.
pub fn has_trait(name: &str, wanted: Trait) -> bool {
    spec_of(name).is_some_and(|spec| spec.has(wanted))
}

/// See [`Arguments::read_command`].
pub(crate) fn read(body: &Bytes, sequences: Vec<Sequence>) -> Result<(&str, Arguments<'_>), Refusal> {
    Arguments::read_command(body, sequences, spec_of)
}
