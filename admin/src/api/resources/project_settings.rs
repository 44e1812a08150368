//! What Terraform's provider reads with every project. It deletes a new project if one of these calls fails.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::actions::projects;
use crate::api::call::Call;
use crate::api::operation::{Operation, operation, unsupported};
use crate::model::{Feature, MAX_CLUSTERS};
use crate::problem::Result;

pub fn operations() -> Vec<Operation> {
    vec![
        operation("GET G/settings", "Get a project's settings", get),
        operation("PATCH G/settings", "Change a project's settings", change),
        operation("GET G/teams", "List no teams", |call, ()| async move { call.page(None::<Value>) }),
        unsupported("POST G/teams", "Coffer has no teams. Give roles to people in the console."),
        operation("GET G/limits", "List a project's limits", limits),
        unsupported("PATCH G/limits/{limitName}", "The limits of a project are fixed."),
        operation(
            "GET G/ipAddresses",
            "List no addresses: Coffer doesn't manage networks",
            |call, ()| async move {
                Ok(json!({ "groupId": call.scope.project()?.id, "services": { "clusters": [] } }))
            },
        ),
        operation(
            "GET G/managedSlowMs",
            "Say that the threshold of slow operations is fixed",
            |_, ()| async { Ok(false) },
        ),
        operation("DELETE G/managedSlowMs/disable", "Keep that threshold fixed", |_, ()| async { Ok(()) }),
        unsupported("POST G/managedSlowMs/enable", "Set log.slow_operation on the members."),
    ]
}

async fn get(call: Call, (): ()) -> Result<BTreeMap<String, bool>> {
    let project = call.scope.project()?;
    Ok(Feature::ALL.map(|feature| (name(feature), project.has(feature))).into())
}

/// Atlas has more, which are ignored.
async fn change(mut call: Call, sent: BTreeMap<String, Option<bool>>) -> Result<BTreeMap<String, bool>> {
    let known = Feature::ALL.into_iter().filter_map(|feature| Some((feature, (*sent.get(&name(feature))?)?)));
    projects::set_features(&mut call.scope, &known.collect()).await?;
    get(call, ()).await
}

async fn limits(call: Call, (): ()) -> Result<[Value; 1]> {
    Ok([json!({
        "name": "atlas.project.deployment.clusters",
        "currentUsage": call.scope.project()?.clusters.len(),
        "value": MAX_CLUSTERS,
        "defaultLimit": MAX_CLUSTERS,
        "maximumLimit": MAX_CLUSTERS,
    })])
}

fn name(feature: Feature) -> String {
    json!(feature).as_str().unwrap_or_default().to_owned()
}
