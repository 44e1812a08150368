//! The endpoints. Each file has the routes of one resource, its JSON, and handlers that translate to `actions`.

mod alerts;
mod api_keys;
mod backups;
mod clusters;
mod database_users;
mod encryption;
mod events;
mod iam_roles;
mod key_objects;
mod project_settings;
mod projects;
mod search_indexes;
mod service_accounts;
mod tenant_lifecycle;
mod tenants;

use super::operation::Operation;

pub fn all() -> Vec<Operation> {
    let groups = [
        ("Projects", projects::operations()),
        ("Project Settings", project_settings::operations()),
        ("Database Users", database_users::operations()),
        ("Cloud Provider Access", iam_roles::operations()),
        ("Encryption at Rest", encryption::operations()),
        ("Clusters", clusters::operations()),
        ("Cloud Backups", backups::operations()),
        ("Tenants", tenants::operations()),
        ("Search Indexes", search_indexes::operations()),
        ("Alerts", alerts::operations()),
        ("Events", events::operations()),
        ("API Keys", api_keys::operations()),
        ("Service Accounts", service_accounts::operations()),
    ];
    let label = |(group, mut operations): (_, Vec<Operation>)| {
        operations.iter_mut().for_each(|operation| operation.group = group);
        operations
    };
    groups.into_iter().flat_map(label).collect()
}

/// `US_EAST_1` for `us-east-1`.
fn region_name(region: &str) -> String {
    region.to_uppercase().replace('-', "_")
}
