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
    /// Users: one record each, and one for what they share.
    User = 6,
    /// Backups: one record, and one while a restore is not accepted.
    Backup = 7,
    /// The parameters of the replica set: one record each.
    Parameter = 8,
    /// Custom roles: one record each.
    Role = 9,
    /// Tenants: one record each.
    Tenant = 10,
    /// What holds for all tenants: one record, and one while members must shred earlier versions of tenants' records.
    TenantPolicy = 11,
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
            Self::Tenant,
            Self::TenantPolicy,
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
        for number in 1..=11 {
            assert_eq!(SystemKind::from_number(number).map(SystemKind::number), Some(number));
        }
        assert_eq!((SystemKind::from_number(0), SystemKind::from_number(12)), (None, None));
    }
}
