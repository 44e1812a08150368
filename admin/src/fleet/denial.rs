//! What a member says about a denial of its key.

use coffer_client::status::{EncryptionStatus, RegionStatus};
use coffer_keyring::kms::{KeyName, KmsError, Region, help_codes};

/// Access was revoked, for a reason that the member doesn't name.
const REVOKED: &str = "CK0031";

/// The key and the reason, in the Region that denies it. After a failover, that need not be the one in use.
pub struct Denial {
    pub text: String,
    pub help_code: String,
}

impl Denial {
    pub fn of(key: &EncryptionStatus) -> Self {
        let denies = |region: &&RegionStatus| region.verdict == "denied" && (region.home || region.active);
        let Some(region) = key.regions.iter().find(denies) else {
            // Since the denial, that Region has given no answer.
            let text = format!("KMS has denied access to {}, and has not granted it since", key.cmk_arn);
            return Self { text, help_code: REVOKED.to_owned() };
        };
        let there = KeyName::parse(&key.cmk_arn).ok().zip(Region::parse(&region.region).ok());
        let arn = there.and_then(|(arn, region)| arn.in_region(&region).ok());
        let mut text =
            format!("KMS denies access to {}", arn.map_or(key.cmk_arn.clone(), |arn| arn.to_string()));
        if !region.last_error_code.is_empty() {
            text += &format!(" ({})", region.last_error_code);
        }
        let help_code = Some(region_help(key, region)).filter(|code| !code.is_empty()).unwrap_or(REVOKED);
        Self { text, help_code: help_code.to_owned() }
    }
}

/// The help code for the last failure in a Region; empty if there is none. Members name it only for the Region in use.
pub fn region_help<'a>(key: &'a EncryptionStatus, region: &RegionStatus) -> &'a str {
    match region.last_error_code.as_str() {
        _ if region.region == key.region && !key.help_code.is_empty() => &key.help_code,
        "" => "",
        _ if region.verdict == "denied" && region.key_state.starts_with("Pending") => help_codes::KEY_PENDING,
        code => KmsError::from_code(code, "").help_code(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::examples::KEY;

    fn failed_over(home: (&str, &str, &str)) -> Denial {
        let region = |name: &str, (verdict, code, state): (&str, &str, &str)| RegionStatus {
            region: name.to_owned(),
            verdict: verdict.to_owned(),
            last_error_code: code.to_owned(),
            key_state: state.to_owned(),
            home: name == "us-east-1",
            active: name != "us-east-1",
            ..RegionStatus::default()
        };
        Denial::of(&EncryptionStatus {
            cmk_arn: KEY.to_owned(),
            region: "eu-west-1".to_owned(),
            regions: vec![region("us-east-1", home), region("eu-west-1", ("accessible", "", "Enabled"))],
            ..EncryptionStatus::default()
        })
    }

    #[test]
    fn a_denial_in_a_region_that_is_not_in_use_has_its_reason() {
        let disabled = failed_over(("denied", "DisabledException", "Disabled"));
        assert_eq!(disabled.text, format!("KMS denies access to {KEY} (DisabledException)"));
        assert_eq!(disabled.help_code, "CK0001");
        for (home, help_code) in [
            (("denied", "KMSInvalidStateException", "PendingDeletion"), "CK0002"),
            (("denied", "AccessDeniedException", "Enabled"), "CK0003"),
            (("denied", "", ""), "CK0031"),
            (("unreachable", "DispatchFailure", ""), "CK0031"),
        ] {
            let denial = failed_over(home);
            assert_eq!(
                (denial.help_code.as_str(), denial.text.contains("()")),
                (help_code, false),
                "{home:?}"
            );
        }
    }
}
