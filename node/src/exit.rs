//! The exit statuses of `cofferd`; docs/exit-status.md describes what to do about each.

use std::fmt;

use coffer_proto::help::HelpCode;
use coffer_replica::Expulsion;

/// Why the process ends. The numbers follow sysexits.h (BSD) if it has a suitable one; supervisors and tests check for
/// 77.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Exit {
    /// Stopped cleanly on request.
    Stopped,
    /// The arguments or the configuration are wrong.
    Config,
    /// A backup can't be read; only of `cofferd restore`, `cofferd recover` and `cofferd backup`.
    Backup,
    /// An address cannot be listened on.
    Ports,
    /// Something that cannot happen did.
    Internal,
    /// The data directory can't be created or read.
    Directory,
    /// The Raft log or the databases failed: no half-alive members.
    Storage,
    /// Another `cofferd` uses the data directory.
    Locked,
    /// The data directory belongs to another member, or does not fit the configuration, or was tampered with, or its member was removed.
    Foreign,
    /// The customer took the key away.
    Revoked,
    /// The data directory is older than what the peers remember of this member.
    RolledBack,
    /// A second signal came.
    Killed,
}

impl Exit {
    /// Every status.
    pub const ALL: [Self; 12] = [
        Self::Stopped,
        Self::Config,
        Self::Backup,
        Self::Ports,
        Self::Internal,
        Self::Directory,
        Self::Storage,
        Self::Locked,
        Self::Foreign,
        Self::Revoked,
        Self::RolledBack,
        Self::Killed,
    ];

    /// The number that the process ends with.
    pub fn code(self) -> u8 {
        match self {
            Self::Stopped => 0,
            // What clap uses for arguments too.
            Self::Config => 2,
            Self::Backup => 65,
            Self::Ports => 69,
            Self::Internal => 70,
            Self::Directory => 73,
            Self::Storage => 74,
            Self::Locked => 75,
            Self::Foreign => 76,
            Self::Revoked => 77,
            Self::RolledBack => 78,
            // As a shell reports a process that SIGINT ended.
            Self::Killed => 130,
        }
    }
}

impl Exit {
    /// The status of a member that a peer has expelled. A supervisor must not start such a member again.
    pub(crate) fn of_expulsion(expulsion: &Expulsion) -> Self {
        match expulsion {
            Expulsion::Superseded { .. } | Expulsion::Removed { .. } => Self::Foreign,
            Expulsion::Emptied { .. } => Self::RolledBack,
        }
    }

    /// The help page; `None` for a requested stop.
    pub fn help_code(self) -> Option<HelpCode> {
        match self {
            Self::Stopped | Self::Killed => None,
            Self::Config => Some(HelpCode::ConfigInvalid),
            Self::Backup => Some(HelpCode::BackupDamaged),
            Self::Ports => Some(HelpCode::AddressInUse),
            Self::Internal => Some(HelpCode::InternalError),
            Self::Directory | Self::Storage => Some(HelpCode::DiskFailure),
            Self::Locked | Self::Foreign => Some(HelpCode::DirectoryMismatch),
            Self::Revoked => Some(HelpCode::Revoked),
            Self::RolledBack => Some(HelpCode::WentBack),
        }
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stopped => "stopped on request",
            Self::Config => "invalid configuration",
            Self::Backup => "the backup can't be read",
            Self::Ports => "can't listen on an address",
            Self::Internal => "internal error",
            Self::Directory => "the data directory is unusable",
            Self::Storage => "storage failed",
            Self::Locked => "another cofferd uses the data directory",
            Self::Foreign => "the data directory is not that of a current member",
            Self::Revoked => "access to the customer key was revoked",
            Self::RolledBack => "the data directory is outdated",
            Self::Killed => "a second signal",
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use super::*;

    #[test]
    fn every_status_is_its_own_and_documented() {
        let codes: BTreeSet<_> = Exit::ALL.iter().map(|exit| exit.code()).collect();
        assert_eq!(codes.len(), Exit::ALL.len());
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/exit-status.md");
        let page = fs::read_to_string(page).unwrap();
        for exit in Exit::ALL {
            let row = format!("| {} |", exit.code());
            let row = page.lines().find(|line| line.starts_with(&row)).expect("every status has a row");
            let help = exit.help_code().map(|code| code.to_string()).unwrap_or_default();
            assert!(row.contains(&help), "{exit}: {help} is not in its row");
        }
    }
}
