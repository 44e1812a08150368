//! The driver and `coffer` against real members. One program, because four would be linked four times.

mod cli;
mod cli_files;
mod cli_key_work;
mod cli_keys;
mod cli_watch;
mod deadlines;
mod driver;
mod support;
mod watch;
