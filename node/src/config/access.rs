//! `[tls]` and `[identity]`: how connections are protected, and whether they need a login.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use coffer_access::{IdentityMode, TlsMode};
use coffer_tls::MemberFiles;
use serde::{Deserialize, Serialize};

use super::cluster::{ClusterSection, by_id};
use super::problems::Problems;

/// How connections are protected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TlsSection {
    /// Which connections are accepted and made.
    pub mode: TlsMode,
    /// The certificate and key that clients see.
    pub certificate: PathBuf,
    /// The certificate and key that peers see; empty: the same.
    pub member_certificate: PathBuf,
    /// The CAs of members.
    pub ca: PathBuf,
    /// The CAs of clients; empty: the same.
    pub client_ca: PathBuf,
    /// Revocation lists; empty: none.
    pub crl: PathBuf,
    /// The subjects of members whose certificates have no URI, by id.
    #[serde(with = "by_id")]
    pub subjects: BTreeMap<u64, String>,
}

/// Whether calls need a login.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct IdentitySection {
    /// Whether rights are enforced.
    pub mode: IdentityMode,
    /// Subjects of certificates that are organization owners without being users.
    pub operators: Vec<String>,
    /// Subjects of certificates that may see a member that can't read its users, and override its Region.
    pub consoles: Vec<String>,
    /// Whether MongoDB clients may log in with SCRAM-SHA-1.
    pub scram_sha1: bool,
}

impl TlsSection {
    /// Notes what is wrong, without reading files.
    pub(super) fn check(&self, problems: &mut Problems) {
        for (key, path) in [("tls.certificate", &self.certificate), ("tls.ca", &self.ca)] {
            let is_enough = self.mode == TlsMode::Off || given(path).is_some();
            problems.unless(
                is_enough,
                key,
                "required unless tls.mode is off: `coffer certs` creates the files",
            );
        }
        let different: BTreeSet<_> = self.subjects.values().collect();
        problems.unless(
            different.len() == self.subjects.len(),
            "tls.subjects",
            "each member needs its own subject",
        );
        check_subjects("tls.subjects", self.subjects.values(), problems);
    }

    /// The files, unless TLS is off.
    pub(super) fn files(&self, cluster: &ClusterSection) -> Option<MemberFiles> {
        (self.mode != TlsMode::Off).then(|| MemberFiles {
            cluster: cluster.cluster_id().map(|id| id.to_string()).unwrap_or_default(),
            member: cluster.member_id,
            certificate: self.certificate.clone(),
            member_certificate: given(&self.member_certificate).unwrap_or_else(|| self.certificate.clone()),
            ca: self.ca.clone(),
            client_ca: given(&self.client_ca).unwrap_or_else(|| self.ca.clone()),
            crl: given(&self.crl),
            subjects: self.subjects.clone(),
        })
    }
}

impl IdentitySection {
    /// Notes what is wrong.
    pub(super) fn check(&self, tls: &TlsSection, problems: &mut Problems) {
        check_subjects("identity.operators", self.operators.iter(), problems);
        check_subjects("identity.consoles", self.consoles.iter(), problems);
        if self.mode == IdentityMode::Require {
            problems.unless(
                tls.mode == TlsMode::Require,
                "identity.mode",
                "require needs tls.mode = \"require\": without TLS, anybody can pose as a member",
            );
            problems.unless(
                !self.operators.is_empty(),
                "identity.operators",
                "name at least one: only operators can create the first user, and reach a sealed member",
            );
        }
    }
}

fn given(path: &std::path::Path) -> Option<PathBuf> {
    (!path.as_os_str().is_empty()).then(|| path.to_owned())
}

/// Subjects are compared exactly, so OpenSSL's other notations would never match.
fn check_subjects<'a>(key: &str, subjects: impl Iterator<Item = &'a String>, problems: &mut Problems) {
    for subject in subjects {
        let has_gaps = subject.contains(" = ") || subject.replace("\\,", "").contains(", ");
        problems.unless(
            subject.contains('=') && !subject.starts_with('/') && !has_gaps,
            key,
            format_args!("write `{subject}` as `coffer certs show` prints it, such as CN=ada,O=Example"),
        );
    }
}
