//! Tests of the Raft client against peers that misbehave.

mod appends;
mod fake_peer;
mod snapshots;
