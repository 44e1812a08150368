//! The tenants of one cluster.

use askama::Template;
use coffer_client::tenants::{CreateTenantRequest, Tenant};

use crate::actions::tenants::{self, Matches};
use crate::console::html;
use crate::console::tenant_view::{TenantView, tested, wanted_key};
use crate::console::visit::{Done, Next, Visit};
use crate::console::widgets::number;
use crate::model::{Cluster, Right, listed};
use crate::problem::Result;
use crate::web::Response;

/// Rows of the table. The others are found by a search.
const SHOWN: usize = 100;

#[derive(Template)]
#[template(path = "tenants.html")]
struct TenantsPage<'a> {
    v: &'a Visit,
    cluster: &'a Cluster,
    matches: Result<Matches>,
    chosen: Option<Tenant>,
}

impl TenantsPage<'_> {
    /// What the table leaves out, if anything.
    fn omission(matches: &Matches) -> Option<String> {
        match matches.matching {
            0 => Some("No tenant matches this search.".to_owned()),
            1..=SHOWN => None,
            count => {
                Some(format!("These are {SHOWN} of {} tenants. Search for the others.", number(count as f64)))
            }
        }
    }

    fn needs_search(&self) -> bool {
        self.matches.as_ref().is_ok_and(|matches| matches.total > 1)
    }

    fn view(tenant: &Tenant) -> TenantView<'_> {
        TenantView { tenant, vendor: None }
    }

    fn names(tenant: &Tenant) -> String {
        listed(&tenant.database_patterns)
    }
}

pub async fn show(v: &Visit) -> Result<Response> {
    let cluster = v.cluster()?;
    let is_sent = v.has_sent("rotate move test link unlink remove");
    let chosen = if is_sent { &v.form } else { &v.query }.get("tenant");
    let (matches, chosen) = tokio::join!(
        tenants::search(&v.scope, &cluster.name, v.query.get("search"), SHOWN),
        tenants::find(&v.scope, &cluster.name, chosen),
    );
    html(&TenantsPage { v, cluster, matches, chosen: chosen.ok() })
}

pub async fn act(v: &mut Visit) -> Result<Done> {
    let (cluster, name) = (v.cluster()?.name.clone(), v.form.get("tenant").trim().to_owned());
    // It is followed only if the cluster knows the name, which then needs no encoding.
    let back = format!("{}?tenant={name}", v.here);
    let (text, tenant) = match v.form.get("action") {
        "create" => {
            let (key, login) = wanted_key(&v.form);
            let new =
                CreateTenantRequest { name, key, databases: v.form.words("databases"), login: Some(login) };
            ("The tenant was added.", tenants::create(&mut v.scope, &cluster, new).await?)
        }
        "move" => {
            let moved = tenants::set_key(&mut v.scope, &cluster, &name, wanted_key(&v.form)).await?;
            ("The tenant has its new key.", moved)
        }
        "rotate" => {
            ("The tenant's key has a new version.", tenants::rotate(&mut v.scope, &cluster, &name).await?)
        }
        "test" => {
            let message = tested(&tenants::test(&v.scope, &cluster, &name).await?);
            return Ok(Done { message, next: Next::Go(Some(back)) });
        }
        "link" => {
            let url = tenants::new_link(&mut v.scope, &cluster, &name).await?;
            return Ok(Done::new("Send this link to the tenant's administrator.")
                .with_value("Link", url)
                .go(back));
        }
        "unlink" => {
            tenants::end_link(&mut v.scope, &cluster, &name).await?;
            return Ok(Done::new("The link has ended.").go(back));
        }
        "remove" => {
            v.confirm(&name)?;
            tenants::remove(&mut v.scope, &cluster, &name, v.form.get("drop") == "true").await?;
            return Ok(Done::new("The tenant was removed."));
        }
        _ => return Done::unknown(),
    };
    let done = match tenant.key_version {
        0 if tenant.key.is_empty() => {
            Done::new("The tenant's names are reserved. Make its link, or name its key.")
        }
        0 => Done::with_warning("The tenant's names are reserved, but its key doesn't work yet."),
        _ => Done::new(text),
    };
    Ok(done.go(back))
}
