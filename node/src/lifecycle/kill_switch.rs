//! Runs the monitors of customer keys on threads of their own, and ends the process when a key must leave the memory.
//!
//! Invariant: between the answer of a key service and the end of the process, nothing here waits for a disk, for the log, or for a thread
//! of the member's own runtime. The member gets the chance to stop in order, but the process ends without that too.

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use coffer_keys::cmk::{self, Runtimes, Unsealing};
use coffer_keys::rotation::Rotator;
use coffer_keys::{Keys, inventory, tenants};
use coffer_proto::help::HelpCode;
use coffer_replica::help::hint;
use coffer_verdict::Policy;
use tokio::runtime::{Builder, Handle, Runtime};

use super::host::Process;
use crate::exit::Exit;
use crate::program::STACK_BYTES;
use crate::runtime_stacks::RuntimeStacks;

/// How long a member whose key is revoked may take to stop in order. The watchdog adds three seconds of grace, which makes the six seconds
/// that the minute from a revocation to the exit has left. The `[stop]` options don't extend this time.
const REVOKED_STOP: Duration = Duration::from_secs(3);

/// How long the end of a monitor's runtime waits for the runtime's threads, one of which may be writing a state file.
const SHUTDOWN_LIMIT: Duration = Duration::from_millis(500);

/// The threads that monitor the keys of one member. Dropping the kill switch ends all monitors.
pub(super) struct KillSwitch {
    set_monitor: MonitorRuntime,
    tenant_monitors: MonitorRuntime,
    process: Arc<dyn Process>,
}

impl KillSwitch {
    /// Starts the threads, which have no monitor to run yet.
    ///
    /// # Errors
    /// The system can't start a thread.
    pub(super) fn new(process: Arc<dyn Process>) -> io::Result<Self> {
        let set_monitor = MonitorRuntime(Some(runtime_builder("key-monitor").build()?));
        let mut builder = runtime_builder("tenant-keys");
        // The keys of tenants pass over the stacks of these threads.
        let stacks = RuntimeStacks::of(&mut builder);
        let tenant_monitors = MonitorRuntime(Some(builder.build()?));
        tenant_monitors.handle().spawn(stacks.wipe_after_closes());
        Ok(Self { set_monitor, tenant_monitors, process })
    }

    /// The runtimes of the monitors, with the current runtime as the member's own.
    pub(super) fn runtimes(&self) -> Runtimes {
        Runtimes {
            member: Handle::current(),
            set_monitor: self.set_monitor.handle().clone(),
            tenant_monitors: self.tenant_monitors.handle().clone(),
        }
    }

    /// Starts to monitor the replica set's key. The monitor runs in every later state of the member, also during a shutdown, until
    /// encryption is turned off. `unsealed` is `None` if encryption is off already.
    ///
    /// The returned future yields the reason of a revocation. By then, clients are cut off and the time of the exit is set.
    pub(super) fn watch_set_key(
        &self,
        rotator: Arc<Rotator>,
        unsealed: Option<Unsealing>,
        policy: Policy,
    ) -> impl Future<Output = String> + use<> {
        let process = self.process.clone();
        self.run(async move {
            let set_exit = move || process.end_after(REVOKED_STOP, Exit::Revoked, false);
            let reason = tokio::select! {
                reason = cmk::watch(rotator.keys.clone(), unsealed?, policy, set_exit) => reason,
                () = rotator.is_off() => return None,
            };
            tracing::error!(%reason, help = hint(Exit::Revoked.help_code()), "this member shuts down");
            inventory::report(&rotator.keys);
            Some(reason)
        })
    }

    /// Restarts the process as soon as a lock fails to remove a tenant's key from memory. The returned future yields the reason if
    /// that restart has failed.
    pub(super) fn watch_tenant_locks(&self, keys: Arc<Keys>) -> impl Future<Output = String> + use<> {
        let process = self.process.clone();
        self.run(async move {
            let reason = tenants::until_key_lingers(&keys).await;
            tracing::error!(%reason, help = hint(Some(HelpCode::TenantStuck)), "this member restarts");
            // The restart closes nothing first: whatever holds the key, such as a disk that hangs, would hold up the closing too.
            let error = process.restart();
            tracing::error!(%error, "can't restart this program: restart it manually");
            Some(reason)
        })
    }

    /// Starts `watch` beside the monitor of the replica set's key. The returned future yields the reason that `watch` finds, if any.
    fn run<F: Future<Output = Option<String>> + Send + 'static>(
        &self,
        watch: F,
    ) -> impl Future<Output = String> + use<F> {
        let task = self.set_monitor.handle().spawn(watch);
        async move {
            match task.await {
                Ok(Some(reason)) => reason,
                Ok(None) | Err(_) => std::future::pending().await,
            }
        }
    }
}

fn runtime_builder(thread_name: &str) -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(1).thread_name(thread_name).thread_stack_size(STACK_BYTES).enable_all();
    builder
}

/// A runtime that a task of another runtime may drop.
struct MonitorRuntime(Option<Runtime>);

impl MonitorRuntime {
    fn handle(&self) -> &Handle {
        self.0.as_ref().expect("only the drop takes the runtime").handle()
    }
}

impl Drop for MonitorRuntime {
    /// Waits until the runtime has dropped its tasks, which hold keys. Tokio forbids that wait on the thread of another runtime.
    fn drop(&mut self) {
        let runtime = self.0.take();
        thread::scope(|scope| {
            scope.spawn(|| runtime.map(|runtime| runtime.shutdown_timeout(SHUTDOWN_LIMIT)));
        });
    }
}
