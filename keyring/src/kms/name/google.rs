//! The name of a key in Google Cloud KMS.

use super::is_segment;

/// `projects/PROJECT/locations/LOCATION/keyRings/RING/cryptoKeys/KEY`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GoogleKey(String);

impl GoogleKey {
    /// Before the full resource name, as Google's console copies it in some places.
    pub(in crate::kms) const SERVICE: &str = "//cloudkms.googleapis.com/";

    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let parts: Vec<_> =
            text.strip_prefix(Self::SERVICE).unwrap_or(text).trim_end_matches('/').split('/').collect();
        let ["projects", _, "locations", _, "keyRings", _, "cryptoKeys", _, rest @ ..] = &parts[..] else {
            return Err("it needs a project, a location, a key ring and a key");
        };
        if !matches!(rest, [] | ["cryptoKeyVersions", _]) {
            return Err("only a version may follow the key");
        }
        // Old projects have a domain: `example.com:shop`.
        if !parts[1].split(':').chain(parts[2..].iter().copied()).all(is_segment) {
            return Err("its parts may have letters, digits, hyphens and underscores");
        }
        Ok(Self(parts[..8].join("/")))
    }

    /// The resource name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}
