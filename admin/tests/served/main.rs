//! `coffer-admin` as a process, with real members, the KMS emulator, stock clients and a browser.

mod access;
mod activity;
mod all_clear;
mod backups;
mod browser;
mod clients;
mod database_users;
mod key_services;
mod keys;
mod monitoring;
mod notices;
mod outage;
mod protocol;
mod recovery;
mod revocation;
mod scale;
mod search_indexes;
mod siem;
mod sign_in;
mod support;
mod tenants;
mod terraform;
