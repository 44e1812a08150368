//! What a member's own file says about access. None of it is replicated, so no call can weaken it.

use std::sync::Arc;
use std::time::Duration;

use coffer_tls::MemberTls;
use serde::{Deserialize, Serialize};

/// `tls.mode`. Members whose modes are neighbours understand each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TlsMode {
    /// No TLS.
    #[default]
    Off,
    /// Both are accepted; peers are called without TLS.
    Accept,
    /// Both are accepted; peers are called with TLS.
    Prefer,
    /// Only TLS.
    Require,
}

/// `identity.mode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IdentityMode {
    /// Everybody may do everything.
    #[default]
    Off,
    /// The same, but what would be refused is reported.
    Learn,
    /// Calls need a login with the right role.
    Require,
}

/// The settings of a member.
#[derive(Clone, Debug)]
pub struct AccessSettings {
    /// Which connections are accepted and made.
    pub tls_mode: TlsMode,
    /// The certificates, unless TLS is off.
    pub tls: Option<Arc<MemberTls>>,
    /// Whether rights are enforced.
    pub identity_mode: IdentityMode,
    /// Subjects of certificates that are organization owners without being users.
    pub operators: Vec<String>,
    /// Subjects of certificates that may see a member that can't read its users, and override its Region.
    pub consoles: Vec<String>,
    /// Whether MongoDB clients may log in with SCRAM-SHA-1.
    pub scram_sha1: bool,
    /// How long a member without a leader relies on the rights that it knows.
    pub max_staleness: Duration,
    /// How long a MongoDB client that has not logged in may be silent.
    pub login_limit: Duration,
}

impl AccessSettings {
    /// Whether there are neither certificates nor rights.
    pub fn is_open(&self) -> bool {
        self.tls_mode == TlsMode::Off && self.identity_mode == IdentityMode::Off
    }
}

impl Default for AccessSettings {
    fn default() -> Self {
        Self {
            tls_mode: TlsMode::Off,
            tls: None,
            identity_mode: IdentityMode::Off,
            operators: Vec::new(),
            consoles: Vec::new(),
            scram_sha1: false,
            max_staleness: Duration::from_secs(300),
            // Drivers' monitors never log in, and send `hello` every 10 s.
            login_limit: Duration::from_secs(60),
        }
    }
}
