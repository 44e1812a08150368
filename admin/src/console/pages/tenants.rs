//! The tenants of one cluster.

use askama::Template;
use bytesize::ByteSize;
use coffer_client::tenants::{
    ChangeTenantRequest, CreateTenantRequest, RESTORED_SUFFIX, RestoreTenantRequest, receipt, total_usage,
};
use coffer_keyring::moment::{Moment, parse_moment};
use coffer_proto::message;
use coffer_proto::v1::RestoreTarget;
use coffer_proto::v1::restore_target::Target;
use http::StatusCode;

use crate::actions::tenant_policies;
use crate::actions::tenants::{self, Described, Matches};
use crate::console::html;
use crate::console::tenant_view::{TenantView, tested, wanted_key};
use crate::console::visit::{Done, Next, Visit};
use crate::console::widgets::number;
use crate::model::{Cluster, Right, listed};
use crate::problem::{Problem, Result};
use crate::web::{Fields, Response};

const DAY_SECONDS: u64 = 24 * 60 * 60;

/// Rows of the table. The others are found by a search.
const SHOWN: usize = 100;

#[derive(Template)]
#[template(path = "tenants.html")]
struct TenantsPage<'a> {
    v: &'a Visit,
    cluster: &'a Cluster,
    matches: Result<Matches>,
    chosen: Option<Described>,
    rule: String,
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

    fn policy_for_links(&self) -> String {
        tenant_policies::for_links(&self.v.scope)
    }

    fn needs_search(&self) -> bool {
        self.matches.as_ref().is_ok_and(|matches| matches.total + matches.former.len() > 1)
    }

    fn view(one: &Described) -> TenantView<'_> {
        TenantView { tenant: &one.tenant, details: &one.details, vendor: None }
    }

    fn names(one: &Described) -> String {
        listed(&one.tenant.database_patterns)
    }

    fn stored(one: &Described) -> String {
        let stored = ByteSize(one.details.usage.as_ref().map_or(0, |usage| usage.stored_bytes));
        match one.details.quota_bytes {
            0 => stored.to_string(),
            quota => format!("{stored} of {}", ByteSize(quota)),
        }
    }

    /// Exact, so that saving the form again doesn't change the quota.
    fn quota(one: &Described) -> String {
        let quota = one.details.quota_bytes;
        let rounded = ByteSize(one.details.quota_bytes).to_string();
        match rounded.parse() {
            _ if quota == 0 => String::new(),
            Ok(ByteSize(bytes)) if bytes == quota => rounded,
            _ => format!("{quota} B"),
        }
    }

    fn usage(one: &Described) -> String {
        let (operations, cpu_micros) = total_usage(&one.details);
        format!("{} operations, {} s of CPU", number(operations as f64), number(cpu_micros as f64 / 1e6))
    }

    fn last_restore(one: &Described) -> Option<String> {
        let restore = one.details.restore.as_ref()?;
        let documents = number(restore.documents as f64);
        Some(match (restore.finished_ms, restore.replaced_index) {
            (0, _) => format!("A restore is running, and has copied {documents} documents."),
            _ if !restore.failure.is_empty() => {
                format!("The last restore has failed, and changed nothing: {}", restore.failure)
            }
            (_, 0) => format!("The last restore has put {documents} documents beside the present ones."),
            (_, replaced) => format!(
                "The last restore has brought back {documents} documents. To undo it, restore to {replaced}."
            ),
        })
    }
}

pub async fn show(v: &Visit) -> Result<Response> {
    let cluster = v.cluster()?;
    let is_sent = v.has_sent(
        "rotate move test link unlink remove change suspend resume restore erase cancel receipt release",
    );
    let chosen = if is_sent { &v.form } else { &v.query }.get("tenant");
    let (matches, chosen, policy) = tokio::join!(
        tenants::search(&v.scope, &cluster.name, v.query.get("search"), SHOWN),
        tenants::find(&v.scope, &cluster.name, chosen),
        tenants::policy(&v.scope, &cluster.name),
    );
    html(&TenantsPage { v, cluster, matches, chosen: chosen.ok(), rule: policy.unwrap_or_default().rule })
}

pub async fn act(v: &mut Visit) -> Result<Done> {
    let cluster = v.cluster()?.name.clone();
    let name = v.form.get("tenant").trim().to_owned();
    // It is followed only if the cluster knows the name, which then needs no encoding.
    let back = format!("{}?tenant={name}", v.here);
    if let Some(done) = change_life(v, &cluster, &name).await? {
        return Ok(done.go(back));
    }
    let (text, tenant) = match v.form.get("action") {
        "rule" => {
            let rule = tenants::set_rule(&mut v.scope, &cluster, v.form.get("rule")).await?;
            return Ok(Done::new(if rule.is_empty() {
                "There is no rule now."
            } else {
                "The rule was set."
            }));
        }
        "create" => {
            check_conversion(v, &cluster).await?;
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
            if v.form.get("replaces") == "true" {
                tenants::change(
                    &mut v.scope,
                    &cluster,
                    message!(ChangeTenantRequest { name, link_replaces_key: Some(true) }),
                )
                .await?;
            }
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

/// Carries out the forms that are not about a tenant's key; `None` for another form.
async fn change_life(v: &mut Visit, cluster: &str, name: &str) -> Result<Option<Done>> {
    let text = match v.form.get("action") {
        "change" => {
            check_conversion(v, cluster).await?;
            let quota = match v.form.get("quota").trim() {
                "" => ByteSize(0),
                size => size
                    .parse()
                    .map_err(|_| Problem::invalid("Write the quota as a size, such as 500 MiB or 10 GB."))?,
            };
            let change = message!(ChangeTenantRequest {
                name: name.to_owned(),
                database_patterns: v.form.words("databases"),
                quota_bytes: Some(quota.0)
            });
            tenants::change(&mut v.scope, cluster, change).await.map(|_| "The tenant was changed.")?
        }
        action @ ("suspend" | "resume") => {
            let is_suspended = action == "suspend";
            tenants::change(
                &mut v.scope,
                cluster,
                message!(ChangeTenantRequest { name: name.to_owned(), is_suspended: Some(is_suspended) }),
            )
            .await?;
            if is_suspended { "The tenant is suspended." } else { "The tenant's requests are served again." }
        }
        "restore" => {
            v.confirm(name)?;
            let request = restore_request(&v.form, name)?;
            tenants::restore(&mut v.scope, cluster, request).await.map(|_| "The restore was ordered.")?
        }
        "erase" => {
            v.confirm(name)?;
            let wait_seconds = v.form.required::<u64>("days")?.saturating_mul(DAY_SECONDS);
            tenants::erase(&mut v.scope, cluster, name, Some(wait_seconds))
                .await
                .map(|_| "The erasure was ordered.")?
        }
        "cancel" => tenants::cancel_erasure(&mut v.scope, cluster, name)
            .await
            .map(|_| "The erasure was cancelled.")?,
        "receipt" => {
            let signed = tenants::receipt(&v.scope, cluster, name).await?;
            let file = format!("{:#}", receipt::to_json(&signed));
            return Ok(Some(
                Done::new("This receipt states the erasure as it is now.")
                    .with_text("What it says", signed.statement)
                    .with_text("Signed file", file),
            ));
        }
        "release" => {
            v.confirm(name)?;
            tenants::release(&mut v.scope, cluster, name).await.map(|_| "The tenant's names are free.")?
        }
        _ => return Ok(None),
    };
    Ok(Some(Done::new(text)))
}

fn restore_request(form: &Fields, name: &str) -> Result<RestoreTenantRequest> {
    let at = Some(form.get("at").trim())
        .filter(|at| !at.is_empty())
        .map(parse_moment)
        .transpose()
        .map_err(Problem::invalid)?;
    let target = match at {
        Some(Moment::Time(time_ms)) => Some(Target::TimeMs(time_ms)),
        Some(Moment::Index(index)) => Some(Target::LogIndex(index)),
        Some(Moment::Latest) | None => None,
    };
    let suffix = if form.get("beside") == "true" { RESTORED_SUFFIX.to_owned() } else { String::new() };
    Ok(message!(RestoreTenantRequest {
        name: name.to_owned(),
        target: Some(RestoreTarget { target }),
        suffix
    }))
}

/// A prefix can match another customer's database, and a conversion can't be undone. So the form must have named the databases first.
async fn check_conversion(v: &Visit, cluster: &str) -> Result<()> {
    // The change itself reports what is wrong with a pattern, and may have no patterns at all.
    let matching = match tenants::match_databases(&v.scope, cluster, &v.form.words("databases")).await {
        Err(problem) if problem.status == StatusCode::SERVICE_UNAVAILABLE => return Err(problem),
        matching => matching.unwrap_or_default(),
    };
    if matching.is_empty() || v.form.get("convert") == "true" {
        return Ok(());
    }
    Err(Problem::invalid(format!(
        "These databases exist, and would come under the tenant's key for good: {}. If all of them are this tenant's, check the box that converts them.",
        matching.join(", ")
    )))
}
