//! Client options.

use std::time::Duration;

/// Options of a [`Client`](crate::Client).
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// Seed members as `host:port`, optionally prefixed by `http://`. One that answers is enough.
    pub endpoints: Vec<String>,
    /// Time limit for connecting to a member. Default 2 s: far more than a round trip, and two dead members leave time
    /// within the default `timeout`.
    pub connect_timeout: Duration,
    /// Time limit of a call, retries included. Default 10 s: several elections.
    pub deadline: Duration,
    /// Time limit of the first try of a call; doubles with each retry. `None`: half of the remaining time. Either way,
    /// an unresponsive member leaves time for the others. A write that is retried while the first try still runs takes
    /// effect once.
    pub first_try: Option<Duration>,
    /// Fail early if every known member has refused connections or been sealed for this long. `None`: retry until the
    /// deadline.
    pub give_up_after: Option<Duration>,
    /// Whether to contact members that are not in `endpoints` but reported by others. Turn it off if their own
    /// addresses are unreachable, for example through a tunnel.
    pub learn_members: bool,
    /// First pause between retries; doubles with each retry, but only twice while an election may be under way. Half of it is
    /// random.
    pub first_backoff: Duration,
    /// Longest pause between retries. Default 250 ms: much less than an election takes.
    pub max_backoff: Duration,
    /// How long a connection with an open call may be silent before it is pinged, and again until it counts as lost.
    /// This detects unresponsive members without limiting slow calls. Default 1 s: lost after two, less than an
    /// election takes.
    pub keep_alive: Duration,
}

impl ClientOptions {
    /// The default options for these members.
    pub fn new<I, S>(endpoints: I) -> Self
    where
        I: IntoIterator<Item = S>,
        S: Into<String>,
    {
        Self { endpoints: endpoints.into_iter().map(Into::into).collect(), ..Self::default() }
    }
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            endpoints: Vec::new(),
            connect_timeout: Duration::from_secs(2),
            deadline: Duration::from_secs(10),
            first_try: None,
            give_up_after: None,
            learn_members: true,
            first_backoff: Duration::from_millis(20),
            max_backoff: Duration::from_millis(250),
            keep_alive: Duration::from_secs(1),
        }
    }
}
