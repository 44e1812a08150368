//! The commands of MongoDB that have no meaning here, with what to use instead.

use coffer_document::ErrorCode::{self, CommandNotFound, CommandNotSupported, IllegalOperation};
use coffer_replica::Refusal;

const REFUSED: &[(&[&str], ErrorCode, &str)] = &[
    (&["mapReduce", "mapreduce"], CommandNotFound, "Coffer runs no JavaScript; use aggregate"),
    (
        &["fsyncUnlock"],
        IllegalOperation,
        "members are never locked; use `coffer backup` for a consistent copy",
    ),
    (
        &["logRotate"],
        CommandNotSupported,
        "members log to standard error; rotate where that is collected, such as in journald",
    ),
    (
        &["planCacheSetFilter"],
        CommandNotSupported,
        "give the query a hint, or hide the other indexes with collMod",
    ),
    (
        &["replSetFreeze"],
        CommandNotSupported,
        "every voter can be elected; choose the leader with `coffer member transfer-leader`",
    ),
];

/// The error for a name that has no row.
pub(crate) fn unknown_command(name: &str) -> Refusal {
    match REFUSED.iter().find(|(names, ..)| names.contains(&name)) {
        Some((_, code, advice)) => Refusal::new(*code, format!("{name} is not supported: {advice}")),
        None if name.is_empty() => {
            Refusal::argument("the command is empty: the first field must be the command name")
        }
        None => Refusal::new(CommandNotFound, format!("no such command: '{name}'")),
    }
}
