//! One whole member in the test's process, started by the function that `cofferd` uses.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use coffer_backup::Backups;
use coffer_commands::Context;
use coffer_keys::Keys;
use coffer_keys::rotation::Rotator;
use coffer_proto::v1::admin_client::AdminClient;
use coffer_proto::v1::documents_client::DocumentsClient;
use coffer_proto::v1::key_admin_client::KeyAdminClient;
use coffer_proto::wire::MAX_CLIENT_MESSAGE_BYTES;
use coffer_replica::{Member, MemberState, Serving};
use coffer_storage::raft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tonic::transport::Channel;

use super::{TIMEOUT, until};
use crate::config::Config;
use crate::exit::Exit;
use crate::lifecycle::{self, Host, Process};
use crate::program::{STACK_BYTES, runtime_builder};

/// Runs first on each thread of a member's runtime.
pub type ThreadSetup = Arc<dyn Fn() + Send + Sync>;

/// A member with a runtime of its own, so that a kill ends all of its tasks and none of another member's.
pub struct TestMember {
    pub id: u64,
    pub address: String,
    pub member: Arc<Member>,
    pub keys: Arc<Keys>,
    pub commands: Context,
    pub rotator: Arc<Rotator>,
    pub backups: Arc<Backups>,
    /// Absent after a kill.
    thread: Mutex<Option<MemberThread>>,
}

/// The thread that owns a member's runtime.
struct MemberThread {
    /// Dropping this sender kills the member.
    keep_alive: oneshot::Sender<()>,
    /// Yields the exit status if the member has ended by itself.
    handle: JoinHandle<Option<Exit>>,
}

/// The test's process, which no member may end.
pub struct SharedProcess;

impl Process for SharedProcess {
    fn end_after(&self, _: Duration, _: Exit, _: bool) {}

    fn restart(&self) -> io::Error {
        io::Error::other("a member in a test can't replace its process")
    }
}

impl TestMember {
    /// Returns when the member answers calls. The member unseals and recovers in the background.
    pub async fn start(config: Config, host: Host, thread_setup: ThreadSetup) -> Self {
        let id = config.cluster.member_id;
        let address = config.advertised_address().to_owned();
        let (keep_alive, killed) = oneshot::channel();
        let (report_start, started) = oneshot::channel();
        let run = move || {
            thread_setup();
            let runtime = runtime_builder().on_thread_start(move || thread_setup()).build().unwrap();
            let (member, exit) = runtime.block_on(async {
                let started = lifecycle::start(&config, host).await.unwrap();
                let member = started.rotator.member.clone();
                drop(report_start.send((started.rotator.clone(), started.backups.clone())));
                let (_stop, stop_request) = watch::channel(false);
                tokio::select! {
                    ended = Box::pin(started.run(stop_request)) => (member, Some(ended.exit)),
                    _ = killed => (member, None),
                }
            });
            let serving = member.serving();
            member.drain();
            runtime.shutdown_timeout(TIMEOUT);
            // The end of a process would close these files.
            member.enter(MemberState::Stopping, "the test has killed this member");
            if let Ok(serving) = serving {
                serving.engine.databases().close();
            }
            drop(member.log().map(|log| log.close()));
            exit
        };
        let handle =
            thread::Builder::new().name(format!("member-{id}")).stack_size(STACK_BYTES).spawn(run).unwrap();
        let (rotator, backups): (Arc<Rotator>, Arc<Backups>) = started.await.expect("the member starts");
        Self {
            id,
            address,
            member: rotator.member.clone(),
            keys: rotator.keys.clone(),
            commands: backups.commands.clone(),
            rotator,
            backups,
            thread: Mutex::new(Some(MemberThread { keep_alive, handle })),
        }
    }

    /// Waits until the member has finished its boot.
    pub async fn until_serving(&self) {
        until("a member that serves", || async {
            let condition = self.member.condition();
            assert_ne!(condition.state, MemberState::Stopping, "member {}: {}", self.id, condition.reason);
            condition.state == MemberState::Serving
        })
        .await;
    }

    /// Ends all tasks of the member where they are, without a transfer of leadership or a checkpoint. Returns when the member's port and
    /// data directory are free, with the exit status if the member had ended by itself.
    pub fn kill(&self) -> Option<Exit> {
        let MemberThread { keep_alive, handle } = self.thread.lock().take()?;
        drop(keep_alive);
        // A panic of the member's thread is already printed, and another panic during a drop would hide the test's own.
        handle.join().ok().flatten()
    }

    /// Waits until the member has ended by itself, and returns its exit status. A member in a test ends where `cofferd` would restart.
    pub async fn until_ended(&self) -> Exit {
        let has_ended = || self.thread.lock().as_ref().is_some_and(|thread| thread.handle.is_finished());
        until("the end of a member", || async { has_ended() }).await;
        self.kill().expect("the member has ended by itself")
    }

    /// Whether the member has an open alert of this kind, of its own or as the leader.
    pub fn has_alert(&self, kind: &str) -> bool {
        self.keys.alerts.open().iter().any(|alert| alert.kind == kind)
    }

    pub fn serving(&self) -> Arc<Serving> {
        self.member.serving().unwrap()
    }

    pub fn raft(&self) -> Raft {
        self.serving().raft.clone()
    }

    /// The last index of its log.
    pub fn last_index(&self) -> u64 {
        self.raft().metrics().borrow_watched().last_log_index.unwrap_or(0)
    }

    /// The term that it is in.
    pub fn term(&self) -> u64 {
        self.raft().metrics().borrow_watched().current_term
    }

    pub fn documents(&self) -> DocumentsClient<Channel> {
        DocumentsClient::new(self.channel())
            .max_decoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_CLIENT_MESSAGE_BYTES)
    }

    pub fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.channel())
    }

    pub fn key_admin(&self) -> KeyAdminClient<Channel> {
        KeyAdminClient::new(self.channel())
    }

    pub fn channel(&self) -> Channel {
        let endpoint = Channel::from_shared(format!("http://{}", self.address)).unwrap();
        // As in the driver, any number of calls may be cancelled.
        endpoint.http2_max_local_error_reset_streams(None).connect_lazy()
    }
}

impl Drop for TestMember {
    fn drop(&mut self) {
        self.kill();
    }
}
