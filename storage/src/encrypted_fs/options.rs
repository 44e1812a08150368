//! The RocksDB options that encryption requires.

#![allow(unsafe_code)] // options that only the C API offers

use librocksdb_sys as ffi;
use rocksdb::{AsRawPtr, DBRecoveryMode, Options};

/// Sets the options that encrypted instances require:
///
/// * WAL recovery accepts only a torn tail as the end. RocksDB's default silently ends at the first bad record, which
///   turns tampering into data loss.
/// * WALs are tracked in the MANIFEST and verified, which detects removed, truncated and zeroed ones.
/// * No memory-mapped and no direct I/O, which would bypass the encrypted format; no recycled WAL files, since each
///   file needs its own salt.
/// * No IDENTITY file (the MANIFEST contains the id), and no flush at shutdown, which could take longer than replaying
///   the log.
pub fn harden_options(options: &mut Options) {
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    options.set_track_and_verify_wals_in_manifest(true);
    options.set_allow_mmap_reads(false);
    options.set_allow_mmap_writes(false);
    options.set_use_direct_reads(false);
    options.set_use_direct_io_for_flush_and_compaction(false);
    options.set_recycle_log_file_num(0);
    // SAFETY: the pointer belongs to live options, borrowed exclusively.
    unsafe {
        let raw = options.as_raw_ptr();
        ffi::rocksdb_options_set_track_and_verify_wals(raw, 1);
        ffi::rocksdb_options_set_write_identity_file(raw, 0);
        ffi::rocksdb_options_set_avoid_flush_during_shutdown(raw, 1);
    }
}

/// Allows the next open of an instance without any WAL file, as [`super::InstanceState::WithoutWal`] requires.
pub fn allow_missing_wal(options: &mut Options) {
    // SAFETY: as above.
    unsafe { ffi::rocksdb_options_set_track_and_verify_wals(options.as_raw_ptr(), 0) };
}
