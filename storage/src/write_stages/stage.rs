//! The stages of a write.

/// A stage of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// From the proposal until Raft passes the entry to the log. Once per client command, on its leader.
    Queue,
    /// The log takes the entry into memory. Once per entry, with the duration of the call
    /// that added it.
    Append,
    /// From there until the entry is committed: on stable storage on a majority, as far as the leader knows. Once per
    /// client command, on its leader.
    Replicate,
    /// From there until the entry is applied: includes earlier entries, the wait for this member's own log, and
    /// [`Stage::Engine`]. Once per client command, on its leader.
    Apply,
    /// From there until the task that proposed it continues. Once per client command, on its leader.
    Reply,
    /// From the append until a sync of this member's log has released the entry. Once per entry.
    FsyncWait,
    /// A write and sync of the log. Once per sync, however many entries wait for it.
    Fsync,
    /// The engine's part of applying an entry to a database. Once per entry.
    Engine,
}

impl Stage {
    /// All stages, in the order of their declaration.
    pub const ALL: [Self; 8] = [
        Self::Queue,
        Self::Append,
        Self::Replicate,
        Self::Apply,
        Self::Reply,
        Self::FsyncWait,
        Self::Fsync,
        Self::Engine,
    ];

    /// The word of the label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::Append => "append",
            Self::Replicate => "replicate",
            Self::Apply => "apply",
            Self::Reply => "reply",
            Self::FsyncWait => "fsync_wait",
            Self::Fsync => "fsync",
            Self::Engine => "engine",
        }
    }
}
