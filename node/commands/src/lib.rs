//! MongoDB's commands on a member of a replica set.
//!
//! [`run()`] executes a command from any source. `table` has a row for each command, and `handlers` a
//! file. The work is done by [`read`] and [`mod@write`], which typed calls use too; [`cursors`] contains open cursors,
//! [`transactions`] those of sessions, `output` writes the results of pipelines, and [`maintenance`] contains the leader's background work.
//!
//! Invariants:
//! - Arguments that are not in its row, or have another type, are rejected first; a rejected command has changed
//!   nothing, and the reply to a batch lists the rejected statements.
//! - A write is fully validated before it is proposed, so that invalid requests cost no log entries. Everything that
//!   the request doesn't determine (time, generated `_id`s) is decided here, once, by the leader.
//! - Everything is limited: calls by deadlines, queues by length, cursors by timeouts, memory by the member's budget.
//! - Client input may appear in the answer to that client, and nowhere else.

mod abandoned;
mod activity;
mod arguments;
mod attempts;
mod authorize;
mod call;
mod capped;
mod collection_kinds;
mod command;
mod consistency;
mod context;
pub mod cursors;
mod dumps;
mod fields;
mod first_batch;
mod handlers;
mod index_builds;
mod internal_collections;
mod kinds;
mod latency;
pub mod log_level;
pub mod maintenance;
pub mod monitor;
mod nature;
pub mod needs;
pub mod output;
mod query;
pub mod read;
mod reply;
mod reply_bytes;
mod run;
mod services;
mod shape_id;
mod spec;
mod stable_api;
mod staged_users;
mod subjects;
mod table;
mod tail;
pub mod tenants;
mod timestamps;
mod topology;
pub mod transactions;
mod user_documents;
mod validation;
mod weight;
pub mod write;
mod write_concern;

pub use activity::{Activity, Traffic};
pub use command::{Caller, Command, DriverConnection, Sequence};
pub use context::Context;
pub use dumps::archive::DumpArchive;
pub use nature::{Nature, Repetition};
pub use reply::Reply;
pub use reply_bytes::ReplyBytes;
pub use run::{COMMAND_SECONDS, COMMANDS, run, run_piece};
pub use services::Services;
pub use spec::{Spec, Trait};
pub use table::{commands, has_trait, spec_of};
pub use topology::{SetHost, SetNames, SetView, Standing, Topology};
pub use weight::weight;
