//! `encryptionAtRest`: the key of a project.

use std::collections::BTreeMap;

use coffer_client::status::RegionStatus;
use coffer_keyring::kms::{Service, help_codes};
use coffer_proto::check::Outcome;
use schemars::JsonSchema;
use serde::Serialize;

use super::key_objects::{EncryptionAtRest, Wish};
use super::region_name;
use crate::actions::key;
use crate::api::call::{Call, Page};
use crate::api::operation::{Operation, operation, unsupported};
use crate::api::version::Prefix;
use crate::fleet::{MemberView, region_help};
use crate::model::{Id, KeyChange, Right};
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

async fn get(call: Call, (): ()) -> Result<EncryptionAtRest> {
    let project = call.scope.project()?;
    Ok(EncryptionAtRest::of(call.scope.app.key_of(project).as_ref(), key::is_valid(&call.scope, project)))
}

async fn change(mut call: Call, body: EncryptionAtRest) -> Result<EncryptionAtRest> {
    call.scope.require(Right::OwnKey)?;
    match body.into_wish(call.scope.app.key_of(call.scope.project()?).as_ref())? {
        Wish::Disable => key::disable(&mut call.scope).await?,
        Wish::Keep => {}
        Wish::Set(change) => drop(key::set(&mut call.scope, &change, None).await?),
    }
    get(call, ()).await
}

async fn test(mut call: Call, body: EncryptionAtRest) -> Result<TestResult> {
    let change = match body.into_wish(call.scope.app.key_of(call.scope.project()?).as_ref())? {
        Wish::Disable => return Err(Problem::invalid("Only a key that is enabled can be tested.")),
        Wish::Keep => KeyChange::default(),
        Wish::Set(change) => *change,
    };
    let mut warnings = key::test(&mut call.scope, &change).await?;
    let tested = !call.scope.project()?.clusters.is_empty();
    warnings.extend((!tested).then(|| "Nothing was tested: the project has no cluster.".to_owned()));
    Ok(TestResult { tested, warnings })
}

async fn endpoints(call: Call, (): ()) -> Result<Page<PrivateEndpoint>> {
    let project = call.scope.project()?;
    // By Region: the worst that a member has found.
    let mut worst = BTreeMap::<String, (Outcome, Option<String>)>::new();
    for (cluster, view) in call.scope.views(project) {
        for member in &view.members {
            let private = member.encryption().filter(|key| {
                key.private_network == "active" && Service::of_name(&key.cmk_arn) == Service::Aws
            });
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
