//! How calls are routed and retried.

/// The members that can answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// Only the leader.
    Leader,
    /// Any serving member.
    Any,
}

/// What to do after a try without an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// Retry: the call only reads.
    Read,
    /// Retry with the same token: the write takes effect once.
    Token,
    /// Do not retry: the outcome is unknown.
    Never,
}

/// How much of the remaining time one try may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Share {
    /// A part, so that other members can be tried.
    Part,
    /// All of it: the call is slow, or can't be tried elsewhere.
    Whole,
}

/// Routing and retry rules of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) route: Route,
    pub(crate) repeat: Repeat,
    pub(crate) share: Share,
}

impl Plan {
    pub(crate) const WRITE: Self = Self { route: Route::Leader, repeat: Repeat::Token, share: Share::Part };
    pub(crate) const READ: Self = Self { route: Route::Leader, repeat: Repeat::Read, share: Share::Part };
    pub(crate) const LOCAL_READ: Self = Self { route: Route::Any, repeat: Repeat::Read, share: Share::Part };
    pub(crate) const ADMIN: Self = Self { route: Route::Leader, repeat: Repeat::Never, share: Share::Whole };
    /// A call within a transaction.
    pub(crate) const STATEMENT: Self =
        Self { route: Route::Leader, repeat: Repeat::Never, share: Share::Part };
    /// A slow call that only reads.
    pub(crate) const TRIAL: Self = Self { route: Route::Leader, repeat: Repeat::Read, share: Share::Whole };
}
