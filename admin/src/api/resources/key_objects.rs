//! The body of `encryptionAtRest`: one object for each key service, of which a project uses one.

use coffer_keyring::kms::{KeyName, Service};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::region_name;
use crate::model::{AzureDetails, KeyChange, ProjectKey};
use crate::problem::{Problem, Result};

/// What is left out stays. Unknown fields are refused: a misspelled one must not look like a change of the key.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct EncryptionAtRest {
    aws_kms: Option<AwsKms>,
    azure_key_vault: Option<AzureKeyVault>,
    google_cloud_kms: Option<GoogleCloudKms>,
    /// Coffer's addition: Vault or OpenBao.
    #[serde(skip_serializing_if = "Option::is_none")]
    vault: Option<NamedKey>,
    /// Coffer's addition.
    #[serde(skip_serializing_if = "Option::is_none")]
    kmip: Option<NamedKey>,
    enabled_for_search_nodes: Option<bool>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct AwsKms {
    enabled: Option<bool>,
    /// An ARN, or the ID of a key in the role's account.
    #[serde(rename = "customerMasterKeyID", skip_serializing_if = "Option::is_none")]
    customer_master_key_id: Option<String>,
    /// `US_EAST_1` or `us-east-1`.
    #[serde(skip_serializing_if = "Option::is_none")]
    region: Option<String>,
    /// Coffer's addition: where members fail over to, with a multi-Region key.
    #[serde(skip_serializing_if = "Option::is_none")]
    fallback_regions: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    role_id: Option<String>,
    require_private_networking: Option<bool>,
    /// Read-only. True if members have tested the key, and none was denied it since; an outage leaves it true.
    valid: Option<bool>,
    /// Refused: use a role.
    #[serde(rename = "accessKeyID", skip_serializing)]
    access_key_id: Option<String>,
    /// Refused: use a role.
    #[serde(skip_serializing)]
    secret_access_key: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct AzureKeyVault {
    enabled: Option<bool>,
    /// `https://VAULT.vault.azure.net/keys/KEY`. Members use its newest version, whichever is named.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_identifier: Option<String>,
    /// The directory of the members' workload identity.
    #[serde(rename = "tenantID", skip_serializing_if = "Option::is_none")]
    tenant_id: Option<String>,
    /// Their application or managed identity.
    #[serde(rename = "clientID", skip_serializing_if = "Option::is_none")]
    client_id: Option<String>,
    /// It must be the cloud of the key: `AZURE`, `AZURE_CHINA` or `AZURE_US_GOVERNMENT`.
    #[serde(skip_serializing_if = "Option::is_none")]
    azure_environment: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    require_private_networking: Option<bool>,
    /// Only stored.
    #[serde(rename = "subscriptionID", skip_serializing_if = "Option::is_none")]
    subscription_id: Option<String>,
    /// Only stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    resource_group_name: Option<String>,
    /// Only stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_vault_name: Option<String>,
    /// Read-only.
    #[serde(skip_serializing_if = "Option::is_none")]
    valid: Option<bool>,
    /// Refused: members use the identity of their platform.
    #[serde(skip_serializing)]
    secret: Option<String>,
    /// Refused: members use the identity of their platform.
    #[serde(skip_serializing)]
    role_id: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct GoogleCloudKms {
    enabled: Option<bool>,
    /// The resource name of a key or version. Members use the primary version, whichever is named.
    #[serde(rename = "keyVersionResourceID", skip_serializing_if = "Option::is_none")]
    key_version_resource_id: Option<String>,
    /// Read-only.
    #[serde(skip_serializing_if = "Option::is_none")]
    valid: Option<bool>,
    /// Refused: members use the identity of their platform.
    #[serde(skip_serializing)]
    service_account_key: Option<String>,
    /// Refused: members use the identity of their platform.
    #[serde(skip_serializing)]
    role_id: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NamedKey {
    enabled: Option<bool>,
    /// `vault://HOST/MOUNT/KEY`, or `kmip://HOST/ID`.
    key: Option<String>,
    /// Read-only.
    valid: Option<bool>,
}

/// What a body asks for.
#[derive(Debug, PartialEq)]
pub enum Wish {
    Keep,
    Disable,
    Set(Box<KeyChange>),
}

impl EncryptionAtRest {
    pub fn of(key: Option<&ProjectKey>, is_valid: bool) -> Self {
        let in_service = |service| key.filter(|key| key.service() == service);
        let aws = in_service(Service::Aws);
        let google = in_service(Service::Google);
        let valid = Some(is_valid);
        let named = |service| {
            in_service(service).map(|key| NamedKey {
                enabled: Some(true),
                key: Some(key.typed.clone()),
                valid,
            })
        };
        let azure = in_service(Service::Azure).map(|key| AzureKeyVault::of(key, is_valid));
        Self {
            aws_kms: Some(AwsKms {
                enabled: Some(aws.is_some()),
                customer_master_key_id: aws.map(|key| key.typed.clone()),
                region: aws.map(|key| region_name(key.home())),
                fallback_regions: fallbacks(aws),
                role_id: aws.and_then(|key| key.role).map(|id| id.to_string()),
                require_private_networking: Some(aws.is_some_and(|key| key.private_network)),
                valid: Some(is_valid && aws.is_some()),
                ..AwsKms::default()
            }),
            azure_key_vault: Some(
                azure.unwrap_or_else(|| AzureKeyVault { enabled: Some(false), ..AzureKeyVault::default() }),
            ),
            google_cloud_kms: Some(GoogleCloudKms {
                enabled: Some(google.is_some()),
                key_version_resource_id: google.map(|key| key.typed.clone()),
                valid: google.and(valid),
                ..GoogleCloudKms::default()
            }),
            vault: named(Service::Vault),
            kmip: named(Service::Kmip),
            enabled_for_search_nodes: Some(false),
        }
    }

    /// The object that is enabled counts, or else that of the service in use: clients send the others as disabled.
    pub fn into_wish(self, current: Option<&ProjectKey>) -> Result<Wish> {
        if self.enabled_for_search_nodes == Some(true) {
            return Err(Problem::invalid("Coffer has no search nodes: enabledForSearchNodes must be false."));
        }
        let aws = self.aws_kms.unwrap_or_default();
        let azure = self.azure_key_vault.unwrap_or_default();
        let google = self.google_cloud_kms.unwrap_or_default();
        let vault = self.vault.unwrap_or_default();
        let kmip = self.kmip.unwrap_or_default();
        let objects = [
            (Service::Aws, aws.enabled, aws.into_change(current)),
            (Service::Azure, azure.enabled, azure.into_change(current)),
            (Service::Google, google.enabled, google.into_change()),
            (Service::Vault, vault.enabled, Ok(KeyChange { key: vault.key, ..KeyChange::default() })),
            (Service::Kmip, kmip.enabled, Ok(KeyChange { key: kmip.key, ..KeyChange::default() })),
        ];
        let in_use = current.map_or(Service::Aws, ProjectKey::service);
        let enabled: Vec<_> = objects
            .iter()
            .filter(|(_, enabled, _)| *enabled == Some(true))
            .map(|(service, ..)| *service)
            .collect();
        let chosen = match enabled[..] {
            [] => in_use,
            [service] => service,
            _ => {
                return Err(Problem::bad(
                    "INVALID_ENCRYPTION_AT_REST_PROVIDER",
                    "A project has one key: enable only its service.",
                ));
            }
        };
        let mut wish = Wish::Keep;
        for (service, enabled, change) in objects {
            let is_untouched =
                enabled.is_none() && change.as_ref().is_ok_and(|change| *change == KeyChange::default());
            match enabled {
                _ if is_untouched => {}
                None if service != chosen => {
                    return Err(Problem::invalid(format!(
                        "To use a key in {}, send enabled: true.",
                        service.title()
                    )));
                }
                Some(false) if service != chosen => {}
                Some(false) => wish = change.map(|_| Wish::Disable)?,
                None | Some(true) => {
                    wish = Wish::Set(Box::new(KeyChange { service: Some(service), ..change? }))
                }
            }
        }
        Ok(wish)
    }
}

impl AwsKms {
    fn into_change(self, current: Option<&ProjectKey>) -> Result<KeyChange> {
        if given(self.access_key_id).or(given(self.secret_access_key)).is_some() {
            return Err(Problem::invalid(
                "Access keys are not accepted. Authorize an IAM role, and send its roleId.",
            ));
        }
        Ok(KeyChange {
            // An empty variable in a script must not look like a change that worked.
            key: self.customer_master_key_id,
            role: self.role_id,
            region: self.region,
            // Clients send back what they read, which is no wish to change it.
            fallback_regions: self.fallback_regions.filter(|sent| Some(sent) != fallbacks(current).as_ref()),
            private_network: self.require_private_networking,
            ..KeyChange::default()
        })
    }
}

impl AzureKeyVault {
    fn of(key: &ProjectKey, is_valid: bool) -> Self {
        let details = key.azure.clone();
        Self {
            enabled: Some(true),
            key_identifier: Some(key.typed.clone()),
            tenant_id: given(Some(details.tenant_id)),
            client_id: given(Some(details.client_id)),
            azure_environment: environment(&key.arn).map(str::to_owned),
            require_private_networking: Some(key.private_network),
            subscription_id: given(Some(details.subscription_id)),
            resource_group_name: given(Some(details.resource_group_name)),
            key_vault_name: given(Some(details.key_vault_name)),
            valid: Some(is_valid),
            ..Self::default()
        }
    }

    fn into_change(self, current: Option<&ProjectKey>) -> Result<KeyChange> {
        if given(self.secret).or(given(self.role_id)).is_some() {
            return Err(Problem::invalid(
                "Leave out secret and roleId: members use a managed or workload identity.",
            ));
        }
        let own =
            self.key_identifier.as_deref().or(current.map(|key| key.arn.as_str())).and_then(environment);
        if let Some((_, own)) = given(self.azure_environment).zip(own).filter(|(sent, own)| sent != own) {
            return Err(Problem::invalid(format!("The azureEnvironment of this key is {own}.")));
        }
        let old = current.map(|key| key.azure.clone()).unwrap_or_default();
        let details = AzureDetails {
            tenant_id: self.tenant_id.unwrap_or_else(|| old.tenant_id.clone()),
            client_id: self.client_id.unwrap_or_else(|| old.client_id.clone()),
            subscription_id: self.subscription_id.unwrap_or_else(|| old.subscription_id.clone()),
            resource_group_name: self.resource_group_name.unwrap_or_else(|| old.resource_group_name.clone()),
            key_vault_name: self.key_vault_name.unwrap_or_else(|| old.key_vault_name.clone()),
        };
        Ok(KeyChange {
            key: self.key_identifier,
            azure: Some(details).filter(|details| *details != old),
            private_network: self.require_private_networking,
            ..KeyChange::default()
        })
    }
}

impl GoogleCloudKms {
    fn into_change(self) -> Result<KeyChange> {
        if given(self.service_account_key).or(given(self.role_id)).is_some() {
            let detail = "Leave out serviceAccountKey and roleId: members use their own service account.";
            return Err(Problem::invalid(detail));
        }
        Ok(KeyChange { key: self.key_version_resource_id, ..KeyChange::default() })
    }
}

/// Go clients send empty strings for what is not set.
fn given(text: Option<String>) -> Option<String> {
    text.filter(|text| !text.is_empty())
}

fn fallbacks(key: Option<&ProjectKey>) -> Option<Vec<String>> {
    let regions = key?.fallbacks();
    (!regions.is_empty()).then(|| regions.iter().map(|region| region_name(region)).collect())
}

fn environment(key: &str) -> Option<&'static str> {
    match KeyName::parse(key.trim()) {
        Ok(KeyName::Azure(key)) => Some(key.cloud().environment),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::model::Project;

    /// The project after `body`.
    fn send(project: &Project, body: Value) -> Result<Project> {
        let wish =
            serde_json::from_value::<EncryptionAtRest>(body).unwrap().into_wish(project.key.as_ref())?;
        Ok(match wish {
            Wish::Keep => project.clone(),
            Wish::Disable => Project::new(project.name.clone()),
            Wish::Set(change) => project.with_key(change.apply(project)?),
        })
    }

    fn read(project: &Project) -> Value {
        json!(EncryptionAtRest::of(project.key.as_ref(), true))
    }

    #[test]
    fn a_project_moves_through_all_services_and_reads_back_what_was_sent() {
        let mut project = Project::new("Shop".to_owned());
        let azure = json!({
            "enabled": true, "keyIdentifier": "https://Shop.vault.azure.net/keys/k/0a1b", "tenantID": "t-1", "clientID": "c-1",
            "azureEnvironment": "AZURE", "subscriptionID": "s-1", "resourceGroupName": "Läden", "keyVaultName": "Shop",
        });
        let version = format!("{}/cryptoKeyVersions/1", Service::Google.example());
        for (service, object, fields) in [
            (Service::Azure, "azureKeyVault", azure),
            (Service::Google, "googleCloudKms", json!({ "enabled": true, "keyVersionResourceID": version })),
            (Service::Vault, "vault", json!({ "enabled": true, "key": Service::Vault.example() })),
            (
                Service::Aws,
                "awsKms",
                json!({ "enabled": true, "customerMasterKeyID": Service::Aws.example() }),
            ),
            (Service::Kmip, "kmip", json!({ "enabled": true, "key": Service::Kmip.example() })),
        ] {
            project = send(&project, json!({ object: fields })).unwrap();
            let shown = read(&project);
            assert_eq!(project.key.as_ref().map(ProjectKey::service), Some(service));
            assert!(
                fields.as_object().unwrap().iter().all(|(name, sent)| shown[object][name] == *sent),
                "{shown}"
            );
            assert_eq!(shown.as_object().unwrap().values().filter(|one| one["enabled"] == true).count(), 1);
            assert_eq!(send(&project, shown).unwrap().key, project.key, "sent back, it changes nothing");
            assert_eq!(project.access().unwrap().azure_client_id, "c-1", "backups may need it");
        }
        assert_eq!(send(&project, json!({ "awsKms": { "enabled": false } })).unwrap().key, project.key);
        assert_eq!(send(&project, json!({ "kmip": { "enabled": false } })).unwrap().key, None);
    }

    #[test]
    fn secrets_and_contradictions_are_refused() {
        let vault = Service::Vault.example();
        let azure = Service::Azure.example();
        for (body, why) in [
            (
                json!({ "azureKeyVault": { "enabled": true, "keyIdentifier": azure, "secret": "s" } }),
                "Leave out secret",
            ),
            (
                json!({ "googleCloudKms": { "enabled": true, "serviceAccountKey": "{}" } }),
                "Leave out serviceAccountKey",
            ),
            (
                json!({ "azureKeyVault": { "enabled": true, "keyIdentifier": azure, "azureEnvironment": "AZURE_CHINA" } }),
                "is AZURE.",
            ),
            (
                json!({ "azureKeyVault": { "enabled": true, "keyIdentifier": azure, "tenantID": "a/b" } }),
                "IDs and names",
            ),
            (json!({ "kmip": { "enabled": true, "key": vault } }), "named like kmip://"),
            (json!({ "awsKms": { "enabled": true, "customerMasterKeyID": vault } }), "named like arn:"),
            (json!({ "vault": { "key": vault } }), "send enabled: true"),
            (json!({ "vault": { "enabled": true }, "awsKms": { "enabled": true } }), "one key"),
        ] {
            let detail = send(&Project::new("Shop".to_owned()), body).err().unwrap().detail;
            assert!(detail.contains(why), "{detail}");
        }
    }
}
