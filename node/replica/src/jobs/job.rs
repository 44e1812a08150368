//! The description of a job: its name, and the rules for when its steps run.

use std::sync::Arc;
use std::time::Duration;

use backon::ExponentialBuilder;
use futures::stream::{self, BoxStream, SelectAll};
use futures::{Stream, StreamExt};
use tokio::sync::watch;

use crate::{Boxed, LeadershipWatch, Member, MemberState, Serving};

/// When a job's next step is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// At once, because work remains.
    Now,
    /// After this time, or at an earlier wake-up.
    After(Duration),
    /// At the next wake-up.
    OnWake,
    /// Never: the job's work is complete.
    Finished,
}

/// The name of a job, and the rules for when its steps run.
#[must_use]
pub struct Job {
    pub(super) name: String,
    pub(super) wake_ups: SelectAll<BoxStream<'static, ()>>,
    pub(super) first_delay: Duration,
    pub(super) rest: Duration,
    pub(super) backoff: ExponentialBuilder,
    pub(super) wakes_in_backoff: bool,
    pub(super) stuck_after: Duration,
    pub(super) alert_after: Duration,
    pub(super) grace: Duration,
}

impl Job {
    /// A job whose first step runs at once. The pause after a failure doubles from 1 s to 30 s, a minute of failures raises an alert, and a step
    /// is stuck after five minutes.
    ///
    /// `name` appears in the status, in log lines, in alerts and as a metric's label.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            wake_ups: SelectAll::new(),
            first_delay: Duration::ZERO,
            rest: Duration::ZERO,
            backoff: ExponentialBuilder::new()
                .with_min_delay(Duration::from_secs(1))
                .with_max_delay(Duration::from_secs(30))
                .without_max_times(),
            wakes_in_backoff: true,
            stuck_after: Duration::from_mins(5),
            alert_after: Duration::from_mins(1),
            grace: Duration::ZERO,
        }
    }

    /// Delays the first step by `delay`, unless a wake-up comes first.
    pub fn first_after(self, delay: Duration) -> Self {
        Self { first_delay: delay, ..self }
    }

    /// Wakes the job after each change of `changes`. The channel must not change with every write of a client.
    pub fn wake_on<T: Send + Sync + 'static>(self, changes: watch::Receiver<T>) -> Self {
        self.wake_on_items(each_change(changes))
    }

    /// Wakes the job after those changes of `changes` at which `is_relevant` returns true.
    pub fn wake_on_if<T: Send + Sync + 'static>(
        self,
        changes: watch::Receiver<T>,
        mut is_relevant: impl FnMut() -> bool + Send + 'static,
    ) -> Self {
        self.wake_on_items(each_change(changes).filter(move |()| std::future::ready(is_relevant())))
    }

    /// Wakes the job when `member` begins to serve, and from then on after each change of a system record.
    pub fn wake_on_records(self, member: &Arc<Member>) -> Self {
        self.wake_once_serving(member, |serving| each_change(serving.engine.system().changes()).boxed())
    }

    /// Wakes the job when `member` begins to serve, and from then on after each change of its role, its leader or the membership.
    pub fn wake_on_roles(self, member: &Arc<Member>) -> Self {
        self.wake_once_serving(member, |serving| {
            let changes = stream::unfold(LeadershipWatch::new(&serving.raft), |mut roles| async move {
                roles.roles_changed().await.then_some(((), roles))
            });
            changes.boxed()
        })
    }

    fn wake_once_serving(
        self,
        member: &Arc<Member>,
        subscribe: fn(&Serving) -> BoxStream<'static, ()>,
    ) -> Self {
        let member = member.clone();
        let subscribed = async move {
            member.watch().wait_for(|condition| condition.state == MemberState::Serving).await.ok()?;
            let serving = member.serving().ok()?;
            Some(stream::iter([()]).chain(subscribe(&serving)))
        };
        self.wake_on_items(stream::once(subscribed).flat_map(stream::iter).flatten())
    }

    /// Wakes the job whenever the future that `event` returns is ready, such as `Notify::notified` of a field of `source`.
    pub fn wake_when<S: Send + 'static>(
        self,
        source: S,
        event: for<'a> fn(&'a mut S) -> Boxed<'a, ()>,
    ) -> Self {
        self.wake_on_items(stream::unfold(source, move |mut source| async move {
            event(&mut source).await;
            Some(((), source))
        }))
    }

    /// Wakes the job for each item of `items`.
    pub fn wake_on_items(mut self, items: impl Stream<Item = ()> + Send + 'static) -> Self {
        self.wake_ups.push(items.boxed());
        self
    }

    /// Adds a pause after each step that no wake-up shortens, so that a burst of wake-ups causes few steps.
    pub fn rest(self, rest: Duration) -> Self {
        Self { rest, ..self }
    }

    /// Sets the pause after a failure, which doubles from `first` to `longest` until a step succeeds.
    pub fn backoff(self, first: Duration, longest: Duration) -> Self {
        Self { backoff: self.backoff.with_min_delay(first).with_max_delay(longest), ..self }
    }

    /// Sets a constant pause after a failure. This suits a job that serves many targets, because one failing target must not slow the others.
    pub fn retry_after(self, pause: Duration) -> Self {
        self.backoff(pause, pause)
    }

    /// Keeps wake-ups from shortening the pause after a failure, so that frequent wake-ups don't flood a failing service with requests.
    pub fn sleep_through_backoff(self) -> Self {
        Self { wakes_in_backoff: false, ..self }
    }

    /// Sets how long a step may run before the job counts as stuck. A stuck step is reported, but not cancelled.
    pub fn stuck_after(self, limit: Duration) -> Self {
        Self { stuck_after: limit, ..self }
    }

    /// Sets how long the job may keep failing before it raises an alert.
    pub fn alert_after(self, tolerance: Duration) -> Self {
        Self { alert_after: tolerance, ..self }
    }

    /// Lets a running step go on for `grace` when the job is stopped.
    pub fn grace(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }
}

/// A stream with an item for each change of `changes`, which ends with the channel.
fn each_change<T: Send + Sync + 'static>(changes: watch::Receiver<T>) -> impl Stream<Item = ()> + Send {
    stream::unfold(changes, |mut changes| async move { changes.changed().await.ok().map(|()| ((), changes)) })
}
