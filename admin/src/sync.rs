//! Locking that goes on after a panic: one failed request must not end the console.

use parking_lot::{Mutex, MutexGuard};

pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
