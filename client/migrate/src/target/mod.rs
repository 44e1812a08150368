//! The side that is written. One process at a time is its *owner*, and only that one writes.
//!
//! | file | content |
//! | --- | --- |
//! | `state` | the progress of a migration and the record of finished ones, stored in the target |
//! | `ownership` | taking over, the heartbeat, and standing by during a `finish` |
//! | `fence` | writing so that the target refuses an owner that has been replaced |
//! | `leases` | the transactions by which MongoDB does that |
//! | `process` | whether another process has ended |

mod fence;
mod leases;
mod ownership;
mod process;
pub(crate) mod state;

use std::cell::RefCell;
use std::ops::Deref;
use std::rc::Rc;

pub(crate) use self::fence::Write;
pub(crate) use self::ownership::Claim;
use crate::progress::Progress;
use crate::{Pending, Server, Status};

/// A replica set that a migration writes to.
pub struct Target {
    server: Server,
    pub(crate) progress: Progress,
    /// How many migrations it had finished when this process began. The process takes part only in the next one.
    finished: usize,
    /// While this process is the owner.
    fence: RefCell<Option<Rc<fence::Fence>>>,
}

impl Target {
    /// # Errors
    /// It stays unavailable, or refuses to show its migrations.
    pub fn new(server: Server) -> Pending<'static, Self> {
        Box::pin(async move {
            let progress = Progress::default();
            let finished = progress.retry(async || state::history(&server).await).await?.len();
            Ok(Self { server, progress, finished, fence: RefCell::default() })
        })
    }

    /// For a display beside the running command.
    pub fn status(&self) -> Status {
        self.progress.take()
    }
}

/// Reads need no owner.
impl Deref for Target {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}
