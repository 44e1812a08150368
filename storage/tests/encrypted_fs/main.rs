//! RocksDB on the encrypting file system. The tests are one program, so that RocksDB is linked once.

mod crash;
mod damage;
mod files;
mod golden;
mod log;
mod support;
