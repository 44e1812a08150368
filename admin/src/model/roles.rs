//! Roles have Atlas's names and the meaning of the replica sets' roles: `GROUP_OWNER` is `projectOwner`,
//! `GROUP_CLUSTER_MANAGER` is `clusterAdmin`, `GROUP_READ_ONLY` is `monitor`, and `ORG_OWNER` is `organizationOwner`.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What roles of both levels have. `Display` gives the name in the console.
pub trait Role: Copy + Ord + fmt::Display + 'static {
    /// The weakest first.
    const ALL: &'static [Self];
}

macro_rules! roles {
    ($name:ident { $($variant:ident $api:literal $console:literal,)* }) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
        pub enum $name {
            $(#[serde(rename = $api)] $variant,)*
        }

        impl Role for $name {
            const ALL: &'static [Self] = &[$(Self::$variant,)*];
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(Self::$variant => $console,)* })
            }
        }
    };
}

roles!(OrgRole {
    Member "ORG_MEMBER" "Organization Member",
    ReadOnly "ORG_READ_ONLY" "Organization Read Only",
    ProjectCreator "ORG_GROUP_CREATOR" "Organization Project Creator",
    Owner "ORG_OWNER" "Organization Owner",
});

roles!(ProjectRole {
    ReadOnly "GROUP_READ_ONLY" "Project Read Only",
    ClusterManager "GROUP_CLUSTER_MANAGER" "Project Cluster Manager",
    Owner "GROUP_OWNER" "Project Owner",
});

/// What a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// Change one's own password or second factor, or end one's own token.
    OwnLogin,
    /// See all accounts and all activity.
    SeeOrganization,
    CreateProject,
    /// Manage accounts.
    ManageOrganization,
    SeeProject,
    Acknowledge,
    /// Take and test backups.
    BackUp,
    /// Rename or delete a project, grant its roles, and verify its audit logs.
    ManageProject,
    /// Change the key, who is notified about it, or the backups under it.
    OwnKey,
    /// See and change database users.
    ManageUsers,
}

impl Right {
    /// The roles of which one is enough.
    pub fn holders(self) -> (&'static [OrgRole], &'static [ProjectRole]) {
        use OrgRole::{Owner, ProjectCreator, ReadOnly};
        match self {
            Self::OwnLogin => (OrgRole::ALL, &[]),
            Self::SeeOrganization => (&[ReadOnly, Owner], &[]),
            Self::CreateProject => (&[ProjectCreator, Owner], &[]),
            Self::ManageOrganization => (&[Owner], &[]),
            Self::SeeProject => (&[ReadOnly, Owner], ProjectRole::ALL),
            Self::Acknowledge => (&[Owner], &[ProjectRole::ClusterManager, ProjectRole::Owner]),
            Self::BackUp => (&[], &[ProjectRole::ClusterManager, ProjectRole::Owner]),
            Self::ManageProject => (&[Owner], &[ProjectRole::Owner]),
            Self::OwnKey | Self::ManageUsers => (&[], &[ProjectRole::Owner]),
        }
    }
}
