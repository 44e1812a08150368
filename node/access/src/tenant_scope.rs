//! `tenant/NAME`, which stands in grants and privileges for all databases of a tenant. No database can have such a name.

use coffer_storage::Engine;
use coffer_storage::streams::Namespaces;

const PREFIX: &str = Namespaces::TENANT_PREFIX;

/// What stands for the databases of the tenant with this name.
pub fn tenant_scope(tenant: &str) -> String {
    format!("{PREFIX}{tenant}")
}

/// The name of the tenant that the database of a grant stands for, if it stands for one.
pub fn scoped_tenant(database: &str) -> Option<&str> {
    database.strip_prefix(PREFIX)
}

/// The scope of the tenant whose patterns match `database`.
pub(crate) fn scope_of(engine: &Engine, database: &str) -> Option<String> {
    let tenants = engine.tenants().exist().then(|| engine.system().tenants())?.ok()?;
    // A database that awaits its conversion may yet turn out to be somebody else's.
    let is_own = engine.tenants().of_name(database).is_some();
    tenants.owner(database).filter(|_| is_own).map(|tenant| tenant_scope(&tenant.name))
}
