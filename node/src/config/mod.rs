//! The configuration: a TOML file, then `COFFER_*` variables, then flags; later ones take precedence.
//!
//! Invariants:
//! - `config/cofferd.toml` documents every option with its default and the reason for it, and a test keeps both equal.
//!   Required options have an empty default.
//! - Unknown options are errors in every layer, with a suggestion.
//! - Relative paths in a file are relative to its directory; others to the working directory.
//! - It contains no secrets: credentials come from the standard sources of AWS's libraries.

mod access;
mod alerts;
mod backup;
mod cluster;
mod encryption;
mod error;
mod health;
mod layers;
mod limits;
mod listen;
mod log;
mod memory;
mod metrics;
mod problems;
mod raft;
mod rotation;
mod size;
mod stop;
mod storage;
mod unknown;

use std::path::Path;

use coffer_access::{AccessSettings, IdentityMode};
use coffer_commands::SetNames;
use coffer_keys::settings::KeySettings;
use coffer_proto::v1;
use coffer_replica::Limits;
use coffer_tls::{MemberTls, TlsError};
use serde::{Deserialize, Serialize};

pub use access::{IdentitySection, TlsSection};
pub use alerts::AlertsSection;
pub use backup::BackupSection;
pub use cluster::{ClusterSection, MemberAddress};
pub use coffer_keys::cmk::{EncryptionSection, Provider};
pub use coffer_replica::{Span, SpanError};
pub use error::ConfigError;
pub use health::HealthSection;
pub use limits::LimitsSection;
pub use listen::{Horizon, ListenSection, resolve};
pub use log::{LogFormat, LogLevel, LogSection};
pub use memory::MemoryPlan;
pub use metrics::MetricsSection;
pub use problems::Problems;
pub use raft::RaftSection;
pub use rotation::RotationSection;
pub use size::{AutoSize, Size, SizeError};
pub use stop::StopSection;
pub use storage::StorageSection;

/// The configuration of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// Which replica set this is, and which member of it.
    pub cluster: ClusterSection,
    /// Where this member listens.
    pub listen: ListenSection,
    /// How connections are protected.
    pub tls: TlsSection,
    /// Whether calls need a login.
    pub identity: IdentitySection,
    /// Where the data is, and what it may take.
    pub storage: StorageSection,
    /// The customer's key and the service that holds it.
    pub encryption: EncryptionSection,
    /// How the customer's key is watched.
    pub health: HealthSection,
    /// When master keys are rotated.
    pub rotation: RotationSection,
    /// The conditions for alerts.
    pub alerts: AlertsSection,
    /// What backups may take of this member.
    pub backup: BackupSection,
    /// The clocks of the replica set.
    pub raft: RaftSection,
    /// How much this member takes on at once.
    pub limits: LimitsSection,
    /// How long a stop may take.
    pub stop: StopSection,
    /// What the member writes to its standard error.
    pub log: LogSection,
    /// Where metrics are served.
    pub metrics: MetricsSection,
}

impl Config {
    /// Reads `file`, if specified, applies `environment` and then `settings` (`section.key`, value), and validates the
    /// result. Only variables of the form `COFFER_SECTION__KEY` are read.
    ///
    /// # Errors
    /// The file can't be read, an option is unknown, a value is invalid, or options conflict; the message contains the
    /// solution.
    pub fn load(
        file: Option<&Path>,
        environment: impl IntoIterator<Item = (String, String)>,
        settings: &[(String, String)],
    ) -> Result<Self, ConfigError> {
        let mut table = match file {
            Some(path) => layers::read(path)?,
            None => toml::Table::new(),
        };
        layers::lay_environment(&mut table, environment)?;
        let config = Self::from_table(table, settings)?;
        config.check()?;
        Ok(config)
    }

    /// `table` with `settings` (`section.key`, value), not validated.
    pub(crate) fn from_table(
        mut table: toml::Table,
        settings: &[(String, String)],
    ) -> Result<Self, ConfigError> {
        for (key, value) in settings {
            layers::set(&mut table, key, value, "--set")?;
        }
        table.try_into().map_err(|error: toml::de::Error| ConfigError::Layers(error.to_string()))
    }

    /// Reads a configuration from the text of one file alone, and checks it.
    ///
    /// # Errors
    /// As [`Config::load`].
    pub fn from_text(text: &str) -> Result<Self, ConfigError> {
        let config = Self::from_table(layers::parse(Path::new("cofferd.toml"), text)?, &[])?;
        config.check()?;
        Ok(config)
    }

    /// Checks what the types cannot say.
    ///
    /// # Errors
    /// [`ConfigError::Invalid`] with everything that is wrong.
    pub fn check(&self) -> Result<(), ConfigError> {
        let mut problems = Problems::default();
        self.cluster.check(&mut problems);
        // A member that requires logins may listen anywhere.
        let insecure_listen = self.listen.insecure_listen || self.identity.mode == IdentityMode::Require;
        let listen = ListenSection { insecure_listen, ..self.listen.clone() };
        listen.check(&self.cluster, &mut problems);
        self.tls.check(&mut problems);
        self.identity.check(&self.tls, &mut problems);
        self.storage.check(&mut problems);
        encryption::check(&self.encryption, &mut problems);
        self.health.check(&mut problems);
        self.rotation.check(&mut problems);
        self.alerts.check(&mut problems);
        self.backup.check(&mut problems);
        self.raft.check(&mut problems);
        self.limits.check(&mut problems);
        self.check_memory(&mut problems);
        self.stop.check(&mut problems);
        self.metrics.check(&listen, &mut problems);
        if problems.is_empty() { Ok(()) } else { Err(ConfigError::Invalid(problems)) }
    }

    /// The initial customer key settings of a new replica set, as version 0; `None` with encryption off.
    pub fn key_settings(&self) -> Option<KeySettings> {
        let encryption = &self.encryption;
        let settings = v1::KmsSettings {
            version: 0,
            cmk_arn: encryption.cmk_arn.clone(),
            regions: encryption.regions.clone(),
            standby_key: encryption.standby_key.clone(),
            role_arn: encryption.role_arn.clone(),
            external_id: encryption.external_id.clone(),
            rotation: self.rotation.policy().ok(),
            alerts: Some(self.alerts.policy()),
            changed: String::new(),
        };
        // What was checked is valid.
        encryption.enabled.then(|| KeySettings::parse(&settings, 0).ok()).flatten()
    }

    /// `host:port` to listen on.
    pub fn listen_address(&self) -> &str {
        match self.listen.address.as_str() {
            "" => self.cluster.own_address().unwrap_or_default(),
            address => address,
        }
    }

    /// The `host:port` for clients and peers.
    pub fn advertised_address(&self) -> &str {
        match self.listen.advertise.as_str() {
            "" => self.cluster.own_address().unwrap_or(&self.listen.address),
            address => address,
        }
    }

    /// Reads the certificates. Blocks.
    ///
    /// # Errors
    /// The file that can't be used, and why.
    pub fn access_settings(&self) -> Result<AccessSettings, TlsError> {
        Ok(AccessSettings {
            tls_mode: self.tls.mode,
            tls: self.tls.files(&self.cluster).map(MemberTls::load).transpose()?,
            identity_mode: self.identity.mode,
            operators: self.identity.operators.clone(),
            consoles: self.identity.consoles.clone(),
            scram_sha1: self.identity.scram_sha1,
            ..AccessSettings::default()
        })
    }

    /// How much this member takes on at once.
    pub fn member_limits(&self) -> Limits {
        self.limits.with_memory(Size(self.memory().requests).as_usize())
    }

    /// The names that MongoDB clients are given.
    pub fn set_names(&self) -> SetNames {
        let horizons = self.listen.horizons.iter().map(|horizon| horizon.members.clone()).collect();
        SetNames { set: self.cluster.name.clone(), horizons }
    }

    /// The whole configuration as TOML.
    pub fn to_toml(&self) -> String {
        toml::to_string(self).expect("every section writes itself as a table with text keys")
    }
}

#[cfg(test)]
mod tests;
