//! `coffer-admin` as a process, with real members, the KMS emulator, stock clients and a browser.

mod access;
mod backups;
mod browser;
mod clients;
mod keys;
mod notices;
mod outage;
mod protocol;
mod recovery;
mod revocation;
mod scale;
mod support;
