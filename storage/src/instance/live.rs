//! RocksDB functions that only its C interface has.
#![allow(unsafe_code)]

use std::{
    ffi::{CStr, CString, c_char},
    io, ptr,
};

use librocksdb_sys as ffi;
use rocksdb::{AsRawPtr, DB};

use crate::encrypted_fs::redact;

/// Changes options of an open database.
///
/// # Errors
/// An option is unknown, or the disk fails.
pub fn set_db_options(db: &DB, options: &[(&str, &str)]) -> io::Result<()> {
    let strings = |pick: fn(&(&str, &str)) -> String| -> Result<Vec<CString>, _> {
        options.iter().map(|option| CString::new(pick(option))).collect()
    };
    let names = strings(|(name, _)| (*name).to_owned())?;
    let values = strings(|(_, value)| (*value).to_owned())?;
    let pointers = |texts: &[CString]| -> Vec<*const c_char> { texts.iter().map(|t| t.as_ptr()).collect() };
    let name_pointers = pointers(&names);
    let value_pointers = pointers(&values);
    let count = i32::try_from(options.len()).map_err(io::Error::other)?;
    let mut error: *mut c_char = ptr::null_mut();
    // SAFETY: the database is open while it is borrowed; both arrays contain `count` terminated strings that outlive
    // the call, which copies them; `error` is valid for one pointer.
    unsafe {
        ffi::rocksdb_set_db_options(
            db.as_raw_ptr(),
            count,
            name_pointers.as_ptr(),
            value_pointers.as_ptr(),
            &raw mut error,
        );
    }
    check(error)
}

/// Aborts running manual compactions and permanently rejects new ones. Waits until they have ended.
pub fn end_manual_compactions(db: &DB) {
    // SAFETY: the database is open while it is borrowed, and the call is thread-safe.
    unsafe { ffi::rocksdb_disable_manual_compaction(db.as_raw_ptr()) };
}

/// Approximate storage size of the keys from `lower` to `upper`, in files and memory.
///
/// # Errors
/// RocksDB's.
pub fn approximate_size(db: &DB, lower: &[u8], upper: &[u8]) -> io::Result<u64> {
    size_of_range(db, lower, upper, true)
}

/// The size of the keys from `lower` to `upper` in files, to the nearest block.
///
/// # Errors
/// RocksDB can't read the index of a file.
pub fn size_in_files(db: &DB, lower: &[u8], upper: &[u8]) -> io::Result<u64> {
    size_of_range(db, lower, upper, false)
}

fn size_of_range(db: &DB, lower: &[u8], upper: &[u8], includes_memtables: bool) -> io::Result<u64> {
    let lower_pointer = lower.as_ptr().cast::<c_char>();
    let lower_length = lower.len();
    let upper_pointer = upper.as_ptr().cast::<c_char>();
    let upper_length = upper.len();
    let mut size = 0;
    let mut error = ptr::null_mut();
    // SAFETY: the database is open while it is borrowed; there is one range, whose keys outlive the call; `size` has
    // space for one number and `error` for one pointer; the options are destroyed once, after their last use.
    unsafe {
        let options = ffi::rocksdb_size_approximation_options_create();
        ffi::rocksdb_size_approximation_options_set_include_memtables(options, includes_memtables.into());
        ffi::rocksdb_approximate_sizes_with_options(
            db.as_raw_ptr(),
            options,
            1,
            &raw const lower_pointer,
            &raw const lower_length,
            &raw const upper_pointer,
            &raw const upper_length,
            &raw mut size,
            &raw mut error,
        );
        ffi::rocksdb_size_approximation_options_destroy(options);
    }
    check(error).map(|()| size)
}

/// Returns the error message of a call, if it failed.
fn check(error: *mut c_char) -> io::Result<()> {
    if error.is_null() {
        return Ok(());
    }
    // SAFETY: RocksDB returns a terminated string that we must free once.
    let message = unsafe {
        let message = CStr::from_ptr(error).to_string_lossy().into_owned();
        ffi::rocksdb_free(error.cast());
        message
    };
    Err(io::Error::other(redact(&message)))
}
