//! The kinds of the replica set's own records.

/// The kinds of system records. Commands and stored data contain the numbers: never reuse one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u32)]
pub enum SystemKind {
    /// The customer key settings: one record.
    Settings = 1,
    /// The members' key operations, such as rotations: one record.
    Targets = 2,
    /// The members' key reports: one record each.
    MemberKeys = 3,
    /// An alert and its history.
    Alert = 4,
    /// The heads of the members' audit logs: one record each.
    AuditHead = 5,
    /// Users: one record each, and one for what they share. Requires feature version 5.
    User = crate::raft_types::USER_RECORDS,
    /// Backups: one record, and one while a restore is not accepted. Requires feature version 5.
    Backup = crate::raft_types::BACKUP_RECORDS,
    /// The parameters of the replica set: one record each. Requires feature version 8.
    Parameter = crate::raft_types::PARAMETER_RECORDS,
    /// Custom roles: one record each. Requires feature version 11.
    Role = crate::raft_types::ROLE_RECORDS,
}

impl SystemKind {
    /// The kind of a number in a command; `None` if this feature version doesn't have it.
    pub fn from_number(number: u32) -> Option<Self> {
        [
            Self::Settings,
            Self::Targets,
            Self::MemberKeys,
            Self::Alert,
            Self::AuditHead,
            Self::User,
            Self::Backup,
            Self::Parameter,
            Self::Role,
        ]
        .into_iter()
        .find(|kind| kind.number() == number)
    }

    /// The number in commands.
    pub fn number(self) -> u32 {
        self as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_come_back_as_their_kinds_and_others_are_unknown() {
        for number in 1..=9 {
            assert_eq!(SystemKind::from_number(number).map(SystemKind::number), Some(number));
        }
        assert_eq!((SystemKind::from_number(0), SystemKind::from_number(10)), (None, None));
    }
}
