//! What a tenant does in AWS: it creates a role that members may assume, and that may use its key.

use coffer_client::tenants::Tenant;
use coffer_keyring::kms::policy::trust_policy;
use coffer_keyring::kms::{IamArn, KeyArn, KeyName, Service};
use serde_json::json;

use crate::problem::{Problem, Result};

pub struct AwsSteps {
    pub key: KeyArn,
    /// The ARN of the role that `commands` create.
    pub role: String,
    pub trust_policy: String,
    pub permissions_policy: String,
    pub commands: String,
}

/// Reads the ARN that the tenant has typed.
pub fn parse_key(text: &str) -> Result<KeyArn> {
    KeyName::parse(text.trim()).ok().and_then(|key| key.as_arn().cloned()).ok_or_else(|| {
        Problem::invalid(format!(
            "This is not the ARN of a key. Copy the ARN from the key's page in AWS KMS, not its alias or its ID. It looks like `{}`.",
            Service::Aws.example()
        ))
    })
}

impl AwsSteps {
    /// `members` are the identities that members have in AWS.
    pub fn new(tenant: &Tenant, key: KeyArn, members: &[IamArn]) -> Self {
        let arn = key.to_string();
        let partition = arn.split(':').nth(1).unwrap_or_default();
        // With the id, because a company can be a tenant of several vendors under one name.
        let name = format!("coffer-{}", tenant.id);
        let trust_policy = trust_policy(members, &tenant.external_id);
        let statement =
            json!({ "Effect": "Allow", "Action": ["kms:Encrypt", "kms:Decrypt"], "Resource": arn });
        let permissions_policy =
            format!("{:#}", json!({ "Version": "2012-10-17", "Statement": [statement] }));
        // ARNs have no quotes. Each key has its own policy, so that the commands for a second key leave the first one usable.
        let commands = format!(
            "trust='{trust_policy}'\n\
             permissions='{permissions_policy}'\n\
             aws iam update-assume-role-policy --role-name {name} --policy-document \"$trust\" 2>/dev/null ||\n  \
             aws iam create-role --role-name {name} --assume-role-policy-document \"$trust\" >/dev/null\n\
             aws iam put-role-policy --role-name {name} --policy-name key-{} --policy-document \"$permissions\"",
            key.id()
        );
        let role = format!("arn:{partition}:iam::{}:role/{name}", key.account());
        Self { key, role, trust_policy, permissions_policy, commands }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_role_is_in_the_account_and_the_partition_of_the_key() {
        let key = " arn:aws-us-gov:kms:us-gov-west-1:444455556666:key/1234abcd-12ab-34cd-56ef-1234567890ab\n";
        let tenant = Tenant { id: "00ff".to_owned(), ..Tenant::default() };
        let steps = AwsSteps::new(&tenant, parse_key(key).unwrap(), &[]);
        assert_eq!(steps.role, "arn:aws-us-gov:iam::444455556666:role/coffer-00ff");
    }

    #[test]
    fn the_error_for_another_text_names_no_other_service() {
        for text in
            ["alias/orders", "https://vault.example.com:8200", "vault://vault.example.com/transit/k", ""]
        {
            let error = parse_key(text).unwrap_err().detail;
            assert!(
                error.contains("AWS KMS") && !error.contains("Azure") && !error.contains("ault"),
                "{error}"
            );
        }
    }
}
