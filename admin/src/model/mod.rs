//! What `coffer-admin` stores: plain values and their rules, without I/O.

mod account;
mod alert_config;
pub mod backup_schedule;
pub mod database_user;
mod event;
#[cfg(test)]
pub mod examples;
mod key;
mod organization;
mod project;
mod roles;
mod values;

pub use account::{Account, AccountKind, HashedSecret, Login, SecondFactor};
pub use alert_config::{AlertConfig, AlertType, DEFAULT_KEY_AGE_DAYS, Notifier, Target};
pub use event::{Author, Event, Fact, Held, Holdings, Source, Topic};
pub use key::{AzureDetails, IamRole, KeyChange, ProjectKey, parse_region};
pub use organization::Organization;
pub use project::{Cluster, Feature, MAX_CLUSTERS, Project, Revisions, Window};
pub use roles::{OrgRole, ProjectRole, Right, Role};
pub use values::{CheckView, DAY, HOUR, Id, Moment, Secret, email, listed, name, text};
