//! Tests that a role can use the key before it replaces credentials, because it can't be removed.

use super::AwsKms;
use crate::kms::{EncryptionContext, Finding, KeyName, Kms, Region, help_codes, validate};

impl AwsKms {
    /// Tests that this provider's role can use `key` in `region`: assumes the role again with its external ID, and
    /// calls Encrypt, Decrypt and DescribeKey. Returns nothing if everything works. The key can be in another account.
    pub async fn check_role_reaches(
        &self,
        key: &KeyName,
        region: &Region,
        context: &EncryptionContext,
    ) -> Vec<Finding> {
        let Some(role) = self.role() else {
            let problem = "no role is configured: specify it by its full ARN";
            return vec![Finding::new(Some(region), help_codes::ROLE_DENIED, problem)];
        };
        // Without the role, no other request would be meaningful.
        if let Err(error) = self.refresh_credentials(region).await {
            let finding = Finding::of_error(region, &error);
            let problem = format!("{} can't be assumed: {}", role.arn, finding.problem);
            return vec![Finding { problem, ..finding }];
        }
        let mut findings = validate(self, key, std::slice::from_ref(region), context).await;
        for finding in &mut findings {
            finding.problem = format!("{} can't use {key}: {}", role.arn, finding.problem);
        }
        findings
    }
}
