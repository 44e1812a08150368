//! A pause for tests between wiping the keys and the end of the process.
//!
//! `COFFER_TEST_PAUSE_BEFORE_EXIT=FILE` makes the process wait, with every key dropped or wiped, until
//! FILE exists, so that a test can inspect its memory from outside; the process stays readable for its own user
//! meanwhile. Only builds with debug assertions support it, not release builds (`cargo build --release`).

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The variable.
const VARIABLE: &str = "COFFER_TEST_PAUSE_BEFORE_EXIT";

/// How often the paused process checks whether the file exists.
const EVERY: Duration = Duration::from_millis(10);

static HAS_BEGUN: AtomicBool = AtomicBool::new(false);

/// The file to wait for; `None` outside of tests.
fn file() -> Option<OsString> {
    if cfg!(debug_assertions) { std::env::var_os(VARIABLE) } else { None }
}

/// Whether a test wants to inspect the memory of this process.
pub(crate) fn is_set() -> bool {
    file().is_some()
}

/// Whether the process is in the pause, which no watchdog may end.
pub(crate) fn has_begun() -> bool {
    HAS_BEGUN.load(Ordering::Acquire)
}

/// Waits, if a test requests it.
#[expect(clippy::disallowed_methods, reason = "a poll loop; nothing else runs any more")]
pub(crate) fn before_exit() {
    let Some(file) = file().map(PathBuf::from) else { return };
    HAS_BEGUN.store(true, Ordering::Release);
    tracing::info!("the process is paused before the exit, for a test");
    while !file.exists() {
        std::thread::sleep(EVERY);
    }
}
