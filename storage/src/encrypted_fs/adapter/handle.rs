//! Pointers to Rust values owned by C++.

use std::ffi::c_void;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::super::file_system::FileSystem;

/// A pointer that is null unless the call succeeded.
pub(super) struct Handle(pub(super) *mut c_void);

impl Default for Handle {
    fn default() -> Self {
        Self(std::ptr::null_mut())
    }
}

impl Handle {
    pub(super) fn of<T>(value: T) -> Self {
        Self(Box::into_raw(Box::new(value)).cast())
    }
}

/// # Safety
/// `handle` must point to a live `T` that [`Handle::of`] boxed.
pub(super) unsafe fn at<'a, T>(handle: *mut c_void) -> &'a T {
    // SAFETY: guaranteed by the caller.
    unsafe { &*handle.cast::<T>() }
}

/// Takes ownership of a handle.
///
/// # Safety
/// `handle` must point to a live `T` that [`Handle::of`] boxed, and must not be used again.
pub(super) unsafe extern "C" fn drop_box<T>(handle: *mut c_void) {
    // SAFETY: C++ returns each handle once.
    let value = unsafe { Box::from_raw(handle.cast::<T>()) };
    // A panic during a drop can't be reported.
    let _ = catch_unwind(AssertUnwindSafe(move || drop(value)));
}

/// # Safety
/// As [`at`].
pub(super) unsafe fn fs<'a>(handle: *mut c_void) -> &'a FileSystem {
    // SAFETY: the env's handle is a boxed FileSystem, which outlives its files.
    unsafe { at(handle) }
}
