//! Runs a few calls to the store at once, and returns their results in order.

use std::collections::VecDeque;
use std::thread::{self, JoinHandle};

use tokio::runtime::Handle;

use crate::error::{ArchiveError, Result};

/// Calls that are under way. Dropping it waits for them, so that no upload outlives its backup.
pub(crate) struct InFlight<T> {
    most: usize,
    running: VecDeque<JoinHandle<Result<T>>>,
}

impl<T: Send + 'static> InFlight<T> {
    pub(crate) fn new(most: usize) -> Self {
        Self { most, running: VecDeque::new() }
    }

    pub(crate) fn has_room(&self) -> bool {
        self.running.len() < self.most
    }

    pub(crate) fn start(&mut self, call: impl FnOnce() -> Result<T> + Send + 'static) -> Result<()> {
        let started = thread::Builder::new().name("backup-store".to_owned()).spawn(call);
        self.running.push_back(started.map_err(ArchiveError::system)?);
        Ok(())
    }

    /// Waits for the oldest call; `None` if none is under way.
    pub(crate) fn wait(&mut self) -> Result<Option<T>> {
        let Some(oldest) = self.running.pop_front() else { return Ok(None) };
        oldest.join().map_err(|_| ArchiveError::system("a call to the store panicked"))?.map(Some)
    }
}

impl<T> Drop for InFlight<T> {
    fn drop(&mut self) {
        self.running.drain(..).for_each(|call| drop(call.join()));
    }
}

/// Waits for `call` on `runtime`. As a task, it ends with the runtime; `Handle::block_on` would panic then.
pub(crate) fn wait_on<T: Send + 'static>(
    runtime: &Handle,
    call: impl Future<Output = T> + Send + 'static,
) -> Result<T> {
    futures::executor::block_on(runtime.spawn(call)).map_err(|_| ArchiveError::Cancelled)
}
