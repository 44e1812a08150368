//! The result of a call, for C++.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::super::error::{EncryptedFsError, Result};

/// Mirrors `CofferCode`, of which 0 is success.
#[derive(Clone, Copy)]
#[repr(i32)]
enum Code {
    NotFound = 1,
    Corruption = 2,
    IoError = 3,
    NoSpace = 4,
    NotSupported = 5,
    Busy = 6,
}

/// Longest message passed to C++; longer ones are truncated.
const MESSAGE_LEN: usize = 504;

/// Mirrors `CofferStatus`.
#[repr(C)]
pub(super) struct Status {
    code: i32,
    len: u32,
    message: [u8; MESSAGE_LEN],
}

/// The error classes that RocksDB treats differently. Errors of the operating system get the classes that RocksDB's own file system
/// gives them (`env/io_posix.cc`, `env/fs_posix.cc`), except that an exceeded quota counts as a full disk.
fn code(error: &EncryptedFsError) -> Code {
    match error {
        EncryptedFsError::Io { op, source, .. } => match source.kind() {
            io::ErrorKind::NotFound => Code::NotFound,
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Code::NoSpace,
            // RocksDB copies a file that can't be linked. From some other calls it takes `NotSupported` for a success.
            io::ErrorKind::CrossesDevices | io::ErrorKind::Unsupported if *op == "link" => Code::NotSupported,
            _ => Code::IoError,
        },
        EncryptedFsError::WrongKey { .. }
        | EncryptedFsError::NotSealed { .. }
        | EncryptedFsError::UnknownFormat { .. }
        | EncryptedFsError::SealedButPlain { .. }
        | EncryptedFsError::Damaged { .. } => Code::Corruption,
        EncryptedFsError::Unsupported { .. } => Code::NotSupported,
        EncryptedFsError::Locked { .. } => Code::Busy,
        EncryptedFsError::UnknownKeyVersion { .. }
        | EncryptedFsError::NoCurrentKey { .. }
        | EncryptedFsError::Poisoned { .. }
        | EncryptedFsError::Limit { .. }
        | EncryptedFsError::Layout => Code::IoError,
    }
}

/// Executes a call: catches panics, and writes errors to `status`.
///
/// # Safety
/// `status` must be writable.
pub(super) unsafe fn run<T: Default>(status: *mut Status, call: impl FnOnce() -> Result<T>) -> T {
    let (code, text) = match catch_unwind(AssertUnwindSafe(call)) {
        Ok(Ok(value)) => return value,
        Ok(Err(error)) => (code(&error), error.to_string()),
        // Its message went to the panic hook, and isn't repeated to RocksDB.
        Err(_) => (Code::IoError, "a panic in the encrypted file system".to_owned()),
    };
    // SAFETY: guaranteed by the caller.
    let status = unsafe { &mut *status };
    let text = text.as_bytes();
    let len = text.len().min(MESSAGE_LEN);
    status.message[..len].copy_from_slice(&text[..len]);
    status.len = len as u32;
    status.code = code as i32;
    T::default()
}
