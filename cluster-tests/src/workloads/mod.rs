//! The workloads of chaos runs: one module each, through the public driver. Change streams use MongoDB's protocol.
//!
//! [`crate::write_load`] is for tests that inject specific failures; these record histories for the checkers.
//!
//! # Event values
//!
//! The values of events as EDN, with the conventions of Jepsen and Elle. `[k v]` is the tuple of `jepsen.independent`:
//! one key, one history. A `Fail` or `Info` has the value of its invocation.
//!
//! | workload | function | value at `Invoke` | value at `Ok` | what it does |
//! | --- | --- | --- | --- | --- |
//! | `register` | `read` | `[k nil]` | `[k v]`, `[k nil]` if absent | linearizable read of one document |
//! | | `write` | `[k v]` | `[k v]` | sets the value, inserts if absent |
//! | | `cas` | `[k [old new]]` | `[k [old new]]` | sets `new` if the value is `old`; otherwise `Fail` "mismatch" |
//! | `append` | `txn` | `[[:append k v]]` | `[[:append k v]]` | `$push` to the list of one document, inserts if absent |
//! | | `txn` | `[[:r k nil]]` | `[[:r k [v …]]]`, `[]` if absent | linearizable read of the list |
//! | `transfers` | `transfer` | `{:amount n, :from a, :to b}` | the same | one update of one document; `Fail` "insufficient" if `a` has less than `n` |
//! | | `read` | `b` | `{a balance, …}` of all accounts of bank `b` | linearizable read |
//! | `set` | `add` | `[s v]` | `[s v]` | inserts a document for `v`; each `v` is added once, and determines its `s` |
//! | | `read` | `[s nil]` | `[s [v …]]`, ascending | one linearizable scan of set `s` |
//! | `insert-race` | `insert` | `[id writer]` | `[id writer]`: it succeeded | inserts `_id`; `Fail` "duplicate" if it exists. Each `writer` is unique |
//! | | `read` | `[id nil]` | `[id writer]`, `[id nil]` if absent | linearizable read |
//! | `scan` | `bump` | `[i v]` | `[i v]` | document `i` from version `v-1` to `v`; `Fail` "mismatch" if it has another |
//! | | `scan` | `nil` | `[v0 v1 …]`, by `i` | one long linearizable scan of all documents |
//! | `retries` | `increment` | `[k token]` | `[k token]` | `$inc` by 1 and `$push` of a unique token, in one update, which the driver retries |
//! | | `read` | `[k nil]` | `[k [total [token …]]]`, `[k [0 []]]` if absent | linearizable read |
//! | `session` | `write` | `[k v]` | `[k v index]` | sets the version of `k`, initially 0: one writer, ascending; `Fail` "mismatch" if it is already higher |
//! | | `read` | `[k nil member]` | `[k v member index]`, `v` is `nil` if absent | local read of one member, with the log index that it reports |
//! | `causal` | `insert` | `[k n]` | `[k n index]` | inserts `n` documents into collection `k`, in several concurrent calls; `index` is that of the last |
//! | | `read` | `[k member]` | `[k count index]` | local count of one member, with the log index that it reports |
//! | | `drop` | `[k]` | `[k]` | drops a collection that is no longer used |
//! | `txn-snapshot`, `txn-serializable` | `txn` | `[[:append k v] [:r k nil] …]` | `[[:append k v] [:r k [v …]] …]` | a transaction; list `k` is in database `k % 3`. `Fail` "aborted" after a conflict or an election. A single statement runs outside a transaction |
//! | `txn-transfers` | as `transfers` | | | each is a transaction; account `a` is a document in database `a % 3` |
//! | `streams` | `write`, `bulk`, `transaction` | `[c …]` | the same | makes the changes `c`, each an insert, update, replacement or delete in database `c mod 2`; only a transaction has both |
//! | | `watch` | `[s member how]` | `[s [[c time token] …] token]` | one batch of stream `s`; `how` is `:more`, or it starts at `:time`, `:event-token` or `:batch-token` |
//! | | `compare` | `[s]` | `[s mirror source]` | the hashes of both, after the stream was read to its end |
//! | `multi-writes` | `update-many`, `delete-many` | `[n filter documents]` | `[n filter reported]` | write `n`, whose `filter` matches `documents` from start to end |
//! | | `read` | `[n]` | `[n [never once repeatedly others]]` | how often `n` has changed the matching documents, and how many `others` |
//! | | `move` | `[place]` | `[place]` | changes the index keys of some documents, which still match |
//! | `txn-predicates` | `claim` | `[round index read contents layout]` | the same | a transaction finds no match, and inserts one for its rival's query; `Fail` "aborted" after a conflict |
//! | | `read` | `[round]` | `[round matches]` | linearizable count after both claims |
//! | `stream-times` | `write`, `write-many`, `transaction` | `[n time epoch]` | the same | makes change `n`; `time` is the harness's wall clock in milliseconds, `epoch` a [`ClockEpoch`](crate::clocks::ClockEpoch) |
//! | | `watch` | `[time first last]` | `[epoch [[n document wall date] …]]` | the events of the changes `first..=last` in a stream from `time`, with their `wallTime` and `$currentDate` |
//! | `drops` | `commit` | `[round n]` | the same | a transaction inserts `n` into two databases |
//! | | `drop` | `[round]` | `[round index]` | drops one of them during the commits; `Fail` "missing" if it was gone |
//! | | `watch` | `[round]` | `[round [[n index] …]]` | the log indexes of the commits, from a stream of the other database |
//! | | `snapshot` | `nil` | `[index [id …]]` | a snapshot read of the database that will be dropped |
//! | | `read` | `[index member]` | `[index [id …]]`, `[index :too-old]` | the same read again, `atClusterTime` |
//!
//! `txn` and the tuples are compatible with Elle and `jepsen.independent`; `transfers` is Jepsen's bank,
//! `set` its set.
//!
//! Constants for the checkers: bank `b` of `transfers` has [`transfers::ACCOUNTS`] accounts starting at `b * ACCOUNTS`,
//! initially with [`transfers::INITIAL`] each and never negative, and a read whose `b` is `nil` is of bank 0; the
//! documents of `scan` are `0..`[`scan::DOCUMENTS`], initially at version 0. All values of `register`, `append`, `set`,
//! tokens and writers are unique within their history, so that a value identifies the operation that wrote it.
//!
//! Guarantees to check:
//! - `register`, `append`, `set`, `insert-race`, `transfers`, `retries`: linearizable per key. An acknowledged write is
//!   in every read invoked after its completion; a `Fail` is never visible, an `Info` takes effect at most once. Every
//!   key is read at the end of the run.
//! - `scan`: document `i` is updated to `v` only after document `i-1`, so the versions in a scan never ascend, and the
//!   last is at most one below the first (`v0 ≥ v1 ≥ … ≥ v0-1`). A bump acknowledged before the scan was invoked is in it.
//! - `session`: a read that reports `index` includes every entry up to it. So a read at or above
//!   the index of an acknowledged write returns at least that version, on any member at any time, and never one whose
//!   write was invoked after the read completed. A restarted member can temporarily report a lower index, so the indexes
//!   of one member need not increase.
//! - `causal`: until its collection is dropped, a count is a function of its index, which never decreases.
//! - `txn-snapshot`, `txn-serializable`: the isolation in their names, and a transaction sees those acknowledged
//!   before it was invoked. `txn-transfers` is linearizable per bank, since a transfer writes what it reads.
//! - `streams`: each stream delivers the changes of its databases ([`streams::COVERED`]) once, in an order that respects
//!   real time.
//! - `multi-writes`: an acknowledged write has changed each matching document once, one of unknown outcome at most once.
//! - `txn-predicates`: at most one claim of a round takes effect.
//! - `stream-times`: while the clocks are right, times ascend, and a stream has each write invoked from its start on.
//! - `drops`: no commit follows its round's drop in the log, and a snapshot never shows other data.

pub mod append;
pub mod causal;
mod clients;
pub mod drops;
pub mod insert_race;
mod keys;
mod members;
pub mod multi_writes;
mod paced;
pub mod predicates;
pub mod register;
mod replay;
pub mod retries;
pub mod scan;
mod scratch;
pub mod session;
pub mod set;
pub mod stream_times;
pub mod streams;
mod transactions;
pub mod transfers;
pub mod txn_append;
pub mod txn_transfers;
mod workload;

use coffer_client::Isolation;

pub use append::Append;
pub use causal::Causal;
pub use clients::{Clients, ClientsOptions};
pub use drops::Drops;
pub use insert_race::InsertRace;
pub use members::{MemberClients, Members};
pub use multi_writes::MultiWrites;
pub use predicates::Predicates;
pub use register::Register;
pub use retries::Retries;
pub use scan::Scan;
pub use session::Session;
pub use set::Set;
pub use stream_times::StreamTimes;
pub use streams::Streams;
pub use transfers::Transfers;
pub use txn_append::TxnAppend;
pub use txn_transfers::TxnTransfers;
pub use workload::{Workload, WorkloadContext};

/// A new instance of every workload, in the order of the table.
pub fn all() -> Vec<Box<dyn Workload>> {
    vec![
        Box::new(Register::default()),
        Box::new(Append::default()),
        Box::new(Transfers::default()),
        Box::new(Set::default()),
        Box::new(InsertRace::default()),
        Box::new(Scan::default()),
        Box::new(Retries::default()),
        Box::new(Session::default()),
        Box::new(Causal::default()),
        Box::new(TxnAppend::new(Isolation::Snapshot)),
        Box::new(TxnAppend::new(Isolation::Serializable)),
        Box::new(TxnTransfers::default()),
        Box::new(Streams::default()),
        Box::new(MultiWrites::default()),
        Box::new(Predicates::new(Isolation::Serializable)),
        Box::new(StreamTimes::default()),
        Box::new(Drops::default()),
    ]
}

/// The names of all, in their order.
pub fn names() -> Vec<String> {
    all().iter().map(|workload| workload.name().to_owned()).collect()
}

/// A new instance of the workload with this name.
pub fn by_name(name: &str) -> Option<Box<dyn Workload>> {
    all().into_iter().find(|workload| workload.name() == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_keywords_and_differ() {
        let names: std::collections::BTreeSet<_> = all().iter().map(|workload| workload.name()).collect();
        assert_eq!(names.len(), all().len());
        for name in names {
            let history = crate::history::History { workload: name.to_owned(), events: Vec::new() };
            assert!(crate::history::edn::write(&history, &mut Vec::new()).is_ok(), "{name}");
            assert_eq!(by_name(name).map(|workload| workload.name()), Some(name));
        }
        assert!(by_name("nothing").is_none());
    }
}
