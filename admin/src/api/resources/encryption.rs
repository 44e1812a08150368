//! `encryptionAtRest`: the key of a project.

use std::collections::BTreeMap;

use coffer_client::status::RegionStatus;
use coffer_keyring::kms::help_codes;
use coffer_proto::check::Outcome;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::region_name;
use crate::actions::key;
use crate::api::call::{Call, Page};
use crate::api::operation::{Operation, operation, unsupported};
use crate::api::version::Prefix;
use crate::fleet::{MemberView, region_help};
use crate::model::{Id, KeyChange, ProjectKey, Right};
use crate::problem::{Problem, Result};

pub fn operations() -> Vec<Operation> {
    let yours = "Create and delete interface endpoints for KMS and STS in the members' own network.";
    vec![
        operation("GET G/encryptionAtRest", "Get the project's key", get),
        operation("PATCH G/encryptionAtRest", "Change the key, after every member has tested it", change),
        operation("POST G/encryptionAtRest/test", "Test a change of the key without making it", test)
            .under(&[Prefix::Coffer]),
        operation(
            "GET G/encryptionAtRest/AWS/privateEndpoints",
            "List the Regions that members reach privately",
            endpoints,
        )
        .under(&[Prefix::V2]),
        unsupported("POST G/encryptionAtRest/AWS/privateEndpoints", yours).under(&[Prefix::V2]),
        unsupported("DELETE G/encryptionAtRest/AWS/privateEndpoints/{endpointId}", yours)
            .under(&[Prefix::V2]),
    ]
}

/// What is left out stays. Unknown fields are refused: a misspelled one must not look like a change of the key.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct EncryptionAtRest {
    aws_kms: Option<AwsKms>,
    azure_key_vault: Option<OtherProvider>,
    google_cloud_kms: Option<OtherProvider>,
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

#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
struct OtherProvider {
    /// Must not be true.
    enabled: Option<bool>,
}

#[derive(Serialize, JsonSchema)]
struct TestResult {
    /// False in a project without clusters: only members can test a key.
    tested: bool,
    warnings: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct PrivateEndpoint {
    id: Id,
    cloud_provider: &'static str,
    region_name: String,
    /// `ACTIVE`, `FAILED`, or `INITIATING` while a member has not confirmed it.
    status: &'static str,
    error_message: Option<String>,
}

impl EncryptionAtRest {
    /// Whether the key is to be enabled, and its change.
    fn into_change(self, call: &Call) -> Result<(Option<bool>, KeyChange)> {
        let others =
            [self.azure_key_vault, self.google_cloud_kms].map(|other| other.and_then(|other| other.enabled));
        if others.contains(&Some(true)) {
            return Err(Problem::bad("INVALID_ENCRYPTION_AT_REST_PROVIDER", "Only AWS KMS is supported."));
        }
        if self.enabled_for_search_nodes == Some(true) {
            return Err(Problem::invalid("Coffer has no search nodes: enabledForSearchNodes must be false."));
        }
        // Go clients send empty strings for what is not set.
        let (aws, given) =
            (self.aws_kms.unwrap_or_default(), |text: Option<String>| text.filter(|text| !text.is_empty()));
        if given(aws.access_key_id).or(given(aws.secret_access_key)).is_some() {
            return Err(Problem::invalid(
                "Access keys are not accepted. Authorize an IAM role, and send its roleId.",
            ));
        }
        let current = call.scope.app.key_of(call.scope.project()?);
        let change = KeyChange {
            // An empty variable in a script must not look like a change that worked.
            key: aws.customer_master_key_id,
            role: aws.role_id,
            region: aws.region,
            // Clients send back what they read, which is no wish to change it.
            fallback_regions: aws
                .fallback_regions
                .filter(|sent| Some(sent) != fallbacks(current.as_ref()).as_ref()),
            private_network: aws.require_private_networking,
        };
        Ok((aws.enabled, change))
    }
}

fn fallbacks(key: Option<&ProjectKey>) -> Option<Vec<String>> {
    let regions = key?.fallbacks();
    (!regions.is_empty()).then(|| regions.iter().map(|region| region_name(region)).collect())
}

async fn get(call: Call, (): ()) -> Result<EncryptionAtRest> {
    let project = call.scope.project()?;
    let key = call.scope.app.key_of(project);
    let (key, off) = (key.as_ref(), Some(OtherProvider { enabled: Some(false) }));
    let aws_kms = AwsKms {
        enabled: Some(key.is_some()),
        customer_master_key_id: key.map(|key| key.typed.clone()),
        region: key.map(|key| region_name(key.home())),
        fallback_regions: fallbacks(key),
        role_id: key.and_then(|key| key.role).map(|id| id.to_string()),
        require_private_networking: Some(key.is_some_and(|key| key.private_network)),
        valid: Some(key::is_valid(&call.scope, project)),
        ..AwsKms::default()
    };
    Ok(EncryptionAtRest {
        aws_kms: Some(aws_kms),
        azure_key_vault: off,
        google_cloud_kms: off,
        enabled_for_search_nodes: Some(false),
    })
}

async fn change(mut call: Call, body: EncryptionAtRest) -> Result<EncryptionAtRest> {
    call.scope.require(Right::OwnKey)?;
    match body.into_change(&call)? {
        (Some(false), _) => key::disable(&mut call.scope).await?,
        (None, change) if change == KeyChange::default() => {}
        (_, change) => drop(key::set(&mut call.scope, &change, None).await?),
    }
    get(call, ()).await
}

async fn test(mut call: Call, body: EncryptionAtRest) -> Result<TestResult> {
    match body.into_change(&call)? {
        (Some(false), _) => Err(Problem::invalid("Only a key that is enabled can be tested.")),
        (_, change) => {
            let mut warnings = key::test(&mut call.scope, &change).await?;
            let tested = !call.scope.project()?.clusters.is_empty();
            warnings.extend((!tested).then(|| "Nothing was tested: the project has no cluster.".to_owned()));
            Ok(TestResult { tested, warnings })
        }
    }
}

async fn endpoints(call: Call, (): ()) -> Result<Page<PrivateEndpoint>> {
    let project = call.scope.project()?;
    // By Region: the worst that a member has found.
    let mut worst = BTreeMap::<String, (Outcome, Option<String>)>::new();
    for (cluster, view) in call.scope.views(project) {
        for member in &view.members {
            let private = member.encryption().filter(|key| key.private_network == "active");
            for region in private.iter().flat_map(|key| &key.regions) {
                let found = reach(&cluster.name, member, region);
                let known = worst.entry(region.region.clone()).or_insert((Outcome::Good, None));
                *known = found.max(known.clone());
            }
        }
    }
    call.page(worst.into_iter().map(|(region, (outcome, error_message))| PrivateEndpoint {
        id: project.id.derive(&region),
        cloud_provider: "AWS",
        region_name: region_name(&region),
        status: match outcome {
            Outcome::Good => "ACTIVE",
            Outcome::Unknown => "INITIATING",
            Outcome::Bad => "FAILED",
        },
        error_message,
    }))
}

/// Whether a member reaches KMS privately in a Region, and why not.
fn reach(cluster: &str, member: &MemberView, region: &RegionStatus) -> (Outcome, Option<String>) {
    let is_public =
        member.encryption().is_some_and(|key| region_help(key, region) == help_codes::PUBLIC_ENDPOINT);
    if region.verdict == "unreachable" || is_public {
        return (
            Outcome::Bad,
            Some(format!("Cluster {cluster} can't reach KMS: {}", region.last_error_code)),
        );
    }
    // A denial is an answer too.
    let has_answered = matches!(region.verdict.as_str(), "accessible" | "denied" | "throttled");
    match has_answered && member.probed(region.last_probe_age_ms).is_good() {
        true => (Outcome::Good, None),
        false => {
            (Outcome::Unknown, Some(format!("Cluster {cluster}, member {} has not confirmed it", member.id)))
        }
    }
}
