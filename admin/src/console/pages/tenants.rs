//! The tenants of one cluster.

use askama::Template;
use coffer_client::tenants::{CreateTenantRequest, Tenant, TenantLogin, TenantOnMember, TenantState};

use crate::actions::tenants;
use crate::console::html;
use crate::console::visit::{Done, Visit};
use crate::console::widgets::{State, number};
use crate::model::{Cluster, Moment, Right, listed};
use crate::problem::Result;
use crate::web::{Fields, Response};

#[derive(Template)]
#[template(path = "tenants.html")]
struct TenantsPage<'a> {
    v: &'a Visit,
    cluster: &'a Cluster,
    tenants: Result<Vec<Tenant>>,
}

impl TenantsPage<'_> {
    fn chosen(&self) -> Option<&Tenant> {
        let name =
            if self.v.has_sent("rotate move remove") { &self.v.form } else { &self.v.query }.get("tenant");
        self.tenants.iter().flatten().find(|tenant| tenant.name == name)
    }

    fn state(tenant: &Tenant) -> State {
        match tenant.members.as_slice() {
            _ if tenant.is_removed => State::neutral("Removed"),
            _ if tenant.key_version == 0 => State::warning("Waits for its key"),
            [first, others @ ..] if others.iter().all(|other| other.state == first.state) => {
                let worst = others.iter().find(|other| !other.problem.is_empty());
                Self::on_member(worst.unwrap_or(first))
            }
            _ => State::warning("Members differ"),
        }
    }

    fn on_member(member: &TenantOnMember) -> State {
        match member.state() {
            TenantState::Open => {
                State::good("Open", tenants::member_check(member)).or(State::warning("Open, key in doubt"))
            }
            TenantState::Opening => State::neutral("Opening"),
            TenantState::Locking => State::warning("Locking"),
            TenantState::Revoked => State::bad("Revoked"),
            TenantState::Unavailable => State::warning("Key unavailable"),
            TenantState::Damaged => State::bad("Damaged"),
            TenantState::Unknown => State::UNKNOWN,
        }
    }

    fn since(member: &TenantOnMember) -> String {
        Moment::if_set(member.since_ms).map(Moment::readable).unwrap_or_default()
    }

    fn backlog(member: &TenantOnMember) -> String {
        number(member.backlog_bytes.div_ceil(1024) as f64) + " KiB"
    }

    fn names(tenant: &Tenant) -> String {
        listed(&tenant.database_patterns)
    }

    /// What the key's owner needs to let members in.
    fn to_allow(tenant: &Tenant) -> Vec<(&'static str, &str)> {
        match &tenant.login {
            Some(login) if !login.aws_role_arn.is_empty() => {
                vec![("The external ID that its role must require", &tenant.external_id)]
            }
            Some(login) if !login.vault_role.is_empty() => vec![
                ("The subject that its Vault must accept, for the audience coffer", &tenant.id),
                ("The public key for its JWT auth method", &tenant.vault_public_key),
            ],
            _ => Vec::new(),
        }
    }
}

pub async fn show(v: &Visit) -> Result<Response> {
    let cluster = v.cluster()?;
    html(&TenantsPage { v, cluster, tenants: tenants::list(&v.scope, &cluster.name).await })
}

/// A form has one field for the identity, whose meaning follows from the key's service.
fn wanted_key(form: &Fields) -> (String, TenantLogin) {
    let [key, identity, vault_login_mount] =
        ["key", "identity", "mount"].map(|name| form.get(name).trim().to_owned());
    let mut login = TenantLogin { vault_login_mount, ..TenantLogin::default() };
    *match key.split([':', '/']).next() {
        Some("vault") => &mut login.vault_role,
        Some("projects") => &mut login.google_service_account,
        Some("https") => &mut login.azure_tenant_id,
        _ => &mut login.aws_role_arn,
    } = identity;
    (key, login)
}

pub async fn act(v: &mut Visit) -> Result<Done> {
    let (cluster, name) = (v.cluster()?.name.clone(), v.form.get("tenant").trim().to_owned());
    let (text, tenant) = match v.form.get("action") {
        "create" => {
            let (key, login) = wanted_key(&v.form);
            let names = v.form.get("databases").split([',', ' ']).filter(|name| !name.is_empty());
            let new = CreateTenantRequest {
                name,
                key,
                databases: names.map(str::to_owned).collect(),
                login: Some(login),
            };
            ("The tenant was added.", tenants::create(&mut v.scope, &cluster, new).await?)
        }
        "move" => {
            let moved = tenants::set_key(&mut v.scope, &cluster, &name, wanted_key(&v.form)).await?;
            ("The tenant has its new key.", moved)
        }
        "rotate" => {
            ("The tenant's key has a new version.", tenants::rotate(&mut v.scope, &cluster, &name).await?)
        }
        "remove" => {
            v.confirm(&name)?;
            tenants::remove(&mut v.scope, &cluster, &name, v.form.get("drop") == "true").await?;
            return Ok(Done::new("The tenant was removed."));
        }
        _ => return Done::unknown(),
    };
    let done = match tenant.key_version {
        0 => Done::with_warning("The tenant's names are reserved, but its key doesn't work yet."),
        _ => Done::new(text),
    };
    Ok(done.go(format!("{}?tenant={}", v.here, tenant.name)))
}
