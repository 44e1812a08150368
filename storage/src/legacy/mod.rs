//! What only old logs and old backups need.
//!
//! The commands in old logs are evaluated by the code of all writes, under their [`coffer_document::Rules`].

pub(crate) mod log;
